//! Watches for an index that their replica has not reached.

use super::super::cluster::GROUP;
use super::super::network::Fate;
use super::super::stream::Stream;
use super::{Play, finds};
use dtkv_checker::wait::eventually;
use dtkv_contract::v1::{Code, WatchMode};
use dtkv_node_base::peer_v1::message::Body;
use dtkv_node_base::planted::Mistake;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

/// The client knows the index from another replica, and n3 is behind.
#[test]
fn a_follower_that_takes_its_own_lag_for_a_mistake_of_the_client_is_found() {
    finds(Mistake::AheadJudgedByFollower, async |play: Play| {
        let cluster = &play.cluster;
        let network = &play.cluster.network;
        cluster.lead(1).await;
        cluster.wait_equal(&[1, 2, 3]).await;
        play.plant();
        let asked = Arc::new(AtomicBool::new(false));
        let was_asked = asked.clone();
        network.catch(move |from, to, message| match (from, to, &message.body) {
            (1, 3, Some(Body::Append(append))) if !append.entries.is_empty() => Fate::Lose,
            (3, _, Some(Body::CommittedQuery(_))) => {
                was_asked.store(true, Ordering::SeqCst);
                Fate::Pass
            }
            _ => Fate::Pass,
        });
        let Ok(known) = cluster.put(1, "key", "1").await else { return };
        let mut stream = Stream::new();
        stream.watch(&play.cluster, 1, WatchMode::WatchState, known);
        stream.watch(&play.cluster, 2, WatchMode::WatchEvents, known);
        stream.watch(&play.cluster, 3, WatchMode::WatchEvents, known + 1);
        eventually("the watch was judged", || {
            stream.take();
            let is_judged = asked.load(Ordering::SeqCst) || !stream.ended.is_empty();
            async move { is_judged }
        })
        .await;
        network.caught();
        let Ok(next) = cluster.put(1, "key", "2").await else { return };
        eventually("the watches hear of it, or are over", || {
            stream.take();
            let is_over = stream.delivered.contains(&(3, next)) && stream.delivered.contains(&(1, next));
            let is_over = is_over || !stream.ended.is_empty();
            async move { is_over }
        })
        .await;
        let events: Vec<_> = stream.delivered.iter().filter(|(id, _)| *id != 1).copied().collect();
        if !stream.ended.is_empty() || events.len() != 3 {
            play.violation(&format!("{GROUP} was at {known}, and n3 sent {events:?}, {:?}", stream.ended));
        }
        stream.watch(&play.cluster, 4, WatchMode::WatchEvents, next + 1000);
        eventually("a watch that is ahead of the group ends", || {
            stream.take();
            let is_told = stream.ended.iter().any(|ended| ended.code() == Code::IndexAhead);
            async move { is_told }
        })
        .await;
        stream.outbox.close();
    });
}
