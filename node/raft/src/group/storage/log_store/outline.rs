//! Lazy loading of log entries, for the places where openraft would keep too many bytes in memory.
//!
//! openraft reads a thousand entries or more before it applies the first, and they may have 4 MiB each. It also reads
//! the entries for a follower with every attempt, so a dead node would cost a batch for each group. So it gets
//! *outlines*: stubs with the right log id but no operations. The whole entry is read just before it is applied or
//! sent.

use super::{LogStore, broken};
use crate::group::consensus::types::{Commands, Entry};
use bytes::Bytes;
use dtkv_node_base::planted::{self, Mistake};
use openraft::EntryPayload;
use openraft::entry::RaftEntry;
use std::cell::RefCell;
use std::io;
use std::sync::atomic::Ordering::Relaxed;

/// openraft gets larger entries as outlines when it applies them.
const OUTLINED_BYTES_MIN: usize = 16 << 10;

tokio::task_local! {
    /// Exists within [`with_outlines`]: the log that has returned an outline.
    static OUTLINED_BY: RefCell<Option<LogStore>>;
}

/// Whether an entry lacks its operations.
pub fn is_outline(entry: &Entry) -> bool {
    matches!(&entry.payload, EntryPayload::Normal(commands) if commands.count > 0 && commands.ops.is_empty())
}

/// Runs a future in which openraft reads entries for a follower. If they are not in memory, it gets a single outline, and
/// the caller gets the log that can fill it in.
pub async fn with_outlines<T>(read: impl Future<Output = T>) -> (T, Option<LogStore>) {
    OUTLINED_BY.scope(RefCell::default(), async { (read.await, OUTLINED_BY.with(RefCell::take)) }).await
}

/// Turns a large entry that is to be applied into an outline. Memberships stay whole.
pub(super) fn if_large(mut entry: Entry) -> Entry {
    if let EntryPayload::Normal(commands) = &mut entry.payload
        && commands.ops.len() >= OUTLINED_BYTES_MIN
        && commands.count > 0
        && !planted::has(Mistake::StartReadsWholeEntries)
    {
        commands.ops = Bytes::new();
    }
    entry
}

impl LogStore {
    /// An outline of the entry at `index`, if that entry is only on disk and the caller runs within [`with_outlines`].
    pub(super) fn outline_for_follower(&self, index: u64) -> Option<Entry> {
        let outline = |by: &RefCell<Option<LogStore>>| {
            let window = &self.0.log.read().window;
            let is_outlined = window.is_evicted(index)
                && !self.0.has_failed_outline.swap(false, Relaxed)
                && !planted::has(Mistake::EntriesKeptDuringBackoff);
            if !is_outlined {
                return None;
            }
            let log_id = window.id_at(index)?;
            by.replace(Some(self.clone()));
            Some(Entry::new(log_id, EntryPayload::Normal(Commands { count: 1, ..Commands::default() })))
        };
        OUTLINED_BY.try_with(outline).ok()?
    }

    /// The whole entry, if this is an outline.
    ///
    /// # Errors
    /// When the engine fails, or the log no longer has the entry.
    pub fn fill_in(&self, entry: Entry) -> io::Result<Entry> {
        if !is_outline(&entry) {
            return Ok(entry);
        }
        let missing = || broken(format!("{}: the log no longer has entry {}", self.0.group, entry.log_id));
        self.read_from(entry.index(), entry.index() + 1)
            .and_then(|mut found| {
                found.pop().filter(|whole| whole.log_id == entry.log_id).ok_or_else(missing)
            })
            .inspect_err(|_| self.0.has_failed_outline.store(true, Relaxed))
    }
}
