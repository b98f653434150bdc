use super::groups::GroupState;
use super::*;

/// Three nodes with 100 groups, all led by n1.
fn cluster(change: impl Fn(&mut v1::GroupStatus)) -> ReportsByNode {
    let replica = |node_id, group_id| {
        let role = if node_id == 1 { v1::Role::Leader } else { v1::Role::Follower }.into();
        let voters = vec![1, 2, 3];
        let mut status = v1::GroupStatus {
            group_id,
            node_id,
            role,
            voters,
            leader_id: 1,
            ready: true,
            ..Default::default()
        };
        change(&mut status);
        status
    };
    let report = |node| Report {
        identity: v1::IdentityResponse { cluster_id: "c".into(), ..Default::default() },
        replicas: (1..=100).map(|group| replica(node, group)).collect(),
        ..Report::default()
    };
    (1..=3).map(|node| (node, ReportOutcome::Report(Box::new(report(node))))).collect()
}

/// Checks the state of g1, and the beginning of every finding.
#[track_caller]
fn check(answers: &ReportsByNode, state: GroupState, expected: &[&str]) {
    let groups = groups::merge(answers);
    let found: Vec<String> =
        problems::find(answers, &groups).into_iter().map(|finding| finding.text).collect();
    assert_eq!((&groups[0].state, found.len()), (&state, expected.len()), "{found:?}");
    assert!(found.iter().zip(expected).all(|(text, start)| text.starts_with(start)), "{found:?}");
}

#[test]
fn a_lost_node_is_one_finding_and_groups_that_cannot_serve_come_first() {
    let mut answers = cluster(|_| {});
    check(&answers, GroupState::Ok, &[]);
    answers.insert(3, ReportOutcome::Silent);
    check(
        &answers,
        GroupState::Degraded,
        &["n3 does not respond, which leaves 100 groups one replica short."],
    );
    answers.insert(2, ReportOutcome::Silent);
    check(&answers, GroupState::Unavailable, &["100 groups cannot serve, because too few", "n2", "n3"]);
}

#[test]
fn a_leader_of_an_earlier_release_leads_and_a_lost_one_does_not() {
    let mut answers = cluster(|_| {});
    answers.insert(1, ReportOutcome::Outdated);
    check(&answers, GroupState::Ok, &["n1 runs a release before"]);
    answers.insert(1, ReportOutcome::Silent);
    check(&answers, GroupState::Unavailable, &["100 groups cannot serve until", "n1 does not respond"]);
}

#[test]
fn replicas_that_lag_are_cut_off_or_have_failed_are_named() {
    let answers = cluster(|status| match (status.group_id, status.node_id) {
        (1, 1) => {
            status.commit_index = 5_000;
            status.peers.push(v1::PeerProgress { node_id: 2, match_index: 10, ..Default::default() });
        }
        (2, 2) => (status.term, status.leader_id, status.ready) = (9, 0, false),
        (7, 3) => status.failure = "bad record".into(),
        _ => {}
    });
    check(
        &answers,
        GroupState::Degraded,
        &["n3 has no running replica of g7: bad record.", "n2 is behind in 2 groups."],
    );
}

#[test]
fn replicas_that_went_back_make_no_quorum() {
    let mut answers = cluster(|replica| replica.gone_back = replica.node_id == 2);
    check(&answers, GroupState::Degraded, &["n2 is behind"]);
    answers.insert(3, ReportOutcome::Silent);
    check(
        &answers,
        GroupState::Unavailable,
        &["100 groups cannot serve, because disks went back", "n2", "n3"],
    );
}

#[test]
fn a_damaged_replica_is_one_finding_and_still_counts_for_the_quorum() {
    let mut answers = cluster(|status| {
        if (status.group_id, status.node_id) == (1, 2) {
            status.set_integrity(v1::Integrity::Damaged);
            (status.ready, status.integrity_detail) = (false, "it lacks keys".into());
        }
    });
    check(&answers, GroupState::Degraded, &["n2 is damaged in g1: it lacks keys."]);
    answers.insert(3, ReportOutcome::Silent);
    check(&answers, GroupState::Degraded, &["n2 is damaged", "n3 does not respond"]);
    answers.insert(1, ReportOutcome::Silent);
    let expected =
        ["100 groups cannot", "g1 cannot serve, because every running", "n2 is damaged", "n1", "n3"];
    check(&answers, GroupState::Unavailable, &expected);
}

#[test]
fn disputes_and_states_set_aside_are_findings() {
    let mut answers = cluster(|status| status.set_integrity(v1::Integrity::Disputed));
    if let Some(ReportOutcome::Report(report)) = answers.get_mut(&3) {
        report.identity.states_set_aside = 2;
    }
    check(
        &answers,
        GroupState::Degraded,
        &["The replicas of 100 groups differ", "n3 keeps 2 states set aside"],
    );
}
