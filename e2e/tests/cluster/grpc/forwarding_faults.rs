//! A client that knows only a node without a replica, while the nodes behind it fail.

use crate::cluster::plain_client::{self, events_through, failure, kv, outsider, put};
use anyhow::{Result, ensure};
use dtkv_client::v1::{GetRequest, WatchCursor, WatchEventsRequest};
use dtkv_e2e::checker::promise;
use dtkv_e2e::checker::wait::{WAIT_TIMEOUT, wait_until};
use dtkv_e2e::cluster::{Cluster, LeaderFault};
use std::cell::Cell;
use std::collections::HashMap;
use std::time::Duration;

fn everything(cursor: Option<WatchCursor>) -> WatchEventsRequest {
    WatchEventsRequest { group_id: 1, keys: vec!["".into()], cursor, ..Default::default() }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn writes_happen_at_most_once_and_reads_and_watches_continue_while_leaders_fail() -> Result<()> {
    let mut cluster =
        Cluster::start("forwarding-faults", "the test stops nodes", plain_client::options()).await?;
    let kv = kv(&cluster, outsider(&cluster).await?);
    let mut watch = kv.clone().watch_events(everything(None)).await?.into_inner();
    let acknowledged = Cell::new(0);
    let is_over = Cell::new(false);
    // Without sequence numbers, so that a write which the node repeats shows as a second event.
    let write = async |writer: u32| {
        let mut kv = kv.clone();
        let mut indexes = Vec::new();
        while !is_over.get() {
            let request = put(&format!("w{writer}-{}", indexes.len()));
            let index = match kv.put(request.clone()).await {
                Ok(written) => Some(written.get_ref().index),
                failed => {
                    let failure = failure(failed)?;
                    ensure!(failure.outcome_unknown, "the node should have retried: {failure:?}");
                    None
                }
            };
            let read =
                kv.get(GetRequest { group_id: 1, key: request.key.clone(), ..Default::default() }).await?;
            promise!(index.is_none() || read.get_ref().node.is_some(), "{:?} is lost", request.key);
            acknowledged.set(acknowledged.get() + u32::from(index.is_some()));
            indexes.push((request.key, index));
            tokio::time::sleep(Duration::from_millis(2)).await;
        }
        Ok(indexes)
    };
    let progress = async || {
        let goal = acknowledged.get() + 50;
        wait_until("more writes", WAIT_TIMEOUT, async || {
            Ok((acknowledged.get() >= goal).then_some(()).ok_or(goal))
        })
        .await
    };
    let faults = async {
        for fault in LeaderFault::ALL {
            progress().await?;
            let leader = fault.begin(&mut cluster, 1).await?;
            progress().await?;
            fault.end(&mut cluster, leader).await?;
            cluster.wait_ready().await?;
        }
        is_over.set(true);
        Ok(())
    };
    let (written, ()) = tokio::try_join!(futures::future::try_join_all((0..4).map(write)), faults)?;

    let last = cluster.client().group(1).put("last", "v").await?.index;
    let events = events_through(&mut watch, last).await?;
    let applied: HashMap<_, _> = events.iter().map(|event| (&event.key, event.index)).collect();
    promise!(applied.len() == events.len(), "a write or its event was repeated");
    promise!(events.is_sorted_by_key(|event| event.index), "events are out of order");
    for (key, index) in written.iter().flatten() {
        promise!(index.is_none() || applied.get(key) == index.as_ref(), "no event for {key:?} at {index:?}");
    }
    cluster.finish()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_watch_continues_on_other_replicas_if_its_own_has_no_history_or_is_removed() -> Result<()> {
    let mut cluster =
        Cluster::start("forwarded-watch", "the test stops nodes", plain_client::steady_options()).await?;
    let leader = cluster.leader(1).await?;
    let node = cluster.follower(1).await?;
    let group = cluster.client().group(1).with_timeout(WAIT_TIMEOUT);
    // A replica that is watched keeps its history for longer.
    let _watch = kv(&cluster, leader).watch_events(everything(None)).await?;
    let index = group.put("first", vec![b'v'; 1 << 20]).await?.index;
    let from_first = || everything(Some(WatchCursor { index, ..Default::default() }));
    // A restart drops the history up to the last checkpoint.
    wait_until("a replica without the event", WAIT_TIMEOUT, async || {
        tokio::time::sleep(Duration::from_secs(2)).await;
        cluster.node_mut(node).terminate(WAIT_TIMEOUT).await?;
        cluster.restart(node).await?;
        wait_until("the replica to be ready", WAIT_TIMEOUT, async || {
            Ok(cluster.status(node, 1).await?.ready.then_some(()).ok_or("it is catching up"))
        })
        .await?;
        let alone = cluster.kv(node).await?.watch_events(from_first()).await?.into_inner().message().await?;
        Ok(alone.and_then(|response| response.end).ok_or("it has the event"))
    })
    .await?;
    let mut resumed = kv(&cluster, node).watch_events(from_first()).await?.into_inner();
    ensure!(events_through(&mut resumed, index).await?.iter().map(|event| &event.key).eq(["first"]));

    let mut watch = kv(&cluster, node).watch_events(everything(None)).await?.into_inner();
    let status = cluster.status(leader, 1).await?;
    let voters = status.voters.into_iter().filter(|voter| *voter != node).collect();
    let removed_at =
        cluster.client().admin().change_membership(1, status.config_index, voters, Vec::new()).await?;
    let index = group.put("second", "v").await?.index;
    ensure!(cluster.admin(node).destroy_replica(1, removed_at).await?);
    ensure!(events_through(&mut watch, index).await?.iter().map(|event| &event.key).eq(["second"]));
    cluster.finish()
}
