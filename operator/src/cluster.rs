//! The controller of `DtKvCluster`: reads Kubernetes and the store for the decisions, and carries them out.

pub mod apply;
pub mod ask;
pub mod build;
pub mod convert;
pub mod execute;
pub mod external;
pub mod hindrance;
pub mod identity;
pub mod objects;
pub mod observe;
pub mod purpose;
pub mod reconcile;
pub mod refusals;
pub mod requests;
pub mod security;
pub mod specification;
pub mod status;
pub mod stuck;
pub mod template;
pub mod trouble;
pub mod validate;

#[cfg(test)]
pub(crate) mod tests {
    use crate::observed::{Cluster, Identity};
    use crate::policy::{Policy, RebalancePolicy, RecoveryPolicy, UpgradePolicy, ZoneRule};
    use std::collections::{BTreeMap, BTreeSet};

    /// A cluster without any objects.
    pub fn empty_cluster() -> Cluster {
        Cluster {
            name: "orders".to_owned(),
            policy: Policy {
                nodes: 3,
                groups: 16,
                replicas: 3,
                volume_bytes: 10 << 30,
                delete_scaled_volumes: false,
                zones: ZoneRule::Preferred,
                rebalance: RebalancePolicy::default(),
                upgrade: UpgradePolicy::default(),
                recovery: RecoveryPolicy::default(),
                paused: false,
                revision: "r".to_owned(),
            },
            deleting: false,
            identity: Identity::default(),
            epoch: 0,
            nodes: BTreeMap::new(),
            groups: BTreeMap::new(),
            zones: BTreeSet::new(),
            ground: Default::default(),
            rebalances: BTreeMap::new(),
            memory: crate::memory::Memory::default(),
            now: 1,
        }
    }

    /// Seconds since the Unix epoch.
    pub fn at(second: i64) -> jiff::Timestamp {
        jiff::Timestamp::from_second(second).expect("in range")
    }
}
