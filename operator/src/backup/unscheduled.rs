//! Finds a `spec.bootstrap` whose location no schedule writes to. A mistyped folder reads as an empty location, so the
//! mistake would otherwise show only after a disaster, as an empty cluster.

use crate::api::Namespaced;
use dtkv_crds::{BackupLocation, DtKvBackupSchedule, DtKvCluster};
use dtkv_operator_decide::observed::Seconds;
use dtkv_operator_decide::policy::Policy;

/// The reason of the event.
pub const REASON: &str = "NoBackupSchedule";
/// How long GitOps tools get to apply the schedule after the cluster.
const GRACE: Seconds = 60;

/// The warning for a cluster whose bootstrap location has no schedule. Returns `None` too if the schedules cannot be
/// read.
pub async fn warning(api: &Namespaced, cluster: &DtKvCluster, policy: &Policy) -> Option<String> {
    let source = &cluster.spec.bootstrap.as_ref()?.backup;
    // A copy reads the location of its original, whose schedule may be anywhere.
    let is_copy = cluster.is_restore_test() || (source.copy && !source.optional);
    let age = super::now().as_second() - super::created(cluster).as_second();
    if is_copy || age < policy.grace(GRACE) as i64 {
        return None;
    }
    let writes_there = |schedule: &DtKvBackupSchedule| address(&schedule.spec.to) == address(&source.from);
    if !api.list_lean(writes_there).await.ok()?.is_empty() {
        return None;
    }
    Some(format!(
        "no DtKvBackupSchedule in this namespace writes to {}, so after a disaster spec.bootstrap would find an old \
         backup or none; create a schedule whose spec.to has the url and endpoint of spec.bootstrap.backup.from, or \
         correct those",
        source.from.url
    ))
}

/// The endpoint and URL of a location. Credentials are ignored, because those of reader and writer may differ.
fn address(location: &BackupLocation) -> (&str, &str) {
    let endpoint = location.endpoint.as_deref().unwrap_or_default();
    (endpoint.trim_end_matches('/'), location.url.trim_end_matches('/'))
}
