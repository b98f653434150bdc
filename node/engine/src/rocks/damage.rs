//! Records that RocksDB has found a damaged table.
//!
//! Only a compaction drops a table, and one that meets a damaged block fails. In the database of the log, RocksDB then
//! refuses all writes (see [`crate::Engine::set_rescue`]). So compactions stop, and a file in the folder of the database
//! makes the next start rewrite it (`salvage`).

use super::{Rocks, io_error};
use crate::directory::advice::REWRITTEN_AT_START;
use crate::directory::format::sync_directory;
use dtkv_node_base::disk_format::Family;
use rocksdb::{ColumnFamily, DB};
use std::fs::File;
use std::io;
use std::path::Path;
use std::sync::OnceLock;

pub(super) const MARKER: &str = "DAMAGED";

/// The first damage that was found in each database.
#[derive(Default)]
pub(super) struct Damage {
    log: OnceLock<String>,
    state: OnceLock<String>,
}

impl Damage {
    pub(super) fn of(&self, family: Family) -> &OnceLock<String> {
        if family == Family::State { &self.state } else { &self.log }
    }
}

/// Makes the next start rewrite the database in this folder.
pub(crate) fn mark(folder: &Path) -> io::Result<()> {
    File::create(folder.join(MARKER))?;
    sync_directory(folder)
}

pub(super) fn is_marked(folder: &Path) -> bool {
    folder.join(MARKER).exists()
}

/// Whether an error means corruption. An I/O error does not: it may be transient, and a rewrite would drop records that
/// a later attempt can read.
pub(super) fn is_damage(error: &rocksdb::Error) -> bool {
    error.kind() == rocksdb::ErrorKind::Corruption
}

/// Reads every record of a family, which verifies the checksums of their blocks.
pub(super) fn read_all(database: &DB, family: &ColumnFamily) -> Result<(), rocksdb::Error> {
    let mut records = database.raw_iterator_cf(family);
    records.seek_to_first();
    while records.valid() {
        records.next();
    }
    records.status()
}

impl Rocks {
    /// Converts an error of the database that has this family, and records any damage.
    pub(super) fn failed(&self, family: Family, error: rocksdb::Error) -> io::Error {
        if !is_damage(&error) {
            return io_error(error);
        }
        self.record_damage(family, error.as_ref());
        io::Error::new(io::ErrorKind::InvalidData, format!("{error}; {REWRITTEN_AT_START}"))
    }

    /// Stops the compactions of the database that has this family, and marks the database for a rewrite.
    pub(super) fn record_damage(&self, family: Family, cause: &str) {
        let mut is_first = false;
        self.damage.of(family).get_or_init(|| {
            is_first = true;
            // Write the marker before any other thread learns of the damage, which may end the process.
            if let Err(error) = mark(self.database(family).path()) {
                tracing::warn!(%error, "cannot record the damage on disk; the next start has to find it again");
            }
            cause.to_owned()
        });
        if is_first {
            let families = if family == Family::State { &[Family::State][..] } else { &Family::LOGGED };
            families.iter().for_each(|family| self.pause_compactions(*family, true));
            tracing::error!(
                error = cause,
                "a table is damaged; its database is not compacted until the node restarts"
            );
        }
    }
}
