//! The rules for nodes. `messages` checks everything that they send each other; the others look at their states once a
//! second. The answers that clients get are checked in `clients`.

mod bounds;
mod messages;
mod progress;
mod replicas;

pub(crate) use messages::tap;
pub(crate) use replicas::Replicas;

use crate::cluster::{Cluster, Machine, Parts};
use crate::time::Ms;

/// How often the states are checked.
pub(crate) const INTERVAL: Ms = 1_000;

#[derive(Default)]
pub(crate) struct Checks {
    pub replicas: Replicas,
    pub progress: progress::Progress,
    bounds: bounds::Bounds,
}

impl Checks {
    pub fn look(&mut self, cluster: &Cluster) {
        self.replicas.look(cluster);
        let may_be_full = |(_, machine): (_, &Machine)| {
            let is_full =
                |(_, store, ..): &Parts| store.identity().memory_low || store.check_space().is_err();
            machine.inspect(is_full).unwrap_or(machine.is_up())
        };
        cluster.records.may_grow.set(!cluster.nodes().any(may_be_full));
        self.progress.check(cluster, &self.replicas);
        self.bounds.check(cluster, &self.replicas);
    }

    /// After all faults and calls: why the cluster has not settled yet.
    pub fn unsettled(&mut self, cluster: &Cluster) -> Option<String> {
        self.replicas.unsettled(cluster).or_else(|| bounds::unsettled(cluster, &self.replicas))
    }
}
