//! Why a data directory cannot be used.

use super::advice;
use std::io;
use std::path::{Path, PathBuf};

/// Why the engine cannot be opened. Every message says what to do.
#[derive(Debug, thiserror::Error)]
pub enum EngineError {
    /// The directory was written by a newer build.
    #[error(
        "{path} has data format {found}, but this build supports formats up to {known}: run the newer build again; \
         older builds cannot read this directory"
    )]
    NewerFormat { path: PathBuf, found: u32, known: u32 },
    /// The FORMAT file is malformed.
    #[error(
        "{file} contains {found:?} instead of a data format: this is not a DtKV data directory, or it is damaged. \
         Use another directory, or replace the node by a new one with an empty directory"
    )]
    BadFormat { file: PathBuf, found: String },
    /// The directory contains files that do not belong to a node.
    #[error(
        "{path} contains other files ({found}): set node.data_dir (--data) to an empty directory or to an existing \
         data directory. Nothing was written"
    )]
    Foreign {
        path: PathBuf,
        /// Some of the files in it.
        found: String,
    },
    /// The directory contains data but no format.
    #[error(
        "{path} contains data but no FORMAT file: it is damaged or an incomplete copy. Do not start this node on it; \
         replace the node by a new one with an empty directory"
    )]
    NoFormat { path: PathBuf },
    /// Another process uses the directory.
    #[error(
        "{path} is in use by another process: stop it first, or give this node its own directory ({cause})"
    )]
    Locked { path: PathBuf, cause: String },
    /// Writes that were known to be durable are missing.
    #[error(
        "{path} has lost acknowledged writes: it ends at write {found}, but write {durable} was known to be durable. \
         The disk has lost or damaged data, and this node must not vote with it again. Remove the node from its \
         groups, and add it as a new node with a new id and an empty directory"
    )]
    LostWrites {
        path: PathBuf,
        /// Sequence number of the last write found.
        found: u64,
        /// Sequence number of the last write known to be durable.
        durable: u64,
    },
    /// A part of a database is missing.
    #[error(
        "{path} has lost data: {what}. Nothing was changed. If the directory is a copy, copy it again in full. Otherwise \
         this node must not vote with it again: remove the node from its groups, and add it as a new node with a new \
         id and an empty directory"
    )]
    Incomplete {
        /// The folder of the database.
        path: PathBuf,
        what: String,
    },
    /// The WATERMARK file is missing or damaged.
    #[error(
        "{file} is missing or damaged, so acknowledged writes may have been lost. This node must not vote with this \
         directory again. Remove the node from its groups, and add it as a new node with a new id and an empty \
         directory"
    )]
    BadWatermark { file: PathBuf },
    /// RocksDB cannot be opened.
    #[error("cannot open {path}: {cause}. {}", advice(.cause))]
    Rocks { path: PathBuf, cause: String },
    /// The operating system reported an error.
    #[error("{path}: {cause}. {}", advice(&.cause.to_string()))]
    Io { path: PathBuf, cause: io::Error },
}

impl EngineError {
    pub(super) fn io(path: &Path, cause: io::Error) -> EngineError {
        EngineError::Io { path: path.to_owned(), cause }
    }
}
