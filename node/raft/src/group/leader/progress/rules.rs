//! The rules of the leader's check. They are pure: they read an [`Observation`] and a [`Memory`], and no clock, group or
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

use super::memory::{Memory, Resignation};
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
pub fn decide(seen: &Observation, earlier: Option<Memory>) -> (Decision, Memory) {
    let mut memory = Memory::carried_over(earlier, seen);
    memory.commit_time.measure(seen.last_index, seen.applied_index, seen.now);
    memory.are_entries_moving = are_entries_moving(seen);
    let decision = Decision {
        ask_for_terms: voters_to_ask(seen, &mut memory),
        remedy: remedy(seen, &mut memory),
        no_entries: followers_without_entries(seen, &mut memory),
    };
    (decision, memory)
}

fn remedy(seen: &Observation, memory: &mut Memory) -> Remedy {
    let has_work = seen.last_index > seen.applied_index || seen.has_proposals;
    let position = has_work.then(|| (seen.quorum_index(), seen.applied_index));
    let stalled_for = memory.stall.measure(position, seen.now);
    if seen.reaches_quorum {
        remedy_with_quorum(seen, memory, stalled_for)
    } else {
        remedy_without_quorum(seen, memory, stalled_for)
    }
}

fn remedy_without_quorum(seen: &Observation, memory: &mut Memory, stalled_for: Duration) -> Remedy {
    memory.no_better_leader_at = seen.now;
    if reaches_any_voter(seen, memory) {
        return Remedy::Resign(Cause::NoQuorum);
    }
    if seen.has_ttl_outage && !planted::has(Mistake::TermOutlastsOutage) {
        return Remedy::EndTerm;
    }
    // A fully isolated leader blocks no election, and can continue when the others return.
    if stalled_for > seen.stall_max { Remedy::GiveUpWrites } else { Remedy::None }
}

fn remedy_with_quorum(seen: &Observation, memory: &mut Memory, stalled_for: Duration) -> Remedy {
    memory.heard_without_quorum.reset();
    // An unreachable leader's entries would keep renewing the vote holds of followers that have given it up.
    if is_unreachable(seen, memory) && !planted::has(Mistake::UnreachableLeaderStays) {
        memory.resigned_as_unreachable = Some(Resignation { term: seen.term, at: seen.now });
        return Remedy::Resign(Cause::Unreachable);
    }
    if !could_others_commit(seen, |_| true) {
        memory.no_better_leader_at = seen.now;
    }
    // Blame the leader only if the others have been healthy for a while. If all disks hung, theirs may just have
    // recovered a moment earlier. If all are slow, the others seem healthy for the first half of `stall_max` in every
    // sync, and until their next roll call.
    let others_well_for = seen.now.saturating_duration_since(memory.no_better_leader_at);
    let is_to_blame = others_well_for > seen.stall_max * 3 / 4;
    let disk_hangs = !seen.is_parked && seen.disk_hangs;
    if is_to_blame && disk_hangs && !planted::has(Mistake::HangingDiskIgnored) {
        return Remedy::Resign(Cause::DiskHangs);
    }
    let is_stalled = stalled_for > seen.stall_max
        && !memory.are_entries_moving
        && !planted::has(Mistake::StalledLeaderStays);
    if is_to_blame && is_stalled && could_others_commit(seen, |voter| !awaits_snapshot(seen, voter)) {
        return Remedy::Resign(Cause::NoCommits);
    }
    if stalled_for > seen.stall_max / 4 { Remedy::Retry } else { Remedy::None }
}

/// Whether the next commit waits only for entries in transit on lanes that make progress. Another leader would have to
/// send the same bytes again.
fn are_entries_moving(seen: &Observation) -> bool {
    let quorum_index = seen.quorum_index();
    seen.other_voters().any(|voter| is_fed(seen, voter) && voter.matched <= quorum_index)
        && seen
            .is_quorum(|voter| voter.node == seen.me || voter.matched > quorum_index || is_fed(seen, voter))
}

/// Whether entries for the member are queued on a lane that makes progress.
fn is_fed(seen: &Observation, member: &Member) -> bool {
    member.carried_at.is_some_and(|at| seen.now <= at + seen.stall_max)
}

/// Whether the messages of the leader may arrive at another voter, and keep it from voting.
fn reaches_any_voter(seen: &Observation, memory: &mut Memory) -> bool {
    // A node whose answers all come too late is both lost and heard. That briefly holds for any node as it is lost or
    // returns, so the condition must persist.
    let is_heard = |voter: &Member| voter.silence.is_some_and(|silence| silence < seen.stall_max / 2);
    let heard_for = memory.heard_without_quorum.measure(seen.other_voters().any(is_heard), seen.now);
    seen.other_voters().any(|voter| !voter.is_lost || voter.is_mute)
        || (heard_for > seen.stall_max && !planted::has(Mistake::LateAnswersOverlooked))
}

/// Whether the calls of a working majority do not reach the leader.
///
/// That is certain if those voters find the leader mute. But a jam or a delay may be mere congestion, and of a lost voter
/// the leader knows only that another node has reached it. So it resigns on such a suspicion only if that lasts, and not
/// again soon after being elected again: under congestion, every leader would resign in turn.
fn is_unreachable(seen: &Observation, memory: &mut Memory) -> bool {
    let cannot_call = |voter: &Member| voter.reaches_instead.is_some();
    let is_lost = |voter: &Member| voter.is_lost && !planted::has(Mistake::LostVotersOverlooked);
    let is_suspected = !has_resigned_in_vain(seen, memory)
        && could_one_lead(seen, |voter| cannot_call(voter) || is_lost(voter));
    let suspected_for = memory.majority_cannot_call.measure(is_suspected, seen.now);
    suspected_for > seen.stall_max || could_one_lead(seen, |voter| cannot_call(voter) && voter.finds_us_mute)
}

/// Whether the leadership has come back soon after a resignation as unreachable, within one term for each voter.
fn has_resigned_in_vain(seen: &Observation, memory: &Memory) -> bool {
    let Some(last) = memory.resigned_as_unreachable else { return false };
    let voters = seen.voters().count() as u64;
    seen.term <= last.term + voters && seen.now < last.at + seen.stall_max * COOLDOWN_STALLS
}

/// Whether a voter that is cut off from the leader could lead a working majority of such voters.
fn could_one_lead(seen: &Observation, is_cut_off: impl Fn(&Member) -> bool) -> bool {
    seen.voters().any(|candidate| {
        let Some(reached) = &candidate.reaches_instead else { return false };
        let is_reached = |voter: &Member| voter.node == candidate.node || reached.contains(&voter.node);
        is_cut_off(candidate) && could_others_commit(seen, |voter| is_cut_off(voter) && is_reached(voter))
    })
}

/// Whether the other voters that `count` are a working majority. If they need the leader, it would only be elected again,
/// because it has the longest log.
fn could_others_commit(seen: &Observation, count: impl Fn(&Member) -> bool) -> bool {
    seen.is_quorum(|voter| {
        voter.node != seen.me && voter.can_work && gives_votes(seen, voter) && count(voter)
    }) || planted::has(Mistake::ResignsInVain)
}

/// Whether the voter would take part in an election. A rolled-back voter does not until it has caught up, and would
/// have to begin again under the next leader. An old report of a rollback proves nothing, because a leader that hangs
/// gets no new ones.
fn gives_votes(seen: &Observation, voter: &Member) -> bool {
    voter.gone_back_at.is_none_or(|at| seen.now > at + seen.silence_max)
}

/// Whether the voter is waiting for a snapshot that makes progress. Such a voter cannot help to commit, and the next
/// leader would have to send the snapshot again. But the leader may be at fault if the snapshot has failed, or is
/// stalled while entries are stuck too.
fn awaits_snapshot(seen: &Observation, voter: &Member) -> bool {
    let Some(snapshot) = &voter.snapshot else { return false };
    let is_any_jammed = seen.voters().any(|other| !other.is_lost && other.is_append_jammed);
    let is_stuck = snapshot.follows_failure || (snapshot.idle_for > seen.stall_max && is_any_jammed);
    !is_stuck
}

/// An idle leader learns of a successor from the roll calls of its voters. While those of a majority are missing, it
/// regularly asks the voters that cannot call it for their terms.
fn voters_to_ask(seen: &Observation, memory: &mut Memory) -> Vec<NodeId> {
    let calls = |voter: &Member| voter.node == seen.me || !(voter.is_lost || voter.finds_us_mute);
    let missing_for = memory.roll_calls_missing.measure(!seen.is_quorum(calls), seen.now);
    if missing_for <= seen.stall_max || planted::has(Mistake::MissingRollCallsTrusted) {
        return Vec::new();
    }
    memory.roll_calls_missing.reset();
    seen.voters().filter(|voter| !calls(voter) && !voter.is_lost).map(|voter| voter.node).collect()
}

/// The followers that stay behind without progress, and the learners of a leader without a quorum.
fn followers_without_entries(seen: &Observation, memory: &mut Memory) -> Vec<(NodeId, NoEntries)> {
    memory.followers.retain(|node, _| seen.members.iter().any(|member| member.node == *node));
    // The group may have another leader by now, which a learner cannot look for.
    let is_alone = !seen.reaches_quorum && !planted::has(Mistake::LearnerTrustsLoneLeader);
    let mut found = Vec::new();
    for follower in seen.members.iter().filter(|member| member.node != seen.me) {
        let is_behind = !seen.is_parked && follower.matched < seen.applied_index;
        let standstill = memory.followers.entry(follower.node).or_default();
        // Pause the timer instead of resetting it, or a follower that is lost now and then would never be reported.
        if follower.is_lost {
            standstill.excuse(memory.interval);
        }
        let stalled_for = standstill.measure(is_behind.then_some(follower.matched), seen.now);
        let is_stalled = stalled_for > seen.silence_max && !follower.is_lost;
        let is_receiving = is_fed(seen, follower) && follower.can_work;
        if (is_stalled && !is_receiving) || (is_alone && !follower.is_voter) {
            found.push((follower.node, why_no_entries(seen, follower)));
        }
    }
    found
}

fn why_no_entries(seen: &Observation, follower: &Member) -> NoEntries {
    // Compare with the purged index too, so that the node's readiness does not flap between two attempts to send a
    // snapshot.
    let needs_snapshot = follower.matched < seen.purged_index || follower.snapshot.is_some();
    if follower.is_voter && !needs_snapshot { NoEntries::Starved } else { NoEntries::LeftOut }
}
