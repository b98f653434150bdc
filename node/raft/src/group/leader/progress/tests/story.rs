//! Runs the check once a millisecond on a group that is described by facts.
//!
//! Without facts, n1 leads the voters n1 to n3 in term 5, all of them have applied index 10, and all is well.

use super::super::memory::CheckState;
use super::super::observation::{Member, Observation, Snapshot};
use super::super::rules::{Decision, Remedy, decide};
use crate::group::consensus::types::{Membership, StoredMembership};
use dtkv_node_base::clock;
use dtkv_node_base::ids::NodeId;
use std::sync::Arc;
use std::time::{Duration, Instant};

const STALL_MAX: Duration = Duration::from_millis(100);
const SILENCE_MAX: Duration = Duration::from_millis(160);

/// A difference from the healthy group. Facts apply in their order. Numbers are nodes, unless they are named otherwise.
#[derive(Clone, Copy, Debug)]
pub enum Fact {
    /// The fact holds from this ms on.
    Since(u64, &'static Fact),
    /// The fact holds before this ms.
    Before(u64, &'static Fact),
    /// No check runs.
    Unchecked,
    /// The last pause of the process ended at this ms.
    Resumed(u64),
    Term(u64),
    Parked,
    /// The voters of one configuration, or of two.
    Voters(&'static [&'static [u64]]),
    Learner(u64),
    /// The log has an entry that is not applied.
    EntryWaits,
    /// A write has not even reached the log.
    ProposalWaits,
    /// The member gets an entry every ms.
    Advances(u64),
    /// The leader applies an entry every ms.
    Applies,
    /// The leader has applied this index.
    Applied(u64),
    /// The member has the log up to this index.
    Matched(u64, u64),
    /// The log is purged up to this index.
    Purged(u64),
    /// The leader's disk has been busy for so many ms.
    DiskBusy(u64),
    /// A group with TTLs has an outage.
    TtlOutage,
    DiskHangsOn(u64),
    /// The member reports that it is rolled back, until this ms.
    RolledBack(u64, u64),
    /// No node reaches the member.
    Down(u64),
    /// The leader has lost the member, but another node reaches it.
    Lost(u64),
    Mute(u64),
    /// The member was heard so many ms ago.
    Heard(u64, u64),
    /// The member considers the leader mute, and reaches these nodes.
    FindsUsMute(u64, &'static [u64]),
    /// The member's forwarded calls do not arrive in time, and it reaches these nodes better.
    CannotForward(u64, &'static [u64]),
    AppendJammed(u64),
    /// Entries are queued on the member's lane, which makes progress until this ms.
    Fed(u64, u64),
    /// The member gets a snapshot, of which no part has been sent for so many ms.
    GetsSnapshot(u64, u64),
    /// The member gets a snapshot after another one has failed.
    GetsSnapshotAgain(u64),
}

/// The checks of one leader.
pub struct Story {
    facts: &'static [Fact],
    start: Instant,
}

impl Story {
    pub fn new(facts: &'static [Fact]) -> Story {
        // The process has been running for a while.
        Story { facts, start: clock::now() + Duration::from_secs(1) }
    }

    /// Each ms up to `end` at which `part` of the result changes, with the new value. It begins as `usual`.
    ///
    /// A leader that has resigned runs no checks until it leads in another term.
    pub fn changes<T: Clone + PartialEq>(
        &self,
        end: u64,
        usual: T,
        part: impl Fn(&Decision, &CheckState) -> T,
    ) -> Vec<(u64, T)> {
        let mut changes = Vec::new();
        let mut last = usual.clone();
        let mut earlier = None;
        let mut ended_term = None;
        for ms in 0..=end {
            let Some(observed) = self.observe(ms).filter(|observed| ended_term != Some(observed.term)) else {
                continue;
            };
            let (decision, memory) = decide(&observed, earlier);
            let value = part(&decision, &memory);
            if value != last {
                changes.push((ms, value.clone()));
            }
            last = value;
            earlier = Some(memory);
            if matches!(decision.remedy, Remedy::Resign(_) | Remedy::EndTerm) {
                ended_term = Some(observed.term);
                last = usual.clone();
            }
        }
        changes
    }

    fn at(&self, ms: u64) -> Instant {
        self.start + Duration::from_millis(ms)
    }

    fn observe(&self, ms: u64) -> Option<Observation> {
        let mut observed = Observation {
            now: self.at(ms),
            resumed: self.start - Duration::from_secs(1),
            stall_max: STALL_MAX,
            silence_max: SILENCE_MAX,
            me: NodeId(1),
            term: 5,
            is_parked: false,
            last_index: 10,
            applied_index: 10,
            purged_index: 0,
            has_proposals: false,
            disk_hangs: false,
            reaches_quorum: true,
            has_ttl_outage: false,
            members: Vec::new(),
            config: Arc::default(),
        };
        set_voters(&mut observed, &[&[1, 2, 3]]);
        for fact in self.facts {
            self.apply(fact, ms, &mut observed)?;
        }
        observed.reaches_quorum = observed.is_quorum(|voter| !voter.is_lost);
        Some(observed)
    }

    /// Applies a fact to the observation. Returns None if no check runs at this ms.
    fn apply(&self, fact: &Fact, ms: u64, observed: &mut Observation) -> Option<()> {
        match *fact {
            Fact::Since(from, fact) if ms >= from => self.apply(fact, ms, observed)?,
            Fact::Before(end, fact) if ms < end => self.apply(fact, ms, observed)?,
            Fact::Since(..) | Fact::Before(..) => {}
            Fact::Unchecked => return None,
            Fact::Resumed(at) if ms >= at => observed.resumed = self.at(at),
            Fact::Resumed(_) => {}
            Fact::Term(term) => observed.term = term,
            Fact::Parked => observed.is_parked = true,
            Fact::Voters(configs) => set_voters(observed, configs),
            Fact::Learner(node) => observed.members.push(Member { is_voter: false, ..voter(NodeId(node)) }),
            Fact::EntryWaits => observed.last_index = observed.applied_index + 1,
            Fact::ProposalWaits => observed.has_proposals = true,
            Fact::Advances(node) => member(observed, node).matched += ms,
            Fact::Applies => observed.applied_index += ms,
            Fact::Applied(index) => observed.applied_index = index,
            Fact::Matched(node, index) => member(observed, node).matched = index,
            Fact::Purged(index) => observed.purged_index = index,
            Fact::DiskBusy(busy) => observed.disk_hangs = Duration::from_millis(busy) > STALL_MAX,
            Fact::TtlOutage => observed.has_ttl_outage = true,
            Fact::DiskHangsOn(node) => member(observed, node).can_work = false,
            Fact::RolledBack(node, end) => member(observed, node).rolled_back_at = Some(self.at(ms.min(end))),
            Fact::Down(node) => lose(observed, node).can_work = false,
            Fact::Lost(node) => lose(observed, node).can_work = true,
            Fact::Mute(node) => lose(observed, node).is_mute = true,
            Fact::Heard(node, ago) => member(observed, node).silence = Some(Duration::from_millis(ago)),
            Fact::FindsUsMute(node, reached) => cut_off(observed, node, reached).finds_us_mute = true,
            Fact::CannotForward(node, reached) => cut_off(observed, node, reached).finds_us_mute = false,
            Fact::Fed(node, end) => member(observed, node).lane_progress_at = Some(self.at(ms.min(end))),
            Fact::AppendJammed(node) => member(observed, node).is_append_stalled = true,
            Fact::GetsSnapshot(node, idle) => {
                let idle_for = Duration::from_millis(idle);
                member(observed, node).snapshot = Some(Snapshot { idle_for, follows_failure: false });
            }
            Fact::GetsSnapshotAgain(node) => {
                let idle_for = Duration::ZERO;
                member(observed, node).snapshot = Some(Snapshot { idle_for, follows_failure: true });
            }
        }
        Some(())
    }
}

fn voter(node: NodeId) -> Member {
    Member {
        node,
        is_voter: true,
        matched: 10,
        is_lost: false,
        is_mute: false,
        can_work: true,
        rolled_back_at: None,
        silence: Some(Duration::ZERO),
        finds_us_mute: false,
        reaches_instead: None,
        lane_progress_at: None,
        is_append_stalled: false,
        snapshot: None,
    }
}

fn set_voters(observed: &mut Observation, configs: &[&[u64]]) {
    let configs = configs.iter().map(|voters| voters.iter().copied().map(NodeId).collect()).collect();
    let membership = Membership::new_with_defaults(configs, []);
    observed.members = membership.voter_ids().map(voter).collect();
    observed.config = Arc::new(StoredMembership::new(None, membership));
}

fn member(observed: &mut Observation, node: u64) -> &mut Member {
    observed.members.iter_mut().find(|member| member.node == NodeId(node)).expect("a member")
}

fn lose(observed: &mut Observation, node: u64) -> &mut Member {
    let member = member(observed, node);
    member.is_lost = true;
    member.silence = None;
    member
}

fn cut_off<'a>(observed: &'a mut Observation, node: u64, reached: &[u64]) -> &'a mut Member {
    let member = member(observed, node);
    member.reaches_instead = Some(reached.iter().copied().map(NodeId).collect());
    member
}
