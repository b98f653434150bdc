//! Evens out leaders: a node that leads more groups than another one hands some of them over, a few at a time.
//!
//! Where an operator manages the cluster, it does this itself, and the nodes leave it alone.

use crate::group::Group;
use crate::store::{Inner, Store};
use dtkv_node_base::clock;
use dtkv_node_base::ids::NodeId;
use std::sync::Weak;
use std::sync::atomic::Ordering;
use std::time::Duration;

/// How often a node compares itself with the others.
const EVERY: Duration = Duration::from_secs(1);
/// A node compares itself only when all nodes have answered this many roll calls. A group keeps its leader for as
/// long.
const CALM_ROLL_CALLS: u32 = 30;
/// Timeout of one transfer.
const TRANSFER_TIMEOUT: Duration = Duration::from_secs(2);

/// How many groups a node that leads `own` hands to one that leads `other` now. A small difference stays as it is, so
/// that no group moves back and forth, and a large one is evened out within a minute or so.
fn surplus(own: u32, other: u32) -> u32 {
    let difference = own.saturating_sub(other);
    if difference <= 1 + own / 20 { 0 } else { (difference / 2).min(1 + own / 50) }
}

/// Hands over leaders until the store is dropped.
pub(super) async fn run(store: Weak<Inner>) {
    let mut calm_since = clock::now();
    loop {
        tokio::time::sleep(EVERY).await;
        let Some(inner) = store.upgrade() else { return };
        let store = Store(inner);
        let calm = store.0.options.roll_call.interval * CALM_ROLL_CALLS;
        if store.0.peers.is_any_lost() || !store.takes_leaders() {
            calm_since = clock::now();
        } else if calm_since.elapsed() >= calm && store.0.identity.read().operator_epoch == 0 {
            store.hand_surplus_over(calm).await;
        }
    }
}

impl Store {
    /// Whether this node leads more groups if others ask it to.
    pub(super) fn takes_leaders(&self) -> bool {
        let has_gone_back = self.may_have_lost_replicas() && self.groups().iter().any(Group::has_gone_back);
        !self.0.is_stopping.load(Ordering::Relaxed)
            && !self.is_evicting_leaders()
            && !self.0.identity.read().draining
            && !has_gone_back
    }

    async fn hand_surplus_over(&self, rest: Duration) {
        let mut takers = self.0.peers.takers();
        takers.sort_unstable();
        let own = self.roles().led_count();
        let Some((count, to)) = takers.into_iter().find(|(leads, _)| surplus(own, *leads) > 0) else {
            return;
        };
        let led: Vec<Group> = self.groups().into_iter().filter(Group::is_leader).collect();
        let movable = led.iter().filter(|group| group.led_for() >= rest && group.successors().contains(&to));
        for group in movable.take(surplus(own, count) as usize) {
            if let Err(failure) = self.hand_to(group, to).await {
                tracing::info!(group = %group.id(), %to, %failure, "cannot even out leaders now");
                return;
            }
        }
    }

    async fn hand_to(&self, group: &Group, to: NodeId) -> Result<(), dtkv_node_base::failure::Failure> {
        self.0.transport.probe(to, TRANSFER_TIMEOUT).await?;
        group.transfer_leader(Some(to), TRANSFER_TIMEOUT).await.map(drop)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn leaders_are_evened_out_and_then_stay() {
        for start in [[60, 0, 0], [0, 60, 1], [3, 0, 0], [1_000, 10, 500], [20, 20, 20]] {
            let (mut nodes, mut rounds) = (start, 0);
            loop {
                let most = (0..3).max_by_key(|node| nodes[*node]).unwrap_or_default();
                let least = (0..3).min_by_key(|node| nodes[*node]).unwrap_or_default();
                let moved = surplus(nodes[most], nodes[least]);
                if moved == 0 {
                    break;
                }
                nodes[most] -= moved;
                nodes[least] += moved;
                rounds += 1;
            }
            let (most, least) = (nodes.iter().max().copied(), nodes.iter().min().copied());
            let apart = most.zip(least).map(|(most, least)| most - least);
            assert!(apart.is_some_and(|apart| apart <= 1 + nodes[0] / 15), "{start:?} became {nodes:?}");
            assert!(rounds <= 100, "{start:?} took {rounds} rounds");
        }
    }
}
