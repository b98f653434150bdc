//! The fault injector, named as in Jepsen. Begins and ends the faults of a plan.

mod clones;
mod disasters;
mod links;
mod older_copy;
mod strike;
mod wrong_clocks;

pub(crate) use wrong_clocks::WrongClocks;

use crate::checks::{self, Replicas};
use crate::clients::probes;
use crate::cluster::Cluster;
use crate::machine::network::{self, ProcessSet};
use crate::machine::{self, traps};
use crate::plan::{Addition, FAULTS_BEGIN, FAULTS_END, FAULTS_FREEZE, Fault, Kind, pick_group};
use crate::time::{self, Ms};
use crate::trace::{self, ADMIN, NODES_MAX, ProcessId, conditions};
use older_copy::OlderCopy;
use rand::SeedableRng;
use rand::rngs::SmallRng;
use rand::seq::SliceRandom;
use std::collections::VecDeque;

/// A fault waits this long for its trigger event, and then begins without it.
const WAIT_MAX: Ms = 20_000;
/// A liveness probe follows each fault that lasts longer than this.
const PROBED_FROM: Ms = 10_000;
/// A cluster is calm this long after its last fault.
const CALM_AFTER: Ms = 20_000;

/// When faults were last active. Only seeds with additions keep this up to date.
#[derive(Clone, Copy, Default)]
pub(crate) struct Disturbed {
    /// When a node was last paused.
    pub paused_at: Ms,
    /// When anything else was last wrong. Load does not count.
    at: Ms,
}

impl Disturbed {
    pub fn calm_from(self) -> Ms {
        self.at.max(self.paused_at) + CALM_AFTER
    }

    pub fn calm_but_for_pauses_from(self) -> Ms {
        self.at + CALM_AFTER
    }
}

pub(crate) struct Nemesis {
    planned: VecDeque<Fault>,
    /// Faults that are about to begin, each with the node on which its trigger event has occurred.
    due: Vec<(Fault, Option<ProcessId>)>,
    /// The end, number and kind of each active fault.
    active: Vec<(Ms, usize, Kind)>,
    older_copy: OlderCopy,
    disasters: disasters::Disasters,
    clones: clones::Clones,
    last_struck: Option<ProcessId>,
    /// Descriptions of the faults that were injected.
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
            clones: Default::default(),
            last_struck: None,
            done: Vec::new(),
        }
    }

    /// To be called before each tick.
    pub fn act(&mut self, cluster: &mut Cluster, replicas: &Replicas) {
        self.follow_plan(cluster, replicas);
        if !cluster.records.setup.additions.is_empty() {
            self.record_disturbances(cluster);
        }
    }

    fn record_disturbances(&self, cluster: &Cluster) {
        let now = time::tick();
        let mut disturbed = cluster.records.disturbed.get();
        let disturbs = |(.., kind): &(Ms, usize, Kind)| {
            !matches!(
                kind,
                Kind::Import
                    | Kind::LargeRequest
                    | Kind::Pause
                    | Kind::PauseOfOthers
                    | Kind::PauseInWork
                    | Kind::WrongClock
                    | Kind::Clones
            )
        };
        let has_fault = now <= FAULTS_END && self.active.iter().any(disturbs);
        if cluster.nodes().any(|(_, machine)| !machine.pauses.is_empty()) {
            disturbed.paused_at = now;
        }
        // The checks treat a paused node as full, until they have inspected it again.
        let are_all_seen = now > FAULTS_BEGIN.max(disturbed.paused_at + 2 * checks::INTERVAL);
        let is_full = are_all_seen && !cluster.records.may_grow.get();
        if has_fault || is_full || cluster.nodes().any(|(_, machine)| !machine.is_up()) {
            disturbed.at = now;
        }
        cluster.records.disturbed.set(disturbed);
        let mut clocks = cluster.records.wrong_clocks.get();
        clocks.record(now, machine::largest_clock_error(), now >= disturbed.calm_from());
        cluster.records.wrong_clocks.set(clocks);
    }

    /// Pauses the nodes whose threads have run into a trap. The time of such a fault counts from now.
    fn pause_trapped(&mut self, cluster: &mut Cluster) {
        for trap in traps::take_sprung() {
            trace::event(&format!("FAULT {}: n{} is paused in its work", trap.fault, trap.node));
            trace::count(conditions::PAUSED_IN_WORK);
            cluster.machine(trap.node).pauses.push(trap.fault);
            self.active.retain(|(_, number, _)| *number != trap.fault);
            self.active.push((time::tick() + trap.lasts, trap.fault, Kind::PauseInWork));
        }
    }

    fn follow_plan(&mut self, cluster: &mut Cluster, replicas: &Replicas) {
        let now = time::tick();
        let moments = trace::with(|trace| std::mem::take(&mut trace.recent));
        match now {
            ..FAULTS_FREEZE => {}
            FAULTS_FREEZE => return freeze(cluster, replicas, self.last_struck),
            FAULTS_END => return repair(cluster, "all faults end", |_| true),
            _ => return,
        }
        self.disasters.act(cluster, &moments);
        self.pause_trapped(cluster);
        for (_, number, _) in self.active.extract_if(.., |(end, ..)| *end <= now) {
            repair(cluster, &format!("fault {number} ends"), |fault| fault == number);
        }
        self.due.extend(self.planned.pop_front_if(|fault| fault.begins <= now).map(|fault| (fault, None)));
        for (fault, node) in &mut self.due {
            let is_awaited =
                |(moment, on): &&(&str, ProcessId)| fault.awaits == Some(moment) && *on <= NODES_MAX;
            if let Some((_, on)) = moments.iter().find(is_awaited) {
                let delay = [0, 0, 10, 30, 100, 500][fault.seed as usize % 6];
                fault.awaits = None;
                fault.begins = now + delay;
                *node = Some(*on);
            }
        }
        let is_quiet = self.active.is_empty() && cluster.records.admin.borrow().busy == 0;
        let needs_quiet = self.older_copy.restore_if_due(cluster, replicas, is_quiet);
        cluster.records.rebalancing.borrow_mut().must_wait = needs_quiet;
        let has_clones = cluster.records.setup.has(Addition::Clones);
        let may_clone = has_clones && self.clones.may_start(cluster);
        let begins = |(fault, _): &mut (Fault, _)| {
            fault.begins + fault.awaits.map_or(0, |_| WAIT_MAX) <= now
                && (may_clone || fault.kind != Kind::Clones)
        };
        for (fault, node) in self.due.extract_if(.., begins) {
            if needs_quiet {
                // The fault is dropped.
                continue;
            }
            let mut strike = strike::Strike::new(cluster, replicas, &fault, node);
            let group = strike.group;
            let struck = strike.node;
            // Probe only after long faults, because probes keep groups from becoming quiescent.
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
                Kind::Clones => self.clones.start(strike.cluster, strike.node, &fault),
                _ => strike.begin(),
            };
            if let Some(done) = done {
                trace::event(&format!("FAULT {}: {done}", fault.number));
                self.done.push(format!("{} at {}: {done}", fault.number, time::show(now)));
                self.last_struck = Some(struck);
                self.active.push((now + fault.lasts, fault.number, fault.kind));
            }
        }
        if has_clones {
            self.clones.act(cluster);
        }
    }
}

fn repair(cluster: &mut Cluster, what: &str, is_chosen: impl Fn(usize) -> bool) {
    trace::event(what);
    network::with(|network| network.rules.active.retain(|(fault, ..)| !is_chosen(*fault)));
    let machines: Vec<ProcessId> = cluster.machines.keys().copied().collect();
    machines.into_iter().for_each(|id| cluster.repair(id, &is_chosen));
}

/// Starts the liveness phase: repairs a bare majority of one group, and the link from the administrator to one of its
/// nodes. All other faults stay. If possible, the majority leaves out the node that was struck last.
fn freeze(cluster: &mut Cluster, replicas: &Replicas, last_struck: Option<ProcessId>) {
    let mut rng = SmallRng::seed_from_u64(cluster.records.setup.seed);
    let group = pick_group(&mut rng, cluster.records.setup.groups());
    let mut majority = ProcessSet::default();
    for voters in replicas.voter_sets(group) {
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
