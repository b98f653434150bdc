//! Addresses that lead to nodes of another cluster, or of none.

use crate::until;
use dtkv_client::v1::failure::Reason;
use dtkv_client::{Change, Client, Consistency, Error, ErrorKind, ListOptions};
use dtkv_fake_node::{FakeNode, World};
use std::net::{SocketAddr, TcpListener};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

const HOLD: Duration = Duration::from_secs(60);

/// A cluster with this id and one group.
pub fn cluster(id: &str, nodes: u64) -> (Arc<World>, Vec<FakeNode>) {
    let (world, started) = World::start(nodes, 1);
    world.cluster_ids.lock().extend((1..=nodes).map(|node| (node, id.to_owned())));
    (world, started)
}

/// Stops a node, and starts a node of this world at its address.
async fn replace(old: &mut FakeNode, world: &Arc<World>) -> FakeNode {
    old.kill();
    let address: SocketAddr = old.address.parse().unwrap();
    until("a free port", || TcpListener::bind(address).is_ok()).await;
    FakeNode::start(1, world, address.port())
}

/// Stops a node, and starts a cluster "b" with one node at its address.
async fn take_over(old: &mut FakeNode) -> (Arc<World>, FakeNode) {
    let (world, own) = cluster("b", 1);
    drop(own);
    let node = replace(old, &world).await;
    (world, node)
}

fn assert_nothing_arrived(node: &FakeNode) {
    assert!(node.seen().is_empty(), "{:?}", node.seen());
    assert!(node.watches_seen().is_empty() && node.unary_batches() == 0);
}

fn assert_mismatch<T: std::fmt::Debug>(answer: Result<T, Error>) {
    let error = answer.unwrap_err();
    assert_eq!((error.kind(), error.reason()), (ErrorKind::DidNotHappen, Reason::ClusterMismatch), "{error}");
    assert!(error.message().contains("belongs to cluster b, but the client uses cluster a"), "{error}");
}

#[tokio::test]
async fn node_of_another_cluster_is_not_used() {
    let (world, mut nodes) = cluster("a", 3);
    let client = Client::connect([nodes[0].address.as_str()]).await.unwrap();
    let group = client.group(1);
    group.put("k", "1").await.unwrap();
    let mut watch = group.watch_events("k").start();
    watch.begun().await.unwrap();
    let lock = group.lock("l").unwrap();
    assert!(lock.try_lock(HOLD, Duration::ZERO).await.unwrap().is_some());

    let (_, foreign) = take_over(&mut nodes[0]).await;
    world.lead(1, 2);
    group.put("k", "2").await.unwrap();
    let Change::Event(event) = watch.next().await.unwrap() else { panic!("nothing was lost") };
    assert_eq!(event.value.as_deref(), Some(&b"2"[..]));
    assert!(lock.unlock().await.unwrap());
    let stale = group.clone().with_consistency(Consistency::Stale);
    for _ in 0..6 {
        assert_eq!(stale.get("k").await.unwrap().unwrap().value.as_deref(), Some(&b"2"[..]));
    }
    assert_mismatch(client.admin().node(nodes[0].address.as_str()).identity().await);
    let known = client.admin().nodes().await.unwrap();
    assert!(known[0].identity.is_err() && known[1].identity.is_ok(), "{known:?}");
    assert_nothing_arrived(&foreign);
}

#[tokio::test]
async fn calls_fail_while_all_addresses_lead_to_another_cluster() {
    let (world, mut nodes) = cluster("a", 1);
    let client = Client::connect([nodes[0].address.as_str()]).await.unwrap();
    let group = client.group(1);
    group.put("k", "1").await.unwrap();
    let mut watch = group.watch("k");
    watch.next().await.unwrap();
    let lock = group.lock("l").unwrap();
    lock.try_lock(HOLD, Duration::ZERO).await.unwrap();

    let (_, mut foreign) = take_over(&mut nodes[0]).await;
    assert_mismatch(watch.next().await);
    assert_mismatch(group.put("k", "2").await);
    assert_mismatch(group.get("k").await);
    assert_mismatch(group.list("", ListOptions::default()).await);
    let large = vec![b'x'; 50_000];
    assert_mismatch(group.batch_put([("c", &large), ("d", &large)]).await);
    assert_mismatch(group.keep_alive().await);
    assert_mismatch(lock.unlock().await);
    assert_mismatch(client.admin().group_status(1, false).await);
    assert_mismatch(client.admin().node(foreign.address.as_str()).destroy_group(1, "b").await);
    assert_nothing_arrived(&foreign);

    let _own = replace(&mut foreign, &world).await;
    assert!(!group.put("k", "3").await.unwrap().created);
}

/// As after a restore from a backup: nodes can accept the clients of a previous cluster.
#[tokio::test]
async fn client_follows_to_a_cluster_that_accepts_it() {
    let (_, mut nodes) = cluster("a", 1);
    let client = Client::connect([nodes[0].address.as_str()]).await.unwrap();
    client.group(1).put("k", "1").await.unwrap();
    for (old, new) in [("a", "b"), ("b", "c")] {
        let (successor, own) = cluster(new, 1);
        drop(own);
        *successor.predecessor.lock() = Some(old.to_owned());
        nodes[0] = replace(&mut nodes[0], &successor).await;
        assert!(client.group(1).put("k", "1").await.unwrap().created);
    }
}

#[tokio::test]
async fn endpoints_of_different_clusters_are_refused_unless_one_is_chosen() {
    let (_, one) = cluster("a", 1);
    let (_, other) = cluster("b", 1);
    let both = [one[0].address.as_str(), other[0].address.as_str()];
    // The client does not wait for an endpoint that answers much later than the other.
    let mut refused = None;
    while refused.is_none() {
        refused = Client::connect(both).await.err();
    }
    let error = refused.unwrap();
    assert_eq!(error.kind(), ErrorKind::InvalidRequest);
    assert!(error.message().contains("cluster a") && error.message().contains("cluster b"), "{error}");

    let client = Client::builder().cluster_id("a").connect(both).await.unwrap();
    client.group(1).put("k", "1").await.unwrap();
    assert_eq!(one[0].seen().len(), 1);
    assert_nothing_arrived(&other[0]);
    assert_mismatch(Client::builder().cluster_id("a").connect([other[0].address.as_str()]).await);
}

#[tokio::test]
async fn an_interceptor_changes_the_metadata_of_calls_on_the_configured_channel() {
    let (_, nodes) = cluster("a", 1);
    let is_configured = Arc::new(AtomicBool::new(false));
    let seen = is_configured.clone();
    let builder = Client::builder().channel(move |endpoint| {
        seen.store(true, Ordering::Relaxed);
        endpoint
    });
    // The node refuses a client that names another cluster.
    let builder = builder.interceptor(|path, metadata| {
        assert!(path.starts_with("/dtkv.v1."), "{path}");
        metadata.insert(dtkv_client::cluster_id::METADATA, "b".parse().unwrap());
    });
    let error = builder.connect([&nodes[0].address]).await.unwrap_err();
    assert_eq!((error.reason(), is_configured.load(Ordering::Relaxed)), (Reason::ClusterMismatch, true));
}

#[tokio::test(start_paused = true)]
async fn refused_credentials_are_named_although_a_node_is_away() {
    for is_killed in [true, false] {
        let (_world, mut nodes) = World::simulate(2, 1);
        nodes[0].settings().refuses_credentials = true;
        if is_killed {
            nodes[1].kill();
        } else {
            nodes[1].hang();
        }
        let builder = Client::builder().connect_timeout(Duration::from_millis(500));
        let error = builder.connect(nodes.iter().map(|node| node.address.as_str())).await.unwrap_err();
        assert_eq!(error.reason(), Reason::Unauthenticated, "{error}");
    }
}
