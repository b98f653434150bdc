//! Keyspaces that split, and clusters that get more nodes by themselves.

use super::*;
use crate::memory::Memory;
use crate::observed::Origin;
use crate::ops::shards_to_confirm;
use dtkv_client::v1::keyspace::State;

const MIB: u64 = 1 << 20;

impl World {
    /// Takes one step of each split, as the nodes would: the child is created, and later counted.
    pub fn carry_out_splits(&mut self) {
        let splitting = self.keyspaces.entries.values().filter(|entry| entry.state() == State::Ready);
        for (mut entry, split) in
            Vec::from_iter(splitting.filter_map(|entry| Some((entry.clone(), entry.split()?.clone()))))
        {
            let parent = entry.group_id(entry.parent_of(split.shard).unwrap().number);
            let child = entry.group_id(split.shard);
            if !self.groups.contains_key(&child) {
                self.seed(child, split.nodes[0], 0, Origin::Empty);
                let mut replica = self.disk(split.nodes[0]).unwrap().replicas[&child].clone();
                replica.config.voters.extend(&split.nodes);
                let truth = self.groups.get_mut(&child).unwrap();
                truth.config = replica.config.clone();
                truth.is_spare = true;
                for node in &split.nodes {
                    self.disk_mut(*node).unwrap().replicas.insert(child, replica.clone());
                }
            } else if self.groups[&child].leader.is_some() {
                let half = self.groups[&parent].bytes / 2;
                for id in [parent, child] {
                    let truth = self.groups.get_mut(&id).unwrap();
                    truth.bytes = half;
                    truth.is_spare = false;
                    truth.keyspace = Some(entry.name.clone());
                }
                entry.shards += 1;
                entry.growth.as_mut().unwrap().split = None;
                self.keyspaces.entries.insert(entry.name.clone(), entry);
            }
        }
    }
}

fn with_carts(max_shards: u32, max_nodes: Option<u32>) -> (World, Operator) {
    let (mut world, mut operator) = converged(policy(3, 1, 3));
    world.memory_limit = Some(1024 * MIB);
    world.policy.max_nodes = max_nodes;
    world.want("carts", 1, 0);
    world.keyspaces.wanted.get_mut("carts").unwrap().max_shards = max_shards;
    converge(&mut world, &mut operator);
    world.groups.values_mut().for_each(|truth| truth.bytes = 0);
    (world, operator)
}

/// Adds so many MiB in small steps. No node may ever refuse a write.
fn write(world: &mut World, operator: &mut Operator, mib: u64) {
    for _ in 0..mib / 20 {
        let entry = world.keyspaces.entries["carts"].clone();
        for shard in 0..entry.shards {
            world.groups.get_mut(&entry.group_id(shard)).unwrap().bytes += (20 * MIB) >> entry.level(shard);
        }
        assert!(!world.objects.keys().any(|node| world.lacks_memory(*node)));
        converge(world, operator);
    }
}

fn growth_note_of_carts(world: &World) -> String {
    world.keyspaces.entries["carts"].growth_note().unwrap_or_default()
}

#[test]
fn a_keyspace_gets_the_shards_of_its_object_and_keeps_them() {
    let (mut world, mut operator) = with_carts(0, None);
    for shards in [5, 2] {
        world.want("carts", shards, 0);
        converge(&mut world, &mut operator);
        assert_eq!(world.keyspaces.entries["carts"].shards, 5);
        assert_wanted(&world, &mut operator);
    }
}

#[test]
fn only_the_shards_that_a_split_depends_on_are_woken_for_their_samples() {
    let (mut world, mut operator) = with_carts(64, None);
    world.keyspaces.wanted.get_mut("carts").unwrap().shards = 8;
    converge(&mut world, &mut operator);
    let entry = world.keyspaces.entries["carts"].clone();
    let woken = |world: &World| shards_to_confirm(&world.observe(operator.epoch, &Memory::default()));
    assert_eq!(woken(&world), [0; 0]);
    world.groups.get_mut(&entry.group_id(6)).unwrap().bytes = 300 * MIB;
    assert_eq!(woken(&world), [0, 1, 2, 6].map(|shard| entry.group_id(shard)));
}

#[test]
fn a_destroy_takes_the_child_of_a_split_along() {
    let (mut world, mut operator) = with_carts(0, None);
    let child = world.keyspaces.entries["carts"].group_id(1);
    world.want("carts", 2, 0);
    while !world.groups.contains_key(&child) {
        operator.reconcile(&mut world, usize::MAX);
        world.tick(1);
    }
    world.condemn("carts");
    // Without a leader, the child is never counted.
    while world.keyspaces.entries["carts"].state() == State::Ready {
        operator.reconcile(&mut world, usize::MAX);
    }
    while !world.keyspaces.entries.is_empty() {
        operator.reconcile(&mut world, usize::MAX);
        world.tick(1);
    }
    assert!(!(1..=3).any(|node| world.has_replica(node, child)));
}

#[test]
fn a_cluster_grows_with_its_data_and_keeps_its_nodes() {
    let (mut world, mut operator) = with_carts(64, Some(20));
    write(&mut world, &mut operator, 1_200);
    let nodes = world.objects.len();
    assert!((9..=13).contains(&nodes), "{nodes}");
    assert_eq!((world.keyspaces.entries["carts"].shards, world.policy.nodes), (16, 3));

    world.groups.values_mut().for_each(|truth| truth.bytes = 0);
    converge(&mut world, &mut operator);
    assert_eq!(world.objects.len(), nodes);
    world.policy.max_nodes = Some(5);
    converge(&mut world, &mut operator);
    assert_eq!(world.objects.len(), 5);
}

#[test]
fn a_condition_asks_for_a_node_that_the_operator_may_not_add() {
    for (max_nodes, advice) in [(None, "raise spec.nodes"), (Some(3), "raise spec.autoscale.maxNodes")] {
        let (mut world, mut operator) = with_carts(64, max_nodes);
        write(&mut world, &mut operator, 400);
        // In one step, so that the nodes do not get tight while the cluster is at rest.
        world.groups.values_mut().for_each(|truth| truth.bytes += truth.bytes / 3);
        converge(&mut world, &mut operator);
        assert_eq!(world.objects.len(), 3);
        assert!(message(&operator.decide(&mut world), "NodeNeeded").contains(advice));
    }
}

#[test]
fn no_node_is_added_for_a_shard_that_may_not_split() {
    for (max_shards, is_allowance_spent, why) in [(1, false, "maximum"), (64, true, "allowance")] {
        let (mut world, mut operator) = with_carts(max_shards, Some(9));
        world.keyspaces.wanted.get_mut("carts").unwrap().is_allowance_spent = is_allowance_spent;
        write(&mut world, &mut operator, 520);
        assert_eq!((world.objects.len(), world.keyspaces.entries["carts"].shards), (3, 1));
        assert!(growth_note_of_carts(&world).contains(why), "{}", growth_note_of_carts(&world));
    }
}
