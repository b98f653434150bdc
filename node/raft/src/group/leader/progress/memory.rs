//! The state that the progress check carries from one run to the next, and when it is reset.

use super::observation::Observation;
use crate::group::leader::pace::{CommitTime, Standstill, Streak};
use dtkv_node_base::ids::NodeId;
use std::collections::BTreeMap;
use std::time::{Duration, Instant};

#[derive(Debug)]
pub struct Memory {
    pub term: u64,
    pub checked_at: Instant,
    /// The time between the last two checks.
    pub interval: Duration,
    /// The index that a quorum has, and the applied index, while the leader has work.
    pub stall: Standstill<(u64, u64)>,
    pub commit_time: CommitTime,
    /// Whether the next commit waited only for entries in transit on lanes that make progress.
    pub are_entries_moving: bool,
    /// The last check at which no other leader could have done better.
    pub no_better_leader_at: Instant,
    /// A majority seems unable to call the leader.
    pub majority_cannot_call: Streak,
    /// The leader hears voters although no quorum answers in time.
    pub heard_without_quorum: Streak,
    /// The roll calls of a majority do not arrive.
    pub roll_calls_missing: Streak,
    /// The index of each follower, while it is behind.
    pub followers: BTreeMap<NodeId, Standstill<u64>>,
    /// The last resignation because a majority could not call the leader. Only this outlasts a term or a pause.
    pub resigned_as_unreachable: Option<Resignation>,
}

/// When a leader resigned.
#[derive(Clone, Copy, Debug)]
pub struct Resignation {
    pub term: u64,
    pub at: Instant,
}

impl Memory {
    /// The state with which a check begins: the earlier state, without the parts that are outdated.
    pub fn carried_over(earlier: Option<Memory>, seen: &Observation) -> Memory {
        let Some(mut memory) = earlier else { return Memory::new(seen, None) };
        if memory.term != seen.term || memory.checked_at < seen.resumed {
            return Memory::new(seen, memory.resigned_as_unreachable);
        }
        // Parked groups are checked only while something is wrong, so all may have been well in between.
        if seen.now > memory.checked_at + seen.stall_max {
            memory.majority_cannot_call.reset();
            memory.heard_without_quorum.reset();
            memory.commit_time = CommitTime::default();
        }
        memory.interval = seen.now.saturating_duration_since(memory.checked_at);
        memory.checked_at = seen.now;
        memory
    }

    /// Returns `wait`, or zero if a narrow link explains it.
    pub fn unexplained(&self, wait: Duration) -> Duration {
        if self.are_entries_moving { Duration::ZERO } else { wait }
    }

    fn new(seen: &Observation, resigned_as_unreachable: Option<Resignation>) -> Memory {
        Memory {
            term: seen.term,
            checked_at: seen.now,
            interval: Duration::ZERO,
            stall: Standstill::default(),
            commit_time: CommitTime::default(),
            are_entries_moving: false,
            no_better_leader_at: seen.resumed,
            majority_cannot_call: Streak::default(),
            heard_without_quorum: Streak::default(),
            roll_calls_missing: Streak::default(),
            followers: BTreeMap::new(),
            resigned_as_unreachable,
        }
    }
}
