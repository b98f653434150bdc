//! Injects one fault.

use super::{WAIT_MAX, links};
use crate::checks::Replicas;
use crate::clients::admin::Task;
use crate::cluster::Cluster;
use crate::machine;
use crate::machine::disk::{DiskFault, Part};
use crate::machine::network::{self, Effect, LookupFault, ProcessSet, Route};
use crate::machine::traps::{self, Trap, Work};
use crate::plan::{Fault, Kind, log_uniform, pick, pick_group};
use crate::time;
use crate::trace::{self, ADMIN, CLIENTS, ProcessId, conditions};
use dtkv_node_base::config::ByteSize;
use dtkv_node_base::disk_format::{self, Family, StateKey};
use dtkv_node_base::ids::GroupId;
use dtkv_node_base::planted::Plot;
use dtkv_node_engine::WriteOp;
use dtkv_node_engine::databases::Databases;
use rand::rngs::SmallRng;
use rand::seq::SliceRandom;
use rand::{RngExt, SeedableRng};

pub(super) struct Strike<'a> {
    pub cluster: &'a mut Cluster,
    pub node: ProcessId,
    pub group: u32,
    replicas: &'a Replicas,
    fault: &'a Fault,
    rng: SmallRng,
}

impl<'a> Strike<'a> {
    /// Chooses the group and the node to strike. Prefers the node on which the fault's trigger event has occurred
    /// (`moment`), and then the leader.
    pub fn new(
        cluster: &'a mut Cluster,
        replicas: &'a Replicas,
        fault: &'a Fault,
        moment: Option<ProcessId>,
    ) -> Self {
        let mut rng = SmallRng::seed_from_u64(fault.seed);
        let setup = &cluster.records.setup;
        let group = if rng.random() {
            setup.current_owner_of(setup.first_group())
        } else {
            pick_group(&mut rng, setup.groups())
        };
        let any = rng.random_range(1..=setup.configs.len());
        let triggered = match moment {
            Some(node) if rng.random_bool(0.7) => Some(node),
            _ => None,
        };
        let leader = match replicas.leader(group) {
            Some(node) if rng.random_bool(0.5) || fault.kind == Kind::LeaderDeath => Some(node),
            _ => None,
        };
        let node = triggered.or(leader).unwrap_or(any);
        Strike { cluster, node, group, replicas, fault, rng }
    }

    /// Injects the fault and returns its description, or `None` if it is not possible now.
    pub fn begin(&mut self) -> Option<String> {
        let node = self.node;
        let group = self.group;
        let lasts = self.fault.lasts;
        let own = ProcessSet::of(node);
        let all: ProcessSet = self.cluster.records.setup.nodes().collect();
        let client = pick(&mut self.rng, &CLIENTS);
        let part = pick(&mut self.rng, &[Part::Log, Part::Log, Part::State]);
        let stall = pick(&mut self.rng, &[DiskFault::SyncsStall(part), DiskFault::WritesStall(part)]);
        let lasting = match self.fault.kind {
            Kind::Partition => self.links(all, Effect::Lost, &[Route::Packets], 2),
            Kind::BadLinks if self.rng.random_ratio(1, 6) => {
                self.links(all, Effect::Refused, &[Route::Dialled], 1)
            }
            Kind::BadLinks => {
                let effect = links::effect(&mut self.rng);
                let directions = pick(&mut self.rng, &[1, 1, 2]);
                self.links(all, effect, &[Route::Packets, Route::Dialled], directions)
            }
            Kind::SmallMtu => {
                let route = pick(&mut self.rng, &[Route::Packets(own, all), Route::Packets(all, own)]);
                self.add_rules(&[route], Effect::LargeLost)
            }
            Kind::BadConnection => {
                let (id, processes) = network::with(|network| network.pick(node, &mut self.rng))?;
                let effect = links::effect(&mut self.rng);
                let route = Route::Connection { id, processes, only_answers: self.rng.random() };
                self.add_rules(&[route], effect)
            }
            Kind::Reset => {
                let (id, processes) = network::with(|network| network.pick(node, &mut self.rng))?;
                network::with(|network| network.reset(id));
                return Some(format!(
                    "{} is reset",
                    Route::Connection { id, processes, only_answers: false }
                ));
            }
            Kind::Kill => self.kill(own, "is killed"),
            Kind::KillOfOthers => self.kill(all.without(own), "are killed"),
            Kind::PowerLoss => self.cut_power(own),
            Kind::PowerLossOfAll => self.cut_power(all),
            Kind::LeaderDeath if self.rng.random() => self.cut_power(own),
            Kind::LeaderDeath => self.kill(own, "is killed"),
            Kind::Stop => {
                self.cluster.stop(node);
                self.cluster.machine(node).down_faults.push(self.fault.number);
                format!("n{node} is stopped")
            }
            Kind::LessMemory => {
                let limit = ByteSize(log_uniform(&mut self.rng, 128 << 10, 1 << 20) as usize);
                self.cluster.kill(node);
                self.cluster.machine(node).memory = Some((self.fault.number, limit));
                format!("n{node} is restarted with {} of memory", dtkv_client::text::size(limit.0 as u64))
            }
            Kind::Pause => self.pause(own),
            Kind::PauseOfOthers => {
                let spared = pick(&mut self.rng, &[own, ProcessSet::default()]);
                self.pause(all.without(spared))
            }
            Kind::ClientPause => self.pause(ProcessSet::of(client)),
            Kind::ClientKill => {
                self.set_clock(client);
                self.kill(ProcessSet::of(client), "is killed, and gets another wall clock")
            }
            Kind::ClockJump => return Some(self.set_clock(node)),
            Kind::WrongClock => {
                let is_single = self.cluster.records.wrong_clocks.get().are_forgotten(time::tick());
                if !is_single || machine::largest_clock_error() > 0 {
                    return None;
                }
                self.cluster.machine(node).wrong_clock = Some(self.fault.number);
                self.set_clock(node)
            }
            Kind::SlowSyncs => {
                let nodes = pick(&mut self.rng, &[all, all, all, all.without(own), own]);
                let delay = pick(&mut self.rng, &[400, 700, 1_000, 1_000, 1_000, 1_500, 2_000]);
                self.disks(nodes, DiskFault::SlowSyncs(delay))
            }
            Kind::SlowLookups => {
                let delay = self.rng.random_range(5_000..12_000);
                self.disturb_lookups(all, Effect::Lookups(LookupFault::LateAnswer, delay))
            }
            Kind::FailingLookups => {
                let faults =
                    [LookupFault::ServerFailure, LookupFault::ServerFailure, LookupFault::NoSuchName];
                let effect = Effect::Lookups(pick(&mut self.rng, &faults), pick(&mut self.rng, &[0, 10_000]));
                self.disturb_lookups(all, effect)
            }
            Kind::SlowDisk => {
                let delay = log_uniform(&mut self.rng, 30, 4_000);
                self.disks(own, DiskFault::Slow(part, delay))
            }
            Kind::StalledDisk => self.disks(own, stall),
            Kind::StalledDisks => {
                let spared = if self.rng.random() { own } else { ProcessSet::default() };
                self.disks(all.without(spared), stall)
            }
            Kind::FullDisk => self.disks(own, DiskFault::Full),
            Kind::DiskError => self.disks(own, DiskFault::Error(part)),
            Kind::SlowApplies => {
                let delay = log_uniform(&mut self.rng, 30, 1_000);
                Plot::here().slow_applies(3, time::ms(delay));
                return Some(format!("the next three replicas that apply entries take {delay} ms for it"));
            }
            Kind::DamagedRecord => return self.damage(),
            Kind::OlderCopy | Kind::Clones => return None,
            Kind::Import => return self.administer(Task::Import { group, lasts }),
            Kind::LargeRequest => {
                let largest = self.cluster.records.setup.batch_bytes_max();
                let any = log_uniform(&mut self.rng, 128 << 10, largest as u64) as usize;
                let bytes = pick(&mut self.rng, &[any, largest]);
                return self.administer(Task::LargeRequest { group, bytes, lasts });
            }
            Kind::PauseInWork => self.set_trap()?,
            Kind::NoDial => self.forbid_dialling()?,
            Kind::Transfer => return self.administer(Task::Transfer { group, to: node }),
            Kind::ChangeMembers => return self.administer(Task::ChangeMembers { group }),
            Kind::Drain => return self.administer(Task::Drain { node, lasts }),
            Kind::DrainReplicas => return self.administer(Task::DrainReplicas { node, lasts }),
            Kind::RequestReplicas => return self.administer(Task::RequestReplicas),
            Kind::RecreateGroup => return self.administer(Task::RecreateGroup),
            Kind::SwitchFormat => return self.administer(Task::SwitchFormat { node }),
        };
        Some(format!("{lasting}, for {}", time::show(lasts)))
    }

    fn links(
        &mut self,
        nodes: ProcessSet,
        effect: Effect,
        kinds: &[fn(ProcessSet, ProcessSet) -> Route],
        directions: usize,
    ) -> String {
        let route = pick(&mut self.rng, kinds);
        let skipped = self.rng.random_range(0..=2 - directions);
        let pairs = links::shape(self.node, nodes, &mut self.rng).into_iter();
        let routes =
            pairs.flat_map(|(a, b)| [route(a, b), route(b, a)].into_iter().skip(skipped).take(directions));
        self.add_rules(&routes.collect::<Vec<_>>(), effect)
    }

    fn add_rules(&self, routes: &[Route], effect: Effect) -> String {
        for route in routes {
            if effect == Effect::Refused
                && let Route::Dialled(from, to) = route
            {
                network::with(|network| network.reset_dialled(*from, *to));
            }
        }
        network::with(|network| {
            network.rules.active.extend(routes.iter().map(|it| (self.fault.number, *it, effect)))
        });
        format!("{effect:?}: {}", routes.iter().map(Route::to_string).collect::<Vec<_>>().join("; "))
    }

    fn kill(&mut self, processes: ProcessSet, how: &str) -> String {
        for id in processes.iter() {
            self.cluster.kill(id);
            self.cluster.machine(id).down_faults.push(self.fault.number);
        }
        format!("{processes} {how}")
    }

    fn cut_power(&mut self, nodes: ProcessSet) -> String {
        network::with(|network| network.rules.without_power = network.rules.without_power.with(nodes));
        self.kill(nodes, "without power")
    }

    /// Injects a DNS fault. Only new connections need a lookup, so this also restarts some nodes. The other processes
    /// must dial them at their cached addresses.
    fn disturb_lookups(&mut self, nodes: ProcessSet, effect: Effect) -> String {
        let own = ProcessSet::of(self.node);
        let everybody = nodes.with(CLIENTS.into_iter().chain([ADMIN]).collect());
        let struck = pick(&mut self.rng, &[everybody, everybody, nodes, own]);
        let restarted = pick(&mut self.rng, &[nodes, nodes.without(own), own]);
        restarted.iter().for_each(|node| self.cluster.kill(node));
        network::with(|network| network.reset_dialled(struck, nodes));
        format!("{}; {restarted} restarted", self.add_rules(&[Route::Dialled(struck, nodes)], effect))
    }

    fn pause(&mut self, processes: ProcessSet) -> String {
        processes.iter().for_each(|id| self.cluster.machine(id).pauses.push(self.fault.number));
        format!("{processes} paused")
    }

    /// Sets a trap that pauses a node in the work of a thread, mostly on the node that gets the steady writes.
    fn set_trap(&mut self) -> Option<String> {
        let records = &self.cluster.records;
        let &Fault { number, lasts, .. } = self.fault;
        let (_, lone_voter) = records.setup.lone_group()?;
        let node = pick(&mut self.rng, &[lone_voter, lone_voter, self.node]);
        let work = pick(&mut self.rng, &[Work::Checkpoint, Work::Checkpoint, Work::Other]);
        let until = time::tick() + WAIT_MAX;
        traps::set(Trap { node, work, until, tick: records.setup.tick, fault: number, lasts });
        records.probes.borrow_mut().steady_until = until + lasts;
        Some(format!("n{node} will be paused in its work ({work:?})"))
    }

    /// Leaves a bare majority of the group, in which the chosen node, or else another voter, cannot dial one of the others.
    fn forbid_dialling(&mut self) -> Option<String> {
        let mut voters: Vec<ProcessId> = self.replicas.voter_sets(self.group).first()?.iter().collect();
        voters.shuffle(&mut self.rng);
        voters.sort_by_key(|voter| *voter != self.node);
        let (&[from, to, ..], others) = voters.split_at_checked(voters.len() / 2 + 1)? else { return None };
        let effect = pick(&mut self.rng, &[Effect::Refused, Effect::Lost]);
        let rule = self.add_rules(&[Route::Dialled(ProcessSet::of(from), ProcessSet::of(to))], effect);
        trace::count(conditions::DIALLING_FORBIDDEN);
        Some(format!("{rule}; {}", self.kill(others.iter().copied().collect(), "killed")))
    }

    fn set_clock(&mut self, id: ProcessId) -> String {
        let error = log_uniform(&mut self.rng, 1_000, 1 << 32).cast_signed() * pick(&mut self.rng, &[-1, 1]);
        machine::set_clock_error(id, error);
        format!("the wall clock of {} is off by {error} ms", trace::name(id))
    }

    fn disks(&mut self, nodes: ProcessSet, fault: DiskFault) -> String {
        for node in nodes.iter() {
            self.cluster.machine(node).disk.faults.lock().push((self.fault.number, fault));
        }
        format!("the disk of {nodes}: {fault:?}")
    }

    /// Corrupts a replica by removing the record of a tree node. Happens only once in a run, so that a majority always
    /// has the right state.
    fn damage(&mut self) -> Option<String> {
        let is_first = !self.cluster.nodes().any(|(_, machine)| machine.damaged.is_some());
        let machine = self.cluster.machine(self.node);
        let (from, to) = disk_format::group_state_range(GroupId(self.group));
        let is_node = |key: &[u8]| {
            let record = disk_format::decode_state_key(key).filter(|(_, epoch, _)| *epoch > 0);
            matches!(record.and_then(|(.., key)| disk_format::state_key_of(key)), Some(StateKey::Node(_)))
        };
        let keys = machine.disk.scan(Family::State, &from, &to).flatten().map(|(key, _)| key);
        let keys: Vec<_> = keys.filter(|key| is_first && is_node(key)).collect();
        let key = keys.get(self.rng.random_range(0..keys.len().max(1)))?;
        machine.damaged = Some(self.group);
        trace::reach(trace::reach::RECORD_REMOVED);
        trace::with(|trace| trace.damaged_groups.push(self.group));
        machine.disk.damage(&WriteOp::delete(Family::State, key.clone()));
        Some(format!("n{} loses a record of g{}", self.node, self.group))
    }

    fn administer(&mut self, task: Task) -> Option<String> {
        self.cluster.administer(|admin| admin.perform(task, self.rng.clone()));
        Some(format!("{task:?}"))
    }
}
