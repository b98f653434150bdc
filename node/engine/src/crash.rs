//! Fault injection for tests: simulates a power failure or a flipped bit in a data directory.

use crate::directory::manifest::DATABASES;
use std::collections::BTreeMap;
use std::iter;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};

/// Copies a data directory as it is on disk at one moment. RocksDB keeps unsynced data in its own memory, so
/// the files do not contain it. The watermark is copied first, so it never promises more than the files that
/// are copied after it.
pub fn copy_unsynced_lost(from: &Path, to: &Path) {
    // RocksDB may flush a memtable and delete its WAL during the copy. That changes the MANIFEST, so retry then.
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

/// Lists the files of a data directory, top-level files first. The value is the size of a MANIFEST, and 0 for others.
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

/// Flips one bit in each table of a database (`db` or `state`) that contains `bytes`.
pub fn flip_bit(directory: &Path, database: &str, bytes: &[u8]) {
    let mut flipped = 0;
    let is_table =
        |name: &PathBuf| name.starts_with(database) && name.extension().is_some_and(|it| it == "sst");
    for path in files(directory).into_keys().filter(is_table).map(|name| directory.join(name)) {
        let content = std::fs::read(&path).expect("a table");
        if let Some(at) = content.windows(bytes.len()).position(|window| window == bytes) {
            let file = std::fs::File::options().write(true).open(path).expect("a table");
            file.write_all_at(&[content[at] ^ 1], at as u64).expect("a write");
            flipped += 1;
        }
    }
    assert!(flipped > 0, "no table has these bytes");
}
