//! Migrates a cluster between TLS modes by recording the TLS stage of new pods. The stage is part of the pod revision,
//! so the ordinary rolling update does the rest.

use super::Security;
use super::secret_ctx::LoadedByNode;
use crate::api::Namespaced;
use crate::cluster::identity::{self, PermanentRecord};
use crate::cluster::objects::Objects;
use crate::failure::Failure;
use crate::security::stage::{self, Member, Wait};
use dtkv_crds::{AccessMode, DtKvCluster, TlsMode, TlsStage, names};
use kube::ResourceExt;
use std::collections::BTreeSet;

pub fn members(objects: &Objects, answers: &LoadedByNode) -> Vec<Member> {
    let ids: BTreeSet<_> = objects.nodes.keys().chain(objects.pods.keys()).collect();
    let member = |id| Member {
        pod: objects.pods.get(id).map(TlsStage::of_pod),
        loaded: answers.get(id).cloned().flatten(),
    };
    ids.into_iter().map(member).collect()
}

/// Whether some pod has no TLS yet, and so no access file. Its node would refuse all clients if another node enforced
/// rules.
pub fn lacks_rules(objects: &Objects) -> bool {
    let mut stages = objects.pods.values().map(TlsStage::of_pod);
    objects.cluster.tls_stage() <= TlsStage::Mixed && stages.any(|stage| stage == TlsStage::Plaintext)
}

/// Whether the cluster must reach its TLS mode. Only the default of versions up to 0.26.0 is a best effort.
pub fn is_specified(cluster: &DtKvCluster) -> bool {
    cluster.spec.tls.is_some()
        || cluster.tls_mode() == TlsMode::Required
        || cluster.access_mode() != AccessMode::Off
}

/// The annotation with which a user skips the wait for clients to migrate.
pub fn annotation(cluster: &DtKvCluster) -> &'static str {
    match cluster.tls_mode() {
        TlsMode::Disabled => names::ANNOTATION_REFUSE_TLS,
        _ => names::ANNOTATION_REFUSE_PLAINTEXT,
    }
}

pub fn next(
    cluster: &DtKvCluster,
    current: TlsStage,
    members: &[Member],
    security: &Security,
) -> Result<TlsStage, Wait> {
    let is_forced = cluster.annotations().get(annotation(cluster)).is_some_and(|value| value == "true");
    // Do not wait for plaintext clients if the rules require an identity: they have none, so they are cut off already.
    let is_pointless = security.rules.needs_identity;
    stage::next(current, cluster.tls_mode().into(), members, is_forced || is_pointless)
}

/// Advances the TLS stage by at most one step. Returns whether the stage is known.
pub async fn advance(
    api: &Namespaced,
    cluster: &mut DtKvCluster,
    members: &[Member],
    security: &Security,
) -> Result<bool, Failure> {
    let kept = PermanentRecord::of(cluster);
    let current =
        kept.tls_stage.or(stage::found(members)).or(kept.bootstrapped_at.map(|_| TlsStage::Plaintext));
    let stage = match (current, security.failure()) {
        (None, None) => cluster.tls_mode().into(),
        // Upgrade from 0.26.0: its manifests work without TLS if the operator's role has no access to Secrets.
        (None, Some(failure)) if failure.is_denial() && !is_specified(cluster) => TlsStage::Plaintext,
        (None, Some(_)) => return Ok(false),
        (Some(TlsStage::Plaintext), Some(_)) => TlsStage::Plaintext,
        (Some(current), _) => next(cluster, current, members, security).unwrap_or(current),
    };
    // A cluster that never had TLS gets no record, because older CRDs lack the field.
    if stage != cluster.tls_stage() {
        let record = |kept: &mut PermanentRecord| {
            kept.tls_stage = Some(stage);
            Ok(())
        };
        identity::change(api, cluster, record).await?;
        tracing::info!(cluster = cluster.name_any(), ?stage, "new pods get another TLS stage");
    }
    Ok(true)
}
