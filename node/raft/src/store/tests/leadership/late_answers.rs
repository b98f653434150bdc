//! A leader whose only follower answers late.

use super::super::harness::{Cluster, Options, pack};
use super::slow_disks::HeldSyncs;
use crate::group::read::ReadFrame;
use dtkv_checker::wait::eventually;
use dtkv_contract::packed::{Kind, Op};
use dtkv_contract::v1::Consistency;
use dtkv_node_base::clock;
use dtkv_node_base::failure::Failure;
use dtkv_node_base::ids::{GroupId, NodeId};
use dtkv_node_base::peer_v1 as pb;
use dtkv_node_base::peer_v1::message::Body;
use dtkv_node_net::transport::{Inbound, NodeAddress, ReplySender, SnapshotSink};
use futures::future::BoxFuture;
use parking_lot::Mutex;
use std::sync::Arc;
use std::time::Duration;

/// The link to the follower on one lane, and the append requests that it has carried.
#[derive(Default)]
struct Link {
    /// The number of entries in each request.
    seen: Vec<usize>,
    /// How long requests are delayed; None if they are lost.
    delay: Option<Duration>,
}

struct Tap(Arc<dyn Inbound>, pb::Lane, Arc<Mutex<Link>>);

impl Inbound for Tap {
    fn message(&self, from: NodeId, message: pb::Message, reply: ReplySender) {
        let entries = match &message.body {
            Some(Body::Append(append)) if reply.lane() == self.1 => append.entries.len(),
            _ => return self.0.message(from, message, reply),
        };
        let mut link = self.2.lock();
        let follower = self.0.clone();
        link.seen.push(entries);
        match link.delay {
            Some(Duration::ZERO) => follower.message(from, message, reply),
            Some(delay) => drop(tokio::spawn(async move {
                tokio::time::sleep(delay).await;
                follower.message(from, message, reply);
            })),
            None => {}
        }
    }

    fn snapshot(
        &self,
        from: NodeId,
        header: pb::SnapshotHeader,
    ) -> BoxFuture<'static, Result<Box<dyn SnapshotSink>, Failure>> {
        self.0.snapshot(from, header)
    }

    fn peer_lost(&self, peer: NodeId) {
        self.0.peer_lost(peer);
    }

    fn address_changed(&self, node: NodeAddress) {
        self.0.address_changed(node);
    }
}

/// Starts two nodes. Returns them, their leader, and the link to the follower.
async fn start(lane: pb::Lane, delay: Option<Duration>) -> (Cluster, u64, Arc<Mutex<Link>>) {
    let cluster = Cluster::start(2, Options::default()).await;
    cluster.disable_balancing().await;
    cluster.bootstrap(1, &[1, 2]).await;
    let leader = cluster.leader(1).await;
    cluster.put(leader, 1, "key", "before").await.unwrap();
    cluster.wait_equal(1, &[1, 2]).await;
    let link = Arc::new(Mutex::new(Link { seen: Vec::new(), delay }));
    cluster.transport(3 - leader).tap_inbound(|follower| Arc::new(Tap(follower, lane, link.clone())));
    (cluster, leader, link)
}

#[tokio::test(flavor = "multi_thread")]
async fn an_entry_whose_answer_is_late_is_sent_once() {
    let (cluster, leader, link) = start(pb::Lane::Append, Some(Duration::ZERO)).await;
    let engine = cluster.store(3 - leader).0.engine.clone();
    engine.hold_syncs(true);
    let release = async {
        let after_entry = || link.lock().seen.iter().skip_while(|entries| **entries == 0).count();
        eventually("a request follows the entry", || async { after_entry() > 1 }).await;
        engine.hold_syncs(false);
    };
    let (written, ()) = tokio::join!(cluster.put(leader, 1, "key", "late"), release);
    written.unwrap();
    assert_eq!(link.lock().seen.iter().sum::<usize>(), 1);
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_follower_has_a_leader_while_its_first_entry_waits_for_the_disk() {
    // Heartbeats are lost, because they are answered without a sync.
    let (cluster, leader, _link) = start(pb::Lane::Control, None).await;
    let follower = cluster.store(3 - leader).group(GroupId(1)).unwrap();
    let syncs = HeldSyncs::of(&cluster, 3 - leader);
    follower.lose_leader(NodeId(leader));
    let release = async {
        eventually("it follows", || async { follower.follows().is_some() }).await;
        drop(syncs);
    };
    let (written, ()) = tokio::join!(cluster.put(leader, 1, "key", "slow"), release);
    written.unwrap();
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_entry_that_the_follower_has_lost_is_sent_again() {
    let (cluster, leader, link) = start(pb::Lane::Append, None).await;
    let repair = async {
        eventually("the entry is lost", || async { link.lock().seen.contains(&1) }).await;
        link.lock().delay = Some(Duration::ZERO);
    };
    let (written, ()) = tokio::join!(cluster.put(leader, 1, "key", "lost"), repair);
    written.unwrap();
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_read_on_a_long_link_takes_one_round_trip() {
    const READS: usize = 5;
    let (cluster, leader, link) = start(pb::Lane::Control, Some(Duration::from_millis(400))).await;
    for _ in 0..READS {
        cluster.get(leader, 1, "key", Consistency::Linearizable).await.unwrap();
    }
    // A follower has one heartbeat at a time. A busy machine may cause a few more, but not one for each read.
    let heartbeats = link.lock().seen.len();
    assert!((READS..2 * READS - 1).contains(&heartbeats), "{heartbeats} heartbeats");
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn stale_reads_learn_their_age_from_an_answer_that_they_did_not_wait_for() {
    let (cluster, leader, _link) = start(pb::Lane::Control, Some(Duration::from_millis(400))).await;
    let follower = cluster.store(3 - leader).group(GroupId(1)).unwrap();
    let read = || follower.read_tree(Consistency::Stale, clock::now(), |_, _| ());
    let has_age = || async { read().await.is_ok_and(|(.., lag_ms)| lag_ms.is_some_and(|ms| ms >= 400)) };
    eventually("an age that counts from the question", has_age).await;
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_leader_is_not_ready_while_no_quorum_confirms_it() {
    let (cluster, leader, link) = start(pb::Lane::Control, None).await;
    cluster.try_get(leader, 1, "key", Consistency::Linearizable).await.unwrap_err();
    eventually("the leader reports it", || async {
        let status = cluster.status(leader, 1);
        !cluster.store(leader).is_ready() && !status.ready && status.commit_wait_ms > 0
    })
    .await;
    link.lock().delay = Some(Duration::ZERO);
    eventually("it is ready without another read", || async { cluster.store(leader).is_ready() }).await;
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn reads_that_give_up_before_the_answers_do_not_count_against_the_leader() {
    const FAILING_FOR: Duration = Duration::from_secs(2);
    let (cluster, leader, _link) = start(pb::Lane::Control, Some(Duration::from_millis(400))).await;
    let group = cluster.store(leader).group(GroupId(1)).unwrap();
    let impatient = tokio::spawn(async move {
        loop {
            let ops = pack(Op::new(Kind::Get, b"key", b""));
            let reply = Box::new(drop);
            let deadline = clock::now() + Duration::from_millis(150);
            group.read(ReadFrame { ops, count: 1, consistency: Consistency::Linearizable, deadline, reply });
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    });
    cluster.tick_for(FAILING_FOR + Duration::from_millis(100)).await;
    let waited = || Duration::from_millis(cluster.status(leader, 1).commit_wait_ms);
    eventually("late answers count", || async { waited() < FAILING_FOR }).await;
    impatient.abort();
    cluster.stop().await;
}
