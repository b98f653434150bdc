//! Links that are broken while the group works: nodes relay calls, and the Rust client takes detours.

use crate::cluster::plain_client::{events_through, in_keyspace, outsider};
use crate::cluster::security::callers::{self, refused, rules};
use anyhow::{Context, Result, ensure};
use dtkv_client::v1::failure::Reason;
use dtkv_client::v1::{Code, GetRequest, PutRequest, WatchEventsRequest};
use dtkv_client::{Change, Group};
use dtkv_e2e::checker::promise;
use dtkv_e2e::checker::wait::{WAIT_TIMEOUT, wait_until};
use dtkv_e2e::cluster::cut::{CLIENT, Cut, Port};
use dtkv_e2e::cluster::{Cluster, ClusterOptions, KEYSPACE};
use std::time::{Duration, Instant};
use tokio::time::timeout;
use tonic::Request;

/// Above the promised 5 s, to allow for a busy machine, but below the timeout of a silent peer connection.
const DELAY_MAX: Duration = Duration::from_secs(9);

/// One shard on three of four nodes. The token `app` may write the keys below `app`.
struct Stage {
    cluster: Cluster,
    leader: u64,
    followers: [u64; 2],
    outsider: u64,
}

async fn start(name: &str) -> Result<Stage> {
    let options =
        ClusterOptions::keyspace(4, 1).with_rules().with_cuts().with("limits.request_timeout_ms", 60_000);
    let cluster = Cluster::start(name, "the test cuts its network", options).await?;
    let rules = rules("enforce", &[("token:app", "app", "read write")], &[&cluster.keys().token("app")?]);
    cluster.set_rules(&format!("{rules}keyspaces = [{KEYSPACE:?}]")).await?;
    cluster.store_of(&callers::client(&cluster, "app").await?).mkdir("app").await?;
    let leader = cluster.leader(cluster.group()).await?;
    let outsider = outsider(&cluster).await?;
    let followers: Vec<u64> = cluster.running().filter(|node| ![leader, outsider].contains(node)).collect();
    Ok(Stage { followers: followers[..].try_into()?, cluster, leader, outsider })
}

fn put(key: &str, bytes: usize) -> Request<PutRequest> {
    in_keyspace(PutRequest {
        key: key.to_owned().into(),
        value: vec![b'v'; bytes].into(),
        ..Default::default()
    })
}

impl Stage {
    /// Writes a new key through a node, and returns its index. The write has no sequence number, so applying it twice
    /// would show.
    async fn write(&self, node: u64, key: &str, bytes: usize) -> Result<u64> {
        let mut kv = callers::kv(&self.cluster, node, "app").await?;
        let request = put(key, bytes);
        let began = Instant::now();
        let written = kv.put(request).await.context(key.to_owned())?.into_inner();
        promise!(written.code() == Code::Success, "{key}: {written:?}");
        println!("{key} took {:?}", began.elapsed());
        ensure!(began.elapsed() < DELAY_MAX, "{key} took {:?}", began.elapsed());
        Ok(written.index)
    }

    /// Waits until writes are preceded by a probe. Within a ping interval of the last answer they are not, and their
    /// outcome would be unknown.
    async fn let_lanes_idle(&self) {
        tokio::time::sleep(Duration::from_millis(350)).await;
    }

    /// How many calls the nodes have forwarded.
    async fn forwarded(&self) -> f64 {
        let count = |node| self.cluster.metric(node, "dtkv_service_forwarded_total");
        futures::future::join_all(self.cluster.running().map(count)).await.into_iter().flatten().sum()
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn nodes_relay_calls_around_broken_links_with_the_rights_of_the_caller() -> Result<()> {
    let stage = start("relay").await?;
    let Stage { leader, followers: [near, far], outsider, .. } = stage;
    let cuts = stage.cluster.cuts();
    for node in [near, outsider] {
        stage.write(node, &format!("app.direct{node}"), 1).await?;
    }

    // Both nodes still hear the leader, and only their own calls vanish.
    cuts.add(Cut { from: Some(outsider), to: Some(leader), bytes_min: 4_000, ..Cut::default() });
    cuts.add(Cut { to: Some(leader), dialled_by: Some(near), ..Cut::default() });
    stage.let_lanes_idle().await;
    tokio::try_join!(stage.write(outsider, "app.large", 100_000), stage.write(near, "app.not_dialled", 1))?;

    // The only remaining path is outsider, near, far, leader.
    cuts.sever(near, leader);
    cuts.sever(outsider, leader);
    cuts.sever(outsider, far);
    stage.let_lanes_idle().await;
    stage.write(outsider, "app.two_relays", 1).await?;
    let mut kv = callers::kv(&stage.cluster, outsider, "app").await?;
    refused(kv.put(put("other", 1)).await, Reason::Forbidden, "may not write")?;
    let request = WatchEventsRequest { keys: vec!["app".into()], ..Default::default() };
    let mut watch = kv.watch_events(in_keyspace(request)).await?.into_inner();
    let index = stage.write(near, "app.without_leader", 1).await?;
    ensure!(
        events_through(&mut watch, index).await?.iter().map(|event| &event.key).eq(["app.without_leader"])
    );
    stage.cluster.finish()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_only_relay_is_used_although_its_lane_has_stalled_before() -> Result<()> {
    let stage = start("stalled-relay").await?;
    let Stage { leader, followers: [near, far], outsider, .. } = stage;
    stall_lane(&stage, far, leader).await?;
    write_through_relay(&stage, far, near, outsider).await?;
    stage.cluster.finish()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_relay_without_a_replica_is_used_although_its_lane_has_stalled_before() -> Result<()> {
    let stage = start("stalled-outsider").await?;
    let Stage { leader, followers: [near, far], outsider, .. } = stage;
    stage.cluster.cuts().sever(far, leader);
    stage.cluster.cuts().sever(far, near);
    stall_lane(&stage, far, outsider).await?;
    write_through_relay(&stage, far, near, leader).await?;
    stage.cluster.finish()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_relay_is_given_up_when_its_forgiven_lane_stalls_again() -> Result<()> {
    let stage = start("relapse").await?;
    let Stage { leader: relay, followers: [near, far], outsider, .. } = stage;
    stage.write(relay, "app.large", 100_000).await?;
    stall_lane(&stage, far, relay).await?;
    write_through_relay(&stage, far, near, outsider).await?;

    stage.cluster.cuts().add(Cut { from: Some(relay), to: Some(far), bytes_min: 4_000, ..Cut::default() });
    let kv = callers::kv(&stage.cluster, far, "app").await?;
    let read_large = async |timeout_ms| {
        let mut request = in_keyspace(GetRequest { key: "app.large".into(), ..Default::default() });
        request.set_timeout(Duration::from_millis(timeout_ms));
        kv.clone().get(request).await
    };
    // This read ends before the lane stalls, so no retry looks for another route.
    ensure!(read_large(1_400).await.is_err(), "the large answer has arrived");
    wait_for_stalls(&stage, far, relay, 2).await?;
    // Without a connection, the next read would fail at once and look for another route.
    let connected = format!("connected peer=n{relay} lane=Forward");
    wait_until("a new connection", WAIT_TIMEOUT, async || {
        let log = stage.cluster.node(far).log();
        Ok(log.rsplit_once("calls has stalled").is_some_and(|(_, since)| since.contains(&connected)))
    })
    .await?;
    // Its answer would block the lane, which is not closed again.
    refused(read_large(3_000).await, Reason::GroupNotReady, "")?;
    stage.cluster.finish()
}

async fn wait_for_stalls(stage: &Stage, node: u64, peer: u64, stalls: usize) -> Result<()> {
    let is_stall = |line: &&str| line.contains("calls has stalled") && line.contains(&format!("n{peer}"));
    wait_until("the lane to stall", WAIT_TIMEOUT, async || {
        Ok(stage.cluster.node(node).log().lines().filter(is_stall).count() >= stalls)
    })
    .await
}

/// Stalls the lane from `node` to `peer`, which its writes must take. Then repairs all links.
async fn stall_lane(stage: &Stage, node: u64, peer: u64) -> Result<()> {
    let cuts = stage.cluster.cuts();
    stage.let_lanes_idle().await;
    stage.write(node, "app.before", 1).await?;

    // The peer is still heard. If it counted as lost, its stall would be forgotten.
    cuts.add(Cut { to: Some(peer), dialled_by: Some(node), ..Cut::default() });
    let mut kv = callers::kv(&stage.cluster, node, "app").await?;
    let waiting = tokio::spawn(async move { kv.put(put("app.waiting", 1)).await });
    wait_for_stalls(stage, node, peer, 1).await?;
    waiting.abort();
    cuts.reconnect();
    Ok(())
}

/// Writes through `node` after cutting it off from `new_leader` and `other`, which leaves it one relay. The leader
/// changes first, so that `node` knows no relay to it yet.
async fn write_through_relay(stage: &Stage, node: u64, new_leader: u64, other: u64) -> Result<()> {
    const WRITES: u32 = 20;
    let cluster = &stage.cluster;
    cluster.client().admin().transfer_leader(cluster.group(), Some(new_leader)).await?;
    // A replica that missed the change would try the old leader first, and then search, for each call.
    wait_until("the node to know the new leader", WAIT_TIMEOUT, async || {
        Ok(cluster.status(node, cluster.group()).await?.leader_id == new_leader)
    })
    .await?;
    cluster.cuts().sever(node, new_leader);
    cluster.cuts().sever(node, other);
    stage.let_lanes_idle().await;
    stage.write(node, "app.after", 1).await?;

    // The relay is kept, rather than searched for each call.
    let lookups = || cluster.metric(node, "dtkv_service_group_lookups_total");
    let before = lookups().await.context("no count of lookups")?;
    for write in 0..WRITES {
        stage.write(node, &format!("app.kept{write}"), 1).await?;
    }
    let added = lookups().await.context("no count of lookups")? - before;
    ensure!(added < f64::from(WRITES / 2), "{added} lookups for {WRITES} writes");
    Ok(())
}

/// Uses pipes, unary calls, a temporary node, a lock and watches.
async fn use_everything(group: &Group, other: &Group, round: &str) -> Result<()> {
    let key = format!("app.{round}");
    let began = Instant::now();
    let written = group.put(&key, "1").await?;
    promise!(written.created, "{key} was written twice");
    println!("{key} took {:?}", began.elapsed());
    ensure!(began.elapsed() < DELAY_MAX, "{key} took {:?}", began.elapsed());
    let (denied, allowed) =
        tokio::join!(group.put("other", "1"), group.put_temp(format!("{key}_temp"), "1", WAIT_TIMEOUT));
    refused(denied, Reason::Forbidden, "")?;
    allowed?;
    ensure!(group.keep_alive().await?.count > 0 && group.get(&key).await?.is_some());
    ensure!(group.list("app", Default::default()).await?.nodes.iter().any(|node| node.key == key));

    let mut events = group.watch_events(&key).from(written.index).start();
    let mut states = group.watch(&key);
    let last = other.put(&key, "2").await?.index;
    for index in [written.index, last] {
        let change = timeout(WAIT_TIMEOUT, events.next()).await??;
        promise!(
            matches!(&change, Change::Event(event) if event.index == index),
            "{change:?} is not {index}"
        );
    }
    while timeout(WAIT_TIMEOUT, states.next()).await??.index < last {}

    let held = other.lock(format!("{key}_lock"))?;
    let wanted = group.lock(format!("{key}_lock"))?;
    let first = held.try_lock(WAIT_TIMEOUT * 2, WAIT_TIMEOUT).await?.context("the lock is free")?;
    let release = async {
        wait_until("the client to wait for the lock", WAIT_TIMEOUT, async || {
            Ok(other.get(first.lock()).await?.is_some_and(|lock| lock.child_count == 2))
        })
        .await?;
        anyhow::Ok(held.unlock().await?)
    };
    let (second, released) = tokio::join!(wanted.try_lock(WAIT_TIMEOUT, WAIT_TIMEOUT), release);
    released?;
    promise!(second?.context("no grant")?.fencing_token() > first.fencing_token(), "the token is old");
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_rust_client_goes_through_other_nodes_and_returns_to_the_leader() -> Result<()> {
    let stage = start("detour").await?;
    let cluster = &stage.cluster;
    let cuts = stage.cluster.cuts();
    let builder = cluster.builder_as("app").address_map(cuts.address_map());
    let group = cluster.store_of(&builder.connect(cluster.endpoints()).await?);
    let other = cluster.store_of(&callers::client(cluster, "app").await?);
    group.put("app.direct", "1").await?;

    // The leader applies the write, and its answer is lost.
    cuts.add(Cut { from: Some(stage.leader), port: Some(Port::Client), ..Cut::default() });
    use_everything(&group, &other, "without_leader").await?;
    stage.followers.into_iter().for_each(|node| cuts.sever(CLIENT, node));
    use_everything(&group, &other, "without_replicas").await?;

    cuts.reconnect();
    wait_until("a write that is not forwarded", WAIT_TIMEOUT, async || {
        let before = stage.forwarded().await;
        group.put("app.direct", "2").await?;
        Ok(stage.forwarded().await == before)
    })
    .await?;
    stage.cluster.finish()
}
