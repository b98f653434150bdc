//! The state that the progress check carries from one run to the next, and when it is reset.

use super::observation::Observation;
use crate::group::leader::timers::{CommitTime, ConditionTimer, StallTimer};
use dtkv_node_base::ids::NodeId;
use std::collections::BTreeMap;
use std::time::{Duration, Instant};

#[derive(Debug)]
pub struct CheckState {
    pub term: u64,
    pub checked_at: Instant,
    /// The time between the last two checks.
    pub interval: Duration,
    /// The index that a quorum has, and the applied index, while the leader has work.
    pub stall: StallTimer<(u64, u64)>,
    pub commit_time: CommitTime,
    /// Whether the next commit waited only for entries in transit on lanes that make progress.
    pub are_entries_moving: bool,
    /// The last check at which no other leader could have done better.
    pub no_better_leader_at: Instant,
    /// A majority seems unable to call the leader.
    pub majority_cannot_call: ConditionTimer,
    /// The leader hears voters although no quorum answers in time.
    pub heard_without_quorum: ConditionTimer,
    /// The roll calls of a majority do not arrive.
    pub roll_calls_missing: ConditionTimer,
    /// The index of each follower, while it is behind.
    pub followers: BTreeMap<NodeId, StallTimer<u64>>,
    /// The last resignation because a majority could not call the leader. Only this outlasts a term or a pause.
    pub resigned_as_unreachable: Option<Resignation>,
}

/// When a leader resigned.
#[derive(Clone, Copy, Debug)]
pub struct Resignation {
    pub term: u64,
    pub at: Instant,
}

impl CheckState {
    /// The state with which a check begins: the earlier state, without the parts that are outdated.
    pub fn carried_over(earlier: Option<CheckState>, observed: &Observation) -> CheckState {
        let Some(mut memory) = earlier else { return CheckState::new(observed, None) };
        if memory.term != observed.term || memory.checked_at < observed.resumed {
            return CheckState::new(observed, memory.resigned_as_unreachable);
        }
        // Parked groups are checked only while something is wrong, so all may have been well in between.
        if observed.now > memory.checked_at + observed.stall_max {
            memory.majority_cannot_call.reset();
            memory.heard_without_quorum.reset();
            memory.commit_time = CommitTime::default();
        }
        memory.interval = observed.now.saturating_duration_since(memory.checked_at);
        memory.checked_at = observed.now;
        memory
    }

    /// Returns `wait`, or zero if a narrow link explains it.
    pub fn unexplained(&self, wait: Duration) -> Duration {
        if self.are_entries_moving { Duration::ZERO } else { wait }
    }

    fn new(observed: &Observation, resigned_as_unreachable: Option<Resignation>) -> CheckState {
        CheckState {
            term: observed.term,
            checked_at: observed.now,
            interval: Duration::ZERO,
            stall: StallTimer::default(),
            commit_time: CommitTime::default(),
            are_entries_moving: false,
            no_better_leader_at: observed.resumed,
            majority_cannot_call: ConditionTimer::default(),
            heard_without_quorum: ConditionTimer::default(),
            roll_calls_missing: ConditionTimer::default(),
            followers: BTreeMap::new(),
            resigned_as_unreachable,
        }
    }
}
