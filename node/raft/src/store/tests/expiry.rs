//! TTLs in real time, on real engines. A paused clock would not wait for their threads, so the tests sleep where a TTL
//! or the clock of a group has to advance.

use super::harness::{Cluster, Options, run};
use crate::group::reply::FrameResult;
use dtkv_checker::wait::{WAIT_TIMEOUT, eventually};
use dtkv_contract::packed::expiry::Expired;
use dtkv_contract::packed::lock::{LockEntry, entry_key};
use dtkv_contract::packed::{self, Kind, Op, PackedResult};
use dtkv_contract::v1::{Code, Consistency};
use dtkv_node_base::clock;
use dtkv_node_base::planted::Plot;
use std::time::Duration;

const ME: [u8; 16] = [1; 16];
const OTHER: [u8; 16] = [2; 16];

fn owned<'a>(client: [u8; 16], ttl: Duration, op: Op<'a>) -> Op<'a> {
    Op { session: Some((client, 0)), ttl_ms: Some(ttl.as_millis() as u64), ..op }
}

/// Writes a temporary value or a TTL, and returns the index.
async fn write(cluster: &Cluster, node: u64, kind: Kind, key: &str, ttl: Duration) -> u64 {
    let value = if kind == Kind::Put { "v" } else { "" };
    let op = owned(ME, ttl, Op::new(kind, key.as_bytes(), value.as_bytes()));
    let answer = cluster.write(node, 1, op).await.unwrap();
    assert_eq!(answer.results[0], Code::Success as u8);
    answer.index
}

/// Remaining TTL of a node; None if it does not exist.
async fn left(cluster: &Cluster, node: u64, key: &str) -> Option<Duration> {
    let left = |node: packed::PackedNode<'_>| Duration::from_millis(node.lease.expect("a TTL").0);
    cluster.read_node((node, 1, key), Consistency::Stale, left).await.unwrap()
}

async fn is_gone(cluster: &Cluster, node: u64, key: &str) {
    eventually("the node expires", || async { left(cluster, node, key).await.is_none() }).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn nodes_expire_by_themselves_and_never_early() {
    let cluster = Cluster::start(1, Options::default()).await;
    cluster.bootstrap(1, &[1]).await;
    cluster.leader(1).await;
    for (i, ttl_ms) in [300, 1, 150, 20].into_iter().enumerate() {
        let key = format!("t{i}");
        let ttl = Duration::from_millis(ttl_ms);
        let before = clock::now();
        write(&cluster, 1, Kind::Put, &key, ttl).await;
        is_gone(&cluster, 1, &key).await;
        assert!(before.elapsed() >= ttl, "{ttl:?}");
    }
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_earlier_deadline_wakes_the_scheduler_and_many_go_in_batches() {
    let cluster = Cluster::start(3, Options::default()).await;
    cluster.bootstrap(1, &[1, 2, 3]).await;
    let leader = cluster.leader(1).await;
    write(&cluster, leader, Kind::Put, "late", Duration::from_secs(3_600)).await;
    let keys: Vec<String> = (0..400).map(|i| format!("t{i}")).collect();
    for keys in keys.chunks(100) {
        let ttl = Duration::from_millis(200);
        let writes = keys.iter().map(|key| write(&cluster, leader, Kind::Put, key, ttl));
        futures::future::join_all(writes).await;
    }
    eventually("all have expired", || async { cluster.status(leader, 1).tree_nodes == 2 }).await;
    assert!(left(&cluster, leader, "late").await.is_some());
    cluster.wait_equal(1, &[1, 2, 3]).await;
    cluster.stop().await;
}

#[test]
fn a_queue_behind_quick_commits_delays_expiries() {
    run(async {
        let cluster = Cluster::start(1, Options::default()).await;
        cluster.bootstrap(1, &[1]).await;
        cluster.leader(1).await;
        write(&cluster, 1, Kind::Put, "key", Duration::from_secs(3_600)).await;
        let group = cluster.store(1).group(1.into()).unwrap();
        Plot::here().slow_applies(u32::MAX, Duration::from_millis(100));
        let value = "v".repeat(1_000_000);
        let keep_writing = async |_| {
            while cluster.put(1, 1, "large", &value).await.is_ok() {}
        };
        let is_delayed = || async { group.expiry_delay() >= Duration::from_secs(1) };
        tokio::select! {
            () = eventually("expiries are delayed", is_delayed) => {}
            _ = futures::future::join_all((0..60).map(keep_writing)) => panic!("the writes have failed"),
        }
        Plot::here().slow_applies(0, Duration::ZERO);
        cluster.stop().await;
    });
}

#[tokio::test(flavor = "multi_thread")]
async fn the_successor_of_a_leader_knows_a_backlog_that_no_entry_names() {
    let mut cluster = Cluster::start(3, Options::default()).await;
    cluster.bootstrap(1, &[1, 2, 3]).await;
    cluster.disable_balancing().await;
    cluster.lead(1).await;
    write(&cluster, 1, Kind::Put, "key", Duration::from_secs(3_600)).await;
    let backlog = Duration::from_secs(1_000);
    let delay = |cluster: &Cluster, node| cluster.store(node).group(1.into()).unwrap().expiry_delay();
    eventually("the followers know it", || async {
        // Each progress check of the leader replaces this backlog.
        cluster.store(1).0.progress.lock().backlogs.insert(1.into(), backlog);
        [2, 3].map(|node| delay(&cluster, node)) == [backlog; 2]
    })
    .await;
    cluster.kill(1).await;
    assert_eq!(delay(&cluster, cluster.leader(1).await), backlog);
    cluster.stop().await;
}

/// Far longer than any delay that a slow machine causes.
const LONG_DELAY: Duration = Duration::from_secs(1_000);

/// Makes node 1 write one entry that names [`LONG_DELAY`], and a checkpoint after it.
async fn checkpoint_long_delay(cluster: &Cluster) {
    let group = cluster.store(1).group(1.into()).unwrap();
    group.record_backlog(LONG_DELAY);
    cluster.put(1, 1, "k", "v").await.unwrap();
    group.digest_of_disk().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_restart_keeps_a_delay_that_only_the_checkpoint_has() {
    let mut cluster = Cluster::start(1, Options::default()).await;
    cluster.bootstrap(1, &[1]).await;
    cluster.leader(1).await;
    write(&cluster, 1, Kind::Put, "key", Duration::from_secs(3_600)).await;
    checkpoint_long_delay(&cluster).await;
    cluster.restart(1).await;
    cluster.leader(1).await;
    assert_eq!(cluster.store(1).group(1.into()).unwrap().expiry_delay(), LONG_DELAY);
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_follower_gets_a_delay_that_only_the_snapshot_has() {
    let mut cluster = Cluster::start(3, Options::small_log()).await;
    cluster.bootstrap(1, &[1, 2, 3]).await;
    cluster.disable_balancing().await;
    cluster.lead(1).await;
    write(&cluster, 1, Kind::Put, "key", Duration::from_secs(3_600)).await;
    cluster.kill(3).await;
    cluster.write_much(1).await;
    cluster.wait_purged(1).await;
    checkpoint_long_delay(&cluster).await;
    cluster.revive(3).await;
    cluster.wait_equal(1, &[1, 2, 3]).await;
    assert_eq!(cluster.store(3).group(1.into()).unwrap().expiry_delay(), LONG_DELAY);
    cluster.stop().await;
}

/// Writes temporary nodes, or renews them, in one log entry.
async fn write_all(
    cluster: &Cluster,
    leader: u64,
    kind: Kind,
    keys: &[String],
    ttl: Duration,
) -> FrameResult {
    let mut ops = Vec::new();
    let value: &[u8] = if kind == Kind::Put { b"v" } else { b"" };
    keys.iter().for_each(|key| owned(ME, ttl, Op::new(kind, key.as_bytes(), value)).pack(&mut ops));
    cluster.frame(leader, 1, ops, keys.len() as u32).await.unwrap()
}

#[tokio::test(flavor = "multi_thread")]
async fn many_that_end_together_take_few_entries_and_a_renewal_saves_what_is_left() {
    let cluster = Cluster::start(3, Options::default()).await;
    cluster.bootstrap(1, &[1, 2, 3]).await;
    let leader = cluster.leader(1).await;
    cluster.put(leader, 1, "k", "v").await.unwrap();
    let keys: Vec<String> = (0..20_000).map(|number| format!("t{number:05}")).collect();
    let put = write_all(&cluster, leader, Kind::Put, &keys, Duration::from_millis(300)).await;
    let nodes = || cluster.status(leader, 1).tree_nodes as usize;
    eventually("all are gone", || async { nodes() == 2 }).await;
    let entries = cluster.status(leader, 1).applied_index - put.index;
    assert!(entries < keys.len() as u64 / 60, "{entries} entries");

    write_all(&cluster, leader, Kind::Put, &keys, Duration::from_millis(300)).await;
    while nodes() == keys.len() + 2 {
        tokio::task::yield_now().await;
    }
    let renewed = write_all(&cluster, leader, Kind::UpdateTtl, &keys, Duration::from_secs(3_600)).await;
    let is_renewed = |code: &&u8| **code == Code::Success as u8;
    let saved = renewed.results.iter().filter(is_renewed).count();
    // An entry that was proposed before the renewal was applied is in the log before this one.
    cluster.put(leader, 1, "k", "w").await.unwrap();
    println!("{saved} of {} were renewed in time", keys.len());
    assert_eq!(nodes(), saved + 2);
    cluster.wait_equal(1, &[1, 2, 3]).await;
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_new_leader_goes_on_with_a_ttl_and_does_not_begin_it_again() {
    let mut cluster = Cluster::start(3, Options::default()).await;
    cluster.bootstrap(1, &[1, 2, 3]).await;
    let old = cluster.leader(1).await;
    let ttl = Duration::from_secs(5);
    let waited = Duration::from_millis(1_500);
    let before = clock::now();
    write(&cluster, old, Kind::Put, "t", ttl).await;
    cluster.wait_equal(1, &[1, 2, 3]).await;
    tokio::time::sleep(waited).await;
    cluster.kill(old).await;
    let new = cluster.leader(1).await;
    let rest = left(&cluster, new, "t").await;
    assert!(rest.is_none_or(|rest| rest <= ttl - waited + Duration::from_millis(5)), "{rest:?}");
    is_gone(&cluster, new, "t").await;
    assert!(before.elapsed() >= ttl);
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_restart_and_a_snapshot_keep_what_is_left() {
    let mut cluster = Cluster::start(3, Options::small_log()).await;
    cluster.bootstrap(1, &[1, 2, 3]).await;
    let leader = cluster.leader(1).await;
    let ttl = Duration::from_secs(3_600);
    let short = Duration::from_secs(10);
    let before = clock::now();
    write(&cluster, leader, Kind::Put, "long", ttl).await;
    write(&cluster, leader, Kind::Put, "short", short).await;
    tokio::time::sleep(Duration::from_secs(1)).await;
    let behind = (1..=3).find(|node| *node != leader).unwrap();
    cluster.kill(behind).await;
    cluster.write_much(leader).await;
    cluster.wait_purged(leader).await;
    cluster.revive(behind).await;
    cluster.wait_equal(1, &[1, 2, 3]).await;
    let slack = Duration::from_millis(5);
    let by_snapshot = left(&cluster, behind, "long").await.unwrap();
    assert!(by_snapshot <= ttl - Duration::from_secs(1) + slack, "{by_snapshot:?}");
    for node in 1..=3 {
        cluster.restart(node).await;
    }
    let leader = cluster.leader(1).await;
    let restarted = left(&cluster, leader, "long").await.unwrap();
    assert!(restarted <= ttl - Duration::from_secs(1) + slack, "{restarted:?}");
    is_gone(&cluster, leader, "short").await;
    assert!(before.elapsed() >= short);
    assert!(left(&cluster, leader, "long").await.is_some());
    cluster.wait_equal(1, &[1, 2, 3]).await;
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_ttl_of_a_leader_that_was_down_does_not_expire_early_at_the_next() {
    let mut cluster = Cluster::start(3, Options::default()).await;
    cluster.bootstrap(1, &[1, 2, 3]).await;
    let first = cluster.leader(1).await;
    cluster.put(first, 1, "k", "v").await.unwrap();
    cluster.wait_equal(1, &[1, 2, 3]).await;
    // Without TTLs the clock is not recorded, so a restarted node has lost this time.
    let lost = Duration::from_secs(5);
    tokio::time::sleep(lost).await;
    let was_down = first % 3 + 1;
    let was_up = (first + 1) % 3 + 1;
    cluster.restart(was_down).await;
    cluster.lead(was_down).await;
    let before = clock::now();
    let ttl = lost - Duration::from_secs(1);
    write(&cluster, was_down, Kind::Put, "t", ttl).await;
    cluster.lead(was_up).await;
    is_gone(&cluster, was_up, "t").await;
    assert!(before.elapsed() >= ttl, "{:?}", before.elapsed());
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_expiry_from_before_a_renewal_does_nothing() {
    let cluster = Cluster::start(1, Options::default()).await;
    cluster.bootstrap(1, &[1]).await;
    cluster.leader(1).await;
    let first = write(&cluster, 1, Kind::Put, "t", Duration::from_secs(600)).await;
    let renewed = write(&cluster, 1, Kind::UpdateTtl, "t", Duration::from_secs(3_600)).await;
    for ttl_index in [first, renewed] {
        let mut value = Vec::new();
        Expired { ttl_index, key: b"t" }.pack(&mut value);
        let answer = cluster.write(1, 1, Op::new(Kind::Expire, b"", &value)).await.unwrap();
        let result = packed::results(&answer.results).next(Kind::Expire);
        assert_eq!(result, Ok(PackedResult::Count(Code::Success, 0)), "renewed, or its time is not over");
    }
    assert!(left(&cluster, 1, "t").await.is_some());
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_group_that_sleeps_wakes_for_a_deadline() {
    let cluster = Cluster::start(3, Options::parking()).await;
    cluster.bootstrap(1, &[1, 2, 3]).await;
    let leader = cluster.leader(1).await;
    write(&cluster, leader, Kind::Put, "t", Duration::from_secs(5)).await;
    cluster.wait_parked(1, &[1, 2, 3]).await;
    is_gone(&cluster, leader, "t").await;
    cluster.wait_equal(1, &[1, 2, 3]).await;
    cluster.wait_parked(1, &[1, 2, 3]).await;
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_expiry_that_cannot_be_written_is_tried_again() {
    let mut cluster = Cluster::start(3, Options::default()).await;
    cluster.bootstrap(1, &[1, 2, 3]).await;
    let leader = cluster.leader(1).await;
    write(&cluster, leader, Kind::Put, "t", Duration::from_millis(700)).await;
    cluster.wait_equal(1, &[1, 2, 3]).await;
    let others: Vec<u64> = (1..=3).filter(|node| *node != leader).collect();
    for node in &others {
        cluster.kill(*node).await;
    }
    tokio::time::sleep(Duration::from_millis(1_500)).await;
    for node in &others {
        cluster.revive(*node).await;
    }
    is_gone(&cluster, leader, "t").await;
    cluster.wait_equal(1, &[1, 2, 3]).await;
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_ttl_expires_while_restarted_nodes_take_turns_as_leaders() {
    let mut cluster = Cluster::start(3, Options::default()).await;
    cluster.bootstrap(1, &[1, 2, 3]).await;
    cluster.lead(1).await;
    let before = clock::now();
    let ttl = Duration::from_secs(2);
    write(&cluster, 1, Kind::Put, "t", ttl).await;
    // A restart of all nodes loses what is not in the log, and no term lasts as long as the TTL.
    loop {
        let leader = cluster.leader(1).await;
        tokio::time::sleep(ttl * 3 / 4).await;
        if left(&cluster, leader, "t").await.is_none() {
            break;
        }
        assert!(before.elapsed() < WAIT_TIMEOUT, "it never expires");
        for node in 1..=3 {
            cluster.kill(node).await;
        }
        for node in 1..=3 {
            cluster.revive(node).await;
        }
    }
    assert!(before.elapsed() >= ttl);
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_lock_whose_holder_is_silent_goes_to_the_next() {
    let cluster = Cluster::start(3, Options::default()).await;
    cluster.bootstrap(1, &[1, 2, 3]).await;
    let leader = cluster.leader(1).await;
    let hold = Duration::from_millis(400);
    let now = 0u64.to_le_bytes();
    let wait = 300_000u64.to_le_bytes();
    let held = cluster.write(leader, 1, owned(ME, hold, Op::new(Kind::TryLock, b"l", &now))).await.unwrap();
    let token = PackedResult::Token(Code::Success, held.index);
    assert_eq!(packed::results(&held.results).next(Kind::TryLock), Ok(token));
    let waiting = owned(OTHER, Duration::from_secs(600), Op::new(Kind::TryLock, b"l", &wait));
    cluster.write(leader, 1, waiting).await.unwrap();
    let entry = String::from_utf8(entry_key(b"l", &OTHER)).unwrap();
    eventually("the lock is handed over", || async {
        let read = |node: packed::PackedNode<'_>| LockEntry::read(node.value).unwrap().token;
        let token = cluster.read_node((leader, 1, &entry), Consistency::Linearizable, read).await;
        token.unwrap().unwrap() > held.index
    })
    .await;
    assert!(left(&cluster, leader, &entry).await.unwrap() > Duration::from_secs(500), "a whole hold");
    cluster.stop().await;
}
