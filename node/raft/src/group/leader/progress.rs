//! The leader's watchdog, an extension of Raft's CheckQuorum. Followers only see that the leader's node answers, not
//! whether it commits. So the leader checks its own progress, and resigns if it blocks a majority that could work.
//!
//! The check runs outside openraft and touches no disk, because either may be what hangs. A leader that has resigned
//! refuses requests and denies in roll calls that it leads, so its followers elect another.
//!
//! This module collects an `Observation` and carries out the `Decision`. All rules of the check are in `rules`.

mod memory;
mod observation;
mod rules;
#[cfg(test)]
mod tests;

use crate::group::leader::peer_liveness::NoEntries;
use crate::group::leader::quorum_clock::reached_by_quorum;
use crate::group::{DiskState, Group};
use dtkv_contract::v1::failure::Reason;
use dtkv_node_base::failure::Failure;
use dtkv_node_base::ids::NodeId;
use dtkv_node_base::planted::{self, Mistake};
use futures::FutureExt;
use memory::CheckState;
use observation::{Member, Observation, Snapshot};
use openraft::async_runtime::WatchReceiver;
use parking_lot::Mutex;
use rules::{Decision, Remedy};
use std::time::{Duration, Instant};

pub use rules::COOLDOWN_STALLS;
/// The name of [`COOLDOWN_STALLS`] up to 0.24.0.
#[doc(hidden)]
pub use rules::COOLDOWN_STALLS as STALLS_OF_DISTRUST;

/// What a leader remembers between its checks.
#[derive(Debug, Default)]
pub struct Progress(Mutex<Option<CheckState>>);

/// The result of a check.
#[derive(Debug, Default)]
pub struct Review {
    /// Whether the leader has resigned.
    pub has_resigned: bool,
    /// The followers that get no entries.
    pub no_entries: Vec<(NodeId, NoEntries)>,
    /// How long writes wait for their commit, if that is long.
    pub backlog: Option<Duration>,
}

impl Group {
    /// Checks whether this replica, as the leader, commits and sends entries to its followers. To be called regularly. No
    /// time before `resumed` counts, because the process was paused then.
    pub fn review_progress(&self, now: Instant, resumed: Instant) -> Review {
        let Some(term) = self.leads() else { return Review::default() };
        let observed = self.observe(term, now, resumed);
        let mut remembered = self.0.progress.0.lock();
        let (decision, memory) = rules::decide(&observed, remembered.take());
        *remembered = Some(memory);
        drop(remembered);
        self.carry_out(decision, term)
    }

    /// Runs at every check of every group that is awake, so it may only read what is in memory.
    fn observe(&self, term: u64, now: Instant, resumed: Instant) -> Observation {
        // A copy, so that no lock is taken while openraft's is held.
        let metrics = self.0.raft.metrics().borrow_watched().clone();
        let peers = &self.0.peers;
        let transport = &self.0.transport;
        let stall_max = self.0.options.stall_max();
        let membership = metrics.membership_config.membership();
        let callers = peers.cut_off_callers();
        let member = |node| Member {
            node,
            is_voter: membership.get_joint_config().iter().any(|voters| voters.contains(&node)),
            matched: self.stored_by(node),
            is_lost: peers.is_lost(node),
            is_mute: peers.is_mute(node),
            can_work: peers.can_work(node),
            rolled_back_at: self.0.quorum.rolled_back_at(node),
            silence: transport.last_contact(node),
            finds_us_mute: peers.finds_us_mute(node),
            reaches_instead: callers.get(&node).cloned(),
            lane_progress_at: self.0.quorum.lane_progress_at(node),
            is_append_stalled: transport.is_append_stalled(node, stall_max),
            snapshot: transport.is_sending_snapshot(node, self.id()).then(|| Snapshot {
                idle_for: transport.snapshot_idle(node),
                follows_failure: self.0.catch_up.has_broken_off(node, stall_max),
            }),
        };
        Observation {
            now,
            resumed,
            stall_max,
            silence_max: self.0.options.silence_max(),
            me: self.node_id(),
            term,
            is_parked: self.is_parked(),
            last_index: self.0.log.last_index(),
            applied_index: self.applied_index(),
            purged_index: metrics.purged.map_or(0, |id| id.index()),
            has_proposals: self.0.proposals.in_flight() > 0,
            disk_hangs: self.disk_state() == DiskState::Hanging,
            reaches_quorum: self.0.contact.reaches_quorum(),
            has_ttl_outage: self.0.replica.outages().is_out(),
            members: membership.nodes().map(|(node, _)| member(*node)).collect(),
            config: metrics.membership_config.clone(),
        }
    }

    fn carry_out(&self, decision: Decision, term: u64) -> Review {
        for node in decision.ask_for_terms {
            self.ask_for_term(node, term);
        }
        match decision.remedy {
            Remedy::None => {}
            Remedy::Retry => self.retry_followers(),
            Remedy::GiveUpWrites => self.0.proposals.give_up(&self.quorum_lost()),
            Remedy::Resign(cause) => {
                self.resign(term, cause.text());
                self.find_leader();
                return Review { has_resigned: true, ..Review::default() };
            }
            Remedy::EndTerm => {
                self.end_term(
                    term,
                    "it has lost its quorum, and the time without one must not count against TTLs",
                );
                return Review::default();
            }
        }
        let backlog = self.backlog().inspect(|wait| self.record_backlog(*wait));
        Review { has_resigned: false, no_entries: decision.no_entries, backlog }
    }

    /// How long writes wait for their commit, if they are backlogged. An outage does not count. Followers learn this
    /// from roll calls, because an entry would itself wait behind the backlog.
    fn backlog(&self) -> Option<Duration> {
        let queued = self.0.proposals.longest_wait();
        let in_log = self.at_last_check(|memory| memory.commit_time.recent_wait(memory.checked_at));
        if !self.is_slow(queued + in_log) || self.commits_nothing() {
            return None;
        }
        Some(queued + self.at_last_check(|memory| memory.commit_time.wait_max(memory.checked_at)))
    }

    /// How long entries of this leader have been waiting without progress, as of the last check.
    pub(in crate::group) fn commit_wait(&self) -> Duration {
        self.at_last_check(|memory| memory.stall.until(memory.checked_at))
    }

    /// [`Group::commit_wait`], if it counts as slow.
    pub(in crate::group) fn slow_commit(&self) -> Option<Duration> {
        let wait = self.commit_wait();
        self.is_slow(wait).then_some(wait)
    }

    /// Whether a write that waits this long keeps owners from renewing their TTLs.
    fn is_slow(&self, wait: Duration) -> bool {
        wait > self.0.options.stall_max() / 2
    }

    /// The leader's latency from append to apply, as of the last check. It reveals a slow disk, which makes progress,
    /// but too late for callers.
    pub(in crate::group) fn commit_time(&self) -> Duration {
        self.at_last_check(|memory| memory.commit_time.at(memory.checked_at))
    }

    /// Whether this wait for commits makes the leader not ready. A wait is excused while the entries are in transit on
    /// a link that makes progress.
    pub(in crate::group) fn is_too_long(&self, wait: Duration) -> bool {
        let limit = self.0.options.silence_max();
        wait > limit && self.at_last_check(|memory| memory.unexplained(wait)) > limit
    }

    fn at_last_check(&self, time: impl FnOnce(&CheckState) -> Duration) -> Duration {
        let last = self.0.progress.0.lock().as_ref().map(|memory| (memory.term, time(memory)));
        match last {
            Some((term, wait)) if !self.is_parked() && self.leads() == Some(term) => wait,
            _ => Duration::ZERO,
        }
    }

    /// Whether writes cannot succeed although the nodes answer. The leader sees that directly; followers know only whose
    /// disks hang.
    pub(in crate::group) fn commits_nothing(&self) -> bool {
        let is_unexplained = |wait| !self.at_last_check(|memory| memory.unexplained(wait)).is_zero();
        self.slow_commit().is_some_and(is_unexplained)
            || !self.has_working_quorum(self.disk_state() == DiskState::Well)
    }

    /// Whether the nodes of a quorum can store entries.
    pub(in crate::group) fn has_working_quorum(&self, counts_itself: bool) -> bool {
        let works = |node| {
            if node == self.node_id() {
                counts_itself
            } else {
                self.0.peers.can_work(node) || planted::has(Mistake::HangingDisksCounted)
            }
        };
        let members = self.0.raft.server_metrics().borrow_watched().membership_config.clone();
        reached_by_quorum(members.membership(), |node| works(node).then_some(())).is_some()
    }

    /// Why this replica gets no entries from the leader that it follows; None if it does.
    pub(in crate::group) fn no_entries(&self) -> Option<NoEntries> {
        let why = self.0.peers.no_entries(self.follows()?.0, self.id());
        if why.is_some() && planted::has(Mistake::StarvationIgnored) {
            return None;
        }
        why
    }

    /// Finds out by a pre-vote whether `node` is in a later term. Unlike a heartbeat, that wakes no follower and renews
    /// no vote hold.
    fn ask_for_term(&self, node: NodeId, term: u64) {
        let group = self.clone();
        self.spawn("ask-for-term", async move {
            let vote = group.ask_for_vote(node, term).await.and_then(|reply| reply.vote);
            if vote.is_some_and(|vote| vote.term > term) {
                group.force_heartbeat(node);
            }
        });
    }

    fn retry_followers(&self) {
        let raft = self.raft();
        let mut nodes = self.member_nodes();
        nodes.retain(|node| *node != self.node_id() && !self.0.peers.is_lost(*node));
        // If openraft is too busy to take it, the next check asks again.
        let _ = tokio::task::unconstrained(raft.trigger().reset_backoff(nodes)).now_or_never();
    }

    /// Resigns although this leader is not at fault, so it may be elected again at once.
    pub(in crate::group) fn end_term(&self, term: u64, why: &str) {
        self.resign(term, why);
        self.0.quorum.clear_campaign_delay();
        self.find_leader();
    }

    /// Gives up the leadership of this term without naming a successor.
    pub(in crate::group) fn resign(&self, term: u64, why: &str) {
        tracing::warn!(group = %self.id(), term, "the leader resigns: {why}");
        self.0.quorum.record_resignation(term);
        self.0.peers.record_role_change();
        self.0.metrics.resignations.inc();
        let message = format!("{} has resigned as leader of {}: {why}", self.node_id(), self.id());
        self.0.proposals.give_up(&Failure::new(Reason::NotLeader, message));
    }
}
