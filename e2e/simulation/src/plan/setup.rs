//! The cluster of a seed, its settings and its load. Timeouts are the defaults; many sizes are far below theirs, so that
//! purges, snapshots and lost histories happen often.

use super::{Addition, pick};
use crate::machine::disk::Volume;
use crate::machine::names;
use crate::machine::network::{Links, address};
use crate::time::Ms;
use crate::trace::ProcessId;
use dtkv_client::keyspace::CATALOG_GROUP;
use dtkv_client::limits::BATCH_BYTES_MAX;
use dtkv_client::v1::{Keyspace, NodeAddress};
use dtkv_node_base::config::{ByteSize, Config};
use rand::RngExt;
use rand::rngs::SmallRng;
use rand::seq::SliceRandom;
use std::cell::Cell;
use std::fmt;

/// How much the clients do.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub enum Load {
    /// About 10 operations a second
    Light,
    /// About 200 operations a second
    Busy,
}

/// A cluster and its load.
pub struct Setup {
    pub(crate) seed: u64,
    pub(crate) load: Load,
    /// The time slice: how long a process runs before the next one does.
    pub(crate) tick: Ms,
    pub(crate) latency_max: Ms,
    pub(crate) sync_max: Ms,
    /// The settings of each node.
    pub(crate) configs: Vec<Config>,
    /// The first voters of each numbered group.
    pub(crate) layout: Vec<Vec<u64>>,
    /// A keyspace that exists from the start. Its shards take the place of numbered groups.
    pub(crate) keyspace: Option<Keyspace>,
    /// The number of the keyspace's shards that splits have yet to create.
    pub(crate) pending_shards: Cell<u32>,
    /// Whether a further keyspace is created and destroyed. If `keyspace` is `None`, the catalog is then created under
    /// faults.
    pub(crate) has_transient_keyspace: bool,
    /// Whether the nodes stay on the first data format until a fault releases them.
    pub(crate) holds_format: bool,
    /// Whether n1 or others have little memory, and faults lower the limits of nodes.
    pub(crate) has_small_node: bool,
    /// Whether a change of members may leave one or two voters. Then no fault destroys what a disk has stored.
    pub(crate) has_few_voters: bool,
    /// A lower limit for the sessions of a group, and for the answers in each. Never set with the first data format,
    /// whose rules can apply a write twice after an eviction.
    pub(crate) sessions_max: Option<usize>,
    /// Whether clients use TTLs and locks, which keep a group from becoming quiescent.
    pub(crate) has_leases: bool,
    /// Whether a further group is backed up, lost and recovered. That group sometimes has a single voter, and its
    /// indexes rely on wall clocks, so such seeds neither roll back disks nor let clocks jump.
    pub(crate) has_disasters: bool,
    /// The percentage of the time in which a group is used.
    pub(crate) activity: u64,
    /// Keys that make the snapshots of the first group large.
    pub(crate) ballast_keys: usize,
    pub(crate) additions: Vec<Addition>,
    /// The properties of the links, which apply once the cluster is set up.
    pub(crate) links: Links,
    /// The drift of each node's monotonic clock, in ppm lost; empty without drift.
    pub(crate) drifts: Vec<u64>,
    /// The disk of each node; empty if they never fill.
    pub(crate) volumes: Vec<Volume>,
}

impl Setup {
    pub(super) fn new(seed: u64, load: Option<Load>, rng: &mut SmallRng) -> Setup {
        let own_load = pick(rng, &[Load::Light, Load::Light, Load::Light, Load::Busy]);
        let load = load.unwrap_or(own_load);
        let nodes = pick(rng, &[[3; 11].as_slice(), &[4, 4, 4, 4, 5, 5, 5, 6, 7]].concat());
        let groups = match rng.random_range(0..20) {
            0 => rng.random_range(10..=30),
            1..5 => rng.random_range(4..10),
            _ => rng.random_range(1..4),
        };
        let holds_format = rng.random_bool(0.15);
        let common = limits(rng);
        let has_priorities = rng.random_bool(0.2);
        let has_small_node = rng.random_bool(0.2);
        let config = |node: ProcessId| {
            let mut config = common.clone();
            config.node.id = Some(node as u64);
            listen_on(&mut config, node);
            config.node.leader_priority += if has_priorities { rng.random_range(0..2) } else { 0 };
            let memory =
                if has_small_node && node == 1 { pick(rng, &[1_500, 2_500, 4_000]) } else { 1 << 22 };
            config.node.memory_bytes = Some(ByteSize(memory << 10));
            config
        };
        let configs = (1..=nodes).map(config).collect();
        let mut members: Vec<u64> = (1..=nodes as u64).collect();
        let voters = |_| {
            members.shuffle(rng);
            members[..pick(rng, &[3, 3, 5]).min(nodes)].to_vec()
        };
        let mut setup = Setup {
            additions: Vec::new(),
            links: Links::default(),
            drifts: Vec::new(),
            volumes: Vec::new(),
            keyspace: None,
            pending_shards: Cell::default(),
            has_transient_keyspace: matches!(seed % 8, 1 | 2),
            layout: (0..groups).map(voters).collect(),
            tick: pick(rng, if load == Load::Light { &[10, 20, 20, 25] } else { &[2, 5, 10, 10] }),
            latency_max: pick(rng, &[0, 0, 3, 20]),
            sync_max: pick(rng, &[1, 1, 4, 20]),
            holds_format,
            has_leases: rng.random_bool(0.6),
            activity: pick(rng, &[40, 70, 100]),
            ballast_keys: pick(rng, &[0, 80, 300]),
            has_few_voters: rng.random_bool(0.2) && !has_small_node,
            sessions_max: {
                // Always drawn, so that later choices do not depend on `holds_format`.
                let limit = pick(rng, &[None, None, Some(2), Some(4)]);
                if holds_format { None } else { limit }
            },
            has_disasters: rng.random_bool(0.3) && !holds_format,
            has_small_node,
            seed,
            load,
            configs,
        };
        if seed % 4 == 1 && !holds_format {
            let shards = if setup.layout.len() < 4 { 2 } else { 4 };
            setup.layout.truncate(setup.layout.len().saturating_sub(shards as usize + 1));
            setup.keyspace = Some(lasting_keyspace(shards));
        }
        setup
    }

    pub(crate) fn has(&self, addition: Addition) -> bool {
        self.additions.contains(&addition)
    }

    pub(crate) fn nodes(&self) -> impl Iterator<Item = ProcessId> + Clone + use<> {
        1..=self.configs.len()
    }

    pub(crate) fn config(&self, node: ProcessId) -> &Config {
        &self.configs[node - 1]
    }

    /// The advertised addresses of a node. Also works for a node that never starts.
    pub(crate) fn node_address(&self, node: ProcessId) -> NodeAddress {
        let [peer_address, client_address] = [9331, 9332].map(|port| {
            if self.has(Addition::SlowLookups) {
                format!("{}:{port}", names::of(node))
            } else {
                address(node, port).to_string()
            }
        });
        NodeAddress { node_id: node as u64, client_address, peer_address }
    }

    /// The settings of a node, at the addresses of another machine.
    pub(crate) fn config_of_clone(&self, original: ProcessId, clone: ProcessId) -> Config {
        let mut config = self.config(original).clone();
        listen_on(&mut config, clone);
        config
    }

    /// Whether all nodes have memory for everything that stays until the end.
    pub(crate) fn has_enough_memory(&self) -> bool {
        self.config(1).node.memory_bytes >= Some(ByteSize::mib(2))
    }

    /// The size of the largest batch. A disk's margin must hold eight of them, as it does on every supported disk. On the
    /// small disks of a seed, that margin is an eighth of their size.
    pub(crate) fn batch_bytes_max(&self) -> usize {
        let fitting = self.volumes.iter().map(|volume| volume.total_bytes as usize / 64);
        fitting.fold(BATCH_BYTES_MAX, usize::min)
    }

    /// The group that is destroyed and created again. Clients do not use it, because no history outlasts that.
    pub(crate) fn spare_group(&self) -> u32 {
        self.layout.len() as u32 + 1
    }

    /// The group that is backed up, lost and recovered.
    pub(crate) fn recovered_group(&self) -> u32 {
        self.spare_group() + 1
    }

    /// The group that gets only probes for reads and expiries.
    pub(crate) fn quiet_group(&self) -> Option<u32> {
        (self.has(Addition::LongLinks) || self.has(Addition::NarrowLinks)).then(|| self.recovered_group() + 1)
    }

    /// The group that is written to around pauses in the work of a thread, and its only voter.
    pub(crate) fn lone_group(&self) -> Option<(u32, ProcessId)> {
        self.has(Addition::PausesInWork).then(|| (self.recovered_group() + 2, self.configs.len()))
    }

    /// The group that fills small disks.
    pub(crate) fn filled_group(&self) -> Option<u32> {
        self.has(Addition::SmallDisks).then(|| self.recovered_group() + 3)
    }

    /// The group that loses its majority to older copies of disks.
    pub(crate) fn rolled_back_group(&self) -> Option<u32> {
        self.has(Addition::AcceptedLoss).then(|| self.recovered_group() + 4)
    }

    /// The small disk of a process; `None` for a client, and for a disk that never fills.
    pub(crate) fn volume(&self, process: ProcessId) -> Option<Volume> {
        self.volumes.get(process - 1).copied()
    }

    /// The size of all small disks together.
    pub(crate) fn disk_bytes(&self) -> u64 {
        self.volumes.iter().map(|volume| volume.total_bytes).sum()
    }

    pub(crate) fn shards(&self) -> impl Iterator<Item = u32> + Clone {
        self.keyspace.iter().flat_map(Keyspace::group_ids)
    }

    /// The groups that clients use, including shards that splits have yet to create. With splits, the keys of the first
    /// ones move most often.
    pub(crate) fn used(&self) -> impl Iterator<Item = u32> + Clone {
        let mut shards = Vec::from_iter(self.shards());
        if self.has(Addition::Splits) {
            shards.reverse();
        }
        shards.into_iter().chain(1..=self.layout.len() as u32)
    }

    /// The group itself, and then the shards that have had its keys before it.
    pub(crate) fn lineage(&self, group: u32) -> impl Iterator<Item = u32> {
        std::iter::successors(Some(group), |id| {
            let keyspace = self.keyspace.as_ref().filter(|keyspace| keyspace.group_ids().contains(id))?;
            Some(keyspace.group_id(keyspace.parent_of(id - keyspace.group_id(0))?.number))
        })
    }

    fn exists_yet(&self, group: u32) -> bool {
        !self
            .keyspace
            .iter()
            .flat_map(Keyspace::group_ids)
            .rev()
            .take(self.pending_shards.get() as usize)
            .any(|id| id == group)
    }

    /// The group that has the keys of this one now.
    pub(crate) fn current_owner_of(&self, group: u32) -> u32 {
        self.lineage(group).find(|id| self.exists_yet(*id)).expect("the first shard exists")
    }

    /// The group with the lock, the repeated writes and the ballast.
    pub(crate) fn first_group(&self) -> u32 {
        self.used().next().expect("every seed has one")
    }

    /// The groups that exist now, and to the end of the run.
    pub(crate) fn groups(&self) -> impl Iterator<Item = u32> + Clone {
        self.used().filter(|id| self.exists_yet(*id)).chain(self.keyspace.is_some().then_some(CATALOG_GROUP))
    }
}

pub(super) fn listen_on(config: &mut Config, machine: ProcessId) {
    let listen = &mut config.listen;
    for socket in [&mut listen.peer, &mut listen.client, &mut listen.http] {
        *socket = address(machine, socket.port());
    }
    listen.advertised_peer = None;
    listen.advertised_client = None;
}

pub(super) fn lasting_keyspace(shards: u32) -> Keyspace {
    Keyspace { name: "lasting".into(), number: 1, partition_depth: 2, shards, ..Keyspace::default() }
}

fn limits(rng: &mut SmallRng) -> Config {
    let mut config = Config::default();
    let mut shrink = |size: &mut ByteSize, chance: f64, kib: &[usize]| {
        let small = ByteSize(pick(rng, kib) << 10);
        *size = if rng.random_bool(chance) { small } else { *size };
    };
    shrink(&mut config.raft.log_bytes_max, 0.8, &[2, 16, 128]);
    shrink(&mut config.raft.log_tail_bytes, 0.7, &[0, 4, 64]);
    shrink(&mut config.raft.snapshot_bytes_per_second, 0.5, &[512, 2_048]);
    shrink(&mut config.engine.write_buffer_bytes, 0.5, &[32, 1_024]);
    shrink(&mut config.engine.batch_bytes_max, 0.3, &[1, 64]);
    shrink(&mut config.engine.queue_bytes_max, 0.3, &[256, 1_024]);
    shrink(&mut config.peers.queue_bytes_max, 0.3, &[2_048]);
    shrink(&mut config.peers.append_bytes_max, 0.3, &[2_048]);
    shrink(&mut config.watch.history_group_bytes_max, 0.5, &[0, 4, 64]);
    shrink(&mut config.watch.window_bytes, 0.5, &[1, 64]);
    config.raft.compare_interval_ms = pick(rng, &[5_000, 30_000, 300_000]);
    config.raft.park_after_ms = pick(rng, &[50, 1_000, 10_000, 10_000]);
    config.node.disk_stall_ms *= pick(rng, &[0, 1, 1, 1]);
    config.peers.snapshots_incoming_max = pick(rng, &[1, 4]);
    // Low enough that no real machine's limit of open files lowers them.
    config.limits.connections_max = 200;
    config.peers.connections_max = 100;
    config
}

impl fmt::Display for Setup {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Setup { load, tick, layout, activity, .. } = self;
        let Config { node, raft, engine, watch, .. } = self.config(1);
        write!(
            f,
            "{} nodes, {} shards, voters {layout:?}, {load:?} load, ticks of {tick} ms; log {} with a tail of {}, queue {}, history {}, \
             parking after {} ms, n1 with {} of memory; groups in use {activity} % of the time, {} TTLs and locks",
            self.configs.len(),
            self.shards().count(),
            raft.log_bytes_max,
            raft.log_tail_bytes,
            engine.queue_bytes_max,
            watch.history_group_bytes_max,
            raft.park_after_ms,
            node.memory_bytes.unwrap_or(ByteSize(0)),
            if self.has_leases { "with" } else { "without" },
        )?;
        if !self.additions.is_empty() {
            write!(f, "; {}; clocks lose {:?} millionths", self.links, self.drifts)?;
        }
        if self.has(Addition::Rebalancing) {
            for Config { node, .. } in &self.configs {
                let zone = node.zone.as_deref().unwrap_or_default();
                write!(f, "; a node with {} in {zone}", node.memory_bytes.unwrap_or(ByteSize(0)))?;
            }
        }
        for Volume { total_bytes, bytes_per_second } in &self.volumes {
            write!(f, "; a disk of {} KiB with {} MB/s", total_bytes >> 10, bytes_per_second / 1_000_000)?;
        }
        Ok(())
    }
}
