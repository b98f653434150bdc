//! Guarantees beyond single reads and writes: TTLs, exactly-once writes, and the maximum age of stale reads.

use super::super::network::{Fate, Flow};
use super::{Cluster, Play, finds};
use dtkv_checker::wait::eventually;
use dtkv_contract::packed::scope::Scope;
use dtkv_contract::packed::{Kind, Op};
use dtkv_contract::v1::Consistency;
use dtkv_node_base::clock;
use dtkv_node_base::peer_v1::message::Body;
use dtkv_node_base::planted::{Mistake, Spot};
use std::time::Duration;
use tokio::time::{Instant, sleep};

const CLIENT: [u8; 16] = [7; 16];
const TIMEOUT: Duration = Duration::from_secs(5);

/// Repeats a write of the client until it is answered.
async fn write_once(cluster: &Cluster, scope: Scope, value: &str) {
    let op = Op::new(Kind::Put, b"key", value.as_bytes());
    while cluster.write_scoped(cluster.leader().await, Some(scope), op, TIMEOUT).await.is_err() {}
}

fn scope(sequence: u64) -> Scope {
    Scope { client_id: CLIENT, sequence, acknowledged_below: 0, operations: 1, is_retry: false }
}

/// Writes or renews a temporary node. Returns when the request was sent.
async fn write_temporary(cluster: &Cluster, kind: Kind, ttl: Duration) -> std::time::Instant {
    let value: &[u8] = if kind == Kind::Put { b"value" } else { b"" };
    let op = Op {
        session: Some((CLIENT, 0)),
        ttl_ms: Some(ttl.as_millis() as u64),
        ..Op::new(kind, b"temp", value)
    };
    loop {
        let sent = clock::now();
        if cluster.write(cluster.leader().await, op, TIMEOUT).await.is_ok() {
            return sent;
        }
    }
}

async fn is_there(cluster: &Cluster) -> bool {
    cluster.value("temp").await.is_some()
}

async fn until_gone(cluster: &Cluster) {
    eventually("the temporary node expires", || async { !is_there(cluster).await }).await;
}

#[test]
fn a_write_that_is_applied_again_under_another_leader_is_found() {
    finds(Mistake::SessionIgnored, async |play: Play| {
        play.plant();
        write_once(&play.cluster, scope(1), "first").await;
        write_once(&play.cluster, scope(2), "second").await;
        play.cluster.lead(2).await;
        write_once(&play.cluster, Scope { is_retry: true, ..scope(1) }, "first").await;
        play.expect("key", "second").await;
    });
}

#[test]
fn a_snapshot_without_sessions_is_found() {
    finds(Mistake::SessionsNotSaved, async |play: Play| {
        let cluster = &play.cluster;
        let network = &play.cluster.network;
        play.plant();
        network.set_all(3, &cluster.ids(), Flow::Cut);
        write_once(cluster, scope(1), "first").await;
        write_once(cluster, scope(2), "second").await;
        cluster.outgrow_log(&[cluster.leader_among(&[1, 2]).await]).await;
        network.repair();
        cluster.wait_equal(&[1, 2, 3]).await;
        if play.cluster.network.audit.violations().is_empty() {
            cluster.lead(3).await;
            write_once(cluster, Scope { is_retry: true, ..scope(1) }, "first").await;
            play.expect("key", "second").await;
        }
    });
}

/// n3 was down while a value was replaced. It hears its leader again, but gets no entries.
#[test]
fn a_stale_read_that_is_older_than_it_says_is_found() {
    finds(Mistake::SilenceForAge, async |play: Play| {
        let cluster = &play.cluster;
        let network = &play.cluster.network;
        play.plant();
        cluster.put_somewhere("key", b"old").await;
        cluster.lead(1).await;
        cluster.wait_equal(&[1, 2, 3]).await;
        cluster.crash(3).await;
        cluster.put_somewhere("key", b"new").await;
        let replaced = Instant::now();
        network.catch(|_, to, message| match &message.body {
            Some(Body::Append(append)) if to == 3 && !append.entries.is_empty() => Fate::Lose,
            _ => Fate::Pass,
        });
        play.restart(3).await;
        let stale = async || {
            let read = cluster.read(3, "key", Consistency::Stale, TIMEOUT).await;
            let (answer, value) = read.expect("a stale read needs no leader");
            (answer.lag_ms, value.as_deref() == Some(b"new"))
        };
        eventually("n3 hears its leader", || async {
            cluster.group(3).is_some_and(|group| group.status_now().last_contact_ms < 1_000)
        })
        .await;
        for _ in 0..30 {
            let age = replaced.elapsed();
            let (lag_ms, is_new) = stale().await;
            if !is_new && lag_ms.is_some_and(|ms| Duration::from_millis(ms + 1) < age) {
                play.violation(&format!("replaced {age:?} ago, and read with a lag of {lag_ms:?} ms"));
            }
            sleep(Duration::from_millis(20)).await;
        }
        network.caught();
        eventually("n3 is up to date, and knows it", || async {
            let (lag_ms, is_new) = stale().await;
            is_new && lag_ms.is_some_and(|ms| ms < 1_000)
        })
        .await;
    });
}

/// The leader has seen that a TTL has expired, and is paused. The renewal enters the log first.
#[test]
fn an_expiry_that_ends_what_was_renewed_in_front_of_it_is_found() {
    finds(Mistake::ExpiryUnguarded, async |play: Play| {
        let cluster = &play.cluster;
        play.plant();
        let pause = cluster.plot.pause_next(Spot::Expiry);
        write_temporary(cluster, Kind::Put, Duration::from_millis(300)).await;
        let pause =
            dtkv_host::thread::spawn_blocking(move || (pause.reached(), pause)).await.expect("a thread");
        let renewed = write_temporary(cluster, Kind::UpdateTtl, Duration::from_secs(60)).await;
        pause.1.release();
        // The leader proposes expiries in order, so the paused one has been applied when a later node is gone.
        let later =
            Op { session: Some((CLIENT, 0)), ttl_ms: Some(1), ..Op::new(Kind::Put, b"later", b"value") };
        cluster.write_entry(&[later]).await;
        eventually("a later node expires", || async { cluster.value("later").await.is_none() }).await;
        if pause.0 && !is_there(cluster).await {
            play.violation(&format!("gone {:?} after a renewal for a minute", renewed.elapsed()));
        }
    });
}

#[test]
fn a_clock_that_makes_ttls_expire_early_is_found() {
    finds(Mistake::ClockRunsAhead, async |play: Play| {
        play.plant();
        let ttl = Duration::from_secs(2);
        let sent = write_temporary(&play.cluster, Kind::Put, ttl).await;
        until_gone(&play.cluster).await;
        let lived = sent.elapsed();
        if lived < ttl {
            play.violation(&format!("it lived {lived:?} and not {ttl:?}"));
        }
    });
}

/// The quorum is away for a while, and comes back without the old leader.
#[test]
fn a_clock_that_runs_without_a_quorum_is_found() {
    finds(Mistake::OutageCounted, async |play: Play| {
        let cluster = &play.cluster;
        let outage = Duration::from_secs(4);
        play.plant();
        cluster.lead(1).await;
        write_temporary(cluster, Kind::Put, Duration::from_secs(600)).await;
        cluster.wait_equal(&[1, 2, 3]).await;
        let survivor = cluster.group(2).expect("a replica");
        let clock_ms = async || {
            let read = survivor.read_tree(Consistency::Stale, clock::now(), |_, clock_ms| clock_ms).await;
            read.expect("a stale read needs no leader").0
        };
        let began = Instant::now();
        let before_ms = clock_ms().await;
        cluster.crash(1).await;
        cluster.crash(3).await;
        // Only n2 can be elected, because a restart stops the clock anyway.
        cluster.network.catch(|from, _, message| match &message.body {
            Some(Body::PreVote(_)) if from == 3 => Fate::Lose,
            _ => Fate::Pass,
        });
        sleep(outage).await;
        play.restart(3).await;
        cluster.put_among(&[2, 3], "key", b"back").await;
        let counted = Duration::from_millis(clock_ms().await.saturating_sub(before_ms));
        if counted + outage / 2 > began.elapsed() {
            play.violation(&format!("{counted:?} of {:?} count against TTLs", began.elapsed()));
        }
    });
}

#[test]
fn a_new_leader_that_expires_nothing_is_found() {
    finds(Mistake::ExpiryNotTakenOver, async |play: Play| {
        let cluster = &play.cluster;
        play.plant();
        cluster.lead(1).await;
        write_temporary(cluster, Kind::Put, Duration::from_secs(3)).await;
        cluster.lead(2).await;
        let deadline = Instant::now() + play.wait_timeout();
        while is_there(cluster).await {
            if Instant::now() > deadline {
                return play.violation("a temporary node never expires");
            }
            sleep(Duration::from_millis(50)).await;
        }
    });
}
