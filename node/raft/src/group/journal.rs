//! A replica's part in keeping the journal of a shard, which is its history of changes. See
//! `node/docs/design/journal.md`.

use super::Group;
use bytes::Bytes;
use dtkv_node_base::disk_format::FORMAT_JOURNAL;
use dtkv_node_base::failure::Failure;
use dtkv_node_base::peer_v1::{JournalStep, ShardNote, journal_step};
use dtkv_node_machine::journal::Clocks;
use dtkv_node_machine::tree::Tree;
use prost::Message;
use std::time::Instant;

impl Group {
    /// Whether this replica's journal is on.
    #[inline]
    pub fn is_recording(&self) -> bool {
        self.0.replica.is_recording()
    }

    /// Whether a write that is admitted now needs its author. Until a leader has applied the entries of earlier terms,
    /// one of them may still turn the journal on.
    #[inline]
    pub fn needs_authors(&self) -> bool {
        // Read the term first, so that the flag is at least as new.
        let is_caught_up = self.leads() == Some(self.0.replica.applied_term());
        self.is_recording() || (!is_caught_up && self.0.replica.entry_format() >= FORMAT_JOURNAL)
    }

    /// Whether the replica has a journal, even one that is off and only has blocks to drop.
    pub fn has_journal(&self) -> bool {
        self.0.replica.has_journal()
    }

    /// The clocks that an entry would carry if this replica proposed it now.
    pub fn entry_clocks(&self) -> Clocks {
        Clocks {
            time_ms: self.0.transport.cluster_time().now_ms(),
            clock_ms: self.0.replica.clock_ms(),
            format: self.0.replica.entry_format(),
            is_unconfirmed: self.0.proposals.is_time_unconfirmed(),
        }
    }

    /// Calls `read` with the tree as this replica has it now, and returns the result with the applied index.
    ///
    /// # Errors
    /// While a snapshot is being installed, and while the replica is damaged.
    pub fn with_tree<T>(&self, read: impl FnOnce(&Tree) -> T) -> Result<(T, u64), Failure> {
        let state = self.0.replica.state()?;
        Ok((read(&state.machine.tree), state.applied_index()))
    }

    /// Commits a step for the journal. Without one, the entry only trims it.
    ///
    /// # Errors
    /// Those of a write.
    pub async fn commit_journal_step(
        &self,
        step: Option<journal_step::Step>,
        deadline: Instant,
    ) -> Result<(), Failure> {
        let note = self.check_stamp(0, true)?.ok_or_else(|| self.wrong_shard("is not a shard"))?;
        let note = ShardNote { journal_step: JournalStep { step }.encode_to_vec().into(), ..note };
        self.write_entry(Bytes::new(), 0, Some(note), deadline).await.map(drop)
    }
}
