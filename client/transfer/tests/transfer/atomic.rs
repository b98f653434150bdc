use super::*;
use dtkv_contract::v1::key_state::Kind;

/// The batched and the atomic plan of an import.
fn plans(store: &Tree, file: &str, options: DiffOptions) -> (Plan, Result<dtkv_contract::plan::Plan, Error>) {
    let mut diff = Diff::new(dtkv_transfer::read(file.as_bytes(), &named("")).unwrap(), options).unwrap();
    let mut seen = Vec::new();
    for node in store.nodes() {
        let children = store.nodes().filter(|child| dtkv_contract::key::parent(&child.key) == node.key);
        let node = Node { child_count: children.count() as u32, ..node };
        seen.extend(diff.needs(&node).then(|| node.clone()));
        diff.see(&node).unwrap();
    }
    let plan = diff.finish();
    let atomic = plan.atomic(&seen, options.partition_depth);
    (plan, atomic)
}

#[test]
fn keys_that_are_the_same_are_checked_but_not_written() {
    let store = Tree::of("same=1 changed=1 other=1");
    let step = plans(&store, "same=1\nchanged=2\nnew=3", DiffOptions::default()).1.unwrap().step().unwrap();
    let edits =
        Vec::from_iter(step.iter().map(|edit| (str::from_utf8(&edit.key).unwrap(), edit.after.is_some())));
    assert_eq!(edits, [("changed", true), ("new", true), ("same", false)]);
}

#[test]
fn import_beyond_one_step_is_refused_with_the_limit() {
    let refusal = |file: &str, partition_depth: u32| {
        let options = DiffOptions { partition_depth, ..DiffOptions::default() };
        plans(&Tree::default(), file, options).1.unwrap_err().to_string()
    };
    let many: String = (0..10_001).map(|n| format!("k{n}=1\n")).collect();
    assert!(refusal(&many, 0).contains("10001 keys, and one step writes at most 10000"));
    assert!(refusal("a.x=1\nb.x=1", 1).contains("one step covers one partition"));
}

fn crowded() -> impl Strategy<Value = Tree> {
    trees(keys("a|a-|!|%value"), prop::option::of(bytes("[12]?")))
}

proptest! {
    #[test]
    fn one_step_ends_like_many(mut store in crowded(), wanted in crowded(), prune: bool, if_absent: bool) {
        let options = DiffOptions { prune, if_absent, partition_depth: 0 };
        let (plan, atomic) = plans(&store, &wanted.export(Format::Jsonl, None).0, options);
        let mut usual = store.clone();
        usual.apply(&plan, usize::MAX);
        let edits = Vec::from_iter(atomic.unwrap().changes().cloned());
        for edit in edits.iter().rev().filter(|edit| ![Kind::Absent, edit.kinds().1].contains(&edit.kinds().0)) {
            store.remove(&edit.key);
        }
        for edit in edits.iter().filter(|edit| edit.kinds().1 != Kind::Absent) {
            let value = edit.after.as_ref().filter(|after| after.kind() == Kind::Value);
            prop_assert!(store.put(&edit.key, value.map(|after| after.value.to_vec())));
        }
        prop_assert_eq!(store, usual);
    }
}
