//! What `dtkv backup` does: takes backups, finds, checks and prunes them, and restores them. Other programs should run
//! that command instead of depending on this crate. `node/docs/backup.md` describes the format.
//!
//! Nodes only stream records. Only this crate talks to object stores, so no node has their credentials.

pub mod catalog;
pub mod create;
mod error;
mod key;
pub mod keys;
mod location;
pub mod manifest;
mod part;
mod progress;
pub mod put_back;
mod read;
pub mod restore;

pub use error::{Error, Result};
pub use key::Key;
pub use location::{Access, Location, WAIT_BRIEFLY, WAIT_FOR_OUTAGE};
pub use progress::Progress;
pub use read::Backup;

/// The number of groups that are processed concurrently.
const GROUPS_AT_ONCE: usize = 4;
/// The number of parts in flight for each group. With [`GROUPS_AT_ONCE`] and the part size, this bounds the memory.
const PARTS_AT_ONCE: usize = 2;

fn hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}

fn sha256(bytes: &[u8]) -> String {
    hex(aws_lc_rs::digest::digest(&aws_lc_rs::digest::SHA256, bytes).as_ref())
}

async fn blocking<T: Send + 'static>(work: impl FnOnce() -> Result<T> + Send + 'static) -> Result<T> {
    dtkv_host::thread::spawn_blocking(work).await.map_err(|error| Error::Failed(error.to_string()))?
}

#[cfg(test)]
mod tests;
mod vacant;
