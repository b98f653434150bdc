//! The cluster and the faults of the addition `rebalancing`.

use super::setup::{lasting_keyspace, listen_on};
use super::{FAULTS_BEGIN, FAULTS_FREEZE, Fault, Kind, Setup, pick};
use crate::time::Ms;
use crate::trace::conditions;
use dtkv_node_base::config::ByteSize;
use rand::RngExt;
use rand::rngs::SmallRng;

/// These nodes are large, and begin with the heavy group.
const LARGE_NODES: [u64; 3] = [1, 2, 3];
const LARGE_KIB: [usize; 2] = [4_000, 5_000];
/// The heavy group never fits on the first size, and on the others only beside few replicas.
const SMALL_KIB: [usize; 4] = [1_500, 1_500, 2_200, 3_000];
const BALLAST_KEYS_MAX: usize = 80;

/// Gives the cluster more nodes than replicas, with little memory and in zones.
pub(super) fn change_setup(setup: &mut Setup, rng: &mut SmallRng) {
    let nodes: usize = pick(rng, &[5, 5, 6]);
    let zones: usize = pick(rng, &[2, 3, 3, 3]);
    setup.configs = setup.configs.iter().cycle().take(nodes).cloned().collect();
    for (node, config) in (1_usize..).zip(&mut setup.configs) {
        let kib = match node {
            _ if node <= LARGE_NODES.len() => pick(rng, &LARGE_KIB),
            _ if node == nodes => SMALL_KIB[0],
            _ => pick(rng, &SMALL_KIB),
        };
        config.node.id = Some(node as u64);
        config.node.zone = Some(format!("zone-{}", node % zones));
        config.node.memory_bytes = Some(ByteSize(kib << 10));
        listen_on(config, node);
    }
    // With three zones, one of them has a majority of the second group.
    setup.layout = vec![LARGE_NODES.to_vec(), vec![1, 2, 4]];
    setup.keyspace = Some(lasting_keyspace(2));
    setup.ballast_keys = setup.ballast_keys.min(BALLAST_KEYS_MAX);
    setup.has_small_node = true;
    setup.has_few_voters = rng.random_bool(0.25);
    // Turn off the workloads that choose members themselves, destroy groups, or need a node that never answers.
    setup.has_disasters = false;
    setup.has_transient_keyspace = false;
    setup.holds_format = false;
}

/// Leaves all changes of members to the rebalancer, and gives it work.
pub(super) fn change_faults(faults: &mut Vec<Fault>, rng: &mut SmallRng) {
    for fault in faults.iter_mut() {
        fault.kind = match fault.kind {
            Kind::ChangeMembers => Kind::DrainReplicas,
            Kind::RecreateGroup => Kind::RequestReplicas,
            kind => kind,
        };
    }
    let mut begins = FAULTS_BEGIN + rng.random_range(10_000..20_000);
    while begins < FAULTS_FREEZE {
        let kind = pick(rng, &[Kind::DrainReplicas, Kind::DrainReplicas, Kind::RequestReplicas]);
        let lasts = rng.random_range(10_000..40_000);
        faults.push(Fault { number: 0, kind, begins, lasts, awaits: None, seed: rng.random() });
        if rng.random() {
            faults.push(fault_for_learner(begins, rng));
        }
        begins += rng.random_range(15_000..40_000);
    }
}

/// A fault for a node that has just got a learner. If it lowers the node's memory, the plan for that learner becomes
/// wrong.
fn fault_for_learner(begins: Ms, rng: &mut SmallRng) -> Fault {
    let (kind, lasts) = if rng.random_bool(0.6) {
        // Longer than a driver waits for an unloaded learner.
        (Kind::LessMemory, rng.random_range(20_000..30_000))
    } else {
        let kinds = [Kind::PowerLoss, Kind::Pause, Kind::Partition, Kind::StalledDisk];
        (pick(rng, &kinds), rng.random_range(1_000..20_000))
    };
    Fault { number: 0, kind, begins, lasts, awaits: Some(conditions::LEARNER_CREATED), seed: rng.random() }
}

#[cfg(test)]
mod tests {
    use crate::plan::{Addition, Kind, Plan};

    #[test]
    fn only_the_rebalancer_changes_members() {
        for seed in 0..200 {
            let additions = [Addition::Splits, Addition::Drift, Addition::Rebalancing];
            let Plan { setup, faults } = Plan::new(seed, None, &additions);
            let has = |kind| faults.iter().any(|fault| fault.kind == kind);
            assert!(!has(Kind::ChangeMembers) && !has(Kind::RecreateGroup), "seed {seed}");
            assert!(!setup.has_disasters && !setup.has_transient_keyspace, "seed {seed}");
            assert_eq!(setup.drifts.len(), setup.configs.len());
        }
    }

    #[test]
    fn no_disk_loses_data_where_a_group_may_have_few_voters() {
        for seed in 0..200 {
            let Plan { setup, faults } = Plan::new(seed, None, &[Addition::Rebalancing]);
            let loses_data = faults.iter().any(|it| matches!(it.kind, Kind::OlderCopy | Kind::DamagedRecord));
            assert!(!(setup.has_few_voters && loses_data), "seed {seed}");
        }
    }
}
