//! A tree that detaches removed directories behaves like one that removes them node by node.

use super::restore::{Records, assert_same, restored, write};
use super::steps::{Step, due, steps};
use super::txn::{pack, packed_txn};
use super::*;
use dtkv_checker::planted::assert_found;
use dtkv_checker::seeds;
use dtkv_node_base::planted::Mistake;
use dtkv_node_base::work;
use proptest::prelude::*;

/// Extra writes before one of the usual steps, which rarely remove a directory that has content.
#[derive(Clone, Debug)]
struct Extra {
    /// Keys to put with their parents, or with `true`, to remove with everything below.
    writes: Vec<(String, bool)>,
    /// The writes form a transaction; with `true`, one that fails at its end.
    txn: Option<bool>,
    freed: usize,
    /// Nodes that a checkpoint takes; 0 begins one.
    drained: usize,
}

impl Extra {
    fn pack(&self) -> Vec<u8> {
        let writes = self.writes.iter().map(|(key, removes)| {
            if *removes {
                Op { recursive: true, ..op(Kind::Remove, key, "") }
            } else {
                Op { create_parents: true, ..op(Kind::Put, key, "v") }
            }
        });
        let Some(fails) = self.txn else { return pack(&writes.map(|op| by(ME, op)).collect::<Vec<_>>()) };
        let ops: Vec<_> = writes.chain(fails.then(|| op(Kind::Put, "no.parent", "v"))).collect();
        packed_txn(&[], &pack(&ops), &[])
    }
}

fn course() -> impl Strategy<Value = (Vec<Step>, Vec<Extra>, u64)> {
    let write = prop_oneof![2 => ("[ab](\\.[ab]){2,3}", Just(false)), 1 => ("[ab](\\.[ab])?", Just(true))];
    let extra = (prop::collection::vec(write, 0..4), any::<Option<bool>>(), 0usize..3, 0usize..8)
        .prop_map(|(writes, txn, freed, drained)| Extra { writes, txn, freed, drained });
    (steps(), prop::collection::vec(extra, 80), 0u64..300)
}

fn compare((steps, extras, event_bytes): (Vec<Step>, Vec<Extra>, u64)) -> Result<(), TestCaseError> {
    let mut eager = Tree::new();
    let mut lazy = Tree::new();
    lazy.limit_events(event_bytes);
    let mut records = Records::new();
    let mut checkpoint = None;
    for (index, (step, extra)) in (1..).zip(steps.iter().zip(extras)) {
        for is_extra in [true, false] {
            let ops = if is_extra { extra.pack() } else { step.pack(&eager) };
            let mut results = Vec::new();
            let mut expected = Vec::new();
            eager.apply(step.context(index), &ops, &mut expected).unwrap();
            lazy.apply(step.context(index), &ops, &mut results).unwrap();
            prop_assert_eq!(results, expected);
            prop_assert_eq!((lazy.digest(), lazy.visible_count()), (eager.digest(), eager.node_count()));
            prop_assert_eq!(due(&lazy, u64::MAX), due(&eager, u64::MAX));
            let events = lazy.take_events();
            let expected = eager.take_events();
            if lazy.take_event_gap() {
                prop_assert!(expected.iter().map(Event::bytes).sum::<usize>() as u64 > event_bytes);
            } else {
                prop_assert_eq!(events, expected);
            }
        }
        lazy.free_detached(extra.freed);
        lazy.compact(extra.drained, u64::MAX);
        if extra.drained == 0 && checkpoint.is_none() {
            lazy.freeze_dirty();
            checkpoint = Some((eager.digest(), Dirty::default()));
        }
        if let Some((frozen, dirty)) =
            checkpoint.take_if(|(_, dirty)| lazy.drain_frozen(extra.drained, dirty))
        {
            write(dirty, &mut records);
            prop_assert_eq!(restored(&records).digest(), frozen);
        }
    }
    lazy.free_detached(usize::MAX);
    assert_same(&lazy, &eager);
    Ok(())
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(seeds::at_least(600)))]

    #[test]
    fn detached_nodes_change_no_result_and_no_checkpoint(course in course()) {
        compare(course)?;
    }
}

#[test]
fn a_detached_node_that_is_still_visible_is_found() {
    assert_found(|| Mistake::DetachedNodeFound.plant(), &course(), compare);
}

#[test]
fn a_detached_node_in_a_checkpoint_is_found() {
    assert_found(|| Mistake::DetachedNodeSaved.plant(), &course(), compare);
}

#[test]
fn the_cost_of_a_removal_does_not_grow_with_the_directory() {
    let mut f = Fixture::new();
    f.tree.limit_events(10_000);
    for number in 0..10_000 {
        f.apply(&Op { create_parents: true, ..op(Kind::Put, &format!("d.{}.{number}", number % 20), "v") });
    }
    let cost = work::of(|| assert_eq!(f.remove_all("d"), Code::Success));
    assert!(cost < 100, "{cost}");
    assert!(!f.exists("d.7.7"));
    f.tree.free_detached(1_000);
    assert!((9_000..9_100).contains(&f.tree.node_count()), "{}", f.tree.node_count());
}
