//! A leader relies on its lease, but another node can be elected all the same: because the leader has offered
//! its leadership, or because a follower has forgotten the lease in a restart.

use super::super::network::{Fate, Flow};
use super::{Play, Setup, finds_with};
use dtkv_checker::wait::eventually;
use dtkv_contract::v1::Consistency;
use dtkv_node_base::ids::NodeId;
use dtkv_node_base::peer_v1::message::Body;
use dtkv_node_base::planted::Mistake;
use std::time::Duration;

/// Leases that last longer than an election takes.
fn long_leases() -> Setup {
    let mut setup = Setup::script();
    setup.group.election_timeout_min_ms = 3_000;
    setup.group.election_timeout_max_ms = 3_500;
    setup
}

/// The disk of n1 stalls, so other nodes lead until it recovers. n1 cannot even notice this.
#[test]
fn a_stalled_disk_leaves_the_lead_to_others_and_a_lease_that_is_kept_is_found() {
    let setup = Setup { disk_stall: Some(Duration::from_millis(300)), ..long_leases() };
    finds_with(&setup, Mistake::LeaseKeptAfterOffer, async |play: Play| {
        let cluster = &play.cluster;
        play.plant();
        cluster.lead(1).await;
        cluster.put_somewhere("key", b"before").await;
        let _ = cluster.get(1, "key", Consistency::Linearizable).await;
        let store = cluster.store(1).expect("it runs");
        store.0.engine.hold_syncs(true);
        // The other nodes have it on disk, so it may be acknowledged.
        let _ = cluster.put(1, "key", "meanwhile").await;
        cluster.put_among(&[2, 3], "key", b"new").await;
        play.expect_no_stale_read(Consistency::Lease).await;
        assert!(!store.is_ready());
        store.0.engine.hold_syncs(false);
        eventually("n1 follows", || async {
            cluster.get(1, "key", Consistency::Stale).await == Ok(Some("new".into()))
        })
        .await;
        eventually("the node is ready again", || async { store.is_ready() }).await;
    });
}

/// n3 has not heard n1 for long. n2 has, but it restarts, and then n3 asks it for its vote.
#[test]
fn a_lease_that_is_forgotten_in_a_restart_is_found() {
    finds_with(&long_leases(), Mistake::LeaseForgotten, async |play: Play| {
        let cluster = &play.cluster;
        let network = &play.cluster.network;
        play.plant();
        cluster.put_somewhere("key", b"old").await;
        cluster.lead(1).await;
        cluster.wait_equal(&[1, 2, 3]).await;
        network.set_both(1, 3, Flow::Cut);
        network.catch(|from, _, message| match (from, &message.body) {
            (3, Some(Body::PreVote(_))) => Fate::Keep,
            _ => Fate::Pass,
        });
        eventually("n3 starts an election", || async { network.has_caught() }).await;
        network.caught();
        let _ = cluster.get(1, "key", Consistency::Linearizable).await;
        network.set_both(1, 2, Flow::Cut);
        cluster.crash(2).await;
        play.restart(2).await;
        let store = cluster.store(3).expect("it runs");
        eventually("n3 reaches n2", || async { store.0.transport.is_connected(NodeId(2)) }).await;
        cluster.group(3).expect("it runs").elect().await;
        cluster.put_among(&[2, 3], "key", b"new").await;
        play.expect_no_stale_read(Consistency::Lease).await;
    });
}

/// n3 has not heard n1 for long, and n2 has. Then both lose it, as if its port refused connections, and n3 asks n2 for
/// its vote.
#[test]
fn a_vote_while_a_leader_relies_on_its_lease_is_found() {
    finds_with(&long_leases(), Mistake::VoteHoldIgnored, async |play: Play| {
        let cluster = &play.cluster;
        let network = &play.cluster.network;
        play.plant();
        cluster.put_somewhere("key", b"old").await;
        cluster.lead(1).await;
        cluster.wait_equal(&[1, 2, 3]).await;
        network.set_both(1, 3, Flow::Cut);
        let leader = NodeId(1);
        let second = cluster.store(2).expect("it runs");
        let third = cluster.store(3).expect("it runs");
        eventually("n3 loses n1", || async { third.0.peers.is_lost(leader) }).await;
        let _ = cluster.get(1, "key", Consistency::Linearizable).await;
        network.set_both(1, 2, Flow::Cut);
        second.lose_node(leader);
        cluster.group(3).expect("it runs").elect().await;
        cluster.put_among(&[2, 3], "key", b"new").await;
        play.expect_no_stale_read(Consistency::Lease).await;
    });
}

/// The replica of the leader stops, while its node goes on. Nobody else can notice this.
#[test]
fn a_leader_that_stopped_and_is_confirmed_by_its_node_is_found() {
    finds_with(&Setup::script(), Mistake::EveryLeaderConfirmed, async |play: Play| {
        let cluster = &play.cluster;
        cluster.lead(1).await;
        cluster.put_somewhere("key", b"value").await;
        play.plant();
        cluster.group(1).expect("it runs").panic_in_raft().await;
        let next = tokio::time::timeout(play.wait_timeout(), cluster.leader_among(&[2, 3])).await;
        if next.is_err() {
            play.violation("nobody leads although two of three replicas could");
        }
    });
}
