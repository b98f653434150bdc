use super::*;
use crate::args::{ClusterOption, GroupArg};
use crate::kubernetes::fake::{Fake, global, shop};
use crate::store::fake;
use dtkv_client::v1::GroupStatus;
use dtkv_fake_node::FakeNode;
use http::Method;
use std::time::Duration;

/// Repeats a move of g1 from n3 to n2, of which only the removal of the replica is left.
async fn last_step(api: &Fake, generation: u64) -> (Result<Exit, CommandError>, Vec<FakeNode>) {
    let (world, nodes, store) = fake::start(global().timeout());
    world.members.lock().insert(1, vec![1, 2]);
    nodes[2].settings().leftovers =
        vec![GroupStatus { group_id: 1, node_id: 3, generation, ..Default::default() }];
    let args = MoveArgs {
        group: GroupArg { group: 1, keyspace: None },
        from: "3".parse().expect("a node"),
        to: "2".parse().expect("a node"),
        cluster: ClusterOption::default(),
        pause: true,
        no_operator: false,
        catch_up: Duration::ZERO,
    };
    let kubernetes = api.connect();
    let objects = kubernetes.objects(None).await.expect("found");
    let plan = Move { group: 1, from: 3, to: 2 };
    (carry_out(&kubernetes, &global(), &objects, &store, plan, &args).await, nodes)
}

fn pauses(api: &Fake) -> Vec<bool> {
    api.changes.lock().iter().map(|(_, _, body)| body["spec"]["paused"] == true).collect()
}

#[tokio::test]
async fn a_move_removes_the_old_replica_unless_it_is_of_another_generation() {
    let api = shop(&json!({}));
    let (moved, nodes) = last_step(&api, 0).await;
    assert_eq!(moved.expect("moved"), Exit::Done);
    assert_eq!(nodes[2].calls(), ["destroy_replica 1 at 1"]);
    assert_eq!(pauses(&api), [true, false]);

    let api = shop(&json!({}));
    let (moved, nodes) = last_step(&api, 7).await;
    let error = moved.expect_err("it may be the last copy");
    assert!(error.message.contains("of another generation\nThe cluster stays paused"), "{error}");
    assert_eq!((error.exit, nodes[2].calls(), pauses(&api)), (Exit::Unknown, vec![], vec![true]));
}

#[tokio::test]
async fn no_replica_of_an_id_with_two_generations_moves() {
    let (world, nodes, store) = fake::start(global().timeout());
    world.members.lock().insert(1, vec![1]);
    for (node, node_id) in nodes[1..].iter().zip(2..) {
        let twin = GroupStatus { group_id: 1, node_id, generation: node_id, ..Default::default() };
        node.settings().leftovers = vec![GroupStatus { voters: vec![node_id], ..twin }];
    }
    let error = check_one_generation(&store, 1).await.expect_err("either may be the last copy");
    assert!(error.exit == Exit::Refused && error.message.contains("last copy"), "{error}");
}

#[tokio::test]
async fn a_move_that_cannot_end_its_pause_says_what_has_happened() {
    let after_move = shop(&json!({})).failing(|method, changes| method == Method::PATCH && changes == 1);
    let before_move = shop(&json!({})).failing(|_, changes| changes == 1);
    for (api, words) in [
        (after_move, "moved from n3 to n2, but orders is still paused"),
        (before_move, "nothing was moved, but orders is still paused"),
    ] {
        let error = last_step(&api, 0).await.0.expect_err("the API server fails");
        assert!(error.exit == Exit::Unknown && error.message.contains(words), "{error}");
        assert!(error.message.ends_with("kubectl dtkv resume orders"), "{error}");
    }
}
