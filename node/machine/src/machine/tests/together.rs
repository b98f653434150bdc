//! Keys, TTLs, locks and sessions together: compares the machine with a naive model of the tree and a naive
//! deduplication cache, with repeated frames and restarts from checkpoints.

use super::*;
use crate::tree::tests::model::{Model, assert_same};
use crate::tree::tests::steps::{Step, steps};

/// What else happens after a step.
#[derive(Clone, Debug)]
enum Then {
    Nothing,
    /// One of the earlier frames is repeated.
    Again(prop::sample::Index),
    /// The machine is restored from a checkpoint.
    Restart,
}

fn course() -> impl Strategy<Value = Vec<(Step, Then)>> {
    let then = prop_oneof![
        3 => Just(Then::Nothing),
        2 => any::<prop::sample::Index>().prop_map(Then::Again),
        1 => Just(Then::Restart),
    ];
    (steps(), prop::collection::vec(then, 80)).prop_map(|(steps, then)| steps.into_iter().zip(then).collect())
}

/// An applied frame: its client, its operation, and the answer.
struct Sent {
    scope: Scope,
    op: Vec<u8>,
    answer: (u64, Vec<u8>),
}

impl Sent {
    fn entry(&self, is_retry: bool) -> Bytes {
        [&frame(Some(Scope { is_retry, ..self.scope }), &[])[..], &self.op].concat().into()
    }
}

fn restart(machine: &mut Machine, disk: &mut Disk) {
    let mut changes = Changes::default();
    machine.freeze_dirty();
    assert!(machine.drain_frozen(usize::MAX, &mut changes));
    disk.write(changes);
    let restored = disk.restore(Bounds::default());
    assert_eq!(restored.digest(), machine.digest());
    *machine = restored;
}

fn once_whatever_happens(course: Vec<(Step, Then)>) -> Result<(), TestCaseError> {
    let mut machine = Machine::default();
    let mut disk = Disk::default();
    let mut model = Model::new();
    let mut sent: Vec<Sent> = Vec::new();
    let mut index = 0;
    for (step, then) in course {
        index += 1;
        let mut outcome = EntryResult::default();
        let op = step.pack(&machine.tree);
        let scope = step.client.map(|client_id| Scope { client_id, ..scope(index, 1) });
        let entry = [&frame(scope, &[])[..], &op].concat();
        machine.apply(step.context(index), &entry.into(), &mut outcome).unwrap();
        prop_assert_eq!(&outcome.results, &model.apply(step.context(index), &step), "{:?}", step);
        prop_assert!(outcome.repeats.is_empty());
        sent.extend(scope.map(|scope| Sent { scope, op, answer: (index, outcome.results) }));
        match then {
            Then::Again(which) if !sent.is_empty() => {
                index += 1;
                let first = which.get(&sent);
                let mut outcome = EntryResult::default();
                machine.apply(step.context(index), &first.entry(true), &mut outcome).unwrap();
                let again = outcome.repeats.first().map(|repeat| (repeat.index, repeat.results.to_vec()));
                prop_assert_eq!(again.as_ref(), Some(&first.answer));
            }
            Then::Restart => restart(&mut machine, &mut disk),
            _ => {}
        }
        assert_same(&model, &machine.tree);
    }
    Ok(())
}

#[test]
fn a_frame_that_is_applied_twice_is_found() {
    assert_found(|| Mistake::SessionIgnored.plant(), &course(), once_whatever_happens);
}

proptest! {
    #[test]
    fn every_write_happens_once_and_as_the_model_says(course in course()) {
        once_whatever_happens(course)?;
    }
}
