//! Leader balancing. Moves leaders a few at a time: to the voters with the highest priority, and among equals to those
//! that lead fewer groups.
//!
//! If an operator manages the cluster, it balances the leaders instead.

use crate::group::Group;
use crate::group::leader::candidacy::Candidacy;
use crate::store::{Inner, Store};
use dtkv_contract::leaders::PRIORITY_DEFAULT;
use dtkv_node_base::clock;
use dtkv_node_base::failure::Failure;
use dtkv_node_base::ids::{GroupId, NodeId};
use dtkv_node_base::peer_v1 as pb;
use dtkv_node_base::supervisor::Task;
use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::sync::Weak;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

/// How often a node compares itself with the others.
const EVERY: Duration = Duration::from_secs(1);
/// A node gets leaders only after it has accepted them for this many roll calls. A group keeps a new leader for as
/// long.
const CALM_ROLL_CALLS: u32 = 30;
/// Timeout of one transfer.
const TRANSFER_TIMEOUT: Duration = Duration::from_secs(2);
/// A node that was offered a group and did not take it gets none for this long, because such an offer stops writes.
const PAUSE_AFTER_OFFER: Duration = Duration::from_secs(60);
/// Groups that go to nodes with a higher priority in one round, besides a fiftieth of all that this node leads.
const PREFERRED_AT_ONCE: u32 = 4;

/// How many groups a node that leads `own` hands to one that leads `other` now. A small difference is tolerated as
/// hysteresis, and a large one is evened out within a minute or so.
fn surplus(own: u32, other: u32) -> u32 {
    let difference = own.saturating_sub(other);
    if difference <= 1 + own / 20 { 0 } else { (difference / 2).min(1 + own / 50) }
}

/// The nodes that get a group of this node, the best first: a higher priority, or the same and fewer groups.
fn better(takers: &[(NodeId, Candidacy)], priority: u32, leads: u32, evens_out: bool) -> Vec<NodeId> {
    let is_better = |other: &Candidacy| {
        other.priority > priority
            || (evens_out && other.priority == priority && surplus(leads, other.leads) > 0)
    };
    let mut better: Vec<_> = takers.iter().filter(|(_, other)| is_better(other)).collect();
    better.sort_by_key(|(node, other)| (Reverse(other.priority), other.leads, *node));
    better.into_iter().map(|(node, _)| *node).collect()
}

/// The nodes and replicas that are in a cooldown and get no leaders, and until when.
#[derive(Default)]
struct Paused {
    nodes: BTreeMap<NodeId, Instant>,
    /// Replicas that cannot lead. Their nodes still get other groups.
    replicas: BTreeMap<(GroupId, NodeId), Instant>,
}

/// Hands over leaders until the store is dropped.
pub(super) async fn run(store: Weak<Inner>, task: Task) {
    let mut calm_since = clock::now();
    let mut paused = Paused::default();
    loop {
        tokio::time::sleep(EVERY).await;
        let Some(inner) = store.upgrade() else { return };
        let store = Store(inner);
        let calm = store.0.options.roll_call.interval * CALM_ROLL_CALLS;
        if store.0.peers.is_any_lost() || !store.takes_leaders() {
            calm_since = clock::now();
        }
        paused.nodes.retain(|_, until| *until > clock::now());
        paused.replicas.retain(|_, until| *until > clock::now());
        if store.0.identity.read().operator_epoch == 0 {
            // Numbers are evened out only while all nodes are there; priorities also count while one is lost.
            store.balance(calm, calm_since.elapsed() >= calm, &mut paused).await;
        }
        task.succeeded();
    }
}

impl Store {
    /// Whether this node accepts more leaderships.
    pub(super) fn takes_leaders(&self) -> bool {
        let is_rolled_back = self.may_have_lost_replicas() && self.groups().iter().any(Group::is_rolled_back);
        !self.0.is_stopping.load(Ordering::Relaxed)
            && !self.is_evicting_leaders()
            && !self.0.identity.read().draining
            && !self.0.transport.is_receiving_snapshots()
            && !is_rolled_back
            && !self.has_resigned_recently()
    }

    /// The candidacy for roll calls: a flag for earlier releases, and the full report. The flag is stricter. Earlier
    /// releases know no priorities, and would keep returning the groups of a node with a low one. They would also keep
    /// offering leadership to a damaged replica.
    pub(super) fn candidacy(&self) -> (bool, pb::Candidacy) {
        let takes_leaders = self.takes_leaders();
        let priority = self.0.options.leader_priority;
        let lost = self.0.peers.watched().into_iter().filter(|node| self.0.peers.is_lost(*node));
        let candidacy = pb::Candidacy { takes_leaders, priority, lost: lost.map(|node| node.0).collect() };
        (takes_leaders && priority >= PRIORITY_DEFAULT && !self.roles().is_any_damaged, candidacy)
    }

    /// Runs one round of balancing.
    async fn balance(&self, calm: Duration, evens_out: bool, paused: &mut Paused) {
        let mut takers = self.0.peers.takers(calm);
        let peers = &self.0.peers;
        // A slow node would resign, unless the others are no better.
        let are_all_slow = peers.reached().into_iter().all(|node| peers.is_slow(node));
        takers.retain(|(node, _)| are_all_slow || !peers.is_slow(*node));
        // A node that cannot reach a peer which this node reaches would be the worse leader.
        takers.retain(|(node, other)| {
            !paused.nodes.contains_key(node) && other.lost.iter().all(|lost| self.0.peers.is_lost(*lost))
        });
        let priority = self.0.options.leader_priority;
        let mut leads = self.roles().led_count();
        let most = takers.iter().map(|(_, other)| match other.priority.cmp(&priority) {
            std::cmp::Ordering::Greater => PREFERRED_AT_ONCE + leads / 50,
            std::cmp::Ordering::Equal if evens_out => surplus(leads, other.leads),
            _ => 0,
        });
        let mut left = most.max().unwrap_or(0).min(leads);
        if left == 0 {
            return;
        }
        let may_move =
            |group: &Group| group.is_leader() && group.led_for() >= calm && group.pinned_for().is_zero();
        let mut movable: Vec<Group> = self.groups().into_iter().filter(may_move).collect();
        // Shards go last, so that the leaders of a keyspace stay as even as they were placed.
        movable.sort_by_cached_key(|group| group.shard().is_some());
        for group in movable {
            let successors = group.successors();
            let fits = |node: &NodeId| {
                successors.contains(node)
                    && !group.is_far_behind(*node)
                    && !paused.replicas.contains_key(&(group.id(), *node))
            };
            let Some(to) = better(&takers, priority, leads, evens_out).into_iter().find(fits) else {
                continue;
            };
            if group.is_damaged_on(to).await {
                paused.replicas.insert((group.id(), to), clock::now() + calm);
                continue;
            }
            match self.hand_to(&group, to).await {
                Ok(()) => {
                    leads = leads.saturating_sub(1);
                    takers.iter_mut().filter(|(node, _)| *node == to).for_each(|(_, other)| other.leads += 1);
                }
                Err(failure) if failure.outcome_unknown => {
                    tracing::info!(group = %group.id(), %to, %failure, "cannot even out leaders now");
                    paused.nodes.insert(to, clock::now() + PAUSE_AFTER_OFFER);
                    return;
                }
                // Nothing was offered. The node has its next chance once it has had time to catch up.
                Err(_) => {
                    paused.nodes.insert(to, clock::now() + calm);
                    return;
                }
            }
            left -= 1;
            if left == 0 {
                return;
            }
        }
    }

    async fn hand_to(&self, group: &Group, to: NodeId) -> Result<(), Failure> {
        self.0.transport.probe(to, TRANSFER_TIMEOUT).await?;
        group.transfer_unless_pinned(to, TRANSFER_TIMEOUT).await
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn priority_comes_before_numbers() {
        let taker = |node, priority, leads| {
            let candidacy = Some(pb::Candidacy { takes_leaders: true, priority, lost: Vec::new() });
            let roll = pb::RollCall { leads, candidacy, ..Default::default() };
            (NodeId(node), Candidacy::after(None, &roll, clock::now(), EVERY))
        };
        let takers = [
            taker(1, 0, 0),
            taker(2, 1, 0),
            taker(3, 1, 9),
            taker(4, 2, 90),
            taker(5, 2, 80),
            taker(6, 3, 99),
        ];
        assert_eq!(better(&takers, 1, 10, true), [6, 5, 4, 2].map(NodeId));
        assert_eq!(better(&takers, 1, 10, false), [6, 5, 4].map(NodeId));
        assert!(better(&takers, 3, 100, true).is_empty());
    }

    #[test]
    fn leaders_are_evened_out_and_then_stay() {
        for start in [[60, 0, 0], [0, 60, 1], [3, 0, 0], [1_000, 10, 500], [20, 20, 20]] {
            let mut nodes = start;
            let mut rounds = 0;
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
            let most = nodes.iter().max().copied();
            let least = nodes.iter().min().copied();
            let apart = most.zip(least).map(|(most, least)| most - least);
            assert!(apart.is_some_and(|apart| apart <= 1 + nodes[0] / 15), "{start:?} became {nodes:?}");
            assert!(rounds <= 100, "{start:?} took {rounds} rounds");
        }
    }
}
