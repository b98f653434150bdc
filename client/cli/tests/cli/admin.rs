//! Commands on groups, nodes and the cluster.

use super::{CLUSTER_ID, User};
use dtkv_client::keyspace::CATALOG_GROUP;
use dtkv_client::v1::KnownGroup;
use dtkv_fake_node::FakeNode;
use std::net::TcpListener;
use std::time::Duration;

#[test]
fn cluster_is_shown() {
    let user = User::new();
    user.done("put k v");
    let groups = "\
GROUP  LEADER  TERM  VOTERS  LEARNERS  COMMIT  LAG  KEYS  TREE  LOG  STATE
    1  n1         2  n1      -              1    0     1   0 B  0 B  ok
    2  n1         2  n1      -              0    0     0   0 B  0 B  ok
";
    assert_eq!(user.done("groups"), groups);
    let status = user.done("status");
    assert!(
        status.starts_with("cluster cluster-of-tests: 1 of 1 node up, 2 of 2 groups with a leader"),
        "{status}"
    );
    assert!(status.contains(groups), "{status}");
    assert_eq!(user.run("nodes -o json").json()[0]["state"], "up");
    assert_eq!(user.run("status -o json").json()["warnings"], serde_json::json!([]));
    assert!(user.done("group members 1").contains("n1    voter   leader"));
    assert_eq!(user.run("group members 7").code, 1);
    assert!(user.done("limits").contains("key_bytes_max"));
    assert!(user.done("digest 1").contains("00112233445566778899aabbccddeeff  same"));
    assert_eq!(user.run("digest 7").code, 1);
}

#[test]
fn hanging_node_is_named_and_delays_no_command_beyond_the_timeout() {
    let user = User::new();
    // A hanging node still answers keep-alive pings, so a call without a timeout would never end.
    let hanging = user.start_node(3);
    hanging.settings().answers_only_pings = true;
    let address = hanging.address.clone();
    let cases = [
        ("status", 1, &*address),
        ("nodes", 0, &address),
        ("groups", 0, &address),
        ("group members 1", 0, "n3 does not answer"),
        ("digest", 3, &address),
        ("limits", 0, &address),
        ("group create 9", 3, "silent or empty (n3)"),
        ("node tombstone 3", 1, "still a member of g1"),
        ("cluster external-addresses --clear", 4, "n3: "),
    ];
    // The operating system accepts connections, but no process reads from them.
    let frozen = TcpListener::bind("127.0.0.1:0").unwrap();
    let alone = user.run(&format!("--timeout 300ms -e {} nodes", frozen.local_addr().unwrap()));
    assert!(alone.code == 3 && alone.err.contains("did not answer within 300 ms"), "{alone:?}");
    std::thread::scope(|scope| {
        for (line, code, words) in cases {
            let user = &user;
            scope.spawn(move || {
                let ran = user.run(&format!("--timeout 1s {line}"));
                assert_eq!(ran.code, code, "{line}: {ran:?}");
                assert!(format!("{}{}", ran.out, ran.err).contains(words), "{line}: {ran:?}");
            });
        }
    });
    // A call sends a slightly longer timeout than its caller waits. The shortest default is 5 s.
    let longest = hanging.timeout_max().unwrap();
    assert!(longest < Duration::from_secs(4), "{longest:?}");
}

#[test]
fn replicas_are_the_same_only_at_the_same_index() {
    let user = User::new();
    let other = user.start_node(2);
    other.settings().lone_digests = 2;
    assert_eq!(user.done("digest 1").matches("  same\n").count(), 2);
    other.settings().lone_digests = usize::MAX;
    let ran = user.run("--timeout 300ms digest 1 -o json");
    assert_eq!((ran.code, &ran.json()["groups"]["1"]), (3, &"unknown".into()), "{ran:?}");
    assert_eq!(ran.json()["replicas"][1]["verdict"], "unknown");
    assert!(user.run("--timeout 300ms digest 1").out.contains("only replicas at the same index"));
}

#[test]
fn a_node_that_refuses_writes_is_no_healthy_cluster() {
    let user = User::new();
    user.fake.settings().identity.disk_low = true;
    let status = user.run("status");
    assert_eq!(status.code, 1, "{status:?}");
    assert!(status.out.contains("cannot grow, because n1 has a nearly full disk"), "{status:?}");
    user.fake.settings().identity.disk_low = false;
    user.fake.settings().identity.problems = vec!["has a stalled disk: check it".into()];
    assert_eq!(user.run("status -o json").code, 1);
    let warnings = serde_json::json!(["has a stalled disk: check it"]);
    assert_eq!(user.run("nodes -o json").json()[0]["warnings"], warnings);
    assert!(user.done("nodes").contains("n1 has a stalled disk"));
}

#[test]
fn groups_are_created_changed_and_destroyed() {
    let user = User::new();
    assert_eq!(user.done("group create 9 --members 1"), "group 9 is ready on n1\n");
    assert_eq!(user.done("group create 10"), "group 10 is ready on n1\n");
    assert_eq!(user.done("group transfer 9"), "n1 leads group 9 in term 3\n");
    assert_eq!(user.done("group change 9 --voters 2"), "group 9: voters n2, learners - (config index 3)\n");
    assert_eq!(
        user.done("group add-learner 9 1"),
        "n1 receives the log of group 9 and has caught up (config index 2)\n"
    );
    let calls = [
        "bootstrap 9 on [1]",
        "bootstrap 10 on [1]",
        "transfer_leader 9 to 0",
        "change_membership 9 at 1 to [2] []",
        "destroy_replica 9 at 3",
        "add_learner 9 n1 wait true",
    ];
    assert_eq!(user.fake.calls(), calls);
    let refused = user.run("group destroy 9 --confirm another");
    assert_eq!(refused.code, 2);
    assert!(refused.err.contains(CLUSTER_ID) && refused.err.contains("nothing was destroyed"), "{refused:?}");
    let destroyed = user.done(&format!("group destroy 9 --confirm {CLUSTER_ID}"));
    assert_eq!(destroyed, "group 9 destroyed (1 replica)\n");
    assert_eq!(user.run(&format!("group destroy 9 --confirm {CLUSTER_ID}")).code, 1);
}

#[test]
fn nodes_are_drained_and_removed() {
    let user = User::new();
    assert_eq!(
        user.done("node drain 1"),
        "n1 accepts no new replicas; it has 2 replicas\n  g1: voters n1, the only copy\n  g2: voters n1, the only copy\n\
         move these with dtkv cluster rebalance before you stop the node\n"
    );
    assert_eq!(user.done("node undrain 1"), "n1 accepts new replicas again; it has 2 replicas\n");
    let evicted = user.done("node evict-leaders 1 --for 2m");
    assert_eq!(evicted, "n1 will not lead for 120 s; it still has to transfer 2 groups\n");
    assert_eq!(user.done("node evict-leaders 1 --stop"), "n1 may lead again; it leads 2 groups now\n");
    // Nodes that were removed before are not asked.
    user.world.addresses.lock().insert(4, "127.0.0.1:1".parse().unwrap());
    user.world.tombstones.lock().insert(4);
    user.fails("node tombstone 5", 2, "n5 is not a node of this cluster");
    user.world.addresses.lock().insert(5, "127.0.0.1:1".parse().unwrap());
    // All groups of n1 are recorded, but n1 alone is not a majority.
    user.fails("node tombstone 5", 1, "--give-up unknown");
    assert_eq!(
        user.done("node tombstone 5 --give-up unknown"),
        "n5 removed for good; 1 node will refuse it\n"
    );
    assert_eq!(user.run("node tombstone 1").code, 1);
    let calls = [
        "set_draining true",
        "set_draining false",
        "set_leader_eviction 120000",
        "set_leader_eviction 0",
        "tombstone 5",
    ];
    assert_eq!(user.fake.calls(), calls);
    let unknown = user.run("node drain 7");
    assert_eq!(unknown.code, 3);
    assert!(unknown.err.contains("n7 is not a node of this cluster"), "{unknown:?}");
}

#[test]
fn external_addresses_are_set_on_every_node_shown_and_removed() {
    let user = User::new();
    let other = user.start_node(2);
    assert_eq!(user.done("cluster external-addresses"), "there are no external addresses\n");
    let both = "cluster external-addresses 1=kv1.example.com:9334 2=[2001:db8::2]:443";
    assert_eq!(user.done(both), "external addresses of 2 nodes set on 2 nodes\n");
    for endpoint in [&user.fake.address, &other.address] {
        let shown = user.run(&format!("-e {endpoint} cluster external-addresses"));
        assert_eq!(shown.out, "n1 kv1.example.com:9334\nn2 [2001:db8::2]:443\n", "{shown:?}");
    }
    let json = user.run("cluster external-addresses -o json").json();
    assert_eq!(json["external_addresses"]["1"], "kv1.example.com:9334");
    let unknown = user.run("cluster external-addresses 7=kv7:1");
    assert!(unknown.code == 2 && unknown.err.contains("n7 is not a node"), "{unknown:?}");
    for bad in ["1", "x=kv1:1", "0=kv1:1", "1=kv1"] {
        let refused = user.run(&format!("cluster external-addresses {bad}"));
        assert!(refused.code == 2 && refused.err.contains("use ID=HOST:PORT"), "{bad}: {refused:?}");
    }
    assert_eq!(user.done("cluster external-addresses --clear"), "external addresses removed from 2 nodes\n");
    assert_eq!(user.done("cluster external-addresses"), "there are no external addresses\n");
}

#[test]
fn cluster_is_made_and_making_it_again_is_fine() {
    let user = User::new();
    let ran = user.run("cluster init --groups 3");
    assert_eq!(ran.code, 0, "{ran:?}");
    assert_eq!(ran.out, format!("cluster {CLUSTER_ID} is ready, with 3 groups\n"));
    assert!(ran.err.contains("group 3 created") && ran.err.contains("group 1 already exists"), "{ran:?}");
    let json = user.run("cluster init --groups 3 -o json").json();
    assert_eq!(json["created"], false);
    assert_eq!(json["groups"][2]["leader"], 1);
    let same = user.run(&format!("cluster add-nodes {}", user.fake.address));
    assert_eq!(same.code, 0, "{same:?}");
}

#[test]
fn a_tombstone_takes_the_last_copy_only_if_its_loss_is_named() {
    let user = User::new();
    for id in [2, 3] {
        user.world.addresses.lock().insert(id, "127.0.0.1:1".parse().unwrap());
    }
    user.fails("node tombstone 2", 1, "--give-up unknown");
    // This records groups, but none of those that only n2 has.
    user.done("group grow 1 --replicas 1");
    user.fails("node tombstone 2", 1, "--give-up unknown");
    let known = |group_id| KnownGroup { group_id, ..KnownGroup::default() };
    user.fake.settings().identity.known_groups = [1, 2, 9].map(known).into();
    user.world.leaders.lock().remove(&2);
    user.fails("node tombstone 2", 1, "No other node reports a replica of g9.");
    user.fails("node tombstone 2 --give-up 9", 1, "No other node can lead g2;");
    user.fails("group create 9 --members 1", 3, "exists, but no node reports a replica");
    user.fails("group create 8 --members 1", 3, "may exist on nodes that do not answer");
    assert!(user.fake.calls().is_empty());
    user.fails(
        "node tombstone 2 --give-up 9,2,unknown",
        4,
        "some nodes still accept it; repeat the command: n3: ",
    );
    assert_eq!(user.fake.calls(), ["tombstone 2"]);
}

#[test]
fn new_nodes_make_no_majority_that_knows_all_groups_or_creates_one() {
    let user = User::new();
    // n4 and n5 have no replicas, and have taken the addresses of n2 and n3.
    let _new = [(2, 4), (3, 5)].map(|(lost, id)| {
        let node = FakeNode::start(id, &user.world, 0);
        user.world.cluster_ids.lock().insert(id, CLUSTER_ID.into());
        user.world.addresses.lock().extend([lost, id].map(|id| (id, node.address.parse().unwrap())));
        node
    });
    let known = |group_id| KnownGroup { group_id, ..KnownGroup::default() };
    user.fake.settings().identity.known_groups = [1, 2].map(known).into();
    user.fails("node tombstone 2", 1, "--give-up unknown");
    // Two nodes cannot hide a group of three voters.
    user.world.members.lock().values_mut().for_each(|voters| *voters = vec![1, 2, 3]);
    let lines =
        [("group create 9 --members 1", 3), ("group create 9", 3), ("keyspace create a --replicas 1", 1)];
    for (line, code) in lines {
        user.fails(line, code, "silent or empty (n2 n3)");
    }
    assert!(user.fake.calls().is_empty());
}

#[test]
fn a_majority_knows_all_groups_unless_it_lacks_the_catalog() {
    let user = User::new();
    let other = user.start_node(2);
    user.world.addresses.lock().insert(3, other.address.parse().unwrap());
    // The silent node counts, so that the group does not get too few replicas.
    user.fails("group create 9", 2, "3 replicas need 3 nodes");
    let known = |group_id| KnownGroup { group_id, ..KnownGroup::default() };
    user.fake.settings().identity.known_groups = [1, 2, CATALOG_GROUP].map(known).into();
    user.fails("node tombstone 3 --give-up 1000000000", 1, "groups that the others have no record of");
}

#[test]
fn a_destroyed_group_is_not_created_again_while_a_node_may_have_a_replica() {
    let user = User::new();
    user.world.addresses.lock().insert(3, "127.0.0.1:1".parse().unwrap());
    // One node cannot hide a group of three voters.
    user.world.members.lock().values_mut().for_each(|voters| *voters = vec![1, 2, 3]);
    let destroyed = KnownGroup { group_id: 9, revision: 1, destroyed: true, voters: 0 };
    user.fake.settings().identity.known_groups = vec![destroyed];
    user.fails("group create 9 --members 1", 3, "may have a replica left on n3");
    assert!(user.fake.calls().is_empty());
}

#[test]
fn a_lost_node_is_replaced_by_one_at_its_address() {
    let user = User::new();
    let new = user.start_node(4);
    user.world.addresses.lock().insert(3, new.address.parse().unwrap());
    let added = user.run(&format!("cluster add-nodes {}", new.address));
    assert!(added.code == 0 && added.err.contains("note: n3 does not answer"), "{added:?}");
    user.fails("node drain 3", 3, "n4 answers at");
    assert!(!new.calls().contains(&"set_draining true".to_owned()));
    user.world.tombstones.lock().insert(4);
    user.fails(&format!("cluster add-nodes {}", new.address), 1, "removed for good; start it with a new id");
}

#[test]
fn a_destroy_that_misses_a_node_says_what_it_has_destroyed() {
    let user = User::new();
    user.world.add_member(2, "127.0.0.1:1");
    let ran = user.run(&format!("group destroy 1 --confirm {CLUSTER_ID}"));
    assert!(ran.code == 4 && ran.err.contains("1 replica of group 1 destroyed"), "{ran:?}");
}

#[test]
fn a_history_is_refused_while_a_node_runs_an_earlier_release() {
    use dtkv_client::v1::{GroupStatus, Keyspace, ListKeyspacesResponse, keyspace::State};
    let user = User::new();
    let entry = Keyspace {
        name: "config".into(),
        number: 1,
        shards: 1,
        state: State::Ready.into(),
        ..Keyspace::default()
    };
    let catalog = GroupStatus {
        group_id: dtkv_client::keyspace::CATALOG_GROUP,
        node_id: 1,
        of_keyspaces: true,
        voters: vec![1],
        config_index: 1,
        ..GroupStatus::default()
    };
    let mut settings = user.fake.settings();
    settings.identity.knows_catalog = true;
    settings.identity.disk_format_version = 8;
    let listed = ListKeyspacesResponse { keyspaces: vec![entry], last_number: 1, ..Default::default() };
    settings.catalog = Some(Ok(listed));
    settings.leftovers = vec![catalog];
    drop(settings);
    for command in ["set config", "create other"] {
        user.fails(
            &format!("keyspace {command} --history 1d"),
            1,
            "for a history, upgrade all nodes to 0.25.0",
        );
    }
}

#[test]
fn the_timeout_ends_a_change_but_a_copy_only_if_a_node_stalls() {
    let user = User::new();
    user.fake.settings().change_delay = Duration::from_millis(1_200);
    user.done("--timeout 1s group add-learner 1 1");
    user.fake.settings().change_delay = Duration::from_secs(50);
    user.fake.settings().identity.health.get_or_insert_default().disk_wait_ms = 1_000;
    user.fails("--timeout 1s group add-learner 1 1", 4, "the disk of n1 has stalled");
    user.fails(&format!("--timeout 1s group destroy 2 --confirm {CLUSTER_ID}"), 4, "within 1000 ms");
}

#[test]
fn the_timeout_ends_the_wait_for_the_leaders_of_new_groups() {
    let user = User::new();
    user.world.reported_leaders.lock().extend([(3, 2), (9, 2)]);
    for line in ["cluster init --groups 3", "group create 9 --members 1"] {
        user.fails(&format!("--timeout 1s {line}"), 4, "no leader after 1000 ms");
    }
}

#[test]
fn nothing_moves_to_new_nodes_while_no_majority_answers() {
    let user = User::new();
    let [_second, _third, fourth, fifth] = [2, 3, 4, 5].map(|id| {
        user.world.cluster_ids.lock().insert(id, CLUSTER_ID.into());
        FakeNode::start(id, &user.world, 0)
    });
    fourth.settings().fails_list_nodes = true;
    fifth.settings().identity.draining = true;
    let ran = user.run("cluster rebalance --dry-run");
    assert!(ran.code == 0 && ran.out.contains("g1: add n2"), "n4 alone is no majority either: {ran:?}");
    fifth.settings().fails_list_nodes = true;
    for line in ["cluster rebalance --yes", "node remove 2 --yes", "group grow"] {
        user.fails(line, 3, "no majority of the nodes answers");
    }
    let ran = user.run("node remove 4 5 --give-up unknown --dry-run");
    assert!(ran.code == 0 && ran.out.contains("then remove n4 n5 for good"), "{ran:?}");
}

#[test]
fn a_rebalance_waits_only_once_for_a_stalled_node() {
    let user = User::new();
    let stalled = FakeNode::start(2, &user.world, 0);
    user.world.cluster_ids.lock().insert(2, CLUSTER_ID.into());
    stalled.settings().identity.health.get_or_insert_default().disk_wait_ms = 9_000;
    let ran = user.run("--timeout 5s cluster rebalance --replicas 2 --yes");
    assert!(ran.code == 4 && ran.err.contains("the disk of n2 has stalled"), "{ran:?}");
    assert!(!ran.err.contains("planning again"), "{ran:?}");
    assert!(!user.fake.settings().identity.known_groups.is_empty());
    assert!(stalled.settings().identity.known_groups.is_empty(), "a record would wait for its disk");
}
