//! Chooses the effective specification: the user's, or the last known good one while the user's is invalid. So the
//! operator can still repair the cluster after a user's mistake.

mod memory_limit;
pub mod modes;
pub mod template;
pub mod validate;

use super::build::{Blueprint, SPECIFICATION};
use super::{apply, external, security};
use crate::api::Namespaced;
use crate::context::Context;
use crate::failure::Failure;
use dtkv_crds::{DtKvCluster, DtKvClusterSpec, Retention, names};
use dtkv_operator_decide::policy::Policy;
use k8s_openapi::api::core::v1::ConfigMap;
use kube::ResourceExt;
use modes::{Modes, Previous};

/// The effective specification.
pub struct Wanted {
    /// The cluster's object with the effective specification.
    pub cluster: DtKvCluster,
    /// The policy derived from that specification.
    pub policy: Policy,
    /// The modes of that specification, or else the previous ones. `None` for a new cluster that never was valid.
    pub modes: Option<Modes>,
    /// What is wrong with the user's specification.
    pub spec_error: Option<String>,
    /// Whether no valid specification is known, so that nothing can be changed.
    pub is_unknown: bool,
}

impl Wanted {
    /// Whether the user's specification is only waiting for a check, and may well be valid.
    pub fn is_unchecked(&self) -> bool {
        self.spec_error.as_ref().is_some_and(|spec_error| spec_error.ends_with(memory_limit::UNCHECKED))
    }
}

/// Chooses the effective specification.
///
/// # Errors
/// If the previous modes or the last valid specification cannot be read.
pub async fn wanted(api: &Namespaced, live: DtKvCluster, context: &Context) -> Result<Wanted, Failure> {
    let node_image = &context.node_image;
    let previous = modes::previous(api, &live).await?;
    let checked = match validated(&live, previous, node_image) {
        Ok(valid) => {
            let issuer = security::check::issuer(api, &live).await;
            let memory = memory_limit::spec_error(api, &live, context).await?;
            template::check(api, context, &live)
                .await
                .and(issuer)
                .and(memory.map_or(Ok(()), Err))
                .map(|()| valid)
                .map_err(|spec_error| vec![spec_error])
        }
        spec_errors => spec_errors,
    };
    let spec_errors = match checked {
        Ok((policy, modes)) => {
            return Ok(Wanted {
                cluster: live,
                policy,
                modes: Some(modes),
                spec_error: None,
                is_unknown: false,
            });
        }
        Err(spec_errors) => spec_errors.join("; "),
    };
    if let Some(cluster) = last_valid(api, &live, previous).await?
        && let Ok((policy, modes)) = validated(&cluster, previous, node_image)
    {
        let spec_error = Some(format!("the last valid specification still applies: {spec_errors}"));
        return Ok(Wanted { cluster, policy, modes: Some(modes), spec_error, is_unknown: false });
    }
    let policy = Policy { paused: true, ..validate::unchecked(&live.spec, "") };
    let spec_error = Some(format!("nothing is changed until this is corrected: {spec_errors}"));
    Ok(Wanted {
        cluster: live,
        policy,
        modes: previous.map(|previous| previous.modes),
        spec_error,
        is_unknown: true,
    })
}

fn validated(
    cluster: &DtKvCluster,
    previous: Option<Previous>,
    node_image: &str,
) -> Result<(Policy, Modes), Vec<String>> {
    let modes = modes::effective(&cluster.spec, previous);
    let mut others = validate::version(cluster, node_image).err().unwrap_or_default();
    others.extend(external::spec_errors(cluster, node_image));
    match &modes {
        Ok(modes) => others.extend(security::check::spec_errors(cluster, *modes)),
        Err(spec_error) => others.push(spec_error.clone()),
    }
    match (validate::policy(&cluster.spec, &Blueprint::new(cluster, node_image).revision()), modes) {
        (Ok(policy), Ok(modes)) if others.is_empty() => Ok((policy, modes)),
        (policy, _) => Err(policy.err().into_iter().flatten().chain(others).collect()),
    }
}

/// The cluster with its last valid specification, which is stored in the ConfigMap. `paused`, the allowances, the
/// revocations and any `Retain` policy always come from the user's current one, and the modes stay as they are.
async fn last_valid(
    api: &Namespaced,
    live: &DtKvCluster,
    previous: Option<Previous>,
) -> Result<Option<DtKvCluster>, Failure> {
    let config = api.get::<ConfigMap>(&names::config(&live.name_any())).await?;
    let ours = config.filter(|config| apply::controller(config) == live.metadata.uid.as_deref());
    let text = ours.and_then(|config| config.data?.remove(SPECIFICATION));
    let spec: Option<DtKvClusterSpec> = text.and_then(|text| serde_json::from_str(&text).ok());
    let with = |mut spec: DtKvClusterSpec| {
        spec.paused = live.spec.paused;
        spec.keyspaces = live.spec.keyspaces.clone();
        if let Some(previous) = previous {
            previous.write_into(&mut spec);
        }
        if spec.revoked_certificates() != live.spec.revoked_certificates() {
            spec.access.get_or_insert_default().revoked_certificates =
                live.spec.revoked_certificates().to_vec();
        }
        if live.spec.storage.when_deleted == Retention::Retain {
            spec.storage.when_deleted = Retention::Retain;
        }
        if live.spec.storage.when_scaled == Retention::Retain {
            spec.storage.when_scaled = Retention::Retain;
        }
        DtKvCluster { spec, ..live.clone() }
    };
    Ok(spec.map(with))
}
