//! Starts clones, nodes on copied disks, beside their originals.
//!
//! A clone whose original is down or cut off looks like a node that has moved, and rightly takes over its identity. So
//! clones start only while there is no fault, and are removed if a fault begins before they are fenced. After that, any
//! fault may strike.

use crate::cluster::{Cluster, Machine};
use crate::machine::network::{self, ProcessSet};
use crate::plan::{Fault, log_uniform, pick};
use crate::time::{self, Ms};
use crate::trace::{self, CLONES, ProcessId, conditions};
use rand::rngs::SmallRng;
use rand::seq::SliceRandom;
use rand::{RngExt, SeedableRng};

/// Nodes have replaced their connections this long after a fault.
const SOUND_BEFORE: Ms = 3_000;

#[derive(Default)]
pub(super) struct Clones {
    /// When a node, a disk or a link last had a fault.
    troubled_at: Ms,
    /// The originals that restart in the tick in which their clones start.
    starting_together: ProcessSet,
    /// The restart of the originals that is still to come.
    restart: Option<Restart>,
}

struct Restart {
    fault: usize,
    nodes: ProcessSet,
    /// When to kill the originals; `None` once they are down.
    down_at: Option<Ms>,
    up_at: Ms,
}

fn is_troubled(cluster: &Cluster) -> bool {
    let is_sound = |machine: &Machine| machine.is_up() && machine.is_running() && !machine.disk.has(|_| true);
    network::with(|network| !network.rules.active.is_empty()) || !cluster.nodes().all(|(_, it)| is_sound(it))
}

impl Clones {
    pub fn may_start(&self, cluster: &Cluster) -> bool {
        time::tick() >= self.troubled_at + SOUND_BEFORE
            && !is_troubled(cluster)
            && cluster.clones().next().is_none()
    }

    /// Clones this node, and sometimes others. Returns a description of the fault.
    pub fn start(&mut self, cluster: &mut Cluster, node: ProcessId, fault: &Fault) -> Option<String> {
        if !self.may_start(cluster) {
            return None;
        }
        let mut rng = SmallRng::seed_from_u64(!fault.seed);
        let mut nodes = Vec::from_iter(cluster.records.setup.nodes());
        nodes.shuffle(&mut rng);
        nodes.sort_by_key(|other| *other != node);
        nodes.truncate(pick(&mut rng, &[1, 1, 2, CLONES.len()]));
        for &original in &nodes {
            let clone = cluster.add_clone(original, fault.number)?;
            trace::event(&format!("{} is a clone of n{original}", trace::name(clone)));
        }
        let originals: ProcessSet = nodes.iter().copied().collect();
        nodes.truncate(rng.random_range(1..=nodes.len()));
        let down_at = time::tick() + rng.random_range(3_000..12_000);
        let up_at = down_at + log_uniform(&mut rng, 500, 30_000);
        let nodes = nodes.into_iter().collect();
        self.restart = Some(Restart { fault: fault.number, nodes, down_at: Some(down_at), up_at });
        let starts_together = rng.random_ratio(1, 3);
        let how = if starts_together { "copied while they restart" } else { "copied" };
        self.starting_together = if starts_together { originals } else { ProcessSet::default() };
        Some(format!("the disks of {originals} are {how}, and run for {}", time::show(fault.lasts)))
    }

    /// To be called before each tick, after all other faults have struck.
    pub fn act(&mut self, cluster: &mut Cluster) {
        self.restart_if_due(cluster);
        let starting_together = std::mem::take(&mut self.starting_together);
        if !is_troubled(cluster) {
            return starting_together.iter().for_each(|node| cluster.kill(node));
        }
        self.troubled_at = time::tick();
        let undecided = cluster.clones().filter(|(.., machine)| !machine.is_fenced()).map(|(id, ..)| id);
        for clone in Vec::from_iter(undecided) {
            trace::event(&format!(
                "{} is removed, as a fault has come before its refusal",
                trace::name(clone)
            ));
            cluster.remove_clone(clone);
        }
    }

    fn restart_if_due(&mut self, cluster: &mut Cluster) {
        self.restart.take_if(|restart| restart.down_at.is_some() && cluster.clones().next().is_none());
        let (now, Some(restart)) = (time::tick(), &mut self.restart) else { return };
        let are_refused = || cluster.clones().all(|(.., machine)| machine.is_fenced());
        if restart.down_at.take_if(|at| *at <= now && are_refused()).is_some() {
            trace::event(&format!("{} killed beside the clones", restart.nodes));
            trace::count(conditions::ORIGINAL_RESTARTED);
            for node in restart.nodes.iter() {
                cluster.kill(node);
                cluster.machine(node).down_faults.push(restart.fault);
            }
        }
        if let Some(restart) = self.restart.take_if(|it| it.down_at.is_none() && it.up_at <= now) {
            trace::event(&format!("{} may start again", restart.nodes));
            restart.nodes.iter().for_each(|node| cluster.repair(node, |fault| fault == restart.fault));
        }
    }
}
