//! Detects that the clusters of a namespace cannot be read, and that they can be read again. The permission disappears
//! with a deleted namespace, the kinds with their definitions. No event reports that they are back, and the delay
//! between failed reconciles grows.

use crate::cluster::reconcile::Guarded;
use crate::metrics::Metrics;
use kube::Api;
use kube::api::ListParams;
use std::time::Duration;
use tokio::sync::Notify;

const TIMEOUT: Duration = Duration::from_secs(10);
/// Interval between attempts while the API server refuses.
const POLL: Duration = Duration::from_secs(3);

/// Checks the access of one controller.
pub struct Access {
    clusters: Api<Guarded>,
    /// Empty for all namespaces.
    namespace: String,
    metrics: Metrics,
    doubts: Notify,
}

/// The result of one attempt.
enum Answer {
    Readable,
    Refused(String),
    Unknown,
}

impl Access {
    /// Starts with the assumption that clusters can be read.
    pub fn new(clusters: Api<Guarded>, namespace: &str, metrics: &Metrics) -> Access {
        metrics.refused_namespace(namespace, false);
        let (namespace, metrics) = (namespace.to_owned(), metrics.clone());
        Access { clusters, namespace, metrics, doubts: Notify::new() }
    }

    /// Reports a failure that may have this cause.
    pub fn doubt(&self) {
        self.doubts.notify_one();
    }

    /// Checks the access after each reported failure. Returns when it was lost and is back.
    pub async fn regained(&self) {
        loop {
            self.doubts.notified().await;
            let Answer::Refused(why) = self.ask().await else { continue };
            let namespace = &self.namespace;
            self.metrics.refused_namespace(namespace, true);
            tracing::warn!(
                namespace,
                why,
                "cannot read clusters; if the namespace was deleted and created again, `helm upgrade` of the \
                 operator's chart restores the operator's role"
            );
            while !matches!(self.ask().await, Answer::Readable) {
                tokio::time::sleep(POLL).await;
            }
            self.metrics.refused_namespace(namespace, false);
            tracing::info!(namespace, "clusters can be read again");
            return;
        }
    }

    async fn ask(&self) -> Answer {
        let one = ListParams::default().limit(1);
        match tokio::time::timeout(TIMEOUT, self.clusters.list(&one)).await {
            Ok(Ok(_)) => Answer::Readable,
            Ok(Err(kube::Error::Api(status))) if matches!(status.code, 403 | 404) => {
                Answer::Refused(status.message)
            }
            _ => Answer::Unknown,
        }
    }
}
