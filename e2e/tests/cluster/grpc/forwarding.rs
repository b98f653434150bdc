//! Any node answers any call, or names the node that can.

use crate::cluster::plain_client::{self, events_through, failure, http, kv, origin, outsider, put, with};
use anyhow::{Context, Result, ensure};
use bytes::Bytes;
use dtkv_client::v1::admin_client::AdminClient;
use dtkv_client::v1::failure::Reason;
use dtkv_client::v1::{self, Code, Consistency};
use dtkv_e2e::checker::wait::WAIT_TIMEOUT;
use dtkv_e2e::cluster::Cluster;
use std::time::{Duration, Instant};

const FORWARDED: &str = "dtkv_service_forwarded_total";
const FOLLOWER_READS: &str = "dtkv_service_follower_reads_total";

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn followers_and_nodes_without_a_replica_answer_every_call() -> Result<()> {
    let options = plain_client::steady_options();
    let cluster = Cluster::start("forwarding", "a node must have no replica", options).await?;
    for node in [cluster.follower(1).await?, outsider(&cluster).await?] {
        names_the_leader(&cluster, node).await?;
        let rust = cluster.builder().connect([cluster.node(node).client_address()]).await?.group(1);
        rust.batch_put([("rust", "v")]).await?;
        ensure!(cluster.metric(node, FORWARDED).await.is_err(), "nothing so far wanted forwarding");

        let lookups = async || cluster.metric(node, "dtkv_service_group_lookups_total").await;
        let before = lookups().await?;
        answers_unary_calls(&cluster, node).await?;
        let passed = cluster.metric(node, FORWARDED).await? + cluster.metric(node, FOLLOWER_READS).await?;
        ensure!(passed >= 18.0 && lookups().await? < before + 5.0);
        carries_large_messages(&cluster, node).await?;
        reports_the_grant_of_a_lock(&cluster, node).await?;
        stays_quiet_about_a_missing_key(&cluster, node).await?;
        let missing = failure(kv(&cluster, node).put(v1::PutRequest { group_id: 9, ..put("k") }).await)?;
        ensure!(missing.reason() == Reason::GroupNotFound && !missing.outcome_unknown, "{missing:?}");
    }
    follower_reads_see_every_write(&cluster).await?;
    is_measured_by_bench(&cluster).await?;
    cluster.finish()
}

fn session(client: u64, sequence: u64) -> Option<v1::Session> {
    Some(v1::Session { client_id: vec![client as u8; 16].into(), sequence, ..Default::default() })
}

/// A request for the group.
macro_rules! request {
    ($name:ident { $($field:ident: $value:expr),* }) => {{
        let mut request = v1::$name { group_id: 1, ..Default::default() };
        $(request.$field = $value;)*
        request
    }};
}

async fn names_the_leader(cluster: &Cluster, node: u64) -> Result<()> {
    let leader = cluster.leader(1).await?;
    let mut admin = AdminClient::with_origin(http(), origin(cluster, node));
    for failure in [
        failure(kv(cluster, node).put(with("dtkv-forward", "off", put("k"))).await)?,
        failure(admin.transfer_leader(request!(TransferLeaderRequest { to: node })).await)?,
        failure(admin.add_learner(request!(AddLearnerRequest { node: Some(cluster.address(node)) })).await)?,
        failure(admin.change_membership(request!(ChangeMembershipRequest { voters: vec![leader] })).await)?,
    ] {
        let address = failure.leader.as_ref().map(|leader| leader.client_address.clone());
        ensure!(failure.reason() == Reason::NotLeader && !failure.outcome_unknown, "{failure:?}");
        ensure!(address == Some(cluster.node(leader).client_address()), "{failure:?}");
    }
    Ok(())
}

async fn answers_unary_calls(cluster: &Cluster, node: u64) -> Result<()> {
    let (mut kv, mut leader) = (kv(cluster, node), kv(cluster, cluster.leader(1).await?));
    let dir = || Bytes::from("d");
    let key = || Bytes::from("d.k");
    let lock = || Bytes::from("d.lock");
    let me = || session(node, 0);
    macro_rules! call {
        ($call:ident, $($request:tt)*) => { kv.$call(request!($($request)*)).await?.into_inner() };
    }
    ensure!(call!(mkdir, MkdirRequest { key: dir() }).code() == Code::Success);
    // Identity and sequence number are forwarded too, so the leader deduplicates the repeated write.
    let numbered = v1::PutRequest { session: session(node, 1), ttl_ms: Some(600_000), ..put("d.k") };
    let first = kv.put(numbered.clone()).await?.into_inner();
    ensure!(first.code() == Code::Success && leader.put(numbered).await?.into_inner() == first);
    let owner = call!(get, GetRequest { key: key() }).node.and_then(|node| node.owner).context("no owner")?;
    ensure!(owner == [node as u8; 16][..]);
    ensure!(call!(get, GetRequest { consistency: Consistency::Stale.into() }).node.is_some());
    ensure!(call!(list, ListRequest { key: dir() }).nodes.len() == 1);
    ensure!(call!(list_owned, ListOwnedRequest { client_id: owner }).nodes.len() == 1);
    let renewed = call!(update_ttl, UpdateTtlRequest { key: key(), ttl_ms: 500_000, session: me() });
    ensure!(renewed.code() == Code::Success);
    let grant = call!(try_lock, TryLockRequest { key: lock(), hold_ms: 600_000, session: me() });
    let held = call!(update_lease, UpdateLeaseRequest { key: lock(), hold_ms: 600_000, session: me() });
    ensure!(grant.fencing_token > 0 && held.fencing_token == grant.fencing_token);
    ensure!(call!(keep_alive, KeepAliveRequest { session: me() }).count == 2);
    ensure!(call!(unlock, UnlockRequest { key: lock(), session: me() }).code() == Code::Success);
    ensure!(call!(drop_owner, DropOwnerRequest { session: me() }).count == 1);
    let items = vec![v1::KeyValue { key: key(), value: "1".into() }];
    ensure!(call!(batch_put, BatchPutRequest { items: items }).codes == [0]);
    let old = Some(Bytes::from("1"));
    let new = Some(Bytes::from("2"));
    let swapped = call!(compare_and_set, CompareAndSetRequest { key: key(), expect: old, new: new });
    ensure!(swapped.code() == Code::Success);
    let read = call!(batch_get, BatchGetRequest { keys: vec![key()] }).items;
    ensure!(read == call!(batch_get_page, BatchGetRequest { keys: vec![key()] }).items);
    let get = v1::TxnOp { op: Some(v1::txn_op::Op::Get(request!(GetRequest { key: key() }))) };
    ensure!(call!(txn, TxnRequest { then_ops: vec![get] }).results[0].node == read[0].node);
    ensure!(call!(batch_remove, BatchRemoveRequest { keys: vec![key()] }).codes == [0]);
    ensure!(call!(remove, RemoveRequest { key: dir() }).code() == Code::Success);
    let invalid = failure(kv.get(request!(GetRequest { consistency: 9 })).await)?;
    ensure!(invalid.field == "consistency", "{invalid:?}");
    Ok(())
}

/// Reads until a follower has answered enough reads itself. On a busy machine, it may lag and forward some.
async fn follower_reads_see_every_write(cluster: &Cluster) -> Result<()> {
    let node = cluster.follower(1).await?;
    let began = Instant::now();
    let mut follower = kv(cluster, node);
    let mut leader = kv(cluster, cluster.leader(1).await?);
    let enough = cluster.metric(node, FOLLOWER_READS).await? + 20.0;
    while cluster.metric(node, FOLLOWER_READS).await? < enough {
        let written = leader.put(put("fresh")).await?.into_inner().index;
        let read = follower.get(request!(GetRequest { key: "fresh".into() })).await?.into_inner();
        ensure!(read.lag_ms.is_none() && read.node.is_some_and(|node| node.update_index == written));
        ensure!(began.elapsed() < WAIT_TIMEOUT, "the follower answers no reads itself");
    }
    let outsider = outsider(cluster).await?;
    ensure!(cluster.metric(outsider, FOLLOWER_READS).await? == 0.0);
    Ok(())
}

async fn carries_large_messages(cluster: &Cluster, node: u64) -> Result<()> {
    let mut kv = kv(cluster, node);
    let keys: Vec<Bytes> = (0..8).map(|at| format!("large{node}-{at}").into()).collect();
    let mut watch = kv.watch_events(request!(WatchEventsRequest { keys: keys.clone() })).await?.into_inner();
    let value = Bytes::from(vec![b'v'; 500_000]);
    let items: Vec<_> =
        keys.iter().map(|key| v1::KeyValue { key: key.clone(), value: value.clone() }).collect();
    let index = kv.batch_put(request!(BatchPutRequest { items: items.clone() })).await?.get_ref().index;
    let events = events_through(&mut watch, index).await?.into_iter();
    ensure!(events.map(|event| v1::KeyValue { key: event.key, value: event.value }).eq(items));
    let gets = request!(BatchGetRequest { keys: vec![keys[0].clone(); 32] });
    let read = kv.max_decoding_message_size(32 << 20).batch_get(gets).await?.into_inner().items;
    ensure!(read.iter().flat_map(|item| &item.node).filter(|node| node.value() == value).count() == 32);
    Ok(())
}

/// Waits for a lock as `kv.proto` describes it.
async fn reports_the_grant_of_a_lock(cluster: &Cluster, node: u64) -> Result<()> {
    let mut kv = kv(cluster, node);
    let key = || Bytes::from(format!("lock{node}"));
    let holder = || session(10, 0);
    let waiter = || session(11, 0);
    let lock = |session| {
        request!(TryLockRequest { key: key(), hold_ms: 600_000, wait_ms: 600_000, session: session })
    };
    let first = kv.try_lock(lock(holder())).await?.get_ref().fencing_token;
    ensure!(kv.try_lock(lock(waiter())).await?.get_ref().code() == Code::LockByOther);
    let keys = vec![v1::WatchedKey { key: key(), index: None }];
    let mut watch = kv.watch_state(request!(WatchStateRequest { keys: keys })).await?.into_inner();
    let wait = async {
        let mut known = 0;
        loop {
            let Some(state) = watch.message().await?.context("the stream ended")?.states.pop() else {
                continue;
            };
            ensure!(std::mem::replace(&mut known, state.index) < state.index, "a state came twice");
            let renew = request!(UpdateLeaseRequest { key: key(), hold_ms: 600_000, session: waiter() });
            if kv.update_lease(renew).await?.get_ref().fencing_token > first {
                return Ok(());
            }
            kv.unlock(request!(UnlockRequest { key: key(), session: holder() })).await?;
        }
    };
    tokio::time::timeout(WAIT_TIMEOUT, wait).await?
}

/// The index of a missing key grows with every write to other keys. That must not cause a response each time.
async fn stays_quiet_about_a_missing_key(cluster: &Cluster, node: u64) -> Result<()> {
    let kv = kv(cluster, node);
    let key = format!("missing{node}");
    let began = Instant::now();
    let keys = vec![v1::WatchedKey { key: key.clone().into(), index: None }];
    let mut watch = kv.clone().watch_state(request!(WatchStateRequest { keys: keys })).await?.into_inner();
    let write = async |_| {
        while began.elapsed() < Duration::from_secs(1) {
            cluster.client().group(1).with_timeout(WAIT_TIMEOUT).put("beside", "v").await?;
        }
        anyhow::Ok(())
    };
    futures::future::try_join_all((0..8).map(write)).await?;
    kv.clone().put(put(&key)).await?;
    for count in 0.. {
        let response = watch.message().await?.context("the stream ended")?;
        if response.states.last().is_some_and(|state| state.exists) {
            break;
        }
        let marks = began.elapsed().as_millis() / u128::from(response.progress_interval_ms);
        ensure!(
            count <= marks + 1 && began.elapsed() < WAIT_TIMEOUT,
            "{count} responses in {marks} intervals"
        );
    }
    Ok(())
}

async fn is_measured_by_bench(cluster: &Cluster) -> Result<()> {
    let puts = async || {
        let name = format!("{FORWARDED}{{method=\"Put\",outcome=\"ok\"}}");
        let counts =
            futures::future::join_all(cluster.running().map(|node| cluster.metric(node, &name))).await;
        counts.into_iter().flatten().sum::<f64>()
    };
    for api in ["forwarded", "balanced"] {
        let before = puts().await;
        cluster
            .dtkv(&[
                "-g", "1", "bench", "put", "--api", api, "-c", "2", "-p", "2", "--rate", "200", "-w", "0s",
                "-d", "2s",
            ])
            .await?
            .success()?;
        ensure!(puts().await > before, "{api}");
    }
    Ok(())
}
