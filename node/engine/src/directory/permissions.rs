//! Keeps other users of the machine out of a data directory. Its files have all values, whatever the access rules say.

use crate::EngineError;
use crate::directory::manifest::DATABASES;
use dtkv_host::private_directory;
use std::path::Path;

/// Closes a data directory to others, and creates the folders of its databases, which RocksDB would leave open.
pub(crate) fn restrict(path: &Path) -> Result<(), EngineError> {
    // Only the owner may change the mode. A node that uses the directory through its group, like a pod with a new user
    // id, must still start.
    if let Err(error) = private_directory::close_to_others(path) {
        tracing::warn!(
            "cannot close {} to other users of this machine: {error}; run chmod o-rwx on it as its owner",
            path.display()
        );
    }
    let create = |name: &str| private_directory::create(&path.join(name));
    DATABASES.into_iter().try_for_each(create).map_err(|e| EngineError::io(path, e))
}
