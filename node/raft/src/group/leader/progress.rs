//! A leader counts as alive only while it commits. Followers see no more than that its node answers, so the leader checks
//! itself, and resigns if it stands in the way of a majority that could work.
//!
//! The check runs outside openraft and touches no disk, because either may be what hangs. A leader that has resigned
//! refuses requests and denies in roll calls that it leads, so its followers elect another.

use crate::group::Group;
use crate::group::consensus::types::{Membership, TypeConfig};
use crate::group::leader::pace::{CommitTime, Standstill};
use crate::group::leader::peer_liveness::Unfed;
use crate::group::leader::quorum_clock::reached_by_quorum;
use dtkv_contract::v1::failure::Reason;
use dtkv_node_base::failure::Failure;
use dtkv_node_base::ids::NodeId;
use dtkv_node_base::planted::{self, Mistake};
use futures::FutureExt;
use openraft::RaftMetrics;
use openraft::async_runtime::WatchReceiver;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::time::{Duration, Instant};

/// After a resignation, the node asks for no leaderships for this many times the longest stall: a minute by default. The
/// cause may show only when it leads.
pub const STALLS_OF_DISTRUST: u32 = 24;

/// What a leader remembers between its checks.
#[derive(Debug, Default)]
pub struct Progress {
    seen: Mutex<Option<Seen>>,
    /// The term and time of its last resignation because a majority could not call it.
    left_to_callers: Mutex<Option<(u64, Instant)>>,
}

#[derive(Debug)]
struct Seen {
    term: u64,
    checked: Instant,
    /// The index that a quorum has, and the applied index.
    own: Standstill<(u64, u64)>,
    commit_time: CommitTime,
    /// The last check at which no other leader could have done better.
    excused: Instant,
    /// Whether a majority seems unable to call it.
    outnumbered: Standstill<()>,
    /// Whether it hears voters although no quorum answers in time.
    overheard: Standstill<()>,
    /// Whether the roll calls of a majority are missing.
    uninformed: Standstill<()>,
    /// The index that each follower has.
    followers: BTreeMap<NodeId, Standstill<u64>>,
}

/// The result of a check.
#[derive(Debug, Default)]
pub struct Review {
    /// Whether the leader has resigned.
    pub has_resigned: bool,
    /// The followers that get no entries.
    pub unfed: Vec<(NodeId, Unfed)>,
}

/// What a leader that does not commit has to do.
enum Remedy {
    None,
    /// Send entries again at once. openraft pauses for seconds after a follower has refused them a few times.
    Retry,
    /// Answer the writes that wait, so that their callers try another node.
    GiveUpWrites,
    Resign(&'static str),
    /// Resign through no fault of its own, because only a new term can take an outage back from the TTLs.
    EndTerm,
}

impl Group {
    /// Checks whether this replica, as the leader, commits and feeds its followers. To be called regularly. No time
    /// before `resumed` counts, because the process was paused then.
    pub fn review_progress(&self, now: Instant, resumed: Instant) -> Review {
        let Some(term) = self.leads() else { return Review::default() };
        let (remedy, unfed) = {
            // A copy, so that no lock is taken while openraft's is held.
            let metrics = self.0.raft.metrics().borrow_watched().clone();
            let mut seen = self.0.progress.seen.lock();
            seen.take_if(|seen| seen.term != term || seen.checked < resumed);
            let seen = seen.get_or_insert_with(|| Seen {
                term,
                checked: now,
                own: Standstill(None),
                commit_time: CommitTime::default(),
                excused: resumed,
                outnumbered: Standstill(None),
                overheard: Standstill(None),
                uninformed: Standstill(None),
                followers: BTreeMap::new(),
            });
            // Parked groups are checked only while something is wrong.
            if now > seen.checked + self.0.options.stall_max() {
                (seen.outnumbered.0, seen.overheard.0, seen.commit_time) =
                    (None, None, CommitTime::default());
            }
            seen.checked = now;
            seen.commit_time.measure(self.0.log.last_index(), self.applied_index(), now);
            self.ask_for_successor(seen, metrics.membership_config.membership(), now);
            (self.remedy(seen, &metrics, now), self.unfed_followers(seen, &metrics, now))
        };
        match remedy {
            Remedy::None => {}
            Remedy::Retry => self.retry_followers(),
            Remedy::GiveUpWrites => self.0.proposals.give_up(&self.quorum_lost()),
            Remedy::Resign(why) => {
                self.resign(term, why);
                self.find_leader();
                return Review { has_resigned: true, unfed: Vec::new() };
            }
            Remedy::EndTerm => {
                self.resign(
                    term,
                    "it has lost its quorum, and the time without one must not count against TTLs",
                );
                self.0.quorum.claim_next_turn();
                self.find_leader();
                return Review::default();
            }
        }
        Review { has_resigned: false, unfed }
    }

    /// How long entries of this leader have been waiting without progress, as of the last check.
    pub(in crate::group) fn commit_wait(&self) -> Duration {
        self.last_seen(|seen| seen.own.until(seen.checked))
    }

    /// How long its entries take to be applied, as of the last check. A slow disk makes progress, but too late for callers.
    pub(in crate::group) fn commit_time(&self) -> Duration {
        self.last_seen(|seen| seen.commit_time.at(seen.checked))
    }

    fn last_seen(&self, time: impl FnOnce(&Seen) -> Duration) -> Duration {
        let seen = self.0.progress.seen.lock().as_ref().map(|seen| (seen.term, time(seen)));
        let current = seen.filter(|(term, _)| !self.is_parked() && self.leads() == Some(*term));
        current.map_or(Duration::ZERO, |(_, wait)| wait)
    }

    /// Whether writes cannot succeed although the nodes answer. The leader sees that directly; followers know only whose
    /// disks hang.
    pub(in crate::group) fn commits_nothing(&self) -> bool {
        let limit = self.0.options.stall_max() / 2;
        let works = |node| match node == self.node_id() {
            true => self.0.log.engine().disk_busy_for() <= limit,
            false => self.0.peers.can_work(node) || planted::has(Mistake::HangingDisksCounted),
        };
        let members = self.0.raft.server_metrics().borrow_watched().membership_config.clone();
        self.commit_wait() > limit
            || reached_by_quorum(members.membership(), |node| works(node).then_some(())).is_none()
    }

    /// Why this replica gets no entries from the leader that it follows; None if it does.
    pub(in crate::group) fn unfed(&self) -> Option<Unfed> {
        let unfed = self.0.peers.unfed(self.0.contact.leader()?, self.id());
        unfed.filter(|_| !planted::has(Mistake::StarvationIgnored))
    }

    fn remedy(&self, seen: &mut Seen, metrics: &RaftMetrics<TypeConfig>, now: Instant) -> Remedy {
        let (members, applied) = (metrics.membership_config.membership(), self.applied_index());
        let in_quorum = reached_by_quorum(members, |node| Some(matched(metrics, node))).unwrap_or(0);
        let has_work = self.0.log.last_index() > applied || self.0.proposals.in_flight() > 0;
        let stalled = seen.own.measure(has_work.then_some((in_quorum, applied)), now);
        let limit = self.0.options.stall_max();
        if !self.0.contact.reaches_quorum() {
            seen.excused = now;
            // A leader that reaches nobody holds nobody back, and can go on when the others return.
            return match self.reaches_any_voter(seen, members, now) {
                true => Remedy::Resign("no quorum answers its calls"),
                false if self.0.replica.outages().is_out() && !planted::has(Mistake::TermOutlastsOutage) => {
                    Remedy::EndTerm
                }
                false if stalled > limit => Remedy::GiveUpWrites,
                false => Remedy::None,
            };
        }
        seen.overheard.0 = None;
        // Its entries would keep renewing the vote holds of followers that have given it up.
        if self.is_cut_off_from_callers(seen, members, now) && !planted::has(Mistake::UnreachableLeaderStays)
        {
            *self.0.progress.left_to_callers.lock() = Some((seen.term, now));
            return Remedy::Resign("the calls of a majority do not reach it in time");
        }
        if !self.could_others_commit(members, |_| true) {
            seen.excused = now;
        }
        // If all disks hung, the others may just have recovered a moment earlier.
        let is_to_blame = now.saturating_duration_since(seen.excused) > limit / 2;
        let disk_hangs =
            !self.is_parked() && self.does_disk_hang() && !planted::has(Mistake::HangingDiskIgnored);
        let is_stalled = stalled > limit && !planted::has(Mistake::StalledLeaderStays);
        // Until a voter has its snapshot, it cannot help to commit, and the next leader would send it again.
        // But this node may be the cause if a snapshot breaks off, or stands still while entries do not pass either.
        let transport = &self.0.transport;
        let is_jammed = |node| !self.0.peers.is_lost(node) && transport.is_append_jammed(node, limit);
        let is_stuck = |node| {
            self.0.catch_up.has_broken_off(node, limit)
                || (transport.snapshot_idle(node) > limit && members.voter_ids().any(is_jammed))
        };
        let has_state = |node| !transport.is_sending_snapshot(node, self.id()) || is_stuck(node);
        if is_to_blame && disk_hangs {
            Remedy::Resign("its disk hangs")
        } else if is_to_blame && is_stalled && self.could_others_commit(members, has_state) {
            Remedy::Resign("its entries are not committed")
        } else if stalled > limit / 4 {
            Remedy::Retry
        } else {
            Remedy::None
        }
    }

    /// Whether the messages of this replica may arrive at another voter, and keep it from voting.
    fn reaches_any_voter(&self, seen: &mut Seen, members: &Membership, now: Instant) -> bool {
        let (peers, limit) = (&self.0.peers, self.0.options.stall_max());
        let others = || members.voter_ids().filter(|node| *node != self.node_id());
        // A node whose answers all come too late is lost, but heard. So is any node at the edges of a loss.
        let is_heard = |node| self.0.transport.last_contact(node).is_some_and(|silence| silence < limit / 2);
        let heard_for = seen.overheard.measure(others().any(is_heard).then_some(()), now);
        others().any(|node| !peers.is_lost(node) || peers.is_mute(node))
            || (heard_for > limit && !planted::has(Mistake::LateAnswersOverlooked))
    }

    /// An idle leader learns of a successor from the roll calls of its voters. While those of a majority are missing, it
    /// asks the voters that cannot call it for their terms. Unlike a heartbeat, that wakes no follower and holds no vote back.
    fn ask_for_successor(&self, seen: &mut Seen, members: &Membership, now: Instant) {
        let (peers, term) = (&self.0.peers, seen.term);
        let calls = |node| node == self.node_id() || !(peers.is_lost(node) || peers.finds_us_mute(node));
        let is_uninformed = reached_by_quorum(members, |node| calls(node).then_some(())).is_none();
        if seen.uninformed.measure(is_uninformed.then_some(()), now) <= self.0.options.stall_max()
            || planted::has(Mistake::MissingRollCallsTrusted)
        {
            return;
        }
        seen.uninformed.0 = None;
        for node in members.voter_ids().filter(|node| !calls(*node) && !peers.is_lost(*node)) {
            let group = self.clone();
            tokio::spawn(async move {
                let vote = group.ask_for_vote(node, term).await.and_then(|reply| reply.vote);
                if vote.is_some_and(|vote| vote.term > term) {
                    group.remind(node);
                }
            });
        }
    }

    /// Whether the other voters that `count` are a working majority. If they need this replica, it would only be elected again,
    /// because it has the longest log.
    fn could_others_commit(&self, members: &Membership, count: impl Fn(NodeId) -> bool) -> bool {
        let works =
            |node| (node != self.node_id() && self.0.peers.can_work(node) && count(node)).then_some(());
        reached_by_quorum(members, works).is_some() || planted::has(Mistake::ResignsInVain)
    }

    /// Whether the calls of a working majority do not reach this replica.
    fn is_cut_off_from_callers(&self, seen: &mut Seen, members: &Membership, now: Instant) -> bool {
        let (peers, limit) = (&self.0.peers, self.0.options.stall_max());
        let callers = peers.cut_off_callers();
        let is_caller = |node| callers.iter().any(|(caller, _)| *caller == node);
        let is_lost = |node| peers.is_lost(node) && !planted::has(Mistake::LostVotersOverlooked);
        let could_commit =
            |is_cut_off: &dyn Fn(NodeId) -> bool| self.could_one_lead(members, &callers, is_cut_off);
        // A jam or a delay may be mere congestion, which would follow the leadership from voter to voter. And of a lost
        // voter it knows only that another node has reached it. So that must last, and the last such resignation must not
        // have led back here.
        let was_in_vain = self.0.progress.left_to_callers.lock().is_some_and(|(term, at)| {
            seen.term <= term + members.voter_ids().count() as u64 && now < at + limit * STALLS_OF_DISTRUST
        });
        let seems_so = !was_in_vain && could_commit(&|node| is_caller(node) || is_lost(node));
        seen.outnumbered.measure(seems_so.then_some(()), now) > limit
            || could_commit(&|node| is_caller(node) && peers.finds_us_mute(node))
    }

    /// Whether one of the callers could lead a working majority of voters that are cut off from this replica.
    fn could_one_lead(
        &self,
        members: &Membership,
        callers: &[(NodeId, Vec<NodeId>)],
        is_cut_off: impl Fn(NodeId) -> bool,
    ) -> bool {
        let mut candidates = callers
            .iter()
            .filter(|(node, _)| is_cut_off(*node) && members.voter_ids().any(|voter| voter == *node));
        candidates.any(|(candidate, reached)| {
            self.could_others_commit(members, |node| {
                is_cut_off(node) && (node == *candidate || reached.contains(&node))
            })
        })
    }

    fn does_disk_hang(&self) -> bool {
        self.0.log.engine().disk_busy_for() > self.0.options.stall_max()
    }

    fn unfed_followers(
        &self,
        seen: &mut Seen,
        metrics: &RaftMetrics<TypeConfig>,
        now: Instant,
    ) -> Vec<(NodeId, Unfed)> {
        let (members, applied) = (metrics.membership_config.membership(), self.applied_index());
        seen.followers.retain(|node, _| members.get_node(node).is_some());
        let others = members.nodes().map(|(node, _)| *node).filter(|node| *node != self.node_id());
        // The group may have another leader by now, whom a learner cannot look for.
        let is_alone = !self.0.contact.reaches_quorum() && !planted::has(Mistake::LearnerTrustsLoneLeader);
        let unfed = others.filter_map(|node| {
            let is_there = !self.is_parked() && !self.0.peers.is_lost(node);
            let behind = Some(matched(metrics, node)).filter(|index| is_there && *index < applied);
            let stalled = seen.followers.entry(node).or_insert(Standstill(None)).measure(behind, now);
            let is_voter = members.voter_ids().any(|voter| voter == node);
            (stalled > self.0.options.silence_max() || (is_alone && !is_voter)).then(|| {
                // Also between two attempts, so that the readiness of its node does not flap.
                let needs_snapshot = matched(metrics, node) < metrics.purged.map_or(0, |id| id.index())
                    || self.0.transport.is_sending_snapshot(node, self.id());
                let is_starved = is_voter && !needs_snapshot;
                (node, if is_starved { Unfed::Starved } else { Unfed::LeftOut })
            })
        });
        unfed.collect()
    }

    fn retry_followers(&self) {
        let (raft, mut nodes) = (self.raft(), self.member_nodes());
        nodes.retain(|node| *node != self.node_id() && !self.0.peers.is_lost(*node));
        // If openraft is too busy to take it, the next check asks again.
        let _ = tokio::task::unconstrained(raft.trigger().reset_backoff(nodes)).now_or_never();
    }

    fn resign(&self, term: u64, why: &str) {
        tracing::warn!(group = %self.id(), term, "the leader resigns: {why}");
        self.0.quorum.note_resignation(term);
        self.0.peers.note_role();
        self.0.metrics.resignations.inc();
        let message = format!("{} has resigned as leader of {}: {why}", self.node_id(), self.id());
        self.0.proposals.give_up(&Failure::new(Reason::NotLeader, message));
    }
}

/// The index up to which the leader knows that a member has its log.
fn matched(metrics: &RaftMetrics<TypeConfig>, node: NodeId) -> u64 {
    let id = metrics.replication.as_ref().and_then(|all| *all.get(&node)?);
    id.map_or(0, |id| id.index())
}
