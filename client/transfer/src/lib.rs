//! Import and export for the command line and the console of DtKV. Nothing here talks to a cluster.
//!
//! To import, [`read()`] a file into a [`Document`], show the nodes of the store to a [`Diff`], and apply its [`Plan`].
//! To export, pass a listing to an [`Exporter`].

mod atomic;
mod diff;
mod difference;
mod document;
mod error;
mod export;
mod format;
mod key;
mod notes;
mod plan;
mod read;
mod spool;

pub use diff::{Diff, DiffOptions, Lookup};
pub use difference::Difference;
pub use document::Document;
pub use error::Error;
pub use export::{ExportOptions, Exported, Exporter};
pub use format::Format;
pub use key::{own_value, without_own_value};
pub use plan::{Action, Change, Counts, Move, Plan, Sizes, Stage};
pub use read::{ReadOptions, read, read_with_profiles};
pub use spool::PageSpool;

/// How deep JSON, YAML and TOML can be nested.
const NESTING_MAX: usize = 64;
