//! The state of the model: Kubernetes objects, disks, groups and time.

use crate::memory::Memory;
use crate::observed::{
    Cluster, Config, Doubt, Group, GroupId, GroupRecord, Identity, Leader, Node, NodeId, NodeObject, Origin,
    Peer, Pod, Process, Reach, Replica, Seconds, Store, Volume,
};
use crate::policy::{Policy, RebalancePolicy, RecoveryPolicy, UpgradePolicy, ZoneRule};
use crate::rebalance::Rebalance;
use crate::recovery::Recovery;
use dtkv_planner::growth::{NodeUsage, ShardUsage};
use std::collections::{BTreeMap, BTreeSet};

/// A pod is ready this long after its creation.
const START: Seconds = 4;

#[derive(Clone, Debug, Default)]
pub struct Disk {
    pub incarnation: String,
    pub cluster_id: Option<String>,
    pub epoch: u64,
    pub draining: bool,
    pub knows: BTreeSet<NodeId>,
    pub tombstones: BTreeSet<NodeId>,
    pub replicas: BTreeMap<GroupId, DiskReplica>,
    pub destroyed: BTreeMap<GroupId, u64>,
    /// Bytes that are free once the disk is compacted.
    pub garbage: u64,
    pub states_set_aside: u32,
    pub is_restored: bool,
    pub knows_catalog: bool,
    pub records: BTreeMap<GroupId, GroupRecord>,
}

#[derive(Clone, Debug, Default)]
pub struct DiskReplica {
    pub config: Config,
    pub matched: u64,
    pub doubt: Option<Doubt>,
    /// How often the group had been revived when this replica was created.
    pub revivals: u64,
    pub origin: Origin,
}

/// The true state of a group.
#[derive(Clone, Debug, Default)]
pub struct Truth {
    pub config: Config,
    pub leader: Option<NodeId>,
    pub commit: u64,
    pub revivals: u64,
    pub bytes: u64,
    /// How often the leader has changed.
    pub elections: u32,
    /// The keyspace, if the group is a shard that was defined.
    pub keyspace: Option<String>,
    /// Whether the group is a shard that has not served yet, or that a user has given up, so that its data may be lost.
    pub is_spare: bool,
}

#[derive(Clone, Debug)]
pub struct World {
    pub now: Seconds,
    pub policy: Policy,
    pub deleting: bool,
    pub identity: Identity,
    pub zones: BTreeSet<String>,
    pub objects: BTreeMap<NodeId, NodeObject>,
    pub pods: BTreeMap<NodeId, Pod>,
    pub volumes: BTreeMap<NodeId, Volume>,
    /// By the volume's uid.
    pub disks: BTreeMap<String, Disk>,
    pub groups: BTreeMap<GroupId, Truth>,
    pub evicting: BTreeMap<NodeId, Seconds>,
    pub rebalances: BTreeMap<String, Rebalance>,
    pub recoveries: BTreeMap<String, Recovery>,
    pub backup: Option<super::disasters::Backup>,
    pub keyspaces: super::keyspaces::Keyspaces,
    pub budget: super::evictions::Budget,
    /// Nodes that the operator cannot reach.
    pub unreachable: BTreeMap<NodeId, Seconds>,
    /// Nodes that nothing can reach.
    pub cut: BTreeMap<NodeId, Seconds>,
    /// Nodes whose machines have no contact with Kubernetes.
    pub apart: BTreeMap<NodeId, super::machines::Apart>,
    /// Nodes whose machines are away with their disks.
    pub away: BTreeMap<NodeId, super::losses::Away>,
    /// Nodes whose pods do not get ready.
    pub sick: BTreeMap<NodeId, Seconds>,
    pub cordoned: BTreeSet<NodeId>,
    /// Uids of the pods whose memory is full. They refuse snapshots.
    pub full: BTreeSet<String>,
    /// The memory limit of every node whose pod has none of its own.
    pub memory_limit: Option<u64>,
    /// The memory limits of single pods, by uid.
    pub pod_limits: BTreeMap<String, u64>,
    /// The replicas that do not fit into a pod, by its uid.
    pub unloaded: BTreeSet<(String, GroupId)>,
    /// The leaders that users have pinned.
    pub pins: BTreeMap<GroupId, NodeId>,
    /// No store node can be reached by the operator until then.
    pub blackout: Seconds,
    pub places: super::places::Places,
    pub storage: super::storage::Storage,
    /// The specification at the last reconcile.
    pub last_policy: Policy,
    pub serial: u64,
    pub random: u64,
    pub history: super::watch::History,
}

impl World {
    pub fn new(policy: Policy, zones: usize, seed: u64) -> World {
        World {
            now: 1_000,
            last_policy: policy.clone(),
            policy,
            deleting: false,
            identity: Identity::default(),
            zones: (0..zones).map(|zone| format!("zone-{zone}")).collect(),
            objects: BTreeMap::new(),
            pods: BTreeMap::new(),
            volumes: BTreeMap::new(),
            disks: BTreeMap::new(),
            groups: BTreeMap::new(),
            evicting: BTreeMap::new(),
            rebalances: BTreeMap::new(),
            recoveries: BTreeMap::new(),
            backup: None,
            keyspaces: Default::default(),
            budget: super::evictions::Budget::default(),
            unreachable: BTreeMap::new(),
            cut: BTreeMap::new(),
            apart: BTreeMap::new(),
            away: BTreeMap::new(),
            sick: BTreeMap::new(),
            cordoned: BTreeSet::new(),
            full: BTreeSet::new(),
            memory_limit: None,
            pod_limits: BTreeMap::new(),
            unloaded: BTreeSet::new(),
            pins: BTreeMap::new(),
            blackout: 0,
            places: super::places::Places::new(seed),
            storage: Default::default(),
            serial: 0,
            random: seed,
            history: super::watch::History::default(),
        }
    }

    /// A random number below `sides`, by SplitMix64.
    pub fn random_below(&mut self, sides: u64) -> u64 {
        self.random = self.random.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mut mixed = self.random;
        mixed = (mixed ^ (mixed >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        (mixed ^ (mixed >> 31)) % sides.max(1)
    }

    pub fn fresh(&mut self, prefix: &str) -> String {
        self.serial += 1;
        format!("{prefix}-{}", self.serial)
    }

    /// Whether the other nodes can reach a node.
    pub fn lives(&self, node: NodeId) -> bool {
        self.runs(node) && !self.cut.contains_key(&node)
    }

    /// Whether the operator can reach a node.
    pub fn answers(&self, node: NodeId) -> bool {
        let hidden = self.unreachable.contains_key(&node) || self.apart.contains_key(&node);
        self.runs(node) && !hidden && self.now >= self.blackout
    }

    pub fn is_full(&self, node: NodeId) -> bool {
        self.lacks_memory(node) || self.pods.get(&node).is_some_and(|pod| self.full.contains(&pod.uid))
    }

    pub fn is_unloaded(&self, node: NodeId, group: GroupId) -> bool {
        self.pods.get(&node).is_some_and(|pod| self.unloaded.contains(&(pod.uid.clone(), group)))
    }

    pub fn disk(&self, node: NodeId) -> Option<&Disk> {
        self.volumes.get(&node).filter(|volume| !volume.lost).and_then(|volume| self.disks.get(&volume.uid))
    }

    pub fn disk_mut(&mut self, node: NodeId) -> Option<&mut Disk> {
        let uid = self.volumes.get(&node).filter(|volume| !volume.lost)?.uid.clone();
        self.disks.get_mut(&uid)
    }

    /// Voters that live and have a replica.
    pub fn live_voters(&self, group: GroupId) -> BTreeSet<NodeId> {
        let Some(truth) = self.groups.get(&group) else { return BTreeSet::new() };
        let voters = truth.config.voters.iter().copied();
        voters.filter(|node| self.lives(*node) && self.has_replica(*node, group)).collect()
    }

    pub fn has_replica(&self, node: NodeId, group: GroupId) -> bool {
        self.disk(node).is_some_and(|disk| disk.replicas.contains_key(&group))
    }

    pub fn has_quorum(&self, group: GroupId) -> bool {
        let Some(truth) = self.groups.get(&group) else { return false };
        let live = self.live_voters(group);
        let outgoing = &truth.config.outgoing;
        let old =
            outgoing.iter().filter(|node| self.lives(**node) && self.has_replica(**node, group)).count();
        live.len() > truth.config.voters.len() / 2 && (outgoing.is_empty() || old > outgoing.len() / 2)
    }

    /// Advances the time, and lets Kubernetes and the store work.
    pub fn tick(&mut self, seconds: Seconds) {
        self.now += seconds;
        let now = self.now;
        for map in [&mut self.unreachable, &mut self.cut, &mut self.sick, &mut self.evicting] {
            map.retain(|_, until| *until > now);
        }
        self.miss_machines();
        self.clean_up();
        self.bind_volumes();
        self.place_pods();
        self.take_new_volumes();
        let nodes: Vec<NodeId> = self.pods.keys().copied().collect();
        for node in nodes {
            self.run_pod(node);
        }
        self.run_restore();
        self.run_groups();
        self.follow_catalog();
        self.carry_out_splits();
        self.record_success();
        self.history.pods_came_back(&self.pods);
    }

    fn run_pod(&mut self, node: NodeId) {
        if self.is_unheard(node) {
            return;
        }
        let volume = self.volumes.get(&node);
        let usable = volume.is_some_and(|volume| !volume.lost);
        let uid = volume.map(|volume| volume.uid.clone()).unwrap_or_default();
        let sick = self.sick.contains_key(&node);
        let placed = self.has_machine(node);
        let now = self.now;
        let cordoned = self.cordoned.contains(&node);
        let Some(pod) = self.pods.get_mut(&node) else { return };
        pod.cordoned = cordoned;
        let fine =
            usable && placed && !sick && !pod.revision.starts_with("bad") && now >= pod.created + START;
        match (fine, pod.ready_since) {
            (true, None) => (pod.ready_since, pod.unready_since) = (Some(now), None),
            (false, Some(_)) => (pod.ready_since, pod.unready_since) = (None, Some(now)),
            _ => {}
        }
        // A process that does not serve restarts again and again.
        let runs = fine || placed && (now / 16 + node).is_multiple_of(2);
        pod.process = if runs { Process::Runs } else { Process::Absent };
        if fine && !self.disks.contains_key(&uid) {
            let incarnation = self.fresh("incarnation");
            self.disks.insert(uid, Disk { incarnation, ..Disk::default() });
        }
    }

    /// The cluster as the operator observes it.
    pub fn observe(&self, epoch: u64, memory: &Memory) -> Cluster {
        let ids = self.objects.keys().chain(self.pods.keys()).chain(self.volumes.keys());
        let ids: BTreeSet<NodeId> = ids.copied().collect();
        let reported = self.answering().flat_map(|disk| disk.1.replicas.keys().copied());
        let groups: BTreeSet<GroupId> = (1..=self.policy.groups).chain(reported).collect();
        self.hide_machines(Cluster {
            name: "sample".into(),
            policy: self.policy.clone(),
            generation: self.places.generation as i64,
            obstacles: self.obstacles(),
            deleting: self.deleting,
            identity: self.identity.clone(),
            epoch,
            nodes: ids.into_iter().map(|id| (id, self.observe_node(id))).collect(),
            groups: groups.into_iter().map(|id| (id, self.observe_group(id))).collect(),
            catalog: self.observe_catalog(),
            keyspaces: self.keyspaces.wanted.clone(),
            rate_limits: self.keyspaces.wanted_rates.clone(),
            zones: self.zones.clone(),
            scheduling: self.scheduling(),
            rebalances: self.rebalances.clone(),
            recoveries: self.observe_recoveries(),
            restore: self.backup.as_ref().map(|backup| backup.pod.clone()),
            memory: memory.clone(),
            now: self.now,
        })
    }

    /// Whether a node has learned of its tombstone from another one, and so hides its replicas.
    fn knows_its_removal(&self, node: NodeId) -> bool {
        let has_tombstone =
            |other: &NodeId| self.disk(*other).is_some_and(|disk| disk.tombstones.contains(&node));
        let mut peers = self.disk(node).into_iter().flat_map(|disk| &disk.knows);
        peers.any(|other| has_tombstone(other) && self.lives(*other) && self.lives(node))
    }

    /// The nodes that report their replicas.
    pub fn answering(&self) -> impl Iterator<Item = (NodeId, &Disk)> {
        let nodes =
            self.pods.keys().copied().filter(|node| self.answers(*node) && !self.knows_its_removal(*node));
        nodes.filter_map(|node| Some((node, self.disk(node)?)))
    }

    pub fn used(&self, disk: &Disk) -> u64 {
        disk.garbage + disk.replicas.keys().map(|group| self.groups[group].bytes).sum::<u64>()
    }

    fn observe_node(&self, id: NodeId) -> Node {
        let reported_disk = if self.answers(id) { self.disk(id) } else { None };
        let store = match reported_disk {
            Some(disk) => Reach::Answered(Store {
                cluster_id: disk.cluster_id.clone(),
                node_id: id,
                incarnation: disk.incarnation.clone(),
                version: "1".into(),
                data_format: dtkv_client::keyspace::DATA_FORMAT,
                // The first configuration of every group has this index here.
                next_first_index: 1,
                enforces_rate_limits: !self.keyspaces.without_rate_limits.contains(&id),
                epoch: disk.epoch,
                draining: disk.draining,
                evicting: self.evicting.contains_key(&id),
                resigned: false,
                replicas: if self.knows_its_removal(id) { 0 } else { disk.replicas.len() as u32 },
                leaders: self.groups.values().filter(|group| group.leader == Some(id)).count() as u32,
                disk_free: self.volumes[&id].capacity.saturating_sub(self.used(disk)),
                disk_low: false,
                headroom: self.headroom(id),
                footprint: self.footprint(id),
                usage: NodeUsage {
                    memory_limit: self.footprint(id).limit.unwrap_or(0),
                    data_format: dtkv_client::history::UNRECOVERABLE_DATA_FORMAT,
                    knows_splits: true,
                    ..NodeUsage::default()
                },
                memory_low: self.is_full(id),
                states_set_aside: disk.states_set_aside,
                is_restored: disk.is_restored,
                reaches: Default::default(),
                knows: disk.knows.clone(),
                tombstones: disk.tombstones.clone(),
                records: disk.records.clone(),
                loaded: Box::default(),
            }),
            None => Reach::Silent,
        };
        Node {
            object: self.objects.get(&id).map(|object| self.describe(id, object)),
            pod: self.pods.get(&id).cloned(),
            volume: self.volumes.get(&id).map(|volume| self.observe_volume(volume)),
            store,
        }
    }

    fn observe_group(&self, id: GroupId) -> Group {
        let replica = |(node, disk): (NodeId, &Disk)| {
            let replica = disk.replicas.get(&id)?;
            let leader = self.groups.get(&id).and_then(|group| group.leader);
            let config = replica.config.clone();
            let doubt = replica.doubt.clone();
            let end = replica.end();
            let origin = replica.origin.clone();
            let is_unloaded = self.is_unloaded(node, id);
            let failure = is_unloaded.then(|| "it does not fit".to_owned());
            Some((
                node,
                Replica {
                    config,
                    leader,
                    ready: !is_unloaded,
                    failure,
                    is_unloaded,
                    doubt,
                    bytes: 0,
                    tree_bytes: self.loaded_bytes(node, id),
                    applied: if is_unloaded { 0 } else { replica.matched },
                    keyspace: if replica.matched > 0 { self.groups[&id].keyspace.clone() } else { None },
                    end,
                    origin,
                },
            ))
        };
        let replicas = self.answering().filter_map(replica).collect();
        let mut group = Group { leader: self.observe_leader(id), replicas, ..Group::default() };
        group.set_replaced_apart();
        group
    }

    fn observe_leader(&self, id: GroupId) -> Option<Leader> {
        let truth = self.groups.get(&id)?;
        let node = truth.leader.filter(|node| self.answers(*node) && self.lives(*node))?;
        if !self.has_quorum(id) {
            return None;
        }
        let named = crate::facts::named(&truth.config);
        let peer = |other: &NodeId| {
            let replica = self.disk(*other).and_then(|disk| disk.replicas.get(&id));
            let contact_ms = if self.lives(*other) { 100 } else { u64::MAX };
            (
                *other,
                Peer { matched: replica.map_or(0, |replica| replica.matched), contact_ms, ..Peer::default() },
            )
        };
        let peers = named.iter().filter(|other| **other != node).map(peer).collect();
        let is_pinned = self.pins.get(&id) == Some(&node);
        Some(Leader {
            node,
            term: truth.elections.into(),
            config: truth.config.clone(),
            commit: truth.commit,
            peers,
            is_pinned,
            bytes: truth.bytes,
            tree_bytes: truth.bytes,
            usage: ShardUsage { bytes: truth.bytes, ..ShardUsage::default() },
            keys: truth.bytes >> 20,
        })
    }
}

/// A policy with times that suit a simulation.
pub fn policy(nodes: u32, groups: u32, replicas: u32) -> Policy {
    Policy {
        nodes,
        groups,
        replicas,
        volume_bytes: 4 << 30,
        memory_limit: None,
        delete_scaled_volumes: false,
        zones: ZoneRule::Preferred,
        allowed_zones: BTreeSet::new(),
        rebalance: RebalancePolicy { calm: 10, catch_up: 120, back_off: 60, ..RebalancePolicy::default() },
        priorities: Default::default(),
        upgrade: UpgradePolicy { min_ready: 5, eviction_timeout: 60, ..UpgradePolicy::default() },
        recovery: RecoveryPolicy { volume_lost_after: 20, node_down: 300, ..RecoveryPolicy::default() },
        paused: false,
        grace_limit: None,
        max_nodes: None,
        machine_wait: 900,
        splits: Default::default(),
        revision: "r1".into(),
    }
}
