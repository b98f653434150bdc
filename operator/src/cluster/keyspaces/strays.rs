//! Writes the status of orphaned `DtKvKeyspace` objects, which no cluster's reconcile reads. This loop is separate from
//! the reconciles, so a namespace without an allowance cannot delay them.

use super::{Finding, PAGE, status};
use crate::api::{Cursor, Lean, Named, Namespaced};
use crate::context::Context;
use crate::failure::Failure;
use dtkv_crds::{Allowance, DtKvCluster, DtKvKeyspace, condition, names};
use jiff::{SignedDuration, Timestamp};
use kube::ResourceExt;
use std::collections::BTreeMap;
use std::time::Duration;

const INTERVAL: Duration = Duration::from_secs(10);
/// How long another operator gets to write an object's first status.
const CLAIM_TIMEOUT: SignedDuration = SignedDuration::from_mins(1);
/// The reason of an object that no operator has claimed.
const NOT_MANAGED: &str = "NotManaged";

/// The allowances of clusters by namespace and name; `None` if there is no such cluster.
type Clusters = BTreeMap<(String, String), Option<Vec<Allowance>>>;

/// Reports on orphaned objects forever. `managed` lists this operator's namespaces; `None` stands for all.
pub async fn keep_reporting(context: &Context, managed: &[Option<String>]) {
    let api = Namespaced::new(context.client.clone(), "", context.metrics.clone());
    loop {
        // Ignore errors: the clusters' own conditions report a missing CRD or permission.
        if report(&api, managed).await.is_err_and(|failure| failure.is_denial()) {
            for namespace in managed.iter().flatten() {
                let _ = report(&api.within(namespace), managed).await;
            }
        }
        tokio::time::sleep(INTERVAL).await;
    }
}

/// Reports on the objects that `api` lists.
///
/// # Errors
/// If they cannot be listed.
pub async fn report(api: &Namespaced, managed: &[Option<String>]) -> Result<(), Failure> {
    let mut clusters = Clusters::new();
    let mut cursor = Cursor::new(PAGE);
    loop {
        let page = api.page::<Lean<DtKvKeyspace>>("", &mut cursor).await?;
        for object in page.into_iter().filter_map(Lean::parse) {
            if let Some(finding) = finding(api, &object, managed, &mut clusters).await {
                write(api, &object, finding).await;
            }
        }
        if cursor.has_ended() {
            return Ok(());
        }
    }
}

async fn finding(
    api: &Namespaced,
    object: &DtKvKeyspace,
    managed: &[Option<String>],
    clusters: &mut Clusters,
) -> Option<Finding> {
    let cluster = object.cluster();
    let own = object.namespace()?;
    let (namespace, name) = &cluster;
    if !managed.iter().any(|it| it.as_ref().is_none_or(|it| it == namespace)) {
        let ready = object.status.as_ref().and_then(|it| condition::get(&it.conditions, condition::READY));
        let is_claimed = ready.is_some_and(|it| it.reason != NOT_MANAGED);
        let is_unclaimed = !is_claimed && Timestamp::now() > object.creation_timestamp()?.0 + CLAIM_TIMEOUT;
        let why = format!(
            "no operator has reported a cluster in the namespace {namespace}; check spec.clusterRef.namespace"
        );
        return is_unclaimed.then_some((NOT_MANAGED, why));
    }
    if !clusters.contains_key(&cluster) {
        let live = api.within(namespace).get::<DtKvCluster>(name).await.ok()?;
        clusters.insert(cluster.clone(), live.map(|it| it.spec.keyspaces));
    }
    match &clusters[&cluster] {
        None => Some((
            "NoCluster",
            format!("there is no DtKvCluster {name} in the namespace {namespace}; check spec.clusterRef"),
        )),
        Some(allowances) if allowances.iter().any(|it| it.namespace == own) => None,
        Some(_) => Some((
            "NoAllowance",
            format!(
                "ask the owner of the DtKvCluster {namespace}/{name} to add the namespace {own} to its spec.keyspaces; any data is kept"
            ),
        )),
    }
}

async fn write(api: &Namespaced, object: &DtKvKeyspace, finding: Finding) {
    let mut wanted = status::of(object);
    wanted.enforced = None;
    wanted.conditions.retain(|it| it.type_ != condition::RULES_ENFORCED);
    // Keep `shards` as evidence that the object has had a keyspace, in case its cluster comes back empty.
    let shards = wanted.shards;
    status::clear_figures(&mut wanted);
    wanted.shards = shards;
    status::set_ready(&mut wanted, finding, false);
    if object.status.as_ref() == Some(&wanted) {
        return;
    }
    // Write conditionally on the resource version, because the cluster may have appeared and written a status
    // meanwhile.
    let api = api.within(&object.namespace().unwrap_or_default());
    let version = object.resource_version();
    let written = api
        .apply_status::<Named<DtKvKeyspace>>(
            &object.name_any(),
            names::MANAGER_STATUS,
            version.as_deref(),
            &wanted,
        )
        .await;
    if let Err(failure) = written {
        tracing::debug!(keyspace = object.keyspace(), %failure, "cannot write the status of a keyspace");
    }
}
