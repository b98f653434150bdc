//! All machines of a run. A process that is down starts again as soon as no fault holds it down.

mod node;

pub(crate) use node::{Parts, Tap};

use crate::clients::{self, Program, Records};
use crate::machine::disk::Disk;
use crate::machine::network::{self, ProcessSet};
use crate::machine::process::Process;
use crate::plan::Setup;
use crate::time::Ms;
use crate::trace::{self, ADMIN, CLIENTS, CLONES, ProcessId, reach};
use dtkv_client::Client;
use dtkv_node_api::Service;
use dtkv_node_base::config::ByteSize;
use dtkv_node_raft::store::Store;
use prometheus::proto::Metric;
use std::collections::BTreeMap;
use std::path::PathBuf;
use std::rc::Rc;
use std::sync::Arc;

/// All data of a seed fits into this.
const RAISED_MEMORY: ByteSize = ByteSize::mib(64);

pub(crate) struct Machine {
    process: Option<Process>,
    node: Option<Rc<node::Node>>,
    pub disk: Arc<Disk>,
    /// The numbers of the faults that keep the process down.
    pub down_faults: Vec<usize>,
    /// The numbers of the faults that pause the process.
    pub pauses: Vec<usize>,
    /// The fault that has lowered the memory limit, and that limit.
    pub memory: Option<(usize, ByteSize)>,
    /// The group whose records a fault has changed.
    pub damaged: Option<u32>,
    /// Whether the disk was rolled back to an older copy.
    pub was_rolled_back: bool,
    /// The fault that has skewed the wall clock. The clock is corrected when it ends.
    pub wrong_clock: Option<usize>,
    /// For a clone: the fault that has created it, and its original.
    pub clone_of: Option<(usize, ProcessId)>,
}

impl Machine {
    fn new(setup: &Setup, like: ProcessId) -> Machine {
        Machine {
            process: None,
            node: None,
            disk: Arc::new(Disk::on(setup.volume(like), setup.sync_max)),
            down_faults: Vec::new(),
            pauses: Vec::new(),
            memory: None,
            damaged: None,
            was_rolled_back: false,
            wrong_clock: None,
            clone_of: None,
        }
    }

    /// Whether its node runs, and knows that peers refuse it as a duplicate.
    pub fn is_fenced(&self) -> bool {
        self.inspect(|(_, _, transport, _)| transport.is_fenced()) == Some(true)
    }

    /// Whether its process exists, and has not been asked to stop.
    pub fn is_up(&self) -> bool {
        self.process.is_some() && self.down_faults.is_empty()
    }

    /// Whether its process still exists, although it has been asked to stop.
    pub fn is_stopping(&self) -> bool {
        self.process.is_some() && !self.down_faults.is_empty()
    }

    /// Whether the process exists and is not paused.
    pub fn is_running(&self) -> bool {
        self.process.is_some() && self.pauses.is_empty()
    }

    /// Calls a function with the node's internals. Returns `None` while the node is down, starting or paused.
    pub fn inspect<T>(&self, inspect: impl FnOnce(&Parts) -> T) -> Option<T> {
        let process = self.process.as_ref().filter(|process| process.is_current())?;
        let parts = self.node.as_ref()?.parts.get()?;
        Some(process.inspect(|| inspect(parts)))
    }

    /// The sum of each gauge of its node, by name. Too slow for every check.
    pub fn gauges(&self) -> BTreeMap<String, usize> {
        let families = self.inspect(|_| Some(self.node.as_ref()?.metrics.get()?.gather())).flatten();
        let sum = |series: &[Metric]| series.iter().map(|it| it.get_gauge().get_value() as usize).sum();
        families.iter().flatten().map(|family| (family.name().to_owned(), sum(family.get_metric()))).collect()
    }
}

pub(crate) struct Cluster {
    pub records: Rc<Records>,
    pub machines: BTreeMap<ProcessId, Machine>,
    admin_process: Process,
    admin: Program,
    /// For the few files that nodes write beside their databases.
    directory: PathBuf,
    tap: Tap,
}

impl Cluster {
    pub fn new(records: Rc<Records>, directory: PathBuf, tap: Tap) -> Cluster {
        network::with(|network| network.latency_max = records.setup.latency_max);
        let machine = |id| Machine::new(&records.setup, id);
        let machines = records.setup.nodes().chain(CLIENTS).map(|id| (id, machine(id))).collect();
        let admin_process = Process::start(ADMIN);
        let admin = admin_process.inspect(|| Program::new(records.clone(), Client::builder()));
        admin_process.spawn(admin.clone().set_up());
        Cluster { records, machines, admin_process, admin, directory, tap }
    }

    pub fn machine(&mut self, id: ProcessId) -> &mut Machine {
        self.machines.get_mut(&id).expect("a node or a client")
    }

    /// The machines of the nodes.
    pub fn nodes(&self) -> impl Iterator<Item = (ProcessId, &Machine)> {
        self.records.setup.nodes().map(|id| (id, &self.machines[&id]))
    }

    /// The clones, each with its original and its machine.
    pub fn clones(&self) -> impl Iterator<Item = (ProcessId, ProcessId, &Machine)> {
        self.machines.iter().filter_map(|(id, machine)| Some((*id, machine.clone_of?.1, machine)))
    }

    /// Copies the disk of a node to a further machine, which runs until this fault ends.
    pub fn add_clone(&mut self, original: ProcessId, fault: usize) -> Option<ProcessId> {
        let id = CLONES.into_iter().find(|id| !self.machines.contains_key(id))?;
        let clone =
            Machine { clone_of: Some((fault, original)), ..Machine::new(&self.records.setup, original) };
        clone.disk.restore(self.machine(original).disk.copy());
        self.machines.insert(id, clone);
        Some(id)
    }

    pub fn remove_clone(&mut self, id: ProcessId) {
        self.kill(id);
        self.machines.remove(&id);
    }

    /// Starts a task in the process of the administrator.
    pub fn administer<F: Future<Output = ()> + 'static>(&self, task: impl FnOnce(Program) -> F) {
        self.admin_process.spawn(task(self.admin.clone()));
    }

    /// Runs all processes from the beginning of the tick until this time.
    pub fn run_until(&mut self, end: Ms) {
        network::with(|network| network.transmit(self.records.setup.tick));
        network::with(network::Network::deliver);
        self.admin_process.run_until(end);
        let mut ended = ProcessSet::default();
        for (&id, machine) in &mut self.machines {
            if machine.process.is_none() && machine.down_faults.is_empty() {
                if CLIENTS.contains(&id) && !self.records.is_set_up.get() {
                    continue;
                }
                network::with(|network| {
                    network.rules.without_power = network.rules.without_power.without(ProcessSet::of(id))
                });
                let process = Process::start(id);
                if CLIENTS.contains(&id) {
                    process.spawn(clients::start(self.records.clone(), id));
                } else {
                    let node = Rc::<node::Node>::default();
                    let mut config = match machine.clone_of {
                        Some((_, original)) => self.records.setup.config_of_clone(original, id),
                        None => self.records.setup.config(id).clone(),
                    };
                    config.node.memory_bytes =
                        machine.memory.map(|(_, limit)| limit).or(config.node.memory_bytes);
                    config.node.data_dir = self.directory.join(trace::name(id));
                    process.spawn(node.clone().run(config, machine.disk.clone(), self.tap));
                    machine.node = Some(node);
                }
                machine.process = Some(process);
            }
            let Some(process) = machine.process.as_mut() else { continue };
            if !machine.pauses.is_empty() {
                continue;
            }
            if !process.run_until(end) || machine.node.as_ref().is_some_and(|node| node.has_ended.get()) {
                ended = ended.with(ProcessSet::of(id));
            }
        }
        ended.iter().for_each(|id| self.kill(id));
    }

    /// Ends a process at once, and loses some of what it has not synced.
    pub fn kill(&mut self, id: ProcessId) {
        let machine = self.machine(id);
        let is_joint = |(_, store, ..): &(Service, Store, _, _)| {
            store.groups().iter().any(|group| !group.status_now().outgoing_voters.is_empty())
        };
        if machine.inspect(is_joint) == Some(true) {
            trace::reach(reach::JOINT_CRASH);
        }
        if let Some(process) = machine.process.take() {
            process.kill(machine.node.take());
            machine.disk.crash();
            machine.pauses.clear();
        }
    }

    /// Restarts all nodes with enough memory, if the administrator has asked for that. No fault may end afterwards.
    pub fn raise_memory_if_asked(&mut self) {
        if !std::mem::take(&mut self.records.rebalancing.borrow_mut().needs_memory) {
            return;
        }
        trace::event(&format!("all nodes restart with {RAISED_MEMORY} of memory"));
        for node in self.records.setup.nodes() {
            self.kill(node);
            self.machine(node).memory = Some((usize::MAX, RAISED_MEMORY));
        }
    }

    /// Asks a node to stop.
    pub fn stop(&mut self, id: ProcessId) {
        self.machine(id).node.iter().for_each(|node| node.stop.notify_one());
    }

    /// Ends the faults of a machine whose numbers satisfy `is_chosen`.
    pub fn repair(&mut self, id: ProcessId, is_chosen: impl Fn(usize) -> bool) {
        let machine = self.machine(id);
        if machine.clone_of.is_some_and(|(fault, _)| is_chosen(fault)) {
            return self.remove_clone(id);
        }
        if machine.wrong_clock.take_if(|fault| is_chosen(*fault)).is_some() {
            crate::machine::set_clock_error(id, 0);
        }
        machine.pauses.retain(|fault| !is_chosen(*fault));
        machine.disk.faults.lock().retain(|(fault, _)| !is_chosen(*fault));
        let was_held = !machine.down_faults.is_empty();
        machine.down_faults.retain(|fault| !is_chosen(*fault));
        let gets_memory = machine.memory.take_if(|(fault, _)| is_chosen(*fault)).is_some();
        // A node that was held down may still be stopping.
        if gets_memory || (was_held && machine.down_faults.is_empty()) {
            self.kill(id);
        }
    }
}
