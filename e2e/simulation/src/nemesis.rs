//! Begins and ends the faults of a plan.

mod disasters;
mod links;
mod older_copy;
mod strike;

use crate::checks::Replicas;
use crate::clients::probes;
use crate::cluster::Cluster;
use crate::machine::network::{self, ProcessSet};
use crate::plan::{FAULTS_END, FAULTS_FREEZE, Fault, Kind, pick_group};
use crate::time::{self, Ms};
use crate::trace::{self, ADMIN, NODES_MAX, ProcessId};
use older_copy::OlderCopy;
use rand::SeedableRng;
use rand::rngs::SmallRng;
use rand::seq::SliceRandom;
use std::collections::VecDeque;

/// A fault waits this long for its moment, and then begins without it.
const WAIT_MAX: Ms = 20_000;
/// A probe follows each fault that lasts longer.
const PROBED_FROM: Ms = 10_000;

pub(crate) struct Nemesis {
    planned: VecDeque<Fault>,
    /// Faults that are about to begin, each with the node that has had its moment.
    due: Vec<(Fault, Option<ProcessId>)>,
    /// The end and number of each active fault.
    active: Vec<(Ms, usize)>,
    older_copy: OlderCopy,
    disasters: disasters::Disasters,
    last_struck: Option<ProcessId>,
    /// What has been done.
    pub done: Vec<String>,
}

impl Nemesis {
    pub fn new(faults: Vec<Fault>) -> Nemesis {
        let older_copy = OlderCopy::default();
        Nemesis {
            planned: faults.into(),
            due: Vec::new(),
            active: Vec::new(),
            older_copy,
            disasters: Default::default(),
            last_struck: None,
            done: Vec::new(),
        }
    }

    /// To be called before each tick.
    pub fn act(&mut self, cluster: &mut Cluster, replicas: &Replicas) {
        let (now, moments) = (time::tick(), trace::with(|trace| std::mem::take(&mut trace.recent)));
        match now {
            ..FAULTS_FREEZE => {}
            FAULTS_FREEZE => return freeze(cluster, replicas, self.last_struck),
            FAULTS_END => return repair(cluster, "all faults end", |_| true),
            _ => return,
        }
        self.disasters.act(cluster, &moments);
        for (_, number) in self.active.extract_if(.., |(end, _)| *end <= now) {
            repair(cluster, &format!("fault {number} ends"), |fault| fault == number);
        }
        self.due.extend(self.planned.pop_front_if(|fault| fault.begins <= now).map(|fault| (fault, None)));
        for (fault, node) in &mut self.due {
            let is_awaited =
                |(moment, on): &&(&str, ProcessId)| fault.awaits == Some(moment) && *on <= NODES_MAX;
            if let Some((_, on)) = moments.iter().find(is_awaited) {
                let delay = [0, 0, 10, 30, 100, 500][fault.seed as usize % 6];
                (fault.awaits, fault.begins, *node) = (None, now + delay, Some(*on));
            }
        }
        let is_quiet = self.active.is_empty() && cluster.records.admin.borrow().busy == 0;
        let needs_quiet = self.older_copy.restore_if_due(cluster, replicas, is_quiet);
        let begins = |(fault, _): &mut (Fault, _)| fault.begins + fault.awaits.map_or(0, |_| WAIT_MAX) <= now;
        for (fault, node) in self.due.extract_if(.., begins).filter(|_| !needs_quiet) {
            let mut strike = strike::Strike::new(cluster, replicas, &fault, node);
            let (group, struck) = (strike.group, strike.node);
            // Not after every fault, which would keep groups from being parked.
            if fault.lasts > PROBED_FROM {
                let node = if rand::random() {
                    struck
                } else {
                    rand::random_range(1..=strike.cluster.records.setup.configs.len())
                };
                strike.cluster.administer(|admin| async move { probes::begin(&admin, group, node) });
            }
            let done = match fault.kind {
                Kind::OlderCopy => self.older_copy.take(strike.cluster, strike.node, fault.lasts),
                _ => strike.begin(),
            };
            if let Some(done) = done {
                trace::event(&format!("FAULT {}: {done}", fault.number));
                self.done.push(format!("{} at {}: {done}", fault.number, time::show(now)));
                self.last_struck = Some(struck);
                self.active.push((now + fault.lasts, fault.number));
            }
        }
    }
}

fn repair(cluster: &mut Cluster, what: &str, is_chosen: impl Fn(usize) -> bool) {
    trace::event(what);
    network::with(|network| network.rules.active.retain(|(fault, ..)| !is_chosen(*fault)));
    let machines: Vec<ProcessId> = cluster.machines.keys().copied().collect();
    machines.into_iter().for_each(|id| cluster.repair(id, &is_chosen));
}

/// Repairs a bare majority of one group, and the way to one of its nodes. All other faults stay, and if it can be left out,
/// those of the last node that was struck.
fn freeze(cluster: &mut Cluster, replicas: &Replicas, last_struck: Option<ProcessId>) {
    let mut rng = SmallRng::seed_from_u64(cluster.records.setup.seed);
    let group = pick_group(&mut rng, cluster.records.setup.groups());
    let mut majority = ProcessSet::default();
    for voters in replicas.electorates(group) {
        let mut voters: Vec<ProcessId> = voters.iter().collect();
        voters.shuffle(&mut rng);
        voters.sort_by_key(|node| (!majority.contains(*node), Some(*node) == last_struck));
        majority = majority.with(voters[..voters.len() / 2 + 1].iter().copied().collect());
    }
    trace::event(&format!("the faults stay, except for {majority}, a majority of g{group}"));
    majority.iter().for_each(|node| cluster.repair(node, |_| true));
    network::with(|network| {
        network.rules.repaired = majority;
        network.rules.repaired_way = majority.iter().next().map(|node| [ADMIN, node]);
    });
}
