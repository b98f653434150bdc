//! Writes that clients retry because the response was lost are applied once.
//!
//! Before a leader is killed or paused, the test blocks everything that other nodes send to it. Followers still get its
//! log entries, but it never gets their acknowledgements. So these writes survive the leader without a response, and
//! clients must retry them. Leadership transfers happen while writes are in flight.

use anyhow::{Context, Result, ensure};
use dtkv_client::{Compare, Group, PutOptions, Relation, TxnOp};
use dtkv_e2e::checker::once::Tally;
use dtkv_e2e::checker::promise;
use dtkv_e2e::checker::wait::wait_until;
use dtkv_e2e::cluster::{Cluster, ClusterOptions, LeaderFault};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;
use tokio::task::JoinSet;

const FAULTS: [LeaderFault; 5] =
    [LeaderFault::Kill, LeaderFault::Transfer, LeaderFault::Pause, LeaderFault::Transfer, LeaderFault::Kill];
const WRITERS: u64 = 6;
const CONTENDERS: u64 = 4;
const DEADLINE: Duration = Duration::from_secs(60);

/// Shared by all writers.
#[derive(Default)]
struct Progress {
    stop: AtomicBool,
    done: AtomicU64,
}

impl Progress {
    fn is_running(&self) -> bool {
        !self.stop.load(Ordering::Relaxed)
    }

    /// Waits until `more` further writes have been acknowledged.
    async fn more(&self, more: u64) -> Result<()> {
        let goal = self.done.load(Ordering::Relaxed) + more;
        wait_until("acknowledged writes", DEADLINE, async || {
            let done = self.done.load(Ordering::Relaxed);
            Ok(if done >= goal { Ok(()) } else { Err(format!("{done} of {goal}")) })
        })
        .await
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn writes_whose_responses_were_lost_with_the_leader_happen_once() -> Result<()> {
    let mut cluster =
        Cluster::start("once", "the test cuts its network", ClusterOptions::keyspace(3, 1).with_cuts())
            .await?;
    let setup = cluster.store().with_timeout(DEADLINE);
    setup.mkdir("once").await?;
    setup.put("once.shared", "0").await?;
    let progress = Arc::new(Progress::default());
    let mut writers = JoinSet::new();
    let mut contenders = JoinSet::new();
    for number in 0..WRITERS {
        writers.spawn(append(client_of(&cluster).await?, number, progress.clone()));
    }
    for _ in 0..CONTENDERS {
        contenders.spawn(increment(client_of(&cluster).await?, progress.clone()));
    }
    let mut sent_again = 0;
    for fault in FAULTS {
        progress.more(300).await?;
        sent_again += fail_with_writes_in_flight(&mut cluster, &progress, fault).await?;
    }
    progress.more(300).await?;
    progress.stop.store(true, Ordering::Relaxed);
    let mut increments = Tally::default();
    while let Some(appended) = writers.join_next().await {
        let (number, tally) = appended??;
        let there = last_number(&setup, number).await?;
        tally.verify(there).with_context(|| format!("writer {number}"))?;
    }
    while let Some(incremented) = contenders.join_next().await {
        increments.add("an increment", true, incremented??);
    }
    let shared: u64 = number_at(&setup, "once.shared").await?.0;
    increments.verify(shared)?;
    cluster.same_digest(cluster.group(), &cluster.node_ids()).await?;
    println!("{FAULTS:?}; {sent_again} log entries without an answer, {shared} increments");
    cluster.finish()
}

async fn client_of(cluster: &Cluster) -> Result<Group> {
    let client = cluster.builder().request_timeout(DEADLINE).connect(cluster.endpoints()).await?;
    Ok(cluster.store_of(&client))
}

/// Injects the fault while a follower has log entries that the leader cannot have acknowledged, and returns their
/// number. Transfers skip this part, because the leader needs the responses of its followers for them.
async fn fail_with_writes_in_flight(
    cluster: &mut Cluster,
    progress: &Progress,
    fault: LeaderFault,
) -> Result<u64> {
    let group = cluster.group();
    if fault == LeaderFault::Transfer {
        let leader = fault.begin(cluster, group).await?;
        fault.end(cluster, leader).await?;
        progress.more(100).await?;
        return Ok(0);
    }
    let (leader, in_flight) = loop {
        let leader = cluster.leader(group).await?;
        cluster.cuts().block_to(leader);
        match unanswered(cluster, leader).await {
            Ok(in_flight) => break (leader, in_flight),
            // The leader has already noticed the partition and stepped down.
            Err(_) => cluster.cuts().reconnect(),
        }
        progress.more(100).await?;
    };
    match fault {
        LeaderFault::Pause => cluster.node_mut(leader).pause()?,
        _ => cluster.node_mut(leader).kill()?,
    }
    cluster.cuts().reconnect();
    promise!(cluster.leader(group).await? != leader, "n{leader} is leader again");
    progress.more(100).await?;
    fault.end(cluster, leader).await?;
    Ok(in_flight)
}

/// Waits until the group makes no progress and a follower has uncommitted entries. Returns their number.
async fn unanswered(cluster: &Cluster, leader: u64) -> Result<u64> {
    let follower = cluster.node_ids().into_iter().find(|node| *node != leader).context("a follower")?;
    let mut seen = (0, 0);
    wait_until("writes without an answer", Duration::from_secs(2), async || {
        let status = cluster.status(follower, cluster.group()).await?;
        ensure!(status.leader_id == leader, "n{leader} is no longer the leader");
        let now = (status.last_index, status.commit_index);
        let is_quiet = std::mem::replace(&mut seen, now) == now;
        Ok(if is_quiet && now.0 > now.1 { Ok(now.0 - now.1) } else { Err(now) })
    })
    .await
}

/// Creates keys, one by one and in batches, and removes some. The response to each of these writes shows whether it had
/// been applied before.
async fn append(group: Group, writer: u64, progress: Arc<Progress>) -> Result<(u64, Tally)> {
    let directory = format!("once.w{writer}");
    group.mkdir(&directory).await?;
    let mut tally = Tally::default();
    while progress.is_running() {
        let count = tally.acknowledged();
        let key = |number: u64| format!("{directory}.{number:08}");
        let written = group.put(key(count), "value").await?;
        tally.add(&format!("put of {}", key(count)), written.created, 0);
        let removed = group.remove(key(count)).await?;
        tally.add(&format!("remove of {}", key(count)), removed.existed, 0);
        let items = (count..count + 3).map(|number| (key(number), "value"));
        let batch = group.batch_put_with(items, PutOptions::default()).await?;
        let is_new = |code: &dtkv_client::v1::Code| *code == dtkv_client::v1::Code::Success;
        tally.add(&format!("batch from {}", key(count)), batch.codes.iter().all(is_new), 3);
        let counter = format!("{directory}.counter");
        let txn = group.txn().when(match count {
            0 => Compare::absent(&counter),
            _ => Compare::value(&counter, Relation::Equal, count.to_string()),
        });
        let done = txn.then(TxnOp::put(&counter, tally.acknowledged().to_string())).commit().await?;
        tally.add(&format!("transaction on {counter} from {count}"), done.succeeded, 0);
        progress.done.fetch_add(4, Ordering::Relaxed);
    }
    Ok((writer, tally))
}

/// Increments a number that other clients increment too, and returns the number of acknowledged increments.
async fn increment(group: Group, progress: Arc<Progress>) -> Result<u64> {
    let mut count = 0;
    while progress.is_running() {
        let (value, index) = number_at(&group, "once.shared").await?;
        let txn = group.txn().when(Compare::update_index("once.shared", Relation::Equal, index));
        let done = txn.then(TxnOp::put("once.shared", (value + 1).to_string())).commit().await?;
        count += u64::from(done.succeeded);
        progress.done.fetch_add(1, Ordering::Relaxed);
    }
    Ok(count)
}

async fn number_at(group: &Group, key: &str) -> Result<(u64, u64)> {
    let node = group.get(key).await?.with_context(|| format!("{key} is gone"))?;
    let value = std::str::from_utf8(node.value.as_deref().unwrap_or_default())?.parse()?;
    Ok((value, node.update_index))
}

/// The number of keys of a writer, which must match its counter.
async fn last_number(group: &Group, writer: u64) -> Result<u64> {
    let directory = format!("once.w{writer}");
    if group.get(&directory).await?.is_none_or(|node| node.child_count == 0) {
        return Ok(0);
    }
    let (count, _) = number_at(group, &format!("{directory}.counter")).await?;
    let keys = u64::from(group.get(&directory).await?.context("a directory")?.child_count) - 1;
    promise!(keys == count, "writer {writer} counted {count} and has {keys} keys");
    Ok(count)
}
