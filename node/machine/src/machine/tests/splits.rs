//! Compares a keyspace that splits between random operations with one shard that does not.

use super::shards::{events, map, nodes, play, shard};
use super::*;
use crate::session::MARKER_BYTES;
use crate::tree::tests::steps::{Action, Step, steps};
use dtkv_contract::limits::check_key;
use dtkv_contract::v1::Node;
use dtkv_node_base::peer_v1::split_step::Step as SplitStep;
use dtkv_node_base::peer_v1::{Attempt, Switch};

fn take(machine: &mut Machine, index: u64, step: SplitStep) -> bool {
    machine
        .apply_step(
            ApplyContext { index, time_ms: 0, clock_ms: 0, format: disk_format::FORMAT_VERSION },
            step,
        )
        .is_some()
}

fn restarted(machine: &Machine) -> Machine {
    let loaded = Disk(machine.records().map(|(key, record)| (key, record.into())).collect())
        .restore(Bounds::default());
    assert_eq!(loaded.digest(), machine.digest());
    loaded
}

/// The leader's part of one attempt.
struct Copying {
    attempt: u64,
    pieces: u64,
    child: Machine,
}

impl Copying {
    fn begin(parent: &mut Machine, attempt: u64) -> Copying {
        assert!(take(parent, attempt, SplitStep::Begin(parent.tree.shard().unwrap().level)));
        parent.begin_copy(attempt).unwrap();
        Copying { attempt, pieces: 0, child: Machine::default() }
    }

    /// Sends a piece twice, and returns whether the child has everything.
    fn send(&mut self, parent: &mut Machine, index: u64, mut budget: usize) -> bool {
        let mut piece = parent.next_piece(self.attempt, &mut budget).unwrap();
        piece.number = self.pieces;
        self.pieces += 1;
        for _ in 0..2 {
            assert!(take(&mut self.child, index, SplitStep::Copy(piece.clone())));
        }
        assert_eq!(self.child.tree.take_events(), []);
        restarted(&self.child);
        budget > 0
    }

    fn switch_after(&self, copied_through: u64) -> SplitStep {
        SplitStep::Switch(Switch { attempt: self.attempt, copied_through, kept_bytes: 0 })
    }

    fn switch(mut self, parent: &mut Machine, index: u64) -> Machine {
        assert!(take(parent, index, self.switch_after(index - 1)));
        assert!(take(&mut self.child, index, SplitStep::Open(self.attempt)));
        self.child
    }
}

pub(super) struct Growing {
    depth: u32,
    pub shards: Vec<Machine>,
    copying: Option<Copying>,
}

impl Growing {
    pub fn new(depth: u32, first: Machine) -> Growing {
        Growing { depth, shards: vec![first], copying: None }
    }

    /// Takes the next step towards eight shards. `dice` chooses the size of a piece, and what else happens.
    pub fn advance(&mut self, index: u64, dice: u8) {
        let count = self.shards.len() as u32;
        if let Some(parent) = self.shards.iter_mut().find(|shard| shard.split().shedding.is_some()) {
            *parent = restarted(parent);
            assert!(take(parent, index, SplitStep::Shed(true)));
            return;
        }
        let parent = &mut self.shards[map(self.depth, count).parent_of(count).unwrap().number as usize];
        match self.copying.take().filter(|_| dice > 0) {
            None if count == 8 => {}
            None => self.copying = Some(Copying::begin(parent, index)),
            Some(mut copying) => {
                // With 0, directories are detached instead of removed.
                copying.child.tree.limit_events(if dice.is_multiple_of(3) { 0 } else { u64::MAX });
                if copying.send(parent, index, 4 * usize::from(dice)) && dice.is_multiple_of(4) {
                    let mut child = copying.switch(parent, index);
                    child.tree.limit_events(u64::MAX);
                    self.shards.push(child);
                } else {
                    self.copying = Some(copying);
                }
            }
        }
    }
}

/// What a listing across shards would show.
fn merged(shards: &[Machine], depth: u32) -> Vec<Node> {
    let is_implicit = |node: &Node| map(depth, 1).shard_of(&node.key).is_none();
    let bare = |node: Node| if is_implicit(&node) { Node { key: node.key, ..Node::default() } } else { node };
    let mut all = Vec::from_iter(shards.iter().flat_map(nodes).map(bare));
    all.sort_by(|a, b| a.key.cmp(&b.key));
    all.dedup_by(|a, b| is_implicit(a) && a == b);
    all
}

fn renewed(shards: &mut [Machine], index: u64, step: &Step) -> u32 {
    let count = |machine: &mut Machine| {
        let mut outcome = EntryResult::default();
        machine.apply(step.context(index), &step.pack(&machine.tree).into(), &mut outcome).unwrap();
        u32::from_le_bytes(outcome.results[1..].try_into().unwrap())
    };
    shards.iter_mut().map(count).sum()
}

fn has_invalid_key(machine: &Machine, step: &Step) -> bool {
    let packed = step.action.pack_plain(&machine.tree);
    packed::ops(&packed).flatten().any(|op| check_key(op.key).is_err())
}

fn behave_like_one_shard((steps, dice, depth): (Vec<Step>, Vec<u8>, u32)) -> Result<(), TestCaseError> {
    let [mut one, first] = [(); 2].map(|()| shard(&map(depth, 1), 0));
    let mut growing = Growing::new(depth, first);
    for ((index, mut step), dice) in (10..).step_by(10).zip(steps).zip(dice) {
        step.guard.take_if(|_| {
            matches!(
                step.action,
                Action::KeepAlive | Action::DropOwner | Action::Expire | Action::ExpireOne { .. }
            )
        });
        growing.shards.iter_mut().for_each(|shard| shard.set_shard_note(None));
        if matches!(step.action, Action::KeepAlive | Action::DropOwner) {
            prop_assert_eq!(
                renewed(&mut growing.shards, index, &step),
                renewed(std::slice::from_mut(&mut one), index, &step)
            );
        } else {
            let expected = play(&mut one, index, &step);
            let codes = Vec::from_iter(growing.shards.iter_mut().map(|shard| play(shard, index, &step)));
            let is_same = codes.contains(&expected);
            // The shard of the lock checks a foreign key first, and its own keys after the other arguments.
            let other_faults = [Code::InvalidValue, Code::InvalidTtl, Code::ClientReqError];
            let names_other_fault = step.guard.is_some()
                && other_faults.iter().any(|code| *code as u8 == expected)
                && codes.contains(&(Code::InvalidKey as u8))
                && has_invalid_key(&one, &step);
            prop_assert!(is_same || names_other_fault, "{codes:?}, not {expected}: {step:?}");
        }
        prop_assert_eq!(events(&mut growing.shards, depth), events([&mut one], depth), "{:?}", step);
        growing.advance(index + 5, dice);
        for shard in &mut growing.shards {
            shard.tree.take_dirty();
            shard.tree.compact(usize::from(dice % 8), u64::MAX);
        }
        prop_assert_eq!(merged(&growing.shards, depth), merged(std::slice::from_ref(&one), depth));
    }
    for shard in growing.shards.iter_mut().filter(|shard| shard.split().shedding.is_none()) {
        shard.tree.free_detached(usize::MAX);
        prop_assert_eq!(shard.tree.node_count(), 1 + nodes(shard).len() as u64);
        prop_assert_eq!(shard.tree.bytes(), restarted(shard).tree.bytes());
    }
    Ok(())
}

fn cases() -> impl Strategy<Value = (Vec<Step>, Vec<u8>, u32)> {
    (steps(), prop::collection::vec(any::<u8>(), 80), 1..=2_u32)
}

proptest! {
    #[test]
    fn splits_change_no_result_and_no_event(case in cases()) {
        behave_like_one_shard(case)?;
    }
}

#[test]
fn a_removal_that_is_not_copied_is_found() {
    assert_found(|| Mistake::RemovalsNotCopied.plant(), &cases(), behave_like_one_shard);
}

/// Bob stays in the first split, and Alice moves.
fn put(machine: &mut Machine, index: u64, level: u32, sequence: u64, key: &str) -> EntryResult {
    machine.set_shard_note(Some(&ShardNote { level, ..ShardNote::default() }));
    apply(machine, index, &frame(Some(scope(sequence, 1)), &[Op::new(Kind::Put, key.as_bytes(), b"v")]))
}

#[test]
fn a_numbered_write_is_applied_once_at_whichever_level_it_is_repeated() {
    let mut parent = shard(&map(2, 1), 0);
    put(&mut parent, 1, 0, 1, "cart.alice");
    let mut copying = Copying::begin(&mut parent, 2);
    assert!(copying.send(&mut parent, 100, usize::MAX));
    put(&mut parent, 3, 0, 2, "cart.alice");
    assert!(copying.send(&mut parent, 101, usize::MAX));
    let mut child = copying.switch(&mut parent, 4);

    assert_eq!(put(&mut parent, 5, 0, 2, "cart.alice").repeats[0].index, 3);
    assert_eq!(put(&mut child, 102, 1, 1, "cart.alice").repeats[0].index, 1);
    assert_eq!(put(&mut child, 103, 1, 2, "cart.alice").repeats[0].index, 3);

    assert_eq!(put(&mut parent, 6, 0, 3, "cart.bob").results, [Code::WrongShard as u8]);
    assert_eq!(put(&mut parent, 7, 1, 3, "cart.bob").results, [OK]);
    assert_eq!(put(&mut parent, 8, 0, 3, "cart.bob").results, [Code::WrongShard as u8]);
    assert_eq!(put(&mut parent, 9, 1, 3, "cart.bob").repeats[0].index, 7);
}

#[test]
fn copied_sessions_count_for_the_memory_of_a_child_but_not_for_its_limit_until_they_expire() {
    let answers = |machine: &Machine| (machine.answers_bytes(), machine.copied_answers_bytes());
    let mut parent = shard(&map(2, 1), 0);
    put(&mut parent, 1, 0, 1, "cart.alice");
    let bytes = parent.sessions().memory_bytes();
    let mut copying = Copying::begin(&mut parent, 2);
    assert!(copying.send(&mut parent, 100, usize::MAX));
    assert_eq!(answers(&copying.child), (0, bytes));

    let mut child = copying.switch(&mut parent, 3);
    assert_eq!([&parent, &child, &restarted(&child)].map(answers), [(bytes, 0), (0, bytes), (0, bytes)]);
    assert!(child.bytes() >= child.used_bytes() + bytes);

    let trim = Op { expect_index: Some(u64::MAX), ..Op::new(Kind::Expire, b"", b"") };
    apply(&mut child, 3_600, &frame(None, &[trim]));
    assert_eq!(answers(&child), (0, bytes));
    apply(&mut child, 3_601, &frame(None, &[trim]));
    assert_eq!(answers(&child), (0, 0));
}

#[test]
fn a_child_refuses_what_the_markers_of_its_parent_refuse_and_they_count_only_there() {
    let trim = frame(None, &[Op { expect_index: Some(0), ..Op::new(Kind::Expire, b"", b"") }]);
    let mut parent = shard(&map(2, 1), 0);
    put(&mut parent, 1, 0, 1, "cart.alice");
    apply(&mut parent, 2, &trim);
    let mut copying = Copying::begin(&mut parent, 3);
    assert!(copying.send(&mut parent, 100, usize::MAX));
    let mut child = restarted(&copying.switch(&mut parent, 4));
    let sizes =
        |machine: &Machine| (machine.marker_bytes(), machine.answers_bytes(), machine.copied_answers_bytes());
    assert_eq!([&parent, &child].map(sizes), [(MARKER_BYTES, MARKER_BYTES, 0), (0, 0, MARKER_BYTES)]);
    assert_eq!(put(&mut child, 101, 1, 1, "cart.alice").results, [Code::SessionExpired as u8]);

    assert_eq!(put(&mut child, 1_000, 1, 2, "cart.alice").results, [OVER]);
    apply(&mut child, 1_001, &trim);
    assert_eq!(sizes(&child), (MARKER_BYTES, MARKER_BYTES, 0));
}

#[test]
fn only_the_last_attempt_switches_and_only_right_after_its_copy() {
    let mut parent = shard(&map(2, 1), 0);
    let abandoned =
        |parent: &Machine| [1, 2, 6].map(|attempt| parent.is_abandoned(Attempt { level: 0, attempt }));
    let [first, second] = [1, 2].map(|attempt| Copying::begin(&mut parent, attempt));
    assert_eq!(abandoned(&parent), [true, false, false]);
    assert!(!take(&mut parent, 3, first.switch_after(2)));
    assert!(take(&mut parent, 4, SplitStep::Abort(true)));
    assert!(!take(&mut parent, 5, second.switch_after(4)));
    assert_eq!(abandoned(&parent), [true, true, false]);

    let third = Copying::begin(&mut parent, 6);
    assert!(!take(&mut parent, 8, third.switch_after(6)), "an entry came in between");
    assert!(take(&mut parent, 9, third.switch_after(8)));
    assert!(take(&mut parent, 10, SplitStep::Abort(true)));
    assert!(!take(&mut parent, 11, SplitStep::Begin(0)));
    assert_eq!(abandoned(&restarted(&parent)), [true, true, false]);
}

#[test]
fn a_child_takes_no_piece_after_a_gap_or_once_it_is_open() {
    let mut parent = shard(&map(2, 1), 0);
    let mut copying = Copying::begin(&mut parent, 1);
    copying.send(&mut parent, 100, 1);
    let mut piece = parent.next_piece(1, &mut 1).unwrap();
    piece.number = 2;
    assert!(!take(&mut copying.child, 101, SplitStep::Copy(piece.clone())));
    assert!(!take(&mut copying.child, 102, SplitStep::Open(7)));
    piece.number = 1;
    assert!(!take(&mut copying.switch(&mut parent, 2), 103, SplitStep::Copy(piece)));
}
