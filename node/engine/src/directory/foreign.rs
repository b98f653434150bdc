//! Refuses a data directory that contains unrelated files. After a mistake such as `--data /etc`, nothing must be
//! written there.

use crate::EngineError;
use crate::directory::manifest::DATABASES;
use std::io;
use std::path::Path;

/// Names in an empty volume, which file systems and their snapshots create.
const VOLUME_NAMES: [&str; 4] = ["lost+found", ".snapshot", ".snapshots", ".zfs"];
/// Names that an interrupted first start leaves, and the configuration file as named in `--help`.
const NODE_NAMES: [&str; 5] = ["db", "state", "WATERMARK", "FORMAT.new", "dtkv.toml"];
/// Prefixes and suffixes of the names of RocksDB's files.
const ROCKSDB_NAME_PARTS: [&str; 9] =
    ["CURRENT", "IDENTITY", "LOCK", "LOG", "MANIFEST-", "OPTIONS-", ".log", ".sst", ".dbtmp"];
/// Maximum number of names in an error.
const SHOWN_MAX: usize = 5;

/// Fails if a directory without a format is neither empty nor left by an interrupted first start.
pub(crate) fn refuse(path: &Path) -> Result<(), EngineError> {
    let check = |directory: &Path, is_own: fn(&str) -> bool| match foreign_files(directory, is_own) {
        Ok(found) if found.is_empty() => Ok(()),
        Ok(found) => Err(EngineError::Foreign { path: directory.to_owned(), found: found.join(", ") }),
        Err(cause) => Err(EngineError::io(directory, cause)),
    };
    check(path, |name| NODE_NAMES.contains(&name))?;
    for database in DATABASES.map(|name| path.join(name)).iter().filter(|path| path.exists()) {
        check(database, |name| {
            ROCKSDB_NAME_PARTS.iter().any(|part| name.starts_with(part) || name.ends_with(part))
        })?;
    }
    Ok(())
}

/// The first names in a directory that are neither `is_own` nor usual in an empty volume.
///
/// # Errors
/// When the directory cannot be read.
pub fn foreign_files(directory: &Path, is_own: impl Fn(&str) -> bool) -> io::Result<Vec<String>> {
    let mut found = Vec::new();
    for entry in std::fs::read_dir(directory)? {
        let name = entry?.file_name().to_string_lossy().into_owned();
        if !VOLUME_NAMES.contains(&name.as_str()) && !is_own(&name) {
            found.push(name);
        }
        if found.len() == SHOWN_MAX {
            break;
        }
    }
    found.sort();
    Ok(found)
}
