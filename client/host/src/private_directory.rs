//! Permissions for directories with keys and values, which other users of the machine must not read.

use std::fs::{self, DirBuilder, File, Permissions};
use std::io;
use std::os::unix::fs::{DirBuilderExt, MetadataExt, PermissionsExt};
use std::path::Path;

const SET_GID: u32 = 0o2000;
const OWNER: u32 = 0o700;
const GROUP: u32 = 0o070;
const OTHERS: u32 = 0o007;

/// Durably creates a directory and its missing parents, for their owner only. Existing ones stay as they are.
///
/// Below a set-gid directory, the group keeps the access that the umask allows. That bit marks a tree that a group
/// shares on purpose, as Kubernetes does for the `fsGroup` of a pod.
///
/// # Errors
/// When a directory cannot be created or synced.
pub fn create(path: &Path) -> io::Result<()> {
    let path = std::path::absolute(path)?;
    let missing = path.ancestors().take_while(|directory| !directory.exists()).count();
    let existing = path.ancestors().nth(missing).and_then(|directory| directory.metadata().ok());
    let is_shared = existing.is_some_and(|existing| existing.mode() & SET_GID != 0);
    DirBuilder::new().recursive(true).mode(if is_shared { OWNER | GROUP } else { OWNER }).create(&path)?;
    path.ancestors().skip(1).take(missing).try_for_each(|parent| File::open(parent)?.sync_all())
}

/// Removes the access of others from an existing directory. The group's access and the set-gid bit stay, because an
/// administrator or the kubelet may have set them.
///
/// # Errors
/// When others have access, and the directory belongs to another user or its file system has no permissions.
pub fn close_to_others(path: &Path) -> io::Result<()> {
    let mode = path.metadata()?.mode() & 0o7777;
    if mode & OTHERS == 0 {
        return Ok(());
    }
    fs::set_permissions(path, Permissions::from_mode(mode & !OTHERS))
}
