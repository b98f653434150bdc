//! Finds the end of a database's MANIFEST, so that truncation can be detected. RocksDB treats a truncated MANIFEST as
//! complete, and then deletes the tables that it no longer lists.

use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};

/// The folders of the log database and the state database.
pub(crate) const DATABASES: [&str; 2] = ["db", "state"];

/// The end of a MANIFEST. It only grows: RocksDB appends to the file, or begins one with a higher number.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct ManifestEnd {
    /// The number in the name of the file, or 0 if unknown.
    pub number: u64,
    pub bytes: u64,
}

impl ManifestEnd {
    /// The end of the MANIFEST that CURRENT names.
    pub(crate) fn of(database: &Path) -> io::Result<ManifestEnd> {
        let current = fs::read(database.join("CURRENT"))?;
        let number = str::from_utf8(&current).ok().and_then(|text| text.strip_prefix("MANIFEST-"));
        let number = number.and_then(|number| number.strip_suffix('\n')?.parse().ok());
        let number = number.ok_or(io::ErrorKind::InvalidData)?;
        Ok(ManifestEnd { number, bytes: fs::metadata(file(database, number))?.len() })
    }

    /// Like [`ManifestEnd::of`], but syncs the file if its end differs from `known`: RocksDB may be between its write
    /// and its sync.
    pub(crate) fn durable(database: &Path, known: ManifestEnd) -> io::Result<ManifestEnd> {
        let end = ManifestEnd::of(database)?;
        if end != known {
            File::open(file(database, end.number))?.sync_data()?;
            super::format::sync_directory(database)?;
        }
        Ok(end)
    }
}

fn file(database: &Path, number: u64) -> PathBuf {
    database.join(format!("MANIFEST-{number:06}"))
}
