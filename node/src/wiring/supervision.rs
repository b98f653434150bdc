//! Tests that the death of a background task stops its node, and no other node of the process.

use super::{Node, NodeError, telemetry};
use dtkv_checker::ports::free_address;
use dtkv_checker::wait::{WAIT_TIMEOUT, eventually};
use dtkv_client::Client;
use dtkv_client::admin::ClusterInit;
use dtkv_node_base::config::Config;
use dtkv_node_base::ids::GroupId;
use tokio_util::sync::CancellationToken;

#[tokio::test(flavor = "multi_thread")]
async fn a_node_whose_task_panics_hands_over_and_fails() {
    let directory = tempfile::tempdir().unwrap();
    let stop = CancellationToken::new();
    let mut endpoints = Vec::new();
    let mut nodes = Vec::new();
    for id in 1..=3 {
        let mut config = Config::default();
        [config.listen.peer, config.listen.client, config.listen.http] =
            std::array::from_fn(|_| free_address());
        config.node.id = Some(id);
        config.node.data_dir = directory.path().join(format!("n{id}"));
        endpoints.push(config.client_address());
        let node = Node::open(3, config).await.unwrap();
        let store = node.store.clone();
        let registry = node.registry();
        nodes.push((store, registry, tokio::spawn(node.run(Box::pin(stop.clone().cancelled_owned())))));
    }
    let client = Client::builder().without_credentials().request_timeout(WAIT_TIMEOUT);
    let client = client.connect(endpoints).await.unwrap();
    client.admin().cluster_init(ClusterInit::new(1, 3), |_| {}).await.unwrap();
    let leader = eventually("a leader has a successor", || async {
        let can_hand_over = |group: dtkv_node_raft::group::Group| group.is_leader() && group.has_successor();
        nodes.iter().position(|(store, ..)| store.group(GroupId(1)).is_ok_and(can_hand_over))
    })
    .await;

    let (store, registry, running) = nodes.remove(leader);
    let group = store.group(GroupId(1)).unwrap();
    let term = group.status_now().term;
    store.supervisor().run("test", async |_| panic!("a test wants it")).await;
    let error = tokio::time::timeout(WAIT_TIMEOUT, running).await.unwrap().unwrap().unwrap_err();
    assert!(matches!(&error, NodeError::Task(died) if died.task == "test"), "{error}");
    assert!(group.status_now().term > term, "the node has not seen the election of its successor");
    let metrics = String::from_utf8(telemetry::render(&registry)).unwrap();
    for task in ["ticker", "splits", "audit", "access-reload"] {
        assert!(
            metrics.contains(&format!("dtkv_task_last_success_timestamp_seconds{{task=\"{task}\"}}")),
            "{task}"
        );
    }

    client.group(1).put("key", "value").await.unwrap();
    stop.cancel();
    for (_, _, running) in nodes {
        running.await.unwrap().unwrap();
    }
}
