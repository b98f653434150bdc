//! Plans and applies again and again in random clusters. The model keeps its own accounts, and makes each change through
//! [`next_step`], as a driver would.

use super::MIB;
use crate::membership::{self, Abort, Goal, Learner, Next, next_step};
use crate::*;
use dtkv_contract::v1::{GroupStatus, Headroom, PeerProgress};
use proptest::collection::{btree_set, vec};
use proptest::prelude::*;
use std::collections::{BTreeMap, BTreeSet};

const PLANS_MAX: usize = 40;

#[derive(Clone, Debug)]
struct Node {
    zone: u8,
    /// Bytes of replicas that the node can hold.
    memory: u64,
    disk: u64,
    /// The node reports this much more memory than it has.
    error: u64,
    is_dead: bool,
    is_leaving: bool,
}

#[derive(Clone, Debug)]
struct Group {
    bytes: u64,
    count: ReplicaCount,
    keyspace: Option<u32>,
    voters: BTreeSet<NodeId>,
    learners: BTreeSet<NodeId>,
    unloaded: BTreeSet<NodeId>,
}

#[derive(Clone, Debug)]
struct Model {
    nodes: BTreeMap<NodeId, Node>,
    groups: BTreeMap<GroupId, Group>,
    rule: ZoneRule,
    failed: FailedLearners,
}

fn node() -> impl Strategy<Value = Node> {
    let size = || prop_oneof![Just(150 * MIB), Just(400 * MIB), (20..2_000_u64).prop_map(|mib| mib * MIB)];
    let error = prop_oneof![6 => Just(0), 1 => Just(60 * MIB)];
    let parts = (0..3_u8, size(), size(), error, prop::bool::weighted(0.12), prop::bool::weighted(0.2));
    parts.prop_map(|(zone, memory, disk, error, is_dead, is_leaving)| Node {
        zone,
        memory,
        disk: disk * 2,
        error,
        is_dead,
        is_leaving,
    })
}

fn group(nodes: u64) -> impl Strategy<Value = Group> {
    let bytes = prop_oneof![Just(0), 1..20_u64, 20..200_u64].prop_map(|mib| mib * MIB);
    let count = prop_oneof![Just(ReplicaCount::default()), (1..=5_usize).prop_map(ReplicaCount::requested)];
    let voters = btree_set(1..=nodes, 1..=nodes.min(5) as usize);
    let learner = prop::option::weighted(0.2, 1..=nodes);
    (bytes, count, prop::option::of(1..3_u32), voters, learner).prop_map(
        |(bytes, count, keyspace, voters, learner)| {
            let learners = learner.into_iter().filter(|node| !voters.contains(node)).collect();
            Group { bytes, count, keyspace, voters, learners, unloaded: BTreeSet::new() }
        },
    )
}

fn model() -> impl Strategy<Value = Model> {
    let rule = prop_oneof![3 => Just(ZoneRule::Preferred), 1 => Just(ZoneRule::Required)];
    let parts = (1..=8_u64)
        .prop_flat_map(move |nodes| (vec(node(), nodes as usize), vec(group(nodes), 1..12), rule.clone()));
    parts.prop_map(|(nodes, groups, rule)| {
        let nodes = (1..).zip(nodes).collect();
        let mut model = Model { nodes, groups: BTreeMap::new(), rule, failed: FailedLearners::default() };
        for (id, mut group) in (1..).zip(groups) {
            let members = group.voters.iter().chain(&group.learners).copied();
            group.unloaded = members.filter(|node| model.free_memory(*node) < group.bytes).collect();
            model.groups.insert(id, group);
        }
        model
    })
}

impl Group {
    fn has(&self, node: NodeId) -> bool {
        self.voters.contains(&node) || self.learners.contains(&node)
    }
}

impl Model {
    fn free_memory(&self, node: NodeId) -> u64 {
        let loaded = self.groups.values().filter(|group| group.has(node) && !group.unloaded.contains(&node));
        self.nodes[&node].memory - loaded.map(|group| group.bytes).sum::<u64>()
    }

    fn headroom(&self, node: NodeId) -> Headroom {
        let stored = self.groups.values().filter(|group| group.has(node)).map(|group| group.bytes).sum();
        Headroom {
            memory_bytes: Some(self.free_memory(node) + self.nodes[&node].error),
            disk_bytes: Some(self.nodes[&node].disk.saturating_sub(stored)),
        }
    }

    fn is_full(&self, node: NodeId) -> bool {
        !self.nodes[&node].is_dead && self.headroom(node).disk_bytes == Some(0)
    }

    fn serving(&self, group: &Group) -> BTreeSet<NodeId> {
        let serves = |node: &NodeId| !self.nodes[node].is_dead && !group.unloaded.contains(node);
        group.voters.iter().copied().filter(serves).collect()
    }

    fn leader(&self, group: &Group) -> Option<NodeId> {
        let alive = group.voters.iter().filter(|node| !self.nodes[node].is_dead).count();
        self.serving(group).first().copied().filter(|_| 2 * alive > group.voters.len())
    }

    fn node_input(&self, id: NodeId) -> NodeInput {
        let node = &self.nodes[&id];
        NodeInput {
            zone: node.zone.to_string(),
            capacity: node.disk,
            headroom: if node.is_dead { Headroom::default() } else { self.headroom(id) },
            keeps_replicas: !node.is_leaving,
            open: !node.is_dead && !node.is_leaving && !self.is_full(id),
            is_full: self.is_full(id),
            ..NodeInput::default()
        }
    }

    fn placed(&self, group: &Group) -> GroupInput {
        GroupInput {
            voters: group.voters.clone(),
            replicas: group.count.target(group.voters.len()),
            learners: group.learners.iter().map(|node| (*node, group.bytes)).collect(),
            // A dead node reports nothing.
            unloaded: group.unloaded.iter().copied().filter(|node| !self.nodes[node].is_dead).collect(),
            excluded: BTreeSet::new(),
            leader: self.leader(group),
            bytes: group.bytes,
            memory: group.bytes,
            keyspace: group.keyspace,
            movable: self.serving(group) == group.voters,
        }
    }

    fn placement_input(&self) -> PlacementInput {
        let mut placement_input = PlacementInput {
            nodes: self.nodes.keys().map(|id| (*id, self.node_input(*id))).collect(),
            groups: self.groups.iter().map(|(id, group)| (*id, self.placed(group))).collect(),
            rule: self.rule,
            tolerance_percent: 10,
            by_bytes: true,
        };
        self.failed.exclude_from(&mut placement_input);
        placement_input
    }

    fn plan(&self) -> MembersPlan {
        let led = self.groups.iter().filter(|(_, group)| self.leader(group).is_some());
        let members = |group: &Group| Members {
            replicas_min: group.count.count,
            unhealthy: &group.voters - &self.serving(group),
            missing: BTreeSet::new(),
        };
        plan_members(&self.placement_input(), &led.map(|(id, group)| (*id, members(group))).collect(), true)
    }

    fn status(&self, group: &Group, leader: NodeId) -> GroupStatus {
        let peer = |node_id: NodeId| PeerProgress {
            node_id,
            last_contact_ms: if self.nodes[&node_id].is_dead { u64::MAX } else { 0 },
            ..PeerProgress::default()
        };
        let others = group.voters.iter().chain(&group.learners).copied().filter(|node| *node != leader);
        GroupStatus {
            node_id: leader,
            voters: group.voters.iter().copied().collect(),
            learners: group.learners.iter().copied().collect(),
            config_committed: true,
            peers: others.map(peer).collect(),
            ..GroupStatus::default()
        }
    }

    /// Drives one goal to its end, and returns whether it was reached.
    fn drive(&mut self, id: GroupId, goal: Goal) -> bool {
        let mut leader = self.leader(&self.groups[&id]).expect("no change has cost the group its leader");
        let headroom = goal.add.map(|node| self.headroom(node)).unwrap_or_default();
        loop {
            let group = &self.groups[&id];
            let status = self.status(group, leader);
            let is_unloaded = goal.add.is_some_and(|node| group.unloaded.contains(&node));
            let learner = if is_unloaded { Learner::CannotLoad } else { Learner::Loaded };
            match next_step(goal, &status, learner, membership::successor(&status)) {
                Next::AddLearner { node } => self.add_learner(id, node),
                Next::TransferLeader { to } => leader = to,
                Next::ChangeMembership { voters, learners } => self.change(id, &voters, &learners),
                Next::Done => return true,
                Next::Abort(Abort::CannotLoad) => {
                    let node = goal.add.unwrap();
                    self.failed.record(id, node, headroom, u64::MAX);
                    assert!(self.drive(id, Goal::remove_learner(node)));
                    return false;
                }
                other => panic!("g{id}: {goal:?} leads to {other:?}"),
            }
        }
    }

    fn add_learner(&mut self, id: GroupId, node: NodeId) {
        assert!(!self.nodes[&node].is_dead && !self.nodes[&node].is_leaving, "g{id} goes to n{node}");
        let fits = self.groups[&id].bytes <= self.free_memory(node);
        assert!(fits || self.nodes[&node].error > 0, "g{id} does not fit into n{node}");
        let group = self.groups.get_mut(&id).unwrap();
        group.learners.insert(node);
        if !fits {
            group.unloaded.insert(node);
        }
    }

    fn change(&mut self, id: GroupId, voters: &[NodeId], learners: &[NodeId]) {
        let before = self.groups[&id].clone();
        let mut after = Group {
            voters: voters.iter().copied().collect(),
            learners: learners.iter().copied().collect(),
            ..before.clone()
        };
        after.unloaded.retain(|node| voters.contains(node) || learners.contains(node));
        assert!(
            (&after.voters - &before.voters).is_disjoint(&after.unloaded),
            "g{id} promotes an unloaded learner"
        );
        self.groups.insert(id, after);
    }

    /// Carries out a plan, and stops at the first failure, because the remaining steps may lack the headroom that they
    /// counted on.
    fn apply(&mut self, plan: &MembersPlan, steps: usize) {
        for (change, goal) in plan.changes.iter().take(steps) {
            let before = self.groups[&change.group].clone();
            if !self.drive(change.group, *goal) {
                return;
            }
            let after = &self.groups[&change.group];
            let least = |had: usize| had.min(before.count.count);
            assert!(
                after.voters.len() >= least(before.voters.len()),
                "{change:?} removes a voter that is needed"
            );
            let copies = |group: &Group| self.serving(group).len();
            assert!(copies(after) >= least(copies(&before)), "{change:?} removes a copy that is needed");
            if after.voters.len() < before.voters.len() && !before.count.is_requested {
                assert!(self.nodes[&change.remove.unwrap()].is_leaving, "{change:?} was not asked for");
            }
            if let Some(added) = change.add.filter(|_| self.rule == ZoneRule::Required) {
                assert_eq!(self.voters_in_zone_of(after, added, None), 1, "{change:?} breaks the rule");
            }
        }
    }

    fn voters_in_zone_of(&self, group: &Group, node: NodeId, without: Option<NodeId>) -> usize {
        let voters = group.voters.iter().filter(|voter| Some(**voter) != without);
        voters.filter(|voter| self.nodes[voter].zone == self.nodes[&node].zone).count()
    }

    /// The memory and the disk space that a node lacks for a voter of a group.
    fn lack(&self, group: &Group, node: NodeId) -> (u64, u64) {
        let Headroom { memory_bytes, disk_bytes } = self.node_input(node).headroom;
        let needed = if group.learners.contains(&node) { 0 } else { group.bytes };
        let lack = |headroom: Option<u64>| needed.saturating_sub(headroom.unwrap_or(u64::MAX));
        (lack(memory_bytes), lack(disk_bytes))
    }

    fn check_complete(&self, id: GroupId, group: &Group) {
        let staying = self.nodes.values().filter(|node| !node.is_leaving).count();
        assert!(group.voters.len() >= group.count.count.min(staying), "g{id} lacks voters");
        assert!(group.voters.len() <= group.count.target(group.voters.len()), "g{id} has too many");
        assert!(self.placed(group).unloaded.is_empty(), "g{id} is unloaded");
        assert!(!self.nodes.iter().any(|(node, it)| it.is_leaving && group.has(*node)), "g{id} has not left");
    }

    fn check_statement(&self, id: GroupId, group: &Group, need: Need, shortfall: Shortfall) {
        let from = match need {
            Need::Leave(node) | Need::Reload(node) | Need::OtherZone(node) | Need::Headroom(node) => {
                Some(node)
            }
            Need::MoreVoters | Need::FewerVoters => None,
        };
        let others = self.nodes.iter().filter(|(node, it)| !it.is_leaving && !group.voters.contains(node));
        let others = Vec::from_iter(others.map(|(node, _)| *node));
        let is_allowed = |node: &NodeId| {
            self.rule == ZoneRule::Preferred || self.voters_in_zone_of(group, *node, from) == 0
        };
        let excluded = self.placement_input().groups[&id].excluded.clone();
        let can_take = |node: &NodeId| {
            is_allowed(node)
                && self.node_input(*node).open
                && !excluded.contains(node)
                && self.lack(group, *node) == (0, 0)
        };
        let is_true = match shortfall {
            Shortfall::Nodes => others.is_empty(),
            Shortfall::Zones => !others.iter().any(is_allowed),
            Shortfall::Memory { node, bytes } => self.lack(group, node).0 == bytes,
            Shortfall::Disk { node, bytes } => self.lack(group, node).1 == bytes,
            Shortfall::Unavailable { node } => !self.node_input(node).open,
            Shortfall::Failed { node } => excluded.contains(&node),
            Shortfall::Unhealthy { node } => {
                group.voters.contains(&node) && !self.serving(group).contains(&node)
            }
        };
        assert!(is_true, "g{id}: {need:?}, {shortfall:?} is not true");
        assert!(need == Need::FewerVoters || !others.iter().any(can_take), "g{id}: {need:?} could be met");
    }
}

proptest! {
    #[test]
    fn plans_end_with_every_group_at_its_count_or_say_what_is_missing(
        mut model in model(),
        interrupted_after in 0..6_usize,
    ) {
        model.apply(&model.plan(), interrupted_after);
        let mut plan = model.plan();
        for _ in 0..PLANS_MAX {
            if plan.changes.is_empty() {
                break;
            }
            model.apply(&plan, usize::MAX);
            plan = model.plan();
        }
        assert_eq!(plan.changes, [], "the plans do not end");

        let planner = Planner::new(&model.placement_input());
        for (&id, group) in model.groups.iter().filter(|(_, group)| model.leader(group).is_some()) {
            match plan.unmet.get(&id) {
                None => {
                    model.check_complete(id, group);
                    assert!(planner.well_placed(id), "g{id} is in the wrong zones");
                }
                Some((Need::OtherZone(_), _)) => {
                    model.check_complete(id, group);
                    assert!(!planner.well_placed(id), "g{id} is in the right zones");
                }
                Some((Need::Headroom(node), _)) => {
                    model.check_complete(id, group);
                    assert!(model.is_full(*node) && group.voters.contains(node), "g{id} is not on a full n{node}");
                }
                Some((need, shortfall)) => model.check_statement(id, group, *need, *shortfall),
            }
        }
    }
}
