//! The controllers, one for each namespace or one for all. They start once the API server serves our kinds.

mod namespace_permission;

use crate::api::{Named, Namespaced};
use crate::cluster::reconcile::{Watched, after_failure, reconcile};
use crate::cluster::security::orphans;
use crate::context::Context;
use dtkv_crds::{DtKvAccess, DtKvCluster, DtKvKeyspace, DtKvNode, DtKvRebalance, DtKvUnsafeRecovery, names};
use futures::StreamExt;
use k8s_openapi::NamespaceResourceScope;
use k8s_openapi::api::core::v1::{PersistentVolumeClaim, Pod};
use kube::api::ListParams;
use kube::runtime::reflector::{ObjectRef, Store};
use kube::runtime::utils::Backoff;
use kube::runtime::{Config, Controller, controller, watcher};
use kube::{Api, Client, Resource, ResourceExt};
use namespace_permission::PermissionCheck;
use serde::de::DeserializeOwned;
use std::ops::Range;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio_util::sync::CancellationToken;

/// Seconds until a failed watch restarts. It is short because one failure delays all watches of a controller.
const WATCH_RETRY: Range<f64> = 1.0..2.0;
/// Interval between log lines about failed watches.
const WARNING_INTERVAL: Duration = Duration::from_secs(30);
/// Objects per request when a watch begins. Each can have a megabyte, and all watches begin together.
const WATCH_PAGE: u32 = 4;
const DEBOUNCE: Duration = Duration::from_millis(200);
const DISCOVERY_TIMEOUT: Duration = Duration::from_secs(10);
/// Interval between checks for our kinds while they are missing, and while they are served.
const MISSING_POLL: Duration = Duration::from_secs(5);
const PRESENT_POLL: Duration = Duration::from_secs(60);

/// Reconciles the clusters of a namespace, or of all if it is `None`, until `stop`. Running reconciles are allowed to
/// finish.
pub async fn run(
    context: Arc<Context>,
    namespace: Option<String>,
    concurrency: u16,
    stop: CancellationToken,
) {
    let namespace = namespace.as_deref();
    let access = PermissionCheck::new(
        api(&context.client, namespace),
        namespace.unwrap_or_default(),
        &context.metrics,
    );
    loop {
        tokio::select! {
            () = watch(context.clone(), &access, namespace, concurrency, stop.clone()) => return,
            // Access is back: restart all watches, which reconciles every cluster. That interrupts no reconcile,
            // because none could run.
            () = access.regained() => {}
        }
    }
}

async fn watch(
    context: Arc<Context>,
    access: &PermissionCheck,
    namespace: Option<&str>,
    concurrency: u16,
    stop: CancellationToken,
) {
    let client = context.client.clone();
    let ours = watched().labels(names::LABEL_CLUSTER);
    let clusters: Api<Watched> = api(&client, namespace);
    let shared = context.clone();
    let config = Config::default().concurrency(concurrency).debounce(DEBOUNCE);
    let mut last_warning: Option<Instant> = None;
    let mut controller = Controller::new(clusters, watched());
    // Older CRDs and RBAC roles lack these kinds, and a failing watch would delay all others. Without the watch, the
    // periodic reconcile finds changes.
    let grants = api::<Named<DtKvAccess>>(&client, namespace);
    if is_served(&grants).await {
        controller = controller.watches(grants, watched(), by_reference);
    }
    let recoveries = api::<Named<DtKvUnsafeRecovery>>(&client, namespace);
    if is_served(&recoveries).await {
        controller = controller.watches(recoveries, watched(), by_reference);
    }
    with_keyspaces(controller, &client, namespace)
        .await
        .with_config(config)
        .trigger_backoff(ConstantBackoff)
        // These streams are not filtered by generation, because a deletion does not change it. An object that loses its
        // label appears as deleted, and its name still leads to the cluster.
        .watches(api::<Named<DtKvNode>>(&client, namespace), ours.clone(), of_node)
        .watches(api::<Named<Pod>>(&client, namespace), ours.clone(), of_node)
        .watches(api::<Named<PersistentVolumeClaim>>(&client, namespace), ours, of_volume)
        .watches(api::<Named<DtKvRebalance>>(&client, namespace), watched(), by_reference)
        // A lost machine may have pods or volumes of any cluster, and no other event reports it.
        .reconcile_all_on(context.machines.losses())
        .graceful_shutdown_on(stop.cancelled_owned())
        .run(reconcile, after_failure, context)
        .for_each(|outcome| {
            match outcome {
                // The cluster was deleted, so no reconcile will notice.
                Err(controller::Error::ObjectNotFound(gone)) => {
                    let namespace = gone.namespace.unwrap_or_default();
                    shared.forget(&namespace, &gone.name);
                    let api = Namespaced::new(shared.client.clone(), &namespace, shared.metrics.clone());
                    // On its own task, because no reconcile makes progress while this closure waits.
                    tokio::spawn(orphans::report(api, gone.name));
                }
                Err(error @ controller::Error::QueueError(_)) => {
                    access.request_check();
                    if last_warning.is_none_or(|last| last.elapsed() > WARNING_INTERVAL) {
                        last_warning = Some(Instant::now());
                        tracing::warn!(%error, "a watch failed");
                    }
                }
                // The reconcile has already logged its failure.
                Err(controller::Error::ReconcilerFailed(failure, _)) if failure.is_not_permitted() => {
                    access.request_check();
                }
                Err(error) => tracing::debug!(%error, "controller error"),
                Ok(_) => {}
            }
            std::future::ready(())
        })
        .await;
}

/// Adds a watch for the keyspaces of the clusters in `namespace`. It covers all namespaces if the operator has the
/// permission, and otherwise only `namespace`.
async fn with_keyspaces(
    controller: Controller<Watched>,
    client: &Client,
    namespace: Option<&str>,
) -> Controller<Watched> {
    let clusters = controller.store();
    for scope in [None, namespace] {
        let objects = api::<Named<DtKvKeyspace>>(client, scope);
        if is_served(&objects).await {
            return controller.watches(objects, watched(), move |object| of_keyspace(&object, &clusters));
        }
    }
    tracing::info!(namespace, "cannot watch DtKvKeyspace objects; the periodic reconcile looks for them");
    controller
}

/// Maps a keyspace object to its cluster. Objects without an allowance trigger no reconcile.
fn of_keyspace(object: &Named<DtKvKeyspace>, clusters: &Store<Watched>) -> Option<ObjectRef<Watched>> {
    let own = object.namespace()?;
    let reference = &object.spec.cluster_ref;
    let namespace = reference.namespace.as_ref().unwrap_or(&own);
    let cluster = ObjectRef::new(reference.name.as_ref()?).within(namespace);
    let is_allowed =
        clusters.get(&cluster)?.spec.keyspaces.iter().any(|it| it.namespace.as_ref() == Some(&own));
    is_allowed.then_some(cluster)
}

/// The configuration of all watches.
pub(crate) fn watched() -> watcher::Config {
    watcher::Config::default().page_size(WATCH_PAGE)
}

/// A constant backoff with jitter, for watches.
pub(crate) struct ConstantBackoff;

impl Iterator for ConstantBackoff {
    type Item = Duration;

    fn next(&mut self) -> Option<Duration> {
        Some(Duration::from_secs_f64(rand::random_range(WATCH_RETRY)))
    }
}

impl Backoff for ConstantBackoff {
    fn reset(&mut self) {}
}

/// Whether the API server has a kind, and lets the operator list it.
pub(crate) async fn is_served<K: crate::api::Kind>(objects: &Api<K>) -> bool {
    let one = ListParams::default().limit(1);
    matches!(tokio::time::timeout(DISCOVERY_TIMEOUT, objects.list(&one)).await, Ok(Ok(_)))
}

pub(crate) fn api<K>(client: &Client, namespace: Option<&str>) -> Api<K>
where
    K: Resource<DynamicType = (), Scope = NamespaceResourceScope> + DeserializeOwned,
{
    match namespace {
        Some(namespace) => Api::namespaced(client.clone(), namespace),
        None => Api::all(client.clone()),
    }
}

fn of_node<K: Resource>(object: K) -> Option<ObjectRef<Watched>> {
    let cluster = names::cluster_of_node(object.meta().name.as_deref()?)?;
    Some(ObjectRef::new(cluster).within(&object.namespace()?))
}

fn of_volume(claim: Named<PersistentVolumeClaim>) -> Option<ObjectRef<Watched>> {
    let cluster = names::cluster_of_volume(claim.meta().name.as_deref()?)?;
    Some(ObjectRef::new(cluster).within(&claim.namespace()?))
}

fn by_reference<K: Resource>(object: Named<K>) -> Option<ObjectRef<Watched>> {
    Some(ObjectRef::new(object.spec.cluster_ref.name.as_ref()?).within(&object.namespace()?))
}

/// Waits until the API server serves our kinds. Meanwhile `/readyz` and metrics report that they are missing.
pub async fn kinds_are_served(context: &Context) {
    while let Err(why) = check_kinds(&context.client).await {
        report_missing(context, Some(&why));
        tracing::warn!(why, "waiting for the kinds of {}", dtkv_crds::GROUP);
        tokio::time::sleep(MISSING_POLL).await;
    }
    report_missing(context, None);
}

/// Keeps checking for our kinds, for `/readyz` and metrics; the controllers recover on their own. Never returns.
pub async fn poll_kinds(context: &Context) {
    loop {
        let found = check_kinds(&context.client).await;
        report_missing(context, found.as_ref().err().map(String::as_str));
        tokio::time::sleep(if found.is_ok() { PRESENT_POLL } else { MISSING_POLL }).await;
    }
}

fn report_missing(context: &Context, missing: Option<&str>) {
    context.metrics.crd_missing.set(i64::from(missing.is_some()));
    match missing {
        Some(why) => context.readiness.blocked("kinds", why),
        None => context.readiness.clear("kinds"),
    }
}

/// Fails with a message if the API server does not serve all our kinds.
async fn check_kinds(client: &Client) -> Result<(), String> {
    let version = format!("{}/{}", dtkv_crds::GROUP, dtkv_crds::VERSION);
    let list = tokio::time::timeout(DISCOVERY_TIMEOUT, client.list_api_group_resources(&version)).await;
    let served = match list {
        Ok(Ok(list)) => list.resources.into_iter().map(|resource| resource.kind).collect::<Vec<_>>(),
        Ok(Err(error)) if crate::failure::is_not_found(&error) => Vec::new(),
        Ok(Err(error)) => return Err(format!("cannot ask the API server for its kinds: {error}")),
        Err(_) => return Err("the API server does not answer".to_owned()),
    };
    let wanted = [DtKvCluster::kind(&()), DtKvNode::kind(&()), DtKvRebalance::kind(&())];
    let missing: Vec<&str> =
        wanted.iter().map(AsRef::as_ref).filter(|kind| !served.iter().any(|served| served == kind)).collect();
    if missing.is_empty() {
        return Ok(());
    }
    Err(format!(
        "the API server does not serve {} of {version}: install the definitions (CRDs)",
        missing.join(", ")
    ))
}
