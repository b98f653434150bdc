//! Log matching after a change of leader: a new leader probes for the end of each follower's log, and a woken follower
//! needs its log confirmed before it can take over.

use super::super::network::Fate;
use super::{Cluster, Play, Setup, finds_with};
use dtkv_checker::wait::eventually;
use dtkv_node_base::ids::NodeId;
use dtkv_node_base::peer_v1::message::Body;
use dtkv_node_base::planted::Mistake;
use parking_lot::Mutex;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

fn long_logs() -> Setup {
    let mut setup = Setup::script();
    setup.group.log_bytes_max = 1 << 20;
    setup.group.log_tail_bytes = 1 << 20;
    setup
}

async fn fill_log(cluster: &Cluster) {
    cluster.lead(1).await;
    for _ in 0..500 {
        cluster.put_somewhere("key", b"value").await;
    }
    cluster.wait_equal(&[1, 2, 3]).await;
}

/// Each step of the search costs a round trip, and nothing is committed before its end.
#[test]
fn a_new_leader_that_searches_the_committed_log_of_a_follower_is_found() {
    finds_with(&long_logs(), Mistake::CommittedLogSearched, async |play: Play| {
        let cluster = &play.cluster;
        play.plant();
        fill_log(cluster).await;
        let committed = cluster.group(3).expect("it runs").status_now().commit_index;
        let term = cluster.group(1).expect("it runs").term();
        let steps = Arc::new(Mutex::new(BTreeSet::new()));
        cluster.network.catch({
            let steps = steps.clone();
            move |from, to, message| {
                let (3, Some(Body::Append(append))) = (to, &message.body) else { return Fate::Pass };
                // n3 misses the last entry, or there would be nothing to search for.
                if append.vote.is_some_and(|vote| vote.term == term) && !append.entries.is_empty() {
                    return Fate::Lose;
                }
                if from == 2 {
                    let end = append.entries.last().and_then(|entry| entry.log_id).map(|id| id.index);
                    steps.lock().extend(end.filter(|end| *end < committed));
                }
                Fate::Pass
            }
        });
        cluster.put_among(&[1], "key", b"missed").await;
        cluster.lead(2).await;
        cluster.put_somewhere("key", b"new").await;
        cluster.wait_equal(&[1, 2, 3]).await;
        let steps = steps.lock().clone();
        // The commit index in the first answer makes these steps needless. A busy machine may need some.
        if steps.len() > 2 {
            play.violation(&format!("n2 has sent n3 old entries up to {steps:?}"));
        }
    });
}

#[test]
fn a_woken_follower_that_cannot_take_over_is_found() {
    let mut setup = Setup { reads_wake: false, ..long_logs() };
    setup.group.park_after = Some(Duration::from_millis(300));
    finds_with(&setup, Mistake::OfferWithoutHeartbeat, async |play: Play| {
        let cluster = &play.cluster;
        play.plant();
        fill_log(cluster).await;
        let groups = [1, 2, 3].map(|id| cluster.group(id).expect("it runs"));
        eventually("all are parked", || async { groups.iter().all(|group| group.is_parked()) }).await;
        let term = groups[0].status_now().term;
        let taken = groups[0].transfer_leader(Some(NodeId(2)), play.wait_timeout()).await;
        if taken != Ok((NodeId(2), term + 1)) {
            play.violation(&format!("the transfer in term {term} has ended with {taken:?}"));
        }
    });
}
