//! Linearizable reads on followers.

use super::super::network::Fate;
use super::{Play, finds};
use dtkv_checker::wait::{WAIT_TIMEOUT, eventually};
use dtkv_contract::v1::Consistency;
use dtkv_node_base::peer_v1::message::Body;
use dtkv_node_base::planted::Mistake;
use futures::FutureExt;
use parking_lot::Mutex;
use std::sync::Arc;
use std::time::Duration;

/// n3 hears its leader, and gets no entries.
#[test]
fn a_follower_that_reads_before_it_has_caught_up_is_found() {
    finds(Mistake::ReadIndexNotAwaited, async |play: Play| {
        let cluster = &play.cluster;
        cluster.put_somewhere("key", b"old").await;
        cluster.lead(1).await;
        let follower = cluster.group(3).expect("it runs");
        eventually("n3 answers reads", || async { follower.catch_up_for_read(WAIT_TIMEOUT).await.is_some() })
            .await;
        play.plant();
        cluster.network.catch(|_, to, message| match &message.body {
            Some(Body::Append(append)) if to == 3 && !append.entries.is_empty() => Fate::Lose,
            _ => Fate::Pass,
        });
        cluster.put_among(&[1, 2], "key", b"new").await;
        if follower.catch_up_for_read(WAIT_TIMEOUT).await.is_some()
            && let Ok(found) = cluster.get(3, "key", Consistency::Stale).await
            && found.as_deref() != Some("new")
        {
            play.violation(&format!("a follower has read what was overwritten: {found:?}"));
        }
    });
}

/// Another read arrives at n3 whenever its ReadIndex request arrives at the leader.
#[test]
fn a_read_index_that_serves_a_later_read_is_found() {
    finds(Mistake::ReadIndexServesLaterReads, async |play: Play| {
        let cluster = &play.cluster;
        cluster.lead(1).await;
        play.plant();
        let follower = cluster.group(3).expect("it runs");
        let later = Arc::new(Mutex::new(Vec::new()));
        let group = follower.clone();
        let begun = later.clone();
        cluster.network.catch(move |_, _, message| {
            if matches!(message.body, Some(Body::ReadIndexQuery(_))) {
                let mut begun = begun.lock();
                let group = group.clone();
                let mut read = async move { group.catch_up_for_read(WAIT_TIMEOUT).await }.boxed();
                // One later read is enough. It may be granted only after a ReadIndex request of its own.
                let waits = begun.is_empty() && (&mut read).now_or_never().is_none();
                begun.push(waits.then_some(read));
            }
            Fate::Pass
        });
        eventually("n3 answers both reads", || async {
            later.lock().clear();
            let first = follower.catch_up_for_read(WAIT_TIMEOUT).await;
            let Some(second) = later.lock().first_mut().and_then(Option::take) else { return false };
            second.await.and(first).is_some()
        })
        .await;
        cluster.network.caught();
        if later.lock().len() < 2 {
            play.violation("a read was answered by a read index from before it began");
        }
    });
}

/// The leader is the first to learn of the commit, so it gets the slow apply.
#[test]
fn a_lease_read_that_is_older_than_what_a_follower_has_shown_is_found() {
    finds(Mistake::LeaseReadBehindFollower, async |play: Play| {
        let cluster = &play.cluster;
        cluster.put_somewhere("key", b"old").await;
        cluster.lead(1).await;
        cluster.wait_equal(&[1, 2, 3]).await;
        let follower = cluster.group(3).expect("it runs");
        let term = follower.term();
        eventually("n3 answers reads", || async { follower.catch_up_for_read(WAIT_TIMEOUT).await.is_some() })
            .await;
        play.plant();
        cluster.plot.slow_applies(1, Duration::from_millis(500));
        let read = async {
            let is_shown = async || cluster.get(3, "key", Consistency::Stale).await == Ok(Some("new".into()));
            eventually("n3 shows the write", is_shown).await;
            cluster.get(1, "key", Consistency::Lease).await
        };
        let (_, found) = tokio::join!(cluster.put_somewhere("key", b"new"), read);
        if found == Ok(Some("old".into())) && cluster.group(1).is_some_and(|leader| leader.term() == term) {
            play.violation("a lease read is older than a read before it");
        }
    });
}
