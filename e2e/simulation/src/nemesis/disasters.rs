//! The faults that backups, restores and revivals need: nodes that are lost, and crashes in steps that take milliseconds.

use crate::cluster::Cluster;
use crate::plan::log_uniform;
use crate::time::{self, Ms};
use crate::trace::{self, ProcessId, reach};

/// The fault number under which lost nodes are kept down.
const HOLD: usize = usize::MAX;
const STEPS: [&str; 3] = [reach::BACKUP_BEGUN, reach::SEED_BEGUN, reach::SEED_CHECKED];

#[derive(Default)]
pub(super) struct Disasters {
    crashes: Vec<(Ms, ProcessId)>,
}

impl Disasters {
    pub fn act(&mut self, cluster: &mut Cluster, moments: &[(&str, ProcessId)]) {
        let struck = moments.iter().filter(|(moment, _)| STEPS.contains(moment) && rand::random_bool(0.25));
        self.crashes.extend(
            struck.map(|(_, node)| (time::tick() + log_uniform(&mut rand::rng(), 1, 500) - 1, *node)),
        );
        for (_, node) in self.crashes.extract_if(.., |(at, _)| *at <= time::tick()) {
            trace::event(&format!("n{node} crashes"));
            cluster.kill(node);
        }
        for node in cluster.records.setup.nodes() {
            let is_lost = cluster.records.admin.borrow().lost.contains(&(node as u64));
            match (is_lost, cluster.machine(node).down_faults.contains(&HOLD)) {
                (true, false) => {
                    cluster.kill(node);
                    cluster.machine(node).down_faults.push(HOLD);
                }
                (false, true) => cluster.repair(node, |fault| fault == HOLD),
                _ => {}
            }
        }
    }
}
