//! Checks a data directory without writing to it. When RocksDB opens a database for writing, it makes any loss final: it
//! creates what is missing, and deletes the files that it does not know.

use crate::directory::manifest::{DATABASES, ManifestEnd};
use crate::directory::watermark::{Watermark, WatermarkFile};
use crate::rocks::{self, Content};
use crate::{EngineError, EngineOptions};
use dtkv_node_base::disk_format::{FORMAT_STATE_DATABASE, Family};
use dtkv_node_base::planted::{self, Mistake};
use std::io::ErrorKind;
use std::path::Path;

/// Checks an existing directory. Fails unless both databases have everything that was known to be durable, then marks
/// damaged databases for a rewrite.
pub(crate) fn check_existing(
    options: &EngineOptions,
    format: u32,
    known: Watermark,
) -> Result<(), EngineError> {
    if planted::has(Mistake::LossIgnored) {
        return Ok(());
    }
    let [log, state] = DATABASES.map(|name| options.path.join(name));
    let [log_end, state_end] = known.manifests;
    let end = manifest(&log, log_end)?;
    let Content { sequence: found, has_identity, is_damaged } = rocks::read_only(options, Family::Log)?;
    if found < known.durable {
        return Err(EngineError::LostWrites { path: options.path.clone(), found, durable: known.durable });
    }
    // Earlier releases record no end of the MANIFEST. The identity is every node's first write, so its absence shows
    // the loss too.
    if end.number != log_end.number && known.durable > 0 && !has_identity {
        return Err(incomplete(&log, "its MANIFEST lists no table with the identity of the node"));
    }
    // Releases that knew only the first format had no database for the state.
    if format >= FORMAT_STATE_DATABASE || state_end.number > 0 {
        manifest(&state, state_end)?;
        if rocks::read_only(options, Family::State)?.is_damaged {
            mark_damaged(&state)?;
        }
    }
    if is_damaged { mark_damaged(&log) } else { Ok(()) }
}

fn mark_damaged(database: &Path) -> Result<(), EngineError> {
    rocks::damage::mark(database).map_err(|e| EngineError::io(database, e))
}

/// Checks that a directory without a FORMAT file has no data. An interrupted first start leaves no data either.
pub(crate) fn check_new(options: &EngineOptions) -> Result<(), EngineError> {
    let path = &options.path;
    let has_tables = |name: &&str| {
        let mut files = path.join(name).read_dir().into_iter().flatten().flatten();
        files.any(|file| file.path().extension().is_some_and(|extension| extension == "sst"))
    };
    let has_data = DATABASES.iter().any(has_tables)
        || WatermarkFile::open(path, false).is_ok_and(|file| file.stored().durable > 0)
        || ManifestEnd::of(&path.join(DATABASES[0])).is_ok()
            && rocks::read_only(options, Family::Log).is_ok_and(|content| content.sequence > 0);
    if has_data { Err(EngineError::NoFormat { path: path.clone() }) } else { Ok(()) }
}

/// Returns the end of a database's MANIFEST. Fails if the MANIFEST is missing, or ends before `known`.
fn manifest(database: &Path, known: ManifestEnd) -> Result<ManifestEnd, EngineError> {
    let what = match ManifestEnd::of(database) {
        Ok(end) if end >= known => return Ok(end),
        Ok(end) if end.number < known.number => "it is older than the rest of the directory".to_owned(),
        Ok(end) => format!("its MANIFEST has {} bytes, but {} were durable", end.bytes, known.bytes),
        Err(e) if e.kind() == ErrorKind::InvalidData => "its CURRENT file names no MANIFEST".to_owned(),
        Err(e) if e.kind() != ErrorKind::NotFound => return Err(EngineError::io(database, e)),
        Err(_) if database.exists() => "its CURRENT file or its MANIFEST is missing".to_owned(),
        Err(_) => "the folder is missing".to_owned(),
    };
    Err(incomplete(database, what))
}

pub(crate) fn incomplete(database: &Path, what: impl Into<String>) -> EngineError {
    EngineError::Incomplete { path: database.to_owned(), what: what.into() }
}

#[cfg(test)]
mod tests;
