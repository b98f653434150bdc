//! Names that stand for several nodes, some of which hang or are empty.

use crate::clusters::cluster;
use dtkv_checker::wait::{eventually, eventually_blocking};
use dtkv_client::Client;
use dtkv_client::admin::{ClusterInit, InitProgress};
use dtkv_client::v1::failure::Reason;
use dtkv_fake_node::network::{Port, connect, simulate};
use dtkv_fake_node::{FakeNode, World};
use dtkv_host::network::Duplex;
use futures::future::join_all;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::Instant;

/// The scripted behavior of one connection.
#[derive(Clone)]
enum Fate {
    Closed,
    Hangs,
    Reaches(String),
    /// Nothing moves for longer than a client waits for one answer.
    ReachesSlowly(String),
}

async fn serve(mut caller: Box<dyn Duplex>, fate: Fate) {
    let address = match fate {
        Fate::Closed => return,
        Fate::Hangs => std::future::pending().await,
        Fate::Reaches(address) => address,
        Fate::ReachesSlowly(address) => {
            tokio::time::sleep(Duration::from_millis(1200)).await;
            address
        }
    };
    let mut node = connect(&address).await;
    let _ = tokio::io::copy_bidirectional(&mut caller, &mut node).await;
}

/// Returns a name whose connections have these fates.
async fn name(fates: impl Iterator<Item = Fate> + Send + 'static) -> String {
    counting_name(fates, Arc::default()).await
}

/// Like [`name`], and keeps the number of its open connections in `open`.
async fn counting_name(
    mut fates: impl Iterator<Item = Fate> + Send + 'static,
    open: Arc<AtomicU64>,
) -> String {
    let mut balancer = Port::bind(0);
    let name = format!("localhost:{}", balancer.address.port());
    tokio::spawn(async move {
        loop {
            let caller = balancer.accept().await;
            let fate = fates.next().unwrap_or(Fate::Hangs);
            let open = open.clone();
            open.fetch_add(1, Ordering::Relaxed);
            tokio::spawn(async move {
                serve(caller, fate).await;
                open.fetch_sub(1, Ordering::Relaxed);
            });
        }
    });
    name
}

#[tokio::test(start_paused = true)]
async fn a_member_is_found_behind_closed_hanging_and_empty_nodes() {
    use Fate::{Closed, Hangs, Reaches};
    simulate();
    let (_, members) = cluster("a", 1);
    let (_, empty) = World::start(1, 0);
    let member = Reaches(members[0].address.clone());
    let empty = Reaches(empty[0].address.clone());
    let slow = Fate::ReachesSlowly(members[0].address.clone());
    let orders = [
        vec![Hangs],
        vec![Hangs, Hangs],
        vec![Closed, Hangs],
        vec![empty.clone(), empty.clone()],
        vec![empty.clone(), Hangs],
        vec![Hangs, empty.clone()],
        vec![Hangs, slow.clone(), Hangs, Hangs, Hangs, Hangs, Hangs],
        vec![empty, slow, Hangs, Hangs, Hangs, Hangs, Hangs, Hangs, Hangs, Hangs],
    ];
    let find_behind = async |first: Vec<Fate>| {
        let fates = || first.clone().into_iter().chain(std::iter::repeat(member.clone()));
        let eager = Client::connect([name(fates()).await]).await.unwrap();
        eager.group(1).put("a", "1").await.unwrap();
        let lazy = Client::builder().connect_lazily([name(fates()).await]).unwrap();
        lazy.group(1).put("a", "1").await.unwrap();
    };
    join_all(orders.map(find_behind)).await;
}

#[tokio::test(start_paused = true)]
async fn the_first_call_does_not_believe_an_empty_node() {
    simulate();
    let (_, members) = cluster("a", 1);
    let (_, empty) = World::start(1, 0);
    let [member, empty] = [&members[0], &empty[0]].map(|node| Fate::Reaches(node.address.clone()));
    let name = name([empty].into_iter().chain(std::iter::repeat(member))).await;
    let client = Client::connect([&name]).await.unwrap();
    assert_eq!(client.admin().node(name.as_str()).list_groups().await.unwrap().groups.len(), 1);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_name_leads_to_one_node_while_the_cluster_is_initialized() {
    let (world, nodes) = World::start(2, 0);
    let later = std::iter::repeat(Fate::ReachesSlowly(nodes[1].address.clone()));
    let fates = [Fate::Reaches(nodes[0].address.clone())].into_iter().chain(later);
    let open = Arc::new(AtomicU64::new(0));
    let name = counting_name(fates, open.clone()).await;
    let client = Client::connect([&name, &nodes[1].address]).await.unwrap();
    let let_slow_connections_arrive = |step| {
        if step == (InitProgress::Joined { node_id: 2 }) {
            // Either the client has closed the slow connections, or it has taken one of them in place of the first.
            let has_chosen = || open.load(Ordering::Relaxed) <= 1;
            tokio::task::block_in_place(|| eventually_blocking("one connection is left", has_chosen));
        }
    };
    client.admin().cluster_init(ClusterInit::new(1, 2), let_slow_connections_arrive).await.unwrap();
    assert_eq!(world.bootstrapped.lock().len(), 2);
}

#[tokio::test(start_paused = true)]
async fn a_slow_connection_is_kept_while_further_ones_hang() {
    simulate();
    let (_, members) = cluster("a", 1);
    let (_, empty) = World::start(1, 0);
    let slow = || name([Fate::ReachesSlowly(members[0].address.clone())].into_iter());
    Client::connect([slow().await]).await.unwrap();

    // An empty node at another endpoint does not end it either.
    let client = Client::connect([empty[0].address.clone(), slow().await]).await.unwrap();
    client.group(1).put("a", "1").await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn a_name_that_leads_only_to_empty_nodes_is_tried_again_but_seldom() {
    simulate();
    let (_, members) = cluster("a", 1);
    let (_, empty) = World::start(1, 0);
    let (change, present) = watch::channel(Fate::Reaches(empty[0].address.clone()));
    let began = Instant::now();
    let connections = Arc::new(AtomicU64::new(0));
    let counted = connections.clone();
    let fates = std::iter::repeat_with(move || {
        counted.fetch_add(1, Ordering::Relaxed);
        present.borrow().clone()
    });
    let group = Client::connect([name(fates).await]).await.unwrap().group(1);
    for _ in 0..50 {
        assert_eq!(group.get("a").await.unwrap_err().reason(), Reason::GroupNotFound);
    }
    assert!(connections.load(Ordering::Relaxed) <= 6 + began.elapsed().as_secs());

    change.send_replace(Fate::Reaches(members[0].address.clone()));
    eventually("a write", || async { group.put("a", "1").await.is_ok() }).await;
}

#[tokio::test(start_paused = true)]
async fn nothing_is_created_through_a_name_that_leads_to_an_empty_node_and_to_a_member() {
    simulate();
    let (running, members) = cluster("a", 1);
    members[0].settings().identity.incarnation = "old".into();
    for (id, has_same_id) in [(1, true), (2, false)] {
        let new = Arc::new(World::default());
        let empty = FakeNode::start(id, &new, 0);
        let fates = [&empty, &members[0]].map(|node| Fate::Reaches(node.address.clone()));
        let admin = Client::connect([name(fates.into_iter().cycle()).await]).await.unwrap().admin();
        let error = admin.cluster_init(ClusterInit::new(2, 1), drop).await.unwrap_err();
        assert!(error.is_definite() && error.message().contains("is empty, but n1 at"), "{error}");
        assert_eq!(admin.check_node_ids().await.is_err(), has_same_id);
        assert!(new.cluster_ids.lock().is_empty() && running.members.lock().len() == 1);
    }
}
