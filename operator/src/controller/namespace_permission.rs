//! Detects when the clusters of a namespace become unreadable, and when they are readable again. The RBAC permission
//! disappears with a deleted namespace, and the kinds with their CRDs. No event reports that they are back, and the
//! backoff of failed reconciles keeps growing, so this module polls.

use crate::cluster::reconcile::Watched;
use crate::metrics::Metrics;
use kube::Api;
use kube::api::ListParams;
use std::time::Duration;
use tokio::sync::Notify;

const TIMEOUT: Duration = Duration::from_secs(10);
/// Interval between attempts while the API server refuses.
const POLL: Duration = Duration::from_secs(3);

/// Checks whether one controller may read its clusters.
pub struct PermissionCheck {
    clusters: Api<Watched>,
    /// Empty for all namespaces.
    namespace: String,
    metrics: Metrics,
    check_requests: Notify,
}

/// The result of one attempt.
enum Permission {
    Granted,
    Refused(String),
    Unknown,
}

impl PermissionCheck {
    /// Starts with the assumption that clusters can be read.
    pub fn new(clusters: Api<Watched>, namespace: &str, metrics: &Metrics) -> PermissionCheck {
        metrics.refused_namespace(namespace, false);
        let namespace = namespace.to_owned();
        let metrics = metrics.clone();
        PermissionCheck { clusters, namespace, metrics, check_requests: Notify::new() }
    }

    /// Reports a failure that a lost permission may have caused, which triggers a check.
    pub fn request_check(&self) {
        self.check_requests.notify_one();
    }

    /// Checks the access after each reported failure. Returns once access was lost and has been regained.
    pub async fn regained(&self) {
        loop {
            self.check_requests.notified().await;
            let Permission::Refused(why) = self.check_permission().await else { continue };
            let namespace = &self.namespace;
            self.metrics.refused_namespace(namespace, true);
            tracing::warn!(
                namespace,
                why,
                "cannot read clusters; if the namespace was deleted and created again, `helm upgrade` of the \
                 operator's chart restores the operator's role"
            );
            while !matches!(self.check_permission().await, Permission::Granted) {
                tokio::time::sleep(POLL).await;
            }
            self.metrics.refused_namespace(namespace, false);
            tracing::info!(namespace, "clusters can be read again");
            return;
        }
    }

    async fn check_permission(&self) -> Permission {
        let one = ListParams::default().limit(1);
        match tokio::time::timeout(TIMEOUT, self.clusters.list(&one)).await {
            Ok(Ok(_)) => Permission::Granted,
            Ok(Err(kube::Error::Api(status))) if matches!(status.code, 403 | 404) => {
                Permission::Refused(status.message)
            }
            _ => Permission::Unknown,
        }
    }
}
