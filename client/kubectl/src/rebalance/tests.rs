use super::*;
use crate::kubernetes::fake::{Fake, global, merge, path, shop};
use crate::output::Report;
use serde_json::Value;

const HASH: &str = "4f1c2a9be07d3355";

fn rebalance(phase: &str) -> Value {
    json!({
        "apiVersion": "dtkv.dev/v1alpha1", "kind": "DtKvRebalance",
        "metadata": { "name": "spread", "namespace": "shop" },
        "spec": { "clusterRef": { "name": "orders" } },
        "status": {
            "phase": phase, "done": 0, "total": 3,
            "proposal": {
                "hash": HASH, "moves": 2, "transfers": 1, "bytes": 3 << 20,
                "imbalanceBefore": "0.41", "imbalanceAfter": "0.02",
                "first": [
                    { "group": 7, "from": 1, "to": 4, "leaderOnly": false },
                    { "group": 9, "from": 2, "to": 3, "leaderOnly": true },
                ],
            },
        },
    })
}

fn fake(phase: &str) -> Fake {
    shop(&json!({})).with(&path("dtkvrebalances"), &[rebalance(phase)])
}

fn object(phase: &str) -> DtKvRebalance {
    serde_json::from_value(rebalance(phase)).expect("valid")
}

#[tokio::test]
async fn the_hash_that_was_shown_is_written() {
    for hash in [HASH, "4f1c2a"] {
        let fake = fake("ProposalReady");
        approve(&fake.connect(), &global(), "spread", hash).await.expect("approved");
        let changes = fake.changes.lock().clone();
        let [(_, path, body)] = &changes[..] else { panic!("{changes:?}") };
        assert!(path.contains("dtkvrebalances/spread"), "{path}");
        assert_eq!(*body, json!({ "spec": { "approvedProposal": HASH } }));
    }
}

#[tokio::test]
async fn another_or_a_short_hash_approves_nothing() {
    for (hash, said) in
        [("aaaaaaaa", "is now 4f1c2a9be07d3355, not aaaaaaaa"), ("4f1", "at least 6 characters")]
    {
        let fake = fake("ProposalReady");
        let error = approve(&fake.connect(), &global(), "spread", hash).await.expect_err("refused");
        assert!(error.message.contains(said) && error.message.contains("rebalance show spread"), "{error}");
        assert!(fake.changes.lock().is_empty());
    }
}

#[tokio::test]
async fn a_proposal_that_changes_while_it_is_approved_is_reported() {
    let mut object = rebalance("ProposalReady");
    merge(&mut object, &json!({ "metadata": { "generation": 2 }, "status": { "observedGeneration": 1 } }));
    let fake = shop(&json!({})).with(&path("dtkvrebalances"), std::slice::from_ref(&object));
    let operator = async {
        while fake.changes.lock().is_empty() {
            tokio::task::yield_now().await;
        }
        merge(&mut object, &json!({ "status": { "observedGeneration": 2, "proposal": { "hash": "77aa" } } }));
        fake.clone().with(&path("dtkvrebalances"), &[object]);
    };
    let kubernetes = fake.connect();
    let global = global();
    let (outcome, ()) = tokio::join!(approve(&kubernetes, &global, "spread", HASH), operator);
    let error = outcome.expect_err("refused");
    assert_eq!(error.exit, Exit::Refused);
    assert!(error.message.contains(&format!("changed from {HASH} to 77aa")), "{error}");
}

#[test]
fn an_approval_of_an_earlier_proposal_is_shown_as_outdated() {
    for (approved, is_outdated) in [("77aa", true), (HASH, false)] {
        let mut object = object("ProposalReady");
        object.spec.approved_proposal = Some(approved.to_owned());
        assert_eq!(
            ProposalPage(&object, ShardNames::new()).text().contains("no longer applies"),
            is_outdated
        );
        assert_eq!(ListPage(&[object]).text().contains("approval outdated"), is_outdated);
    }
}

#[test]
fn only_plans_that_wait_for_approval_can_be_approved() {
    for (phase, said) in [("Running", "running"), ("Completed", "completed"), ("Stopped", "stopped")] {
        let error = approved("spread", &object(phase), HASH).expect_err("refused");
        assert!(error.message.contains(said), "{error}");
    }
    let mut stopped = object("ProposalReady");
    stopped.spec.stopped = true;
    assert!(approved("spread", &stopped, HASH).expect_err("refused").message.contains("rebalance create"));
    let mut pending = object("ProposalReady");
    pending.status = None;
    assert!(approved("spread", &pending, HASH).expect_err("refused").message.contains("no proposal yet"));
}

#[tokio::test]
async fn nodes_are_accepted_only_for_modes_that_need_them() {
    let fake = fake("Pending");
    let wanted = |mode, nodes: &[&str]| CreateArgs {
        name: None,
        cluster: ClusterOption::default(),
        mode,
        nodes: nodes.iter().map(|node| node.parse().expect("a node")).collect(),
        max_moves: None,
        yes: false,
        wait: false,
    };
    for wanted in [wanted(Mode::RemoveNodes, &[]), wanted(Mode::Full, &["3"])] {
        let error = create(&fake.connect(), &global(), wanted).await.expect_err("refused");
        assert!(error.message.contains("--nodes"), "{error}");
    }
    create(&fake.connect(), &global(), wanted(Mode::RemoveNodes, &["orders-3"])).await.expect("made");
    let changes = fake.changes.lock().clone();
    let [(method, _, body)] = &changes[..] else { panic!("{changes:?}") };
    assert_eq!(method, http::Method::POST);
    assert_eq!(body["metadata"]["generateName"], "orders-");
    assert_eq!(body["spec"]["nodes"], json!([3]));
    assert_eq!((&body["spec"]["mode"], &body["spec"]["approval"]), (&json!("RemoveNodes"), &json!("Manual")));
}

#[test]
fn a_proposal_shows_its_moves_and_how_to_approve_it() {
    let wanted = "\
spread for orders: full, waiting for approval
0 of 3 moves started

proposal 4f1c2a9be07d3355: 2 replica moves, 1 leader transfer, about 3.0 MiB to copy, imbalance 0.41 before and 0.02 after

GROUP  FROM  TO  WHAT
    7  n1    n4  replica
    9  n2    n3  leadership
and 1 more

to approve it: kubectl dtkv rebalance approve spread 4f1c2a9be07d3355
";
    assert_eq!(ProposalPage(&object("ProposalReady"), ShardNames::new()).text(), wanted);
}

#[test]
fn all_plans_are_one_line_each() {
    let wanted = "\
NAME    CLUSTER  MODE  PHASE    BEGUN  MOVES  TRANSFERS    BYTES  PROPOSAL
spread  orders   full  running    0/3      2          1  3.0 MiB  4f1c2a9be07d3355
";
    assert_eq!(ListPage(&[object("Running")]).text(), wanted);
}

#[tokio::test(start_paused = true)]
async fn a_wait_for_a_proposal_that_fails_does_not_deny_the_object() {
    for (fake, words) in [
        (fake("Pending"), "spread has no proposal after 120 s"),
        (fake("Pending").failing(|_, _| true), "spread was created"),
    ] {
        let error = proposed(&fake.connect(), "spread").await.expect_err("there is none");
        assert!(error.exit == Exit::Unknown && error.message.contains(words), "{error}");
    }
}
