//! The controllers of `DtKvBackup` and `DtKvBackupSchedule`. They are separate from the cluster controller, so that a
//! backup can report a missing cluster, and no repair waits for a backup.

use super::{run, schedule};
use crate::api::{Kind, Named, Namespaced};
use crate::context::Context;
use crate::controller::{ConstantBackoff, api, is_served, watched};
use crate::failure::{Failure, catch_panic};
use dtkv_crds::{DtKvBackup, DtKvBackupSchedule};
use futures::StreamExt;
use kube::runtime::controller::{Action, Error};
use kube::runtime::reflector::ObjectRef;
use kube::runtime::{Config, Controller};
use kube::{Resource, ResourceExt};
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;
use tokio_util::sync::CancellationToken;

/// Requeue interval while a backup or a restore test is running.
pub(super) const BUSY_INTERVAL: Duration = Duration::from_secs(2);
/// Delay after a failure, and between checks for kinds that older CRDs or RBAC roles lack.
const RETRY: Duration = Duration::from_secs(15);

/// Reconciles the objects of a namespace, or of all if it is `None`, until `stop`.
pub async fn run(context: Arc<Context>, namespace: Option<String>, stop: CancellationToken) {
    let namespace = namespace.as_deref();
    let backups = run_controller::<DtKvBackup, _>(&context, namespace, &stop, run::reconcile, |_| {});
    let forget = |gone: ObjectRef<_>| {
        context.metrics.schedules.forget(&gone.namespace.unwrap_or_default(), &gone.name)
    };
    let schedules =
        run_controller::<DtKvBackupSchedule, _>(&context, namespace, &stop, schedule::reconcile, forget);
    // If one controller ends outside a shutdown, return at once, so that the caller notices.
    let mut backups = pin!(backups);
    let mut schedules = pin!(schedules);
    tokio::select! {
        () = &mut backups => if stop.is_cancelled() { schedules.await },
        () = &mut schedules => if stop.is_cancelled() { backups.await },
    }
}

/// Runs the controller of one kind. It reconciles one object at a time, and reads it from the API server instead of the
/// watch cache. So two backups of a cluster never start together.
async fn run_controller<
    K: Kind + Send + Sync + 'static,
    F: Future<Output = Result<Action, Failure>> + Send + 'static,
>(
    context: &Arc<Context>,
    namespace: Option<&str>,
    stop: &CancellationToken,
    reconcile: fn(Namespaced, Arc<Context>, K) -> F,
    forget: impl Fn(ObjectRef<kube::api::DynamicObject>),
) {
    let objects = api::<Named<K>>(&context.client, namespace);
    while !is_served(&objects).await {
        if stop.run_until_cancelled(tokio::time::sleep(RETRY)).await.is_none() {
            return;
        }
    }
    let reconcile_live = move |seen: Arc<Named<K>>, context: Arc<Context>| async move {
        let namespace = seen.namespace().unwrap_or_default();
        let api = Namespaced::new(context.client.clone(), &namespace, context.metrics.clone());
        let outcome =
            match api.get::<K>(&seen.name_any()).await?.filter(|it| it.meta().deletion_timestamp.is_none()) {
                Some(live) => catch_panic(Box::pin(reconcile(api, context.clone(), live))).await,
                // The next reconcile reports that the object is gone.
                None => Ok(Action::requeue(RETRY)),
            };
        if let Err(failure) = &outcome {
            context.events.publish(&seen.object_ref(&()), true, "StepFailed", &failure.to_string()).await;
        }
        outcome
    };
    let after_failure = |seen: Arc<Named<K>>, failure: &Failure, context: Arc<Context>| {
        let name = seen.name_any();
        let namespace = seen.namespace();
        tracing::warn!(kind = %K::kind(&()), name, namespace, %failure, "the reconcile failed");
        context.metrics.failed(failure.reason());
        Action::requeue(RETRY)
    };
    Controller::new(objects, watched())
        .with_config(Config::default().concurrency(1))
        .trigger_backoff(ConstantBackoff)
        .graceful_shutdown_on(stop.clone().cancelled_owned())
        .run(reconcile_live, after_failure, context.clone())
        .for_each(|outcome| {
            if let Err(Error::ObjectNotFound(gone)) = outcome {
                forget(*gone);
            }
            std::future::ready(())
        })
        .await;
}
