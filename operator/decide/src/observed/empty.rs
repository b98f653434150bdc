//! The observation that tests of this crate and of the operator start from.

use super::{Cluster, Identity};
use crate::policy::{Policy, RebalancePolicy, RecoveryPolicy, UpgradePolicy, ZoneRule};
use std::collections::{BTreeMap, BTreeSet};

impl Cluster {
    /// A cluster named `orders` without any objects, for tests.
    pub fn empty() -> Cluster {
        Cluster {
            name: "orders".to_owned(),
            policy: Policy {
                nodes: 3,
                groups: 16,
                replicas: 3,
                volume_bytes: 10 << 30,
                memory_limit: None,
                delete_scaled_volumes: false,
                zones: ZoneRule::Preferred,
                allowed_zones: BTreeSet::new(),
                rebalance: RebalancePolicy::default(),
                priorities: Default::default(),
                upgrade: UpgradePolicy::default(),
                recovery: RecoveryPolicy::default(),
                paused: false,
                grace_limit: None,
                max_nodes: None,
                machine_wait: 900,
                splits: Default::default(),
                revision: "r".to_owned(),
            },
            generation: 1,
            obstacles: Default::default(),
            deleting: false,
            identity: Identity::default(),
            epoch: 0,
            nodes: BTreeMap::new(),
            groups: BTreeMap::new(),
            zones: BTreeSet::new(),
            scheduling: Default::default(),
            rebalances: BTreeMap::new(),
            recoveries: BTreeMap::new(),
            restore: None,
            catalog: Default::default(),
            keyspaces: BTreeMap::new(),
            rate_limits: BTreeMap::new(),
            memory: crate::memory::Memory::default(),
            now: 1,
        }
    }
}
