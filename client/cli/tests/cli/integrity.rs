//! `group repair` and `set-aside`.

use super::User;
use dtkv_client::v1::Integrity;

#[test]
fn a_repair_needs_confirmation_and_reaches_every_running_member() {
    let user = User::new();
    let other = user.start_node(2);
    user.world.add_member(3, "127.0.0.1:1");
    for fake in [&user.fake, &other] {
        fake.settings().integrity = Integrity::Disputed;
    }
    let status = user.run("status");
    assert!(status.code == 1 && status.out.contains("choose a state with dtkv group repair"), "{status:?}");

    let unconfirmed = user.run("group repair 1 --from 2");
    let shown = ["disputed", "keeps the state of n2", "replaces that of n1.", "add --yes"];
    assert!(
        unconfirmed.code == 2 && shown.iter().all(|text| unconfirmed.err.contains(text)),
        "{unconfirmed:?}"
    );
    user.fails("group repair 1 --from 3 --yes", 1, "these members have one: n1 n2; nothing was changed");
    assert!(user.fake.calls().is_empty() && other.calls().is_empty());

    let json = user.run("group repair 1 --from 2 --yes -o json").json();
    assert_eq!(json, serde_json::json!({ "group_id": 1, "source": 2, "replaced": [1], "skipped": [3] }));
    assert_eq!([user.fake.calls(), other.calls()], [["repair_replica 1 from n2"]; 2]);

    user.fake.settings().integrity = Integrity::Damaged;
    user.fails("group repair 1 --from 2 --yes --wait 1ms", 4, "n1 is damaged; the repair continues");
}

#[test]
fn a_state_set_aside_is_a_warning_until_it_is_removed() {
    let user = User::new();
    let lines = "{\"group\":1}\n{\"key\":\"ü€€\"}\n";
    assert_eq!(user.done("set-aside ls"), "no state is set aside\n");
    user.fake.settings().set_aside.insert("old.jsonl".into(), lines.into());
    let status = user.run("status");
    assert!(status.code == 1 && status.out.contains("keeps 1 state set aside"), "{status:?}");
    let listed = user.run("set-aside ls -o json").json();
    assert_eq!((&listed[0]["node_id"], &listed[0]["name"]), (&1.into(), &"old.jsonl".into()));
    assert_eq!(user.done("set-aside show 1 old.jsonl"), lines);
    user.fails("set-aside show 1 other", 1, "n1 has no state other");
    user.fails("set-aside rm 1 old.jsonl", 2, "it differs");
    assert_eq!(user.done("set-aside rm 1 old.jsonl --yes"), "old.jsonl removed from n1\n");
    user.done("status");

    user.world.add_member(2, "127.0.0.1:1");
    user.fails("set-aside ls", 3, "the states of n2 are not listed");
}
