//! Rendezvous hashing: the order in which the watches of a group prefer its replicas. Pure.

use crate::channel::Address;
use std::hash::{BuildHasher, RandomState};

/// A random order that does not depend on which replicas exist. It thus spreads the watches of many clients and groups
/// evenly, and a replica that comes or goes affects only its own share.
pub(super) struct Order {
    hash: RandomState,
    /// The node that led when the order was made. It comes last, to keep it free for writes, and stays there: watches
    /// do not move when leadership does.
    last: Option<Address>,
}

/// Position in the order; the lowest comes first.
pub(super) type Rank = (bool, u64);

impl Order {
    /// Creates an order for replicas, each with whether it leads.
    pub fn new(replicas: &[(Address, bool)]) -> Order {
        let leader = replicas.iter().find(|(_, leads)| *leads);
        Order { hash: RandomState::new(), last: leader.map(|(address, _)| address.clone()) }
    }

    pub fn rank(&self, address: &Address) -> Rank {
        (self.last.as_ref() == Some(address), self.hash.hash_one(address))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::BTreeMap;

    fn replicas(ids: &[u32]) -> Vec<(Address, bool)> {
        ids.iter().map(|id| (format!("10.0.0.{id}:9332").into(), false)).collect()
    }

    fn first(order: &Order, replicas: &[(Address, bool)]) -> Address {
        replicas.iter().map(|(address, _)| address.clone()).min_by_key(|address| order.rank(address)).unwrap()
    }

    fn shares(orders: &[Order], replicas: &[(Address, bool)]) -> BTreeMap<Address, usize> {
        let mut shares = BTreeMap::new();
        orders.iter().for_each(|order| *shares.entry(first(order, replicas)).or_default() += 1);
        shares
    }

    #[test]
    fn every_replica_gets_its_share_whoever_was_there_first() {
        let few = replicas(&[1, 2]);
        let orders: Vec<Order> = (0..3000).map(|_| Order::new(&few)).collect();
        for ids in [&[1, 2][..], &[1, 2, 3], &[2, 3, 4, 5]] {
            let fair = orders.len() / ids.len();
            let shares = shares(&orders, &replicas(ids));
            assert_eq!(shares.len(), ids.len());
            // More than five standard deviations.
            assert!(shares.values().all(|share| share.abs_diff(fair) < 150), "{shares:?}");
        }
    }

    #[test]
    fn only_the_share_of_a_new_replica_moves() {
        let few = replicas(&[1, 2]);
        let more = replicas(&[1, 2, 3]);
        for order in (0..100).map(|_| Order::new(&few)) {
            let before = first(&order, &few);
            let after = first(&order, &more);
            assert!(after == before || after == more[2].0);
        }
    }

    #[test]
    fn the_leader_comes_last() {
        let mut all = replicas(&[1, 2, 3]);
        all[1].1 = true;
        assert!((0..100).all(|_| first(&Order::new(&all), &all) != all[1].0));
        assert_eq!(first(&Order::new(&all), &all[1..2]), all[1].0, "but it is better than none");
    }
}
