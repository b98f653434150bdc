//! Where leaders belong: priorities and pins.

use super::harness::{Cluster, Options};
use dtkv_checker::wait::{WAIT_TIMEOUT, eventually};
use dtkv_contract::v1;
use dtkv_node_base::ids::{GroupId, NodeId};
use std::time::Duration;

const HOUR: Duration = Duration::from_secs(3_600);

async fn wait_led_by(cluster: &Cluster, group: u32, node: u64) {
    eventually(&format!("n{node} leads g{group}"), || async { cluster.leader(group).await == node }).await;
}

async fn pin(cluster: &Cluster, group_id: u32, to: u64, pin: Duration) {
    let request = v1::TransferLeaderRequest { group_id, to, ..Default::default() };
    eventually("the leader is pinned", || async {
        let answer = cluster.store(cluster.leader(group_id).await).transfer_and_pin(request, pin).await;
        answer.is_ok_and(|answer| u128::from(answer.pinned_ms) == pin.as_millis())
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_voter_with_the_highest_priority_leads_and_any_other_when_it_must() {
    let mut cluster = Cluster::start(3, Options::parking().with_priorities(&[0, 1, 2])).await;
    cluster.bootstrap(1, &[1, 2, 3]).await;
    wait_led_by(&cluster, 1, 3).await;
    cluster.kill(3).await;
    pin(&cluster, 1, 1, Duration::ZERO).await;
    // Priorities also count while a node is lost.
    wait_led_by(&cluster, 1, 2).await;
    // A node that stops hands over even to the lowest priority.
    let group = cluster.store(2).group(GroupId(1)).unwrap();
    cluster.disable_balancing().await;
    group.hand_over(WAIT_TIMEOUT).await;
    assert_eq!(cluster.leader(1).await, 1);
    cluster.put(1, 1, "a", "1").await.unwrap();
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_that_stops_asks_the_highest_priority_first() {
    let cluster = Cluster::start(3, Options::no_elections().with_priorities(&[1, 0, 1])).await;
    cluster.disable_balancing().await;
    for group in 1..=8 {
        cluster.bootstrap(group, &[1, 2, 3]).await;
    }
    for group in 1..=8 {
        assert_eq!(cluster.leader(group).await, 1);
        cluster.wait_equal(group, &[1, 2, 3]).await;
        let replica = cluster.store(1).group(GroupId(group)).unwrap();
        eventually("n3 comes first", || async { replica.successors() == [NodeId(3), NodeId(2)] }).await;
    }
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_pinned_leader_stays_until_its_pin_ends() {
    let cluster = Cluster::start(3, Options::no_elections().with_priorities(&[2, 1, 1])).await;
    for group in 1..=3 {
        cluster.bootstrap(group, &[1, 2, 3]).await;
    }
    // On a slow machine, the balancer of these tests can be faster than a pin. Then the pins are repeated.
    eventually("the pinned leaders stay", || async {
        pin(&cluster, 1, 2, HOUR).await;
        pin(&cluster, 2, 2, HOUR).await;
        // The balancer takes the groups in their order, so it has passed over the others when this one is back.
        pin(&cluster, 3, 2, Duration::from_millis(500)).await;
        wait_led_by(&cluster, 3, 1).await;
        [cluster.leader(1).await, cluster.leader(2).await] == [2, 2]
    })
    .await;
    assert!(cluster.status(2, 1).pinned_ms > 0);

    pin(&cluster, 1, 2, Duration::ZERO).await;
    wait_led_by(&cluster, 1, 1).await;
    // A pin does not keep a group on a node that stops, and ends with the term.
    cluster.store(2).group(GroupId(2)).unwrap().hand_over(WAIT_TIMEOUT).await;
    wait_led_by(&cluster, 2, 1).await;
    assert_eq!([1, 2].map(|node| cluster.status(node, 2).pinned_ms), [0, 0]);
    cluster.stop().await;
}
