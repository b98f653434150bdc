//! Chooses the first index of a new generation: above all that were given out before, so that no old ETag, fencing
//! token or watch position is valid in a later group.
//!
//! No group commits an entry in every µs, so the wall time in µs is such an index. In case a clock is or was wrong, a
//! node also
//! stays above every index that it has, or has destroyed.

use crate::group::Group;
use crate::store::{Store, origin, records};
use dtkv_contract::first_index::{self, INDEX_MAX};
use dtkv_node_base::failure::Failure;
use dtkv_node_base::tally::Tally;
use dtkv_node_base::{clock, peer_v1 as peer, storage_v1 as pb};
use std::io;
use std::sync::atomic::Ordering;

/// Caps the clock. A later reading must be wrong, and would leave too few indexes that are exact in JSON.
const CLOCK_MAX_US: u64 = INDEX_MAX - (1 << 50);
/// If a state is ahead of the clock, this many entries are assumed to have been lost after it.
const LOST_ENTRIES_MAX: u64 = 1 << 32;

fn clock_us() -> u64 {
    clock::wall_ms().saturating_mul(1_000).min(CLOCK_MAX_US)
}

/// The index at which the group of a replica was bootstrapped.
pub(super) fn of(descriptor: &pb::Descriptor) -> u64 {
    if origin::of(&descriptor.layout_hash).is_some() { 0 } else { first_index::of(&descriptor.layout_hash) }
}

/// The stored state with which each first member begins: no keys, and the first voters. None at index 0, where the first
/// leader writes the voters into its log.
pub(super) fn empty_seed(descriptor: &pb::Descriptor) -> Result<Option<pb::Applied>, Failure> {
    let index = of(descriptor);
    if index >= INDEX_MAX {
        return Err(Failure::invalid(format!("the first index must be below {INDEX_MAX}, but is {index}")));
    }
    Ok((index > 0).then(|| seed_record(1, index, &descriptor.members, Tally::default())))
}

/// The progress record of a state at this index, before any election.
pub(super) fn seed_record(epoch: u64, index: u64, voters: &[u64], tally: Tally) -> pb::Applied {
    let log_id = Some(peer::LogId { term: 0, index });
    let configs = vec![peer::NodeSet { nodes: voters.to_vec() }];
    let membership = Some(peer::Membership { configs, learners: Vec::new() });
    let membership = Some(peer::StoredMembership { log_id, membership });
    pb::Applied { epoch, log_id, membership, tally: Some(tally.into()) }
}

impl Store {
    /// Where a group that is created now may begin, as far as this node knows.
    pub(super) fn next_first_index(&self) -> u64 {
        let held = self.0.groups.read().values().map(Group::last_index).max().unwrap_or(0);
        let known = held.max(self.0.destroyed_index.load(Ordering::SeqCst));
        clock_us().max(known.saturating_add(1))
    }

    /// Where a group continues from a state that had come to this index, and whose later entries are lost.
    pub(super) fn index_after(&self, last_index: u64) -> u64 {
        let lost = if last_index < clock_us() { 0 } else { LOST_ENTRIES_MAX };
        self.next_first_index().max(last_index.saturating_add(lost))
    }

    /// Keeps later groups above this index. The caller writes the tombstone.
    pub(super) fn raise_destroyed_index(&self, tombstone: &mut pb::ReplicaTombstone, last_index: u64) {
        tombstone.last_index = tombstone.last_index.max(last_index);
        self.0.destroyed_index.fetch_max(last_index, Ordering::SeqCst);
    }

    /// Loads the highest index of all replica tombstones. To be called at the start.
    pub(super) fn recall_destroyed_index(&self) -> io::Result<()> {
        for tombstone in records::replica_tombstones(&self.0.engine)? {
            self.0.destroyed_index.fetch_max(tombstone.last_index, Ordering::SeqCst);
        }
        Ok(())
    }
}
