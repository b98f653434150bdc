//! The invariants of nodes. `messages` and `waste` check everything that nodes send each other, and `members` checks
//! each change of voters. The other modules inspect the nodes' states once a second. The answers that clients get are
//! checked in `clients`.

mod allowances;
mod bounds;
mod clones;
mod members;
mod messages;
mod progress;
mod replicas;
mod shares;
mod waste;

pub(crate) use messages::tap;
pub(crate) use replicas::Replicas;
pub(crate) use waste::check as check_waste;

use crate::cluster::{Cluster, Machine, Parts};
use crate::time::Ms;

/// How often the states are checked.
pub(crate) const INTERVAL: Ms = 1_000;

#[derive(Default)]
pub(crate) struct Checks {
    pub replicas: Replicas,
    pub progress: progress::Progress,
    bounds: bounds::Bounds,
    clones: clones::Clones,
    members: members::Members,
    allowances: allowances::Allowances,
}

impl Checks {
    /// Runs the periodic checks.
    pub fn observe(&mut self, cluster: &Cluster) {
        self.replicas.observe(cluster);
        let may_be_full = |(_, machine): (_, &Machine)| {
            let is_full = |(_, store, ..): &Parts| {
                let identity = store.identity();
                identity.memory_low || identity.disk_low || store.check_space().is_err()
            };
            machine.inspect(is_full).unwrap_or(machine.is_up())
        };
        cluster.records.may_grow.set(!cluster.nodes().any(may_be_full));
        self.allowances.observe(cluster, &self.replicas);
        self.progress.check(cluster, &self.replicas, &self.allowances);
        self.bounds.check(cluster, &self.replicas);
        self.clones.check(cluster, &self.allowances);
    }

    /// To be called before each tick, and before its faults.
    pub fn check_members(&mut self, cluster: &Cluster) {
        self.members.check(cluster, &self.replicas);
    }

    /// The extra time that slow links and disks add to the timeout of a wait that began at `since`.
    pub fn allowance(&self, since: Ms) -> Ms {
        self.allowances.allowance(since)
    }

    /// Why the cluster has not converged yet, if it has not. Called after all faults and calls have ended.
    pub fn why_not_converged(&mut self, cluster: &Cluster) -> Option<String> {
        self.replicas
            .why_not_converged(cluster)
            .or_else(|| bounds::why_not_converged(cluster, &self.replicas))
    }
}
