//! The rules of the leader's check. They are pure: they read an [`Observation`] and a [`CheckState`], and no clock, group or
//! network.
//!
//! The first row that applies gives the remedy:
//!
//! | reaches a quorum | condition | remedy |
//! |---|---|---|
//! | no | its messages may still reach a voter | resign |
//! | no | the group has TTLs, and an outage has begun | end the term |
//! | no | stalled for `stall_max` | give up the writes |
//! | yes | a working majority cannot call it | resign |
//! | yes | its disk hangs, and the others could commit | resign |
//! | yes | stalled for `stall_max`, no entries are on their way, and the others could commit | resign |
//! | yes | stalled for a quarter of `stall_max` | retry |

use super::memory::{CheckState, Resignation};
use super::observation::{Member, Observation};
use crate::group::leader::peer_liveness::NoEntries;
use dtkv_node_base::ids::NodeId;
use dtkv_node_base::planted::{self, Mistake};
use std::time::Duration;

/// After a resignation, the node accepts no leadership for this many times `stall_max`: a minute by default. The cause
/// may show only while the node leads.
pub const COOLDOWN_STALLS: u32 = 24;

/// The result of one check.
#[derive(Debug)]
pub struct Decision {
    /// The voters to ask whether they are in a later term.
    pub ask_for_terms: Vec<NodeId>,
    pub remedy: Remedy,
    /// The followers that get no entries.
    pub no_entries: Vec<(NodeId, NoEntries)>,
}

/// What a leader that does not commit has to do.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Remedy {
    None,
    /// Reset the replication backoff. openraft backs off for seconds after a follower has refused entries a few times.
    Retry,
    /// Fail the pending writes, so that their callers try another node.
    GiveUpWrites,
    Resign(Cause),
    /// Resign although the leader is not at fault, because only a new term can extend the TTLs by the outage.
    EndTerm,
}

/// Why a leader resigns.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Cause {
    NoQuorum,
    Unreachable,
    DiskHangs,
    NoCommits,
}

impl Cause {
    /// For the log, and for the callers whose writes fail.
    pub fn text(self) -> &'static str {
        match self {
            Cause::NoQuorum => "no quorum answers its calls",
            Cause::Unreachable => "the calls of a majority do not reach it in time",
            Cause::DiskHangs => "its disk hangs",
            Cause::NoCommits => "its entries are not committed",
        }
    }
}

/// Decides one check. `earlier` is the memory that the last check returned.
pub fn decide(observed: &Observation, earlier: Option<CheckState>) -> (Decision, CheckState) {
    let mut memory = CheckState::carried_over(earlier, observed);
    memory.commit_time.measure(observed.last_index, observed.applied_index, observed.now);
    memory.are_entries_moving = are_entries_moving(observed);
    let decision = Decision {
        ask_for_terms: voters_to_ask(observed, &mut memory),
        remedy: remedy(observed, &mut memory),
        no_entries: followers_without_entries(observed, &mut memory),
    };
    (decision, memory)
}

fn remedy(observed: &Observation, memory: &mut CheckState) -> Remedy {
    let has_work = observed.last_index > observed.applied_index || observed.has_proposals;
    let position = has_work.then(|| (observed.quorum_index(), observed.applied_index));
    let stalled_for = memory.stall.measure(position, observed.now);
    if observed.reaches_quorum {
        remedy_with_quorum(observed, memory, stalled_for)
    } else {
        remedy_without_quorum(observed, memory, stalled_for)
    }
}

fn remedy_without_quorum(observed: &Observation, memory: &mut CheckState, stalled_for: Duration) -> Remedy {
    memory.no_better_leader_at = observed.now;
    if reaches_any_voter(observed, memory) {
        return Remedy::Resign(Cause::NoQuorum);
    }
    if observed.has_ttl_outage && !planted::has(Mistake::TermOutlastsOutage) {
        return Remedy::EndTerm;
    }
    // A fully isolated leader blocks no election, and can continue when the others return.
    if stalled_for > observed.stall_max { Remedy::GiveUpWrites } else { Remedy::None }
}

fn remedy_with_quorum(observed: &Observation, memory: &mut CheckState, stalled_for: Duration) -> Remedy {
    memory.heard_without_quorum.reset();
    // An unreachable leader's entries would keep renewing the vote holds of followers that have given it up.
    if is_unreachable(observed, memory) && !planted::has(Mistake::UnreachableLeaderStays) {
        memory.resigned_as_unreachable = Some(Resignation { term: observed.term, at: observed.now });
        return Remedy::Resign(Cause::Unreachable);
    }
    if !could_others_commit(observed, |_| true) {
        memory.no_better_leader_at = observed.now;
    }
    // Blame the leader only if the others have been healthy for a while. If all disks hung, theirs may just have
    // recovered a moment earlier. If all are slow, the others seem healthy for the first half of `stall_max` in every
    // sync, and until their next roll call.
    let others_well_for = observed.now.saturating_duration_since(memory.no_better_leader_at);
    let is_to_blame = others_well_for > observed.stall_max * 3 / 4;
    let disk_hangs = !observed.is_parked && observed.disk_hangs;
    if is_to_blame && disk_hangs && !planted::has(Mistake::HangingDiskIgnored) {
        return Remedy::Resign(Cause::DiskHangs);
    }
    let is_stalled = stalled_for > observed.stall_max
        && !memory.are_entries_moving
        && !planted::has(Mistake::StalledLeaderStays);
    if is_to_blame && is_stalled && could_others_commit(observed, |voter| !awaits_snapshot(observed, voter)) {
        return Remedy::Resign(Cause::NoCommits);
    }
    if stalled_for > observed.stall_max / 4 { Remedy::Retry } else { Remedy::None }
}

/// Whether the next commit waits only for entries in transit on lanes that make progress. Another leader would have to
/// send the same bytes again.
fn are_entries_moving(observed: &Observation) -> bool {
    let quorum_index = observed.quorum_index();
    observed
        .other_voters()
        .any(|voter| has_entries_in_transit(observed, voter) && voter.matched <= quorum_index)
        && observed.is_quorum(|voter| {
            voter.node == observed.me
                || voter.matched > quorum_index
                || has_entries_in_transit(observed, voter)
        })
}

/// Whether entries for the member are queued on a lane that makes progress.
fn has_entries_in_transit(observed: &Observation, member: &Member) -> bool {
    member.lane_progress_at.is_some_and(|at| observed.now <= at + observed.stall_max)
}

/// Whether the messages of the leader may arrive at another voter, and keep it from voting.
fn reaches_any_voter(observed: &Observation, memory: &mut CheckState) -> bool {
    // A node whose answers all come too late is both lost and heard. That briefly holds for any node as it is lost or
    // returns, so the condition must persist.
    let is_heard = |voter: &Member| voter.silence.is_some_and(|silence| silence < observed.stall_max / 2);
    let heard_for = memory.heard_without_quorum.measure(observed.other_voters().any(is_heard), observed.now);
    observed.other_voters().any(|voter| !voter.is_lost || voter.is_mute)
        || (heard_for > observed.stall_max && !planted::has(Mistake::LateAnswersOverlooked))
}

/// Whether the calls of a working majority do not reach the leader.
///
/// That is certain if those voters find the leader mute. But a jam or a delay may be mere congestion, and of a lost voter
/// the leader knows only that another node has reached it. So it resigns on such a suspicion only if that lasts, and not
/// again soon after being elected again: under congestion, every leader would resign in turn.
fn is_unreachable(observed: &Observation, memory: &mut CheckState) -> bool {
    let cannot_call = |voter: &Member| voter.reaches_instead.is_some();
    let is_lost = |voter: &Member| voter.is_lost && !planted::has(Mistake::LostVotersOverlooked);
    let is_suspected = !has_resigned_in_vain(observed, memory)
        && could_one_lead(observed, |voter| cannot_call(voter) || is_lost(voter));
    let suspected_for = memory.majority_cannot_call.measure(is_suspected, observed.now);
    suspected_for > observed.stall_max
        || could_one_lead(observed, |voter| cannot_call(voter) && voter.finds_us_mute)
}

/// Whether the leadership has come back soon after a resignation as unreachable, within one term for each voter.
fn has_resigned_in_vain(observed: &Observation, memory: &CheckState) -> bool {
    let Some(last) = memory.resigned_as_unreachable else { return false };
    let voters = observed.voters().count() as u64;
    observed.term <= last.term + voters && observed.now < last.at + observed.stall_max * COOLDOWN_STALLS
}

/// Whether a voter that is cut off from the leader could lead a working majority of such voters.
fn could_one_lead(observed: &Observation, is_cut_off: impl Fn(&Member) -> bool) -> bool {
    observed.voters().any(|candidate| {
        let Some(reached) = &candidate.reaches_instead else { return false };
        let is_reached = |voter: &Member| voter.node == candidate.node || reached.contains(&voter.node);
        is_cut_off(candidate) && could_others_commit(observed, |voter| is_cut_off(voter) && is_reached(voter))
    })
}

/// Whether the other voters that `count` are a working majority. If they need the leader, it would only be elected again,
/// because it has the longest log.
fn could_others_commit(observed: &Observation, count: impl Fn(&Member) -> bool) -> bool {
    observed.is_quorum(|voter| {
        voter.node != observed.me && voter.can_work && gives_votes(observed, voter) && count(voter)
    }) || planted::has(Mistake::ResignsInVain)
}

/// Whether the voter would take part in an election. A rolled-back voter does not until it has caught up, and would
/// have to begin again under the next leader. An old report of a rollback proves nothing, because a leader that hangs
/// gets no new ones.
fn gives_votes(observed: &Observation, voter: &Member) -> bool {
    voter.rolled_back_at.is_none_or(|at| observed.now > at + observed.silence_max)
}

/// Whether the voter is waiting for a snapshot that makes progress. Such a voter cannot help to commit, and the next
/// leader would have to send the snapshot again. But the leader may be at fault if the snapshot has failed, or is
/// stalled while entries are stuck too.
fn awaits_snapshot(observed: &Observation, voter: &Member) -> bool {
    let Some(snapshot) = &voter.snapshot else { return false };
    let is_any_jammed = observed.voters().any(|other| !other.is_lost && other.is_append_stalled);
    let is_stuck = snapshot.follows_failure || (snapshot.idle_for > observed.stall_max && is_any_jammed);
    !is_stuck
}

/// An idle leader learns of a successor from the roll calls of its voters. While those of a majority are missing, it
/// regularly asks the voters that cannot call it for their terms.
fn voters_to_ask(observed: &Observation, memory: &mut CheckState) -> Vec<NodeId> {
    let calls = |voter: &Member| voter.node == observed.me || !(voter.is_lost || voter.finds_us_mute);
    let missing_for = memory.roll_calls_missing.measure(!observed.is_quorum(calls), observed.now);
    if missing_for <= observed.stall_max || planted::has(Mistake::MissingRollCallsTrusted) {
        return Vec::new();
    }
    memory.roll_calls_missing.reset();
    observed.voters().filter(|voter| !calls(voter) && !voter.is_lost).map(|voter| voter.node).collect()
}

/// The followers that stay behind without progress, and the learners of a leader without a quorum.
fn followers_without_entries(observed: &Observation, memory: &mut CheckState) -> Vec<(NodeId, NoEntries)> {
    memory.followers.retain(|node, _| observed.members.iter().any(|member| member.node == *node));
    // The group may have another leader by now, which a learner cannot look for.
    let is_alone = !observed.reaches_quorum && !planted::has(Mistake::LearnerTrustsLoneLeader);
    let mut found = Vec::new();
    for follower in observed.members.iter().filter(|member| member.node != observed.me) {
        let is_behind = !observed.is_parked && follower.matched < observed.applied_index;
        let stall_timer = memory.followers.entry(follower.node).or_default();
        // Pause the timer instead of resetting it, or a follower that is lost now and then would never be reported.
        if follower.is_lost {
            stall_timer.discount(memory.interval);
        }
        let stalled_for = stall_timer.measure(is_behind.then_some(follower.matched), observed.now);
        let is_stalled = stalled_for > observed.silence_max && !follower.is_lost;
        let is_receiving = has_entries_in_transit(observed, follower) && follower.can_work;
        if (is_stalled && !is_receiving) || (is_alone && !follower.is_voter) {
            found.push((follower.node, why_no_entries(observed, follower)));
        }
    }
    found
}

fn why_no_entries(observed: &Observation, follower: &Member) -> NoEntries {
    // Compare with the purged index too, so that the node's readiness does not flap between two attempts to send a
    // snapshot.
    let needs_snapshot = follower.matched < observed.purged_index || follower.snapshot.is_some();
    if follower.is_voter && !needs_snapshot { NoEntries::Starved } else { NoEntries::LeftOut }
}
