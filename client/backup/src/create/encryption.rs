//! Keeps a forgotten key from continuing encrypted backups in plaintext.

use crate::catalog::{Catalog, Listed, time_of};
use crate::manifest::{COMPLETE_FILE, Manifest, is_signed};
use crate::read::SEAL_BYTES_MAX;
use crate::{Error, Location, Result};

/// Refuses the unencrypted backup `new` if the one that it follows is encrypted. `own` and `unreadable` are the
/// earlier backups of its cluster. A cluster without any follows the one that it was restored from, or else the newest in
/// `root`.
pub async fn check_downgrade(
    root: &Location,
    own: &[&Listed],
    unreadable: &[(Location, Error)],
    new: &Manifest,
) -> Result<()> {
    let newest_readable = own.last().and_then(|backup| time_of(&backup.location));
    for (folder, cause) in unreadable.iter().filter(|(folder, _)| time_of(folder) > newest_readable) {
        let seal = folder.join(COMPLETE_FILE).read(SEAL_BYTES_MAX).await;
        // A seal that cannot be read proves nothing, and must not stop all backups.
        if matches!(seal, Ok(Some(seal)) if is_signed(&seal)) {
            return Err(refusal(format!(
                "{folder} cannot be read ({cause}), but its seal shows that it is encrypted"
            )));
        }
    }
    if !own.is_empty() {
        return check_newest(own);
    }
    let catalog = Catalog::read(root).await?;
    let is_former = |backup: &&Listed| new.restored_from.as_ref() == Some(&backup.manifest.cluster_id);
    let (former, others): (Vec<&Listed>, Vec<&Listed>) = catalog.backups.iter().partition(is_former);
    check_newest(if former.is_empty() { &others } else { &former })
}

/// `earlier` is sorted by time.
fn check_newest(earlier: &[&Listed]) -> Result<()> {
    // An unencrypted backup of one keyspace does not show that the others may be unencrypted too.
    let of_cluster = earlier.iter().rfind(|backup| backup.manifest.is_of_cluster());
    match earlier.last().into_iter().chain(of_cluster).find(|backup| backup.manifest.key_id.is_some()) {
        Some(encrypted) => Err(refusal(format!("{} is encrypted", encrypted.location))),
        None => Ok(()),
    }
}

fn refusal(cause: String) -> Error {
    Error::Refused(format!(
        "{cause}, and this backup would not be; name the key with --key-file, or confirm with --unencrypted (on \
         Kubernetes: to.keySecretName or to.unencrypted)"
    ))
}
