//! Table-driven tests of the rules. A row has the facts, and each ms at which the result changes, so it also fixes the
//! boundaries.
//! `stall_max` is 100 ms, and `silence_max` 160 ms.

mod story;

use super::memory::CheckState;
use super::rules::Cause::{DiskHangs, NoCommits, NoQuorum, Unreachable};
use super::rules::Remedy::{self, EndTerm, GiveUpWrites, Resign, Retry};
use crate::group::leader::peer_liveness::NoEntries::{self, LeftOut, Starved};
use dtkv_node_base::planted::Mistake;
use story::Fact::{self, *};
use story::Story;

/// Facts, and the changes of a result.
type Row<'a, T> = (&'static [Fact], &'a [(u64, T)]);

const END: u64 = 400;
const FIVE: Fact = Voters(&[&[1, 2, 3, 4, 5]]);
const JOINT: Fact = Voters(&[&[1, 2, 3], &[1, 4, 5]]);
// The followers cannot forward calls to the leader, but they reach each other.
const JAM_2: Fact = CannotForward(2, &[3]);
const JAM_3: Fact = CannotForward(3, &[2]);
// None of the followers' calls reach the leader, but they reach each other.
const CUT_2: Fact = FindsUsMute(2, &[3]);
const CUT_3: Fact = FindsUsMute(3, &[2]);

const RETRIES: &[(u64, Remedy)] = &[(26, Retry)];
const RETRIES_AND_RESIGNS: &[(u64, Remedy)] = &[(26, Retry), (101, Resign(NoCommits))];

fn remedies(facts: &'static [Fact], end: u64) -> Vec<(u64, Remedy)> {
    Story::new(facts).changes(end, Remedy::None, |decision, _| decision.remedy)
}

#[track_caller]
fn assert_remedies(rows: &[Row<'_, Remedy>]) {
    for (facts, expected) in rows {
        assert_eq!(remedies(facts, END), *expected, "{facts:?}");
    }
}

/// A row has each ms at which the leader asks, with the voters that it asks.
#[track_caller]
fn assert_questions(rows: &[Row<'_, &[u64]>]) {
    for (facts, expected) in rows {
        let changes = Story::new(facts).changes(END, Vec::new(), |decision, _| {
            decision.ask_for_terms.iter().map(|node| node.0).collect()
        });
        let questions = changes.iter().filter(|(_, nodes)| !nodes.is_empty());
        let questions: Vec<_> = questions.map(|(ms, nodes)| (*ms, nodes.as_slice())).collect();
        assert_eq!(questions, *expected, "{facts:?}");
    }
}

#[track_caller]
fn assert_no_entries(rows: &[Row<'_, &[(u64, NoEntries)]>]) {
    for (facts, expected) in rows {
        let changes = Story::new(facts).changes(END, Vec::new(), |decision, _| {
            decision.no_entries.iter().map(|(node, why)| (node.0, *why)).collect()
        });
        let changes: Vec<_> = changes.iter().map(|(ms, followers)| (*ms, followers.as_slice())).collect();
        assert_eq!(changes, *expected, "{facts:?}");
    }
}

#[test]
fn a_leader_that_is_idle_or_makes_progress_needs_no_remedy() {
    assert_remedies(&[
        (&[], &[]),
        (&[Down(3)], &[]),
        (&[TtlOutage], &[]),
        (&[Applies, EntryWaits], &[]),
        (&[EntryWaits, Advances(1), Advances(2)], &[]),
    ]);
}

#[test]
fn a_stalled_leader_retries_and_then_resigns() {
    assert_remedies(&[
        (&[EntryWaits], RETRIES_AND_RESIGNS),
        (&[ProposalWaits], RETRIES_AND_RESIGNS),
        (&[Before(26, &EntryWaits)], &[]),
        (&[Before(101, &EntryWaits)], &[(26, Retry), (101, Remedy::None)]),
        // Progress of a minority does not count, and progress of a quorum starts the time again.
        (&[EntryWaits, Advances(2)], RETRIES_AND_RESIGNS),
        (&[JOINT, EntryWaits, Advances(2), Advances(3)], RETRIES_AND_RESIGNS),
        (&[EntryWaits, Matched(1, 11), Since(20, &Matched(2, 11))], &[(46, Retry), (121, Resign(NoCommits))]),
    ]);
}

#[test]
fn a_leader_stays_while_its_entries_move_to_a_quorum() {
    assert_remedies(&[
        (&[EntryWaits, Fed(2, END)], RETRIES),
        (&[EntryWaits, Fed(2, 200)], &[(26, Retry), (301, Resign(NoCommits))]),
        (&[FIVE, EntryWaits, Fed(2, END), Matched(3, 11)], RETRIES),
        // The leader and one voter that receives entries are no quorum of five.
        (&[FIVE, EntryWaits, Fed(2, END)], RETRIES_AND_RESIGNS),
        (&[JOINT, EntryWaits, Fed(2, END), Fed(3, END)], RETRIES_AND_RESIGNS),
        (&[EntryWaits, Learner(4), Fed(4, END)], RETRIES_AND_RESIGNS),
        // Entries in transit do not excuse a hanging disk.
        (&[DiskBusy(101), Fed(2, END)], &[(0, Resign(DiskHangs))]),
    ]);
}

#[test]
fn a_leader_whose_disk_hangs_resigns_at_once() {
    assert_remedies(&[
        (&[DiskBusy(100)], &[]),
        (&[DiskBusy(101)], &[(0, Resign(DiskHangs))]),
        (&[DiskBusy(101), Parked], &[]),
    ]);
}

#[test]
fn a_leader_stays_while_no_other_could_commit() {
    assert_remedies(&[
        (&[EntryWaits, Down(3)], RETRIES),
        (&[EntryWaits, DiskHangsOn(3)], RETRIES),
        (&[EntryWaits, RolledBack(3, END)], RETRIES),
        (&[EntryWaits, Voters(&[&[1]])], RETRIES),
        (&[EntryWaits, Learner(4), Down(3)], RETRIES),
        (&[JOINT, EntryWaits, Down(5)], RETRIES),
        (&[DiskBusy(101), Down(3)], &[]),
        // Another node reaches the lost voter, so the others could commit.
        (&[EntryWaits, Lost(3)], RETRIES_AND_RESIGNS),
        (&[EntryWaits, RolledBack(3, 40)], &[(26, Retry), (276, Resign(NoCommits))]),
        (&[FIVE, EntryWaits, Down(5)], RETRIES_AND_RESIGNS),
    ]);
}

#[test]
fn a_leader_gets_most_of_a_stall_to_recover_after_the_others() {
    assert_remedies(&[
        (&[DiskBusy(101), Before(200, &DiskHangsOn(3))], &[(275, Resign(DiskHangs))]),
        (&[Before(275, &DiskBusy(101)), Before(200, &DiskHangsOn(3))], &[]),
        (&[EntryWaits, Before(200, &DiskHangsOn(3))], &[(26, Retry), (275, Resign(NoCommits))]),
        // A disk that is just as slow reports each sync after half a stall and a roll call.
        (&[DiskBusy(101), Before(200, &DiskHangsOn(3)), Since(260, &DiskHangsOn(3))], &[]),
        // The others must also be healthy for a while after the return of a quorum, and after a pause of the process.
        (&[DiskBusy(101), Before(200, &Lost(2)), Before(200, &Lost(3))], &[(275, Resign(DiskHangs))]),
        (&[DiskBusy(101), Resumed(0)], &[(76, Resign(DiskHangs))]),
    ]);
}

#[test]
fn a_stalled_leader_waits_for_a_snapshot_unless_that_is_stuck() {
    assert_remedies(&[
        (&[EntryWaits, GetsSnapshot(3, 0)], RETRIES),
        (&[EntryWaits, GetsSnapshot(3, 101)], RETRIES),
        (&[EntryWaits, GetsSnapshot(3, 100), AppendJammed(2)], RETRIES),
        (&[EntryWaits, GetsSnapshot(3, 101), AppendJammed(2)], RETRIES_AND_RESIGNS),
        (&[EntryWaits, GetsSnapshotAgain(3)], RETRIES_AND_RESIGNS),
        // The jam of a lost voter or of a learner proves nothing.
        (&[EntryWaits, GetsSnapshot(3, 101), AppendJammed(2), Lost(2)], RETRIES),
        (&[EntryWaits, GetsSnapshot(3, 101), Learner(4), AppendJammed(4)], RETRIES),
        // The others do not need this voter.
        (&[FIVE, EntryWaits, GetsSnapshot(5, 0)], RETRIES_AND_RESIGNS),
        // A snapshot in transit does not excuse a hanging disk.
        (&[DiskBusy(101), GetsSnapshot(3, 0)], &[(0, Resign(DiskHangs))]),
    ]);
}

#[test]
fn a_leader_without_a_quorum_resigns_if_it_may_keep_a_voter_from_voting() {
    assert_remedies(&[
        (&[FIVE, Down(3), Down(4), Down(5)], &[(0, Resign(NoQuorum))]),
        (&[JOINT, Down(4), Down(5)], &[(0, Resign(NoQuorum))]),
        (&[Mute(2), Down(3)], &[(0, Resign(NoQuorum))]),
        (&[Down(2), Down(3)], &[]),
        (&[Down(2), Down(3), Learner(4)], &[]),
        // Late answers count once they have kept coming for a whole stall without a quorum.
        (&[Lost(2), Down(3), Heard(2, 49)], &[(101, Resign(NoQuorum))]),
        (&[Lost(2), Down(3), Heard(2, 50)], &[]),
        (&[Lost(2), Down(3), Before(101, &Heard(2, 0))], &[]),
        (&[Before(60, &Lost(2)), Since(61, &Lost(2)), Down(3), Heard(2, 0)], &[(162, Resign(NoQuorum))]),
    ]);
}

#[test]
fn a_leader_that_reaches_nobody_gives_up_its_writes_or_ends_its_term_for_ttls() {
    assert_remedies(&[
        (&[Down(2), Down(3), EntryWaits], &[(101, GiveUpWrites)]),
        (&[Down(2), Down(3), ProposalWaits], &[(101, GiveUpWrites)]),
        (&[Down(2), Down(3), TtlOutage], &[(0, EndTerm)]),
    ]);
}

#[test]
fn a_leader_resigns_at_once_if_a_working_majority_finds_it_mute() {
    assert_remedies(&[
        (&[CUT_2, CUT_3], &[(0, Resign(Unreachable))]),
        (&[CUT_2], &[]),
        (&[CUT_2, CUT_3, DiskHangsOn(3)], &[]),
        // The leader resigns only if one of the voters that are cut off reaches the others.
        (&[CUT_2, FindsUsMute(3, &[])], &[(0, Resign(Unreachable))]),
        (&[FindsUsMute(2, &[]), FindsUsMute(3, &[])], &[]),
        (&[FindsUsMute(2, &[]), FindsUsMute(3, &[]), Learner(4), FindsUsMute(4, &[2, 3])], &[]),
        (&[FIVE, FindsUsMute(2, &[3, 4, 5]), CUT_3], &[]),
        (&[FIVE, FindsUsMute(2, &[3, 4]), CUT_3, FindsUsMute(4, &[])], &[(0, Resign(Unreachable))]),
    ]);
}

#[test]
fn a_leader_resigns_for_jams_and_lost_voters_only_if_they_last() {
    assert_remedies(&[
        (&[JAM_2, JAM_3], &[(101, Resign(Unreachable))]),
        (&[CUT_2, JAM_3], &[(101, Resign(Unreachable))]),
        (&[CUT_2, Lost(3)], &[(101, Resign(Unreachable))]),
        (&[JAM_2], &[]),
        (&[CUT_2, Down(3)], &[]),
        (&[JAM_2, Before(101, &JAM_3)], &[]),
        (&[JAM_2, Before(60, &JAM_3), Since(61, &JAM_3)], &[(162, Resign(Unreachable))]),
    ]);
}

#[test]
fn a_leader_that_is_soon_elected_again_does_not_resign_for_jams_during_the_cooldown() {
    // Each resigns at 101 ms in term 5, so the cooldown ends at 2,501 ms.
    let rows: [(&[Fact], u64); 5] = [
        (&[JAM_2, JAM_3, Since(200, &Term(6))], 2_602),
        (&[JAM_2, JAM_3, Since(200, &Term(8))], 2_602),
        (&[JAM_2, JAM_3, Since(200, &Term(6)), Resumed(300)], 2_602),
        // More terms than voters have passed.
        (&[JAM_2, JAM_3, Since(200, &Term(9))], 301),
        (&[JAM_2, JAM_3, Since(200, &Term(6)), Since(300, &CUT_2), Since(300, &CUT_3)], 300),
    ];
    for (facts, again) in rows {
        let expected = [(101, Resign(Unreachable)), (again, Resign(Unreachable))];
        assert_eq!(remedies(facts, 2_700), expected, "{facts:?}");
    }
    // A resignation for another cause starts no cooldown.
    assert_remedies(&[(
        &[JAM_2, JAM_3, Before(1, &DiskBusy(101)), Since(200, &Term(6))],
        &[(0, Resign(DiskHangs)), (301, Resign(Unreachable))],
    )]);
}

#[test]
fn the_first_rule_that_applies_gives_the_remedy() {
    assert_remedies(&[
        (&[Mute(2), Down(3), TtlOutage, DiskBusy(101)], &[(0, Resign(NoQuorum))]),
        (&[Down(2), Down(3), EntryWaits, Since(101, &TtlOutage)], &[(101, EndTerm)]),
        (&[Lost(2), Lost(3), EntryWaits, DiskBusy(101)], &[(101, GiveUpWrites)]),
        (&[CUT_2, CUT_3, DiskBusy(101)], &[(0, Resign(Unreachable))]),
        (&[JAM_2, JAM_3, EntryWaits], &[(26, Retry), (101, Resign(Unreachable))]),
        (&[EntryWaits, Since(101, &DiskBusy(101))], &[(26, Retry), (101, Resign(DiskHangs))]),
    ]);
}

#[test]
fn a_new_term_or_a_pause_starts_all_times_again_and_a_gap_between_checks_some() {
    // The check after the one at 9 ms comes exactly one stall later, or 1 ms more.
    const SHORT_GAP: Fact = Since(10, &Before(109, &Unchecked));
    const GAP: Fact = Since(10, &Before(110, &Unchecked));
    assert_remedies(&[
        (&[EntryWaits, Since(20, &Term(6))], &[(46, Retry), (121, Resign(NoCommits))]),
        (&[EntryWaits, Resumed(20)], &[(46, Retry), (121, Resign(NoCommits))]),
        (&[EntryWaits, GAP], &[(110, Resign(NoCommits))]),
        (&[JAM_2, JAM_3, SHORT_GAP], &[(109, Resign(Unreachable))]),
        (&[JAM_2, JAM_3, GAP], &[(211, Resign(Unreachable))]),
        (&[Lost(2), Down(3), Heard(2, 0), SHORT_GAP], &[(109, Resign(NoQuorum))]),
        (&[Lost(2), Down(3), Heard(2, 0), GAP], &[(211, Resign(NoQuorum))]),
    ]);
    assert_questions(&[(&[CUT_2, Down(3), GAP], &[(110, &[2]), (212, &[2]), (314, &[2])])]);
}

#[test]
fn the_commit_time_is_measured_until_a_gap_between_checks() {
    // The first entry takes 5 ms, and the second one is never applied.
    let story = Story::new(&[Since(5, &Applied(11)), EntryWaits, Since(8, &Before(108, &Unchecked))]);
    let changes = story.changes(120, 0, |_, memory| memory.commit_time.at(memory.checked_at).as_millis());
    assert_eq!(changes, [(6, 1), (7, 2), (108, 0)]);
}

#[test]
fn a_leader_asks_for_terms_while_the_roll_calls_of_a_majority_are_missing() {
    assert_questions(&[
        (&[CUT_2, Down(3)], &[(101, &[2]), (203, &[2]), (305, &[2])]),
        (&[FindsUsMute(2, &[]), Before(200, &FindsUsMute(3, &[]))], &[(101, &[2, 3])]),
        (&[CUT_2, Before(101, &Down(3))], &[]),
        (&[CUT_2], &[]),
        (&[JAM_2, Down(3)], &[]),
        (&[Down(2), Down(3)], &[]),
        (&[CUT_2, Before(200, &Down(3)), Learner(4), FindsUsMute(4, &[])], &[(101, &[2])]),
    ]);
}

#[test]
fn a_follower_that_stays_behind_gets_no_entries() {
    assert_no_entries(&[
        (&[], &[]),
        (&[Matched(3, 9)], &[(161, &[(3, Starved)])]),
        (&[Before(200, &Matched(3, 9))], &[(161, &[(3, Starved)]), (200, &[])]),
        (&[Matched(3, 8), Since(100, &Matched(3, 9))], &[(261, &[(3, Starved)])]),
        (&[Matched(1, 9)], &[]),
        (&[Matched(3, 9), Lost(3)], &[]),
        (&[Matched(3, 9), Since(100, &Before(150, &Lost(3)))], &[(211, &[(3, Starved)])]),
        (&[Matched(3, 9), Before(200, &Lost(3))], &[(360, &[(3, Starved)])]),
        (&[Matched(3, 9), Since(200, &Lost(3))], &[(161, &[(3, Starved)]), (200, &[])]),
        (&[Matched(3, 9), Parked], &[]),
        // A member that was removed and added again starts afresh.
        (&[Matched(3, 9), Since(100, &Before(101, &Voters(&[&[1, 2]])))], &[(262, &[(3, Starved)])]),
    ]);
}

#[test]
fn a_follower_is_not_starved_while_its_lane_moves_and_its_disk_works() {
    assert_no_entries(&[
        (&[Matched(3, 9), Fed(3, END)], &[]),
        (&[Matched(3, 9), Fed(3, 200)], &[(301, &[(3, Starved)])]),
        (&[Matched(3, 9), Fed(2, END)], &[(161, &[(3, Starved)])]),
        (&[Matched(3, 9), Fed(3, END), DiskHangsOn(3)], &[(161, &[(3, Starved)])]),
    ]);
}

#[test]
fn a_wait_for_commits_counts_against_readiness_unless_the_entries_move() {
    let counts = |facts| {
        let is_long =
            |memory: &CheckState| memory.unexplained(memory.stall.until(memory.checked_at)).as_millis() > 160;
        Story::new(facts).changes(END, false, |_, memory| is_long(memory))
    };
    assert_eq!(counts(&[EntryWaits, Down(3)]), [(161, true)]);
    assert_eq!(counts(&[EntryWaits, Down(3), Fed(2, END)]), []);
    assert_eq!(counts(&[EntryWaits, Down(3), Fed(2, 200)]), [(301, true)]);
}

#[test]
fn a_learner_or_a_voter_that_needs_a_snapshot_is_left_out() {
    assert_no_entries(&[
        (&[Matched(3, 9), Purged(9)], &[(161, &[(3, Starved)])]),
        (&[Matched(3, 9), Purged(10)], &[(161, &[(3, LeftOut)])]),
        (&[Matched(3, 9), GetsSnapshot(3, 0)], &[(161, &[(3, LeftOut)])]),
        (&[Learner(4)], &[]),
        (&[Learner(4), Matched(4, 9), Matched(3, 9)], &[(161, &[(3, Starved), (4, LeftOut)])]),
        (&[Learner(4), Down(2), Down(3)], &[(0, &[(4, LeftOut)])]),
    ]);
}

#[test]
fn each_planted_mistake_changes_its_rule() {
    let rows: [(Mistake, Row<'_, Remedy>); 7] = [
        (Mistake::StalledLeaderStays, (&[EntryWaits], RETRIES)),
        (Mistake::HangingDiskIgnored, (&[DiskBusy(101)], &[])),
        (Mistake::ResignsInVain, (&[EntryWaits, Down(3)], RETRIES_AND_RESIGNS)),
        (Mistake::UnreachableLeaderStays, (&[CUT_2, CUT_3], &[])),
        (Mistake::LostVotersOverlooked, (&[CUT_2, Lost(3)], &[])),
        (Mistake::LateAnswersOverlooked, (&[Lost(2), Down(3), Heard(2, 49)], &[])),
        (Mistake::TermOutlastsOutage, (&[Down(2), Down(3), TtlOutage], &[])),
    ];
    for (mistake, (facts, wrong)) in rows {
        assert_ne!(remedies(facts, END), wrong, "without {mistake:?}");
        let _planted = mistake.plant();
        assert_eq!(remedies(facts, END), wrong, "with {mistake:?}");
    }
}

#[test]
fn a_leader_that_trusts_missing_roll_calls_asks_nobody() {
    let _planted = Mistake::MissingRollCallsTrusted.plant();
    assert_questions(&[(&[CUT_2, Down(3)], &[])]);
}

#[test]
fn a_learner_that_trusts_a_lone_leader_is_not_left_out() {
    let _planted = Mistake::LearnerTrustsLoneLeader.plant();
    assert_no_entries(&[(&[Learner(4), Down(2), Down(3)], &[])]);
}
