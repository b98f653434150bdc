//! The operator in the simulation: it reconciles, dies and comes back, until everything is as specified.

use super::faults::Event;
use super::places::Disks;
use super::world::{World, policy};
use crate::decide::decide;
use crate::decision::{Decision, NodeState, Truth};
use crate::memory::Memory;
use crate::policy::{Policy, RebalanceMode, ZoneRule};
use crate::rebalance::Phase;
use crate::step::Step;
use dtkv_client::keyspace::CATALOG_GROUP;
use std::collections::BTreeSet;

/// Maximum number of reconciles from the last fault until everything is as specified.
const ROUNDS: usize = 3_000;
/// After this many reconciles without a step, the cluster counts as stable.
const QUIET: usize = 30;

pub struct Operator {
    pub epoch: u64,
    memory: Memory,
    /// The epoch and the last steps of an earlier operator.
    stale: Option<(u64, Vec<Step>)>,
}

impl Operator {
    pub fn new() -> Operator {
        Operator { epoch: 1, memory: Memory::default(), stale: None }
    }

    pub fn decide(&mut self, world: &mut World) -> Decision {
        world.count_changes();
        let seen = world.observe(self.epoch, &self.memory);
        let decision = decide(&seen);
        assert_eq!(decision, decide(&seen), "the same picture, another decision");
        assert_eq!(decision.refused, [], "refused at {}", world.now);
        world.check_conditions(&decision);
        world.check_deleted_claims(&decision);
        decision
    }

    pub fn reconcile(&mut self, world: &mut World, most: usize) -> Decision {
        let decision = self.decide(world);
        self.memory = decision.memory.clone();
        for (name, status) in &decision.rebalances {
            if let Some(object) = world.rebalances.get_mut(name) {
                object.status = status.clone();
            }
        }
        for (name, status) in &decision.recoveries {
            world.recoveries.get_mut(name).unwrap().status = status.clone();
        }
        for step in &decision.steps {
            if let Step::CreateNode { node, addition, .. } = step {
                world.check_new_node(*node, addition.reason);
            }
        }
        world.execute(&decision.steps, self.epoch, most);
        world.keep_budget(decision.min_available);
        let serving = decision.nodes.iter();
        let serving = serving.filter(|(_, node)| node.state == NodeState::Serving && node.voters > 0);
        world.places.reported_serving.extend(serving.map(|(id, _)| *id));
        decision
    }

    /// Kills the operator after some steps of a decision, and starts another one without its memory.
    fn die(&mut self, world: &mut World, choice: u8) {
        let steps = self.decide(world).steps;
        let most = usize::from(choice) % (steps.len() + 1);
        world.execute(&steps, self.epoch, most);
        self.stale = Some((self.epoch, steps));
        self.epoch += 1;
        self.memory = Memory::default();
    }
}

pub fn live_through(world: &mut World, operator: &mut Operator, events: &[Event]) {
    for event in events {
        match event {
            Event::Wait(rounds) => {
                for _ in 0..*rounds {
                    operator.reconcile(world, usize::MAX);
                    let seconds = 1 + world.random_below(6);
                    world.tick(seconds);
                }
            }
            Event::OperatorDies(choice) => operator.die(world, *choice),
            Event::StaleOperator => {
                if let Some((epoch, steps)) = operator.stale.take() {
                    let steps: Vec<Step> = steps.into_iter().filter(is_guarded).collect();
                    world.execute(&steps, epoch, usize::MAX);
                }
            }
            Event::Recreate | Event::Reimport => {
                world.happen(event);
                operator.memory = Memory::default();
            }
            _ => world.happen(event),
        }
        assert_eq!(world.history.violations, Vec::<String>::new());
    }
}

/// An operator that has lost its lease can still take the steps of one decision. The store refuses its calls, and its
/// writes to the API server are guarded, except `spec.offline` and `spec.evictLeaders`, which the new operator
/// corrects.
fn is_guarded(step: &Step) -> bool {
    !matches!(step, Step::SetOffline { .. } | Step::SetEvictLeaders { .. })
}

/// Steps that are repeated regularly.
fn is_renewal(step: &Step) -> bool {
    matches!(step, Step::EvictLeaders { .. })
}

/// Reconciles until the cluster is stable. From then on conditions and events do not change, although clients write.
pub fn converge(world: &mut World, operator: &mut Operator) -> usize {
    let mut quiet = 0;
    let mut last = None;
    for round in 0..ROUNDS {
        let decision = operator.reconcile(world, usize::MAX);
        assert_eq!(world.history.violations, Vec::<String>::new());
        world.tombstone_as_advised(&decision);
        // A node on a machine without contact is given up only after a while.
        let is_whole = !world.apart.keys().any(|node| world.objects.contains_key(node));
        let idle = is_whole && decision.steps.iter().all(is_renewal) && decision.operation.is_none();
        quiet = if idle { quiet + 1 } else { 0 };
        let now = (decision.conditions, decision.events, decision.rebalances, decision.keyspaces);
        if quiet > QUIET / 2 {
            assert_eq!(last.as_ref(), Some(&now), "the status changes at rest");
        }
        last = Some(now);
        if quiet >= QUIET {
            return round;
        }
        world.tick(3);
    }
    let last = operator.decide(world);
    panic!("no rest after {ROUNDS} rounds: {:?} {:?} {:?}", last.operation, last.steps, last.conditions);
}

/// Asserts that everything is as specified.
pub fn assert_wanted(world: &World, operator: &mut Operator) {
    let policy = &world.policy;
    let decision = operator.decide(&mut world.clone());
    let members: BTreeSet<u64> = world.objects.keys().copied().collect();
    assert_eq!(members.len(), policy.nodes as usize, "nodes {members:?}");
    world.assert_keyspaces();
    assert_eq!(world.groups.range(..CATALOG_GROUP).count(), policy.groups as usize);
    for (id, group) in world.in_use() {
        assert_eq!(group.config.voters.len(), policy.replicas as usize, "voters of group {id}");
        assert!(group.config.learners.is_empty() && group.config.outgoing.is_empty(), "group {id} changes");
        assert_eq!(world.live_voters(*id), group.config.voters, "replicas of group {id}");
        assert!(group.config.voters.is_subset(&members), "group {id} is on nodes that do not exist");
    }
    for node in &members {
        let object = &world.objects[node];
        let is_free = object.zone.is_none() && !object.adopted && policy.zones == ZoneRule::Preferred;
        assert!(is_free || object.zone == world.pods[node].zone, "zone of node {node}");
        assert!(world.runs(*node), "node {node} does not run");
        assert_eq!(world.pods[node].revision, policy.revision, "revision of node {node}");
        assert!(world.volumes[node].requested >= policy.volume_bytes, "volume of node {node}");
        let disk = world.disk(*node).unwrap();
        let named = |id: &u32| !world.groups[id].is_spare && world.groups[id].config.voters.contains(node);
        let stray = disk.replicas.keys().find(|id| !named(id)).map(|id| (id, &world.groups[id]));
        assert!(stray.is_none(), "node {node} keeps a replica of {stray:?}");
    }
    for kind in ["Ready", "Available", "Bootstrapped", "Intact"] {
        let found = decision.conditions.iter().find(|condition| condition.kind == kind).unwrap();
        assert_eq!(found.status, Truth::True, "{found:?}");
    }
    for kind in ["Degraded", "Progressing", "ScaleInBlocked"] {
        let found = decision.conditions.iter().find(|condition| condition.kind == kind).unwrap();
        assert_eq!(found.status, Truth::False, "{found:?}");
    }
    assert!(
        decision.conditions.iter().all(|condition| condition.kind != "Stalled"),
        "{:?}",
        decision.conditions
    );
    assert_eq!(decision.min_available, (policy.nodes > 1).then_some(policy.nodes - 1));
    if policy.rebalance.mode != RebalanceMode::Manual {
        assert_spread(world, &members);
    }
}

/// Asserts that no node has far more replicas than another. Skips clusters with several zones, which may require that.
fn assert_spread(world: &World, members: &BTreeSet<u64>) {
    let zones: BTreeSet<_> = world.objects.values().map(|object| object.zone.clone()).collect();
    if zones.len() != 1 {
        return;
    }
    let count = |node: &u64| world.in_use().filter(|(_, group)| group.config.voters.contains(node)).count();
    let counts: Vec<usize> = members.iter().map(count).collect();
    let least = counts.iter().min().unwrap();
    let most = counts.iter().max().unwrap();
    assert!(most - least <= 2.max(most / 5), "replicas {counts:?}");
}

pub fn run(policy: Policy, zones: usize, seed: u64, events: &[Event]) {
    let mut world = World::new(policy, zones, seed);
    let mut operator = Operator::new();
    live_through(&mut world, &mut operator, events);
    world.end_faults();
    converge(&mut world, &mut operator);
    assert_wanted(&world, &mut operator);
    let running = world.rebalances.values().filter(|object| object.status.phase == Phase::Running).count();
    assert_eq!(running, 0, "{:?}", world.rebalances);
}

/// A cluster that is stable.
pub fn converged(policy: Policy) -> (World, Operator) {
    let mut world = World::new(policy, 0, 7);
    let mut operator = Operator::new();
    converge(&mut world, &mut operator);
    (world, operator)
}

/// Runs a few reconciles, and returns the reasons of their events.
pub fn events(world: &mut World, operator: &mut Operator, rounds: usize) -> Vec<&'static str> {
    let mut reasons = Vec::new();
    for _ in 0..rounds {
        reasons.extend(operator.reconcile(world, usize::MAX).events.iter().map(|event| event.reason));
        world.tick(3);
    }
    assert_eq!(world.history.violations, Vec::<String>::new());
    reasons
}

/// A cluster whose groups need three zones, created again on volumes that are bound to no zone.
pub fn found_again(seed: u64) -> (World, Operator) {
    let mut policy = policy(3, 4, 3);
    policy.zones = ZoneRule::Required;
    let mut world = World::new(policy, 3, seed);
    let mut operator = Operator::new();
    converge(&mut world, &mut operator);
    live_through(&mut world, &mut operator, &[Event::Recreate]);
    assert!(world.objects.is_empty());
    (world, operator)
}

/// A world with this many zones and this storage driver.
pub fn with_zones(zones: usize, rule: ZoneRule, disks: Disks) -> (World, Operator) {
    let mut policy = policy(3, 4, 3);
    policy.zones = rule;
    let mut world = World::new(policy, zones, 8);
    world.places.disks = disks;
    (world, Operator::new())
}

/// The zones that nodes have.
pub fn zones(world: &World) -> BTreeSet<String> {
    world.objects.values().filter_map(|object| object.zone.clone()).collect()
}

/// The message of a condition.
pub fn message(decision: &Decision, kind: &str) -> String {
    let found = decision.conditions.iter().find(|condition| condition.kind == kind);
    found.map(|condition| condition.message.clone()).unwrap_or_default()
}
