//! Finds and reads the cgroups (v1 and v2) of this process.

use std::io;
use std::io::ErrorKind::{NotADirectory, NotFound, PermissionDenied};
use std::path::{Path, PathBuf};

/// The directories that may have limits of this controller. The file system begins at `root`.
pub(crate) fn directories(root: &Path, controller: &str) -> io::Result<Vec<PathBuf>> {
    let mut directories = Vec::new();
    for line in read(&root.join("proc/self/cgroup"))?.unwrap_or_default().lines() {
        // Number of the hierarchy, its controllers, and the group. Version 2 has no controllers here.
        let mut fields = line.splitn(3, ':').skip(1);
        let Some((controllers, group)) = fields.next().zip(fields.next()) else { continue };
        if let Some(name) = controllers.split(',').find(|name| ["", controller].contains(name)) {
            let mount = root.join("sys/fs/cgroup").join(name);
            // Inside of a container, the group of the container is often mounted as the topmost one.
            directories
                .extend(Path::new(group.trim_start_matches('/')).ancestors().map(|group| mount.join(group)));
        }
    }
    Ok(directories)
}

/// The text of a file, or `None` if it is missing or not permitted. Other errors are returned, because they must not be
/// mistaken for the absence of a limit.
pub(crate) fn read(file: &Path) -> io::Result<Option<String>> {
    match std::fs::read_to_string(file) {
        Ok(text) => Ok(Some(text)),
        Err(error) if matches!(error.kind(), NotFound | NotADirectory | PermissionDenied) => Ok(None),
        Err(error) => Err(error),
    }
}
