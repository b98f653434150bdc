//! Compares the shards of a keyspace with a single tree.

use super::*;
use crate::tree::tests::steps::{Action, Step, steps};
use crate::tree::{Event, ListQuery};
use dtkv_contract::keyspace::partition;
use dtkv_contract::limits::check_key;
use dtkv_contract::packed::txn::Txn;
use dtkv_contract::v1::{Keyspace, Node};
use prost::Message;

pub(super) fn map(partition_depth: u32, shards: u32) -> Keyspace {
    Keyspace { name: "carts".to_owned(), partition_depth, shards, ..Keyspace::default() }
}

pub(super) fn shard(map: &Keyspace, number: u32) -> Machine {
    let mut machine = Machine::default();
    let definition = map.shard(number).encode_to_vec().into();
    machine.set_shard_note(Some(&ShardNote { level: map.level(number), definition, ..ShardNote::default() }));
    machine
}

pub(super) fn nodes(machine: &Machine) -> Vec<Node> {
    let page = machine.tree.list(&ListQuery { recursive: true, ..ListQuery::default() }).unwrap();
    // Each shard has its own tickets.
    let without_ticket = |node: Node| Node { value: node.value.filter(|_| !node.lock), ..node };
    page.nodes.into_iter().map(|node| without_ticket(node.into_message(0))).collect()
}

pub(super) fn events<'m>(machines: impl IntoIterator<Item = &'m mut Machine>, depth: u32) -> Vec<Event> {
    let all = machines.into_iter().flat_map(|machine| machine.tree.take_events());
    let mut all: Vec<Event> =
        all.map(|event| Event { value: event.value.filter(|_| !event.lock), ..event }).collect();
    all.sort_by_key(|event| partition::of(&event.key, depth).map(<[u8]>::to_vec));
    all
}

pub(super) fn play(machine: &mut Machine, index: u64, step: &Step) -> u8 {
    let mut outcome = EntryResult::default();
    machine.apply(step.context(index), &step.pack(&machine.tree).into(), &mut outcome).unwrap();
    outcome.results[0]
}

/// Every shard gets every step, and must take only its own. In the one tree, all directories at the top always exist.
fn behave_like_one_tree((steps, count): (Vec<Step>, u32)) -> Result<(), TestCaseError> {
    let map = map(2, count);
    let mut one = Machine::default();
    let mut shards = Vec::from_iter((0..count).map(|number| shard(&map, number)));
    for top in ["a", "b", "a-", "a!", "a0", "lock", &"s".repeat(22), &"s".repeat(23)] {
        apply(&mut one, 0, &frame(None, &[Op::new(Kind::Mkdir, top.as_bytes(), b"")]));
    }
    one.tree.take_events();
    for (index, mut step) in (1..).zip(steps) {
        let key_of = |action: &Action| {
            packed::ops(&action.pack_plain(&one.tree)).next().unwrap().unwrap().key.to_vec()
        };
        if let Action::Batch(items) = &mut step.action {
            items.retain(|item| map.shard_of(&key_of(item)).is_some());
        }
        let key = key_of(&step.action);
        let home = check_key(&key).ok().map(|()| partition::of(&key, 2));
        step.guard.take_if(|_| home.flatten().is_none());
        // Only a partition can be removed together with the lock that guards the removal.
        let is_removal = matches!(step.action, Action::Remove { .. });
        step.guard.take_if(|(lock, _)| is_removal && lock.as_bytes().starts_with(&key));
        let refusal = match (home, step.guard.as_ref().map(|(lock, _)| partition::of(lock.as_bytes(), 2))) {
            (Some(None), _) if matches!(step.action, Action::Mkdir { ttl_ms: None, .. }) => {
                Some(Code::DirExists)
            }
            (Some(None), _) | (_, Some(None)) => Some(Code::AbovePartition),
            (Some(home), Some(of_lock)) if home != of_lock => Some(Code::CrossPartition),
            _ => None,
        };
        one.tree.begin_entry(step.context(index), &Bytes::new());
        let expected = refusal.map_or_else(|| play(&mut one, index, &step), |code| code as u8);
        // Only a partition allows a lock in a temporary directory, so the one tree is no model for this step.
        if matches!(step.action, Action::TryLock { .. }) && expected == Code::UnderTempDir as u8 {
            for shard in &mut shards {
                shard.tree.begin_entry(step.context(index), &Bytes::new());
            }
            continue;
        }
        for (number, shard) in (0..).zip(&mut shards) {
            let code = play(shard, index, &step);
            let is_own = refusal.is_some() || map.shard_of(&key) == Some(number);
            prop_assert!(
                home.is_none() || code == if is_own { expected } else { Code::WrongShard as u8 },
                "{code}: {step:?}"
            );
        }
        prop_assert_eq!(events(&mut shards, 2), events([&mut one], 2), "{:?}", step);
    }
    for (number, shard) in (0..).zip(&shards) {
        let (own, implicit): (Vec<_>, Vec<_>) =
            nodes(shard).into_iter().partition(|node| node.key.contains(&b'.'));
        prop_assert_eq!(
            own,
            Vec::from_iter(nodes(&one).into_iter().filter(|node| map.shard_of(&node.key) == Some(number)))
        );
        prop_assert!(implicit.iter().all(|node| node.child_count > 0));
        let loaded = Disk(shard.records().map(|(key, record)| (key, record.into())).collect())
            .restore(Bounds::default());
        prop_assert_eq!((loaded.digest(), loaded.tree.shard()), (shard.digest(), shard.tree.shard()));
    }
    Ok(())
}

fn cases() -> impl Strategy<Value = (Vec<Step>, u32)> {
    (steps(), prop::sample::select(vec![1, 2, 8]))
}

proptest! {
    #[test]
    fn shards_give_the_results_and_events_of_one_tree(case in cases()) {
        behave_like_one_tree(case)?;
    }
}

#[test]
fn a_guard_across_partitions_is_found() {
    assert_found(|| Mistake::GuardAcrossPartitions.plant(), &cases(), behave_like_one_tree);
}

#[test]
fn implicit_directories_follow_failed_transactions_and_large_removes() {
    let mut machine = shard(&map(3, 1), 0);
    let put = Op { create_parents: true, ..Op::new(Kind::Put, b"a.b.c.d", b"v") };
    let remove = Op { recursive: true, ..Op::new(Kind::Remove, b"a.b.c", b"") };
    let txn = |machine: &mut Machine, ops: &[Op<'_>]| {
        let mut value = Vec::new();
        Txn { compares: Vec::new(), then_ops: &frame(None, ops), else_ops: b"" }.pack(&mut value);
        (apply(machine, 1, &frame(None, &[Op::new(Kind::Txn, b"", &value)])).results[0], nodes(machine).len())
    };
    let failing = Op::new(Kind::Put, b"a.b.c.x.y", b"v");
    let no_parent = Code::ParentDirNotExists as u8;
    for events_max in [u64::MAX, 0] {
        machine.tree.limit_events(events_max);
        assert_eq!(txn(&mut machine, &[put, failing]), (no_parent, 0));
        assert_eq!(txn(&mut machine, &[Op::new(Kind::Mkdir, b"z", b""), put]), (OK, 4));
        assert_eq!(txn(&mut machine, &[remove, put, remove, failing]), (no_parent, 4));
        assert_eq!(
            txn(&mut machine, &[remove, Op { key: b"a.b.e", ..put }]),
            (Code::CrossPartition as u8, 4)
        );
        assert_eq!(txn(&mut machine, &[remove]), (OK, 0));
        machine.tree.free_detached(usize::MAX);
        assert_eq!(machine.tree.bytes(), Tree::new().bytes());
    }
}

#[test]
fn a_frame_of_another_level_gets_only_a_remembered_answer() {
    let mut machine = shard(&map(2, 2), 0);
    let put = |sequence, value| frame(Some(scope(sequence, 1)), &[Op::new(Kind::Put, b"cart.bob", value)]);
    assert_eq!(apply(&mut machine, 1, &put(1, b"1")).results, [OK]);
    machine.set_shard_note(Some(&ShardNote {
        level: 0,
        definition: map(2, 1).shard(0).encode_to_vec().into(),
        ..ShardNote::default()
    }));
    assert_eq!(apply(&mut machine, 2, &put(1, b"1")).repeats[0].index, 1);
    assert_eq!(apply(&mut machine, 3, &put(2, b"2")).results, [Code::WrongShard as u8]);
    assert_eq!(value(&machine, "cart.bob"), b"1");
    assert_eq!(machine.tree.get(b"cart.alice").err(), Some(Code::WrongShard));
}
