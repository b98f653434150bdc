//! For tests: the content of a data directory after a power failure of its node.

use crate::directory::manifest::DATABASES;
use std::collections::BTreeMap;
use std::iter;
use std::path::{Path, PathBuf};

/// Copies a data directory as it is on disk at one moment. RocksDB keeps unsynced data in its own memory, so
/// the files do not contain it. The watermark is copied first, so it never promises more than the files that
/// are copied after it.
pub fn copy_unsynced_lost(from: &Path, to: &Path) {
    // RocksDB may flush a memtable and delete its log in the meantime. The manifest shows this.
    loop {
        let _ = std::fs::remove_dir_all(to);
        DATABASES.iter().for_each(|name| std::fs::create_dir_all(to.join(name)).expect("a directory"));
        let before = files(from);
        let copied = before.keys().all(|name| std::fs::copy(from.join(name), to.join(name)).is_ok());
        if copied && files(from) == before {
            return;
        }
    }
}

/// The files of a data directory, those of the directory itself first, with the sizes of manifests.
fn files(directory: &Path) -> BTreeMap<PathBuf, u64> {
    let mut found = BTreeMap::new();
    for inner in iter::once("").chain(DATABASES) {
        let entries = std::fs::read_dir(directory.join(inner)).expect("a data directory");
        for path in entries.map(|entry| entry.expect("an entry").path()).filter(|path| path.is_file()) {
            let name = path.strip_prefix(directory).expect("it is inside").to_owned();
            let is_manifest = name.to_string_lossy().contains("MANIFEST");
            let size = std::fs::metadata(&path).map_or(0, |file| file.len());
            found.insert(name, if is_manifest { size } else { 0 });
        }
    }
    found
}
