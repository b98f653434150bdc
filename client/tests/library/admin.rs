//! Administration.

use dtkv_client::admin::{ClusterInit, InitProgress, NewKeyspace};
use dtkv_client::placement::GroupPlacement;
use dtkv_client::v1::failure::Reason;
use dtkv_client::{Client, ErrorKind};
use dtkv_fake_node::{FakeNode, World};
use std::sync::Arc;
use std::time::Duration;

fn empty_nodes(count: u64) -> (Arc<World>, Vec<FakeNode>) {
    World::start(count, 0)
}

#[tokio::test]
async fn initializing_a_cluster_twice_changes_nothing() {
    let (world, nodes) = empty_nodes(3);
    let endpoints: Vec<&str> = nodes.iter().map(|node| node.address.as_str()).collect();
    let client = Client::connect(endpoints).await.unwrap();
    let mut steps = Vec::new();
    let report =
        client.admin().cluster_init(ClusterInit::new(6, 3), |progress| steps.push(progress)).await.unwrap();
    assert!(report.created);
    assert_eq!(report.layout.groups.len(), 6);
    assert!(world.cluster_ids.lock().values().all(|id| *id == report.cluster_id));
    assert_eq!(world.bootstrapped.lock().len(), 18);
    assert!(steps.contains(&InitProgress::Ready { ready: 6, total: 6 }));
    let again = client.admin().cluster_init(ClusterInit::new(6, 3), |_| {}).await.unwrap();
    assert!(!again.created);
    assert_eq!(again.cluster_id, report.cluster_id);
    client.group(6).put("a", "1").await.unwrap();
}

#[tokio::test]
async fn interrupted_initialization_is_completed() {
    let (world, nodes) = empty_nodes(3);
    world.cluster_ids.lock().insert(2, "before".to_string());
    let endpoints: Vec<&str> = nodes.iter().map(|node| node.address.as_str()).collect();
    let client = Client::connect(endpoints).await.unwrap();
    let report = client.admin().cluster_init(ClusterInit::new(0, 3), |_| {}).await.unwrap();
    assert_eq!((report.cluster_id.as_str(), report.created), ("before", true));
}

#[tokio::test]
async fn a_node_whose_list_of_nodes_is_lost_is_not_the_whole_cluster() {
    let (_world, nodes) = World::start(3, 1);
    let admin = Client::connect([nodes[0].address.as_str()]).await.unwrap().admin();
    nodes.iter().for_each(|node| node.settings().fails_list_nodes = true);
    assert!(admin.nodes().await.unwrap_err().is_definite());
    assert!(admin.groups().await.unwrap_err().is_definite());

    nodes[0].settings().fails_list_nodes = false;
    let answers: Vec<bool> = admin.nodes().await.unwrap().iter().map(|node| node.identity.is_ok()).collect();
    assert_eq!(answers, [true, false, false]);
}

#[tokio::test]
async fn too_few_nodes_are_refused_before_anything_happens() {
    let (world, nodes) = empty_nodes(1);
    let client = Client::connect([nodes[0].address.as_str()]).await.unwrap();
    let error = client.admin().cluster_init(ClusterInit::new(1, 3), |_| {}).await.unwrap_err();
    assert_eq!(error.kind(), ErrorKind::InvalidRequest);
    assert!(world.cluster_ids.lock().is_empty());
}

#[tokio::test]
async fn group_is_created_and_destroyed() {
    let (world, nodes) = empty_nodes(3);
    let endpoints: Vec<&str> = nodes.iter().map(|node| node.address.as_str()).collect();
    let client = Client::connect(endpoints).await.unwrap();
    client.admin().cluster_init(ClusterInit::new(1, 1), |_| {}).await.unwrap();
    let placement = client.admin().group_create(7, 2).await.unwrap();
    assert_eq!(placement.members, [2, 3], "the node with a replica is left out");
    let again = client.admin().group_create(7, 2).await.unwrap();
    assert_eq!(again.members, placement.members);
    client.group(7).put("a", "1").await.unwrap();
    assert_eq!(client.admin().group_destroy(7).await.unwrap(), 2);
    assert!(!world.members.lock().contains_key(&7));
}

#[tokio::test(start_paused = true)]
async fn nodes_and_groups_are_described_even_when_one_is_down() {
    let (_world, mut nodes) = World::simulate(3, 2);
    let client = Client::connect([nodes[0].address.as_str()]).await.unwrap();
    nodes[2].kill();
    let admin = client.admin().with_timeout(Duration::from_secs(2));
    let described = admin.nodes().await.unwrap();
    assert_eq!(described.len(), 3);
    assert!(described[0].identity.is_ok() && described[2].identity.is_err());
    let report = admin.groups().await.unwrap();
    assert_eq!(report.groups.len(), 2);
    assert_eq!(report.groups[0].leader, Some(1));
    assert_eq!(report.unreachable.len(), 1);
    assert_eq!(report.unreachable[0].0, nodes[2].address);
}

#[tokio::test(start_paused = true)]
async fn a_stalled_node_is_named_after_the_timeout() {
    let (world, nodes) = World::simulate(2, 1);
    // Connections succeed, but nothing reads from them.
    let hanging = dtkv_fake_node::network::Port::bind(0);
    let address = hanging.address;
    world.addresses.lock().insert(3, address);
    let client = Client::connect([nodes[0].address.as_str()]).await.unwrap();
    let admin = client.admin().with_timeout(Duration::from_millis(300));
    let began = tokio::time::Instant::now();
    let (described, report) = tokio::join!(admin.nodes(), admin.groups());
    // The keep-alive of the connection fails after 5 s.
    assert!(began.elapsed() < Duration::from_secs(4), "{:?}", began.elapsed());
    let described = described.unwrap();
    let report = report.unwrap();
    assert!(described[0].identity.is_ok() && described[1].identity.is_ok());
    let error = described[2].identity.as_ref().unwrap_err();
    assert!(error.message().contains(&format!("{address} did not answer within")), "{error}");
    assert_eq!((report.groups[0].leader, report.is_partial), (Some(1), false));
    assert_eq!(report.unreachable[0].0, address.to_string());
}

#[tokio::test]
async fn a_group_that_may_exist_on_unreachable_nodes_is_not_created() {
    let (world, mut nodes) = World::start(2, 1);
    world.members.lock().insert(1, vec![1]);
    let client = Client::connect([nodes[0].address.as_str()]).await.unwrap();
    client.admin().cluster_init(ClusterInit::new(1, 1), |_| {}).await.unwrap();
    nodes[1].kill();
    let error = client.admin().group_create(7, 1).await.unwrap_err();
    assert!(error.is_definite() && error.message().contains(&nodes[1].address), "{error}");
    assert!(!world.members.lock().contains_key(&7));
}

#[tokio::test]
async fn a_minority_creates_nothing_although_it_can_miss_no_group() {
    let (world, mut nodes) = World::start(3, 1);
    world.cluster_ids.lock().extend((1..=3).map(|id| (id, "old".to_owned())));
    let admin = Client::connect([nodes[0].address.as_str()]).await.unwrap().admin();
    nodes[1..].iter_mut().for_each(FakeNode::kill);
    let placement = GroupPlacement { group_id: 7, members: vec![1], preferred_leader: 1 };
    let refusals = [
        admin.group_create(7, 1).await.err(),
        admin.bootstrap_group("old", &placement).await.err(),
        admin.cluster_init(ClusterInit::new(2, 1), |_| {}).await.err(),
        admin.keyspace_create(&NewKeyspace::new("a").replicas(1)).await.err(),
    ];
    for error in refusals.map(Option::unwrap) {
        assert!(error.is_definite() && error.message().contains("silent or empty (n2 n3)"), "{error}");
    }
    assert!(nodes[0].calls().is_empty());
    assert_eq!(admin.group_create(1, 3).await.unwrap().members, [1, 2, 3]);
}

#[tokio::test]
async fn a_repeated_initialization_adds_no_group_while_most_disks_are_empty() {
    let (world, nodes) = World::start(3, 1);
    world.cluster_ids.lock().insert(3, "old".to_owned());
    let client = Client::connect(nodes.iter().map(|node| node.address.as_str())).await.unwrap();
    let error = client.admin().cluster_init(ClusterInit::new(2, 3), |_| {}).await.unwrap_err();
    assert!(error.is_definite() && error.message().contains("silent or empty (n1 n2)"), "{error}");
}

#[tokio::test]
async fn nodes_are_addressed_by_id_or_by_address() {
    let (_world, nodes) = World::start(3, 1);
    let client = Client::connect([nodes[0].address.as_str()]).await.unwrap();
    let admin = client.admin();
    assert_eq!(admin.node(3).identity().await.unwrap().node_id, 3);
    assert_eq!(admin.node(nodes[1].address.as_str()).identity().await.unwrap().node_id, 2);
    let error = admin.node(9).identity().await.unwrap_err();
    assert!(error.message().contains("n9"), "{error}");
}

#[tokio::test]
async fn leadership_is_transferred_and_followed() {
    let (_world, nodes) = World::start(3, 1);
    let client = Client::connect([nodes[0].address.as_str()]).await.unwrap();
    let answer = client.admin().with_pin(Duration::from_secs(2)).transfer_leader(1, Some(2)).await.unwrap();
    assert_eq!((answer.leader_id, answer.pinned_ms), (2, 2_000));
    client.group(1).put("a", "1").await.unwrap();
    assert_eq!(nodes[1].seen().len(), 1);
}

#[tokio::test]
async fn groups_that_are_not_ready_are_named() {
    let (world, nodes) = World::start(1, 2);
    world.leaders.lock().remove(&2);
    let client = Client::connect([nodes[0].address.as_str()]).await.unwrap();
    let error = client.admin().wait_ready(&[1, 2], Duration::from_millis(300), |_, _| {}).await.unwrap_err();
    assert_eq!(error.reason(), Reason::GroupNotReady);
    assert!(error.message().contains(": 2"), "{error}");
}

#[tokio::test]
async fn a_repeated_initialization_on_more_nodes_creates_no_empty_twin() {
    let (world, nodes) = World::start(3, 1);
    world.members.lock().insert(1, vec![1]);
    world.cluster_ids.lock().extend((1..=3).map(|id| (id, "grown".to_owned())));
    let client = Client::connect(nodes.iter().map(|node| node.address.as_str())).await.unwrap();
    let error = client.admin().cluster_init(ClusterInit::new(1, 3), |_| {}).await.unwrap_err();
    assert!(error.is_definite() && error.message().contains("exists already, on n1"), "{error}");
    assert!(nodes.iter().all(|node| node.calls().is_empty()));
}

#[tokio::test]
async fn no_revival_is_proposed_while_a_survivor_is_stopping() {
    let (world, nodes) = World::start(1, 1);
    world.cluster_ids.lock().insert(1, "ours".into());
    let admin = Client::connect([nodes[0].address.as_str()]).await.unwrap().admin();
    nodes[0].settings().identity.backups = Some(Default::default());
    admin.propose_revival(&[], &[1]).await.unwrap();
    nodes[0].settings().identity.health.get_or_insert_default().stopping = true;
    let refusal = admin.propose_revival(&[], &[1]).await.unwrap_err();
    assert!(refusal.is_definite() && refusal.message().contains("n1 is stopping"), "{refusal}");
}

#[tokio::test(start_paused = true)]
async fn a_new_client_reads_through_a_node_whose_disk_stalls() {
    let (_world, nodes) = World::simulate(1, 1);
    nodes[0].settings().stalls_in_destroy = true;
    let client = Client::connect([nodes[0].address.as_str()]).await.unwrap();
    assert!(client.group(1).get("a").await.unwrap().is_none());
}

#[tokio::test(start_paused = true)]
async fn a_copy_ends_when_its_learner_stalls() {
    for (is_silent, words) in [(false, "the disk of n2 has stalled"), (true, "did not answer")] {
        let (world, nodes) = World::simulate(2, 1);
        world.members.lock().insert(1, vec![1]);
        let admin = Client::connect([nodes[0].address.as_str()]).await.unwrap().admin();
        let learner = admin.nodes().await.unwrap().remove(1).address;
        nodes[0].settings().change_delay = Duration::from_secs(1);
        nodes[1].settings().answers_only_pings = is_silent;
        nodes[1].settings().identity.health.get_or_insert_default().disk_wait_ms = 3_000;
        let admin = admin.with_timeout(Duration::from_secs(3));
        let learners = [learner];
        let added = tokio::time::timeout(Duration::from_secs(5), admin.add_voters(1, &learners)).await;
        let error = added.unwrap().unwrap_err();
        assert!(!error.is_definite() && error.message().contains(words), "{error}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_learner_is_promoted_although_the_call_that_created_its_replica_again_has_failed() {
    let (world, nodes) = World::simulate(2, 1);
    world.members.lock().insert(1, vec![1]);
    world.learners.lock().insert((1, 2));
    world.bootstrapped.lock().remove(&(1, 2));
    let client = Client::connect([nodes[0].address.as_str()]).await.unwrap();
    client.group(1).put("key", "value").await.unwrap();
    let learner = client.admin().nodes().await.unwrap().remove(1).address;
    // Longer than a driver repeats a failed step.
    nodes[0].settings().change_delay = Duration::from_secs(3);
    nodes[0].settings().add_learner_times_out = true;
    client.admin().add_voters(1, &[learner]).await.unwrap();
    assert_eq!(world.members.lock()[&1], [1, 2]);
}

#[tokio::test(start_paused = true)]
async fn empty_nodes_join_no_cluster_but_the_one_that_was_begun_with_them() {
    // The nodes and groups of the running cluster, and the id of the empty node.
    for (count, groups, id, why) in
        [(3, 0, 2, "has had another n2"), (3, 0, 4, "also has n2"), (1, 1, 2, "is in use")]
    {
        let (world, running) = World::simulate(count, groups);
        world.cluster_ids.lock().extend((1..=count).map(|node| (node, "old".to_owned())));
        let other = Arc::new(World::default());
        let empty = FakeNode::start(id, &other, 0);
        let client = Client::connect([&running[0].address, &empty.address]).await.unwrap();
        let error = client.admin().cluster_init(ClusterInit::new(0, 1), drop).await.unwrap_err();
        assert!(error.is_definite() && error.message().contains(why), "{error}");
        assert!(other.cluster_ids.lock().is_empty());
    }
}

#[tokio::test(start_paused = true)]
async fn a_member_that_has_lost_its_disk_does_not_join_again() {
    let (world, nodes) = World::simulate(3, 1);
    world.cluster_ids.lock().extend((1..=2).map(|node| (node, "old".to_owned())));
    let client = Client::connect(nodes.iter().map(|node| node.address.as_str())).await.unwrap();
    let error = client.admin().cluster_init(ClusterInit::new(1, 3), drop).await.unwrap_err();
    assert_eq!((error.reason(), world.cluster_ids.lock().len()), (Reason::Precondition, 2));
}
