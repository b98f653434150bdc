//! Detects restored copies of `DtKvBackup` objects. Tools like Velero restore objects without their status, so each
//! copy would run again, and together they would prune all earlier backups within seconds.

use crate::api::{Named, Namespaced};
use crate::cluster::apply::controller;
use crate::failure::Failure;
use dtkv_crds::{DtKvBackup, names};
use jiff::civil::DateTime;
use kube::ResourceExt;
use serde_json::json;

/// Annotation with the uid of the object when the operator first saw it. A copy has another uid.
const FIRST_UID: &str = "dtkv.dev/first-uid";

/// The format of the time in the name of a scheduled backup.
pub const PLANNED: &str = "%Y%m%d-%H%M%S";

/// The status message of a copy.
pub const NOT_RUN: &str = "it is a restored copy of an earlier DtKvBackup, so it was not run and no backup was removed; \
                           delete it, and use kubectl dtkv backup create for a new backup";

pub fn is_copy(backup: &DtKvBackup) -> bool {
    match backup.annotations().get(FIRST_UID) {
        Some(first) => Some(first) != backup.metadata.uid.as_ref(),
        // Earlier operators did not set the annotation. A scheduled backup without its owner is a copy.
        None => was_scheduled(backup) && controller(backup).is_none(),
    }
}

fn was_scheduled(backup: &DtKvBackup) -> bool {
    let name = backup.name_any();
    let ends_with_time =
        name.match_indices('-').any(|(at, _)| DateTime::strptime(PLANNED, &name[at + 1..]).is_ok());
    ends_with_time && backup.labels().contains_key(names::LABEL_CLUSTER)
}

/// Annotates the object with its uid, so that copies of it can be recognized. Returns whether the object was changed.
pub async fn mark(api: &Namespaced, backup: &DtKvBackup) -> Result<bool, Failure> {
    if backup.annotations().contains_key(FIRST_UID) || is_copy(backup) {
        return Ok(false);
    }
    let change = json!({"metadata": {"annotations": {FIRST_UID: backup.uid()}}});
    match api.merge::<Named<DtKvBackup>>(&backup.name_any(), &change).await {
        // An older RBAC role must not stop backups.
        Err(failure) if failure.is_denial() => Ok(false),
        marked => marked.map(|_| true),
    }
}
