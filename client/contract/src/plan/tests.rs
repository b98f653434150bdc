use super::pack::Step;
use super::*;
use crate::limits::{BATCH_BYTES_MAX, VALUE_BYTES_MAX};
use crate::v1::key_state::Gap;

/// `a` is a directory, `a=1` a value, and `a!` temporary. They come in the order of a listing.
fn nodes(text: &str) -> Vec<Node> {
    let name = |word: &'_ str| word.split(['=', '!']).next().unwrap().to_owned();
    let node = |word: &str| Node {
        key: name(word).into(),
        value: word.split_once('=').map(|(_, value)| value.to_owned().into()),
        dir: !word.contains('='),
        temp: word.contains('!'),
        create_index: 3,
        update_index: 7,
        child_count: text.split(' ').filter(|it| parent(name(it).as_bytes()) == name(word).as_bytes()).count()
            as u32,
        ..Node::default()
    };
    text.split_whitespace().map(node).collect()
}

fn copy(options: &CopyOptions, source: &str, target: &str, depth: u32) -> Result<Plan, Refusal> {
    Plan::copy(options, &nodes(source), &nodes(target), depth)
}

fn describe(edits: &[Edit]) -> String {
    let step = Step::new(edits).unwrap();
    let ops = step.ops().map(|op| {
        let parents = if op.create_parents { "+" } else { "" };
        format!("{:?}{parents} {}", op.kind, op.key.escape_ascii())
    });
    Vec::from_iter(ops).join(", ")
}

fn code(refused: Result<Plan, Refusal>) -> Code {
    match refused {
        Err(Refusal::Keys(code, _)) => code,
        other => panic!("{other:?}"),
    }
}

#[test]
fn a_move_leaves_temporary_nodes_and_their_directories() {
    let moving = CopyOptions::new("a", "x.y").moving(true);
    let plan = copy(&moving, "a a.b a.b.c=1 a.d a.d.t! a.d.t.u=2", "", 0).unwrap();
    assert_eq!(
        describe(&plan.step().unwrap()),
        "Remove a.b.c, Remove a.b, Mkdir+ x.y, Mkdir x.y.b, Put x.y.b.c, Mkdir x.y.d"
    );
    assert_eq!(plan.left_alone(), ["a", "a.d"]);
}

#[test]
fn an_existing_target_is_refused_merged_or_replaced() {
    let with = |existing| {
        let options = CopyOptions::new("a", "b").if_existing(existing);
        copy(&options, "a a.new=1 a.same=2 a.was=3", "b b.old=1 b.same=2 b.was=4", 0)
    };
    assert_eq!(code(with(Existing::Refuse)), Code::DirExists);
    let merged = with(Existing::Merge).unwrap().step().unwrap();
    assert_eq!((describe(&merged), merged.len()), ("Put+ b.new, Put b.was".to_owned(), 8));
    assert_eq!(
        describe(&with(Existing::Replace).unwrap().step().unwrap()),
        "Remove b.old, Put+ b.new, Put b.was"
    );
}

#[test]
fn a_move_is_refused_if_a_copy_cannot_be_written() {
    let moving = CopyOptions::new("a", "b").moving(true).if_existing(Existing::Merge);
    for target in ["b b.c!=2", "b! b.c=2", "b b.c b.c.d=2"] {
        assert_eq!(code(copy(&moving, "a a.c=1", target, 0)), Code::DirExists, "{target}");
    }
    assert_eq!(code(copy(&moving, "", "", 0)), Code::NotFound);
    assert_eq!(code(copy(&moving, "a!", "", 0)), Code::IsTempNode);
    assert_eq!(code(copy(&CopyOptions::new("a.b", "c"), "a.b=1", "", 2)), Code::AbovePartition);
    assert_eq!(code(copy(&CopyOptions::new("a", "b".repeat(8_191)), "a a.c=1", "", 0)), Code::KeyTooLong);
    for (from, to) in [("a", "a"), ("a", "a.b"), ("a.b", "a"), ("", "a")] {
        assert!(matches!(CopyOptions::new(from, to).check(), Err(Refusal::Invalid(_))), "{from} {to}");
    }
}

#[test]
fn across_partitions_a_copy_is_one_step_and_a_move_removes_last() {
    let options = CopyOptions::new("b", "a").if_existing(Existing::Replace);
    let plan = |options| copy(&options, "b b.c=1", "a a.c a.c.d=2 a.e=3", 1).unwrap();
    assert!(plan(options.clone()).step().unwrap().iter().all(|edit| edit.key.starts_with(b"a")));
    let moved = plan(options.moving(true));
    assert!(matches!(moved.step(), Err(Refusal::Keys(Code::CrossPartition, _))));
    let batches = Vec::from_iter(moved.batches().iter().map(|batch| describe(batch)));
    assert_eq!(batches, ["Remove a.c.d, Remove a.c, Put+ a.c", "Remove b.c, Remove b", "Remove a.e"]);
}

#[test]
fn a_move_writes_even_an_equal_target_before_it_removes() {
    let moving = CopyOptions::new("a.x", "b.x").moving(true).if_existing(Existing::Merge);
    let plan = |depth| copy(&moving, "a.x=1", "b.x=1", depth).unwrap();
    let batches = |depth| Vec::from_iter(plan(depth).batches().iter().map(|batch| describe(batch)));
    assert_eq!(batches(0), ["Remove a.x, Put b.x"]);
    assert!(matches!(plan(1).step(), Err(Refusal::Keys(Code::CrossPartition, _))));
    assert_eq!(batches(1), ["Put b.x", "Remove a.x"]);
}

#[test]
fn a_plan_warns_if_it_takes_over_half_of_a_shards_history() {
    let source = format!("a.x={}", "v".repeat(20 << 10));
    let plan = copy(&CopyOptions::new("a.x", "a.y").moving(true), &source, "", 1).unwrap();
    let warns = |age_ms, shards| {
        let history = Some(crate::v1::HistoryLimits { age_ms, size_bytes: 64 << 10 });
        plan.history_warning(&Keyspace { history, shards, partition_depth: 1, ..Keyspace::default() })
            .is_some()
    };
    assert_eq!([warns(1_000, 1), warns(1_000, 2), warns(0, 2)], [false, true, false]);
}

#[test]
fn only_a_removal_that_loses_keys_is_too_large_for_the_history() {
    let history = Some(crate::v1::HistoryLimits { age_ms: 1_000, size_bytes: 64 << 10 });
    let keyspace = Keyspace { history, shards: 1, ..Keyspace::default() };
    let large = |key| format!("{key}={}", "v".repeat(40 << 10));
    let moving = CopyOptions::new("a", "b").moving(true).if_existing(Existing::Replace);
    let is_too_large = |source: &str, target: &str| {
        copy(&moving, source, target, 0).unwrap().is_removal_too_large(&keyspace)
    };
    assert!(!is_too_large(&format!("a {}", large("a.x")), ""));
    assert!(!is_too_large("a a.x=1", "b b.y=2"));
    assert!(is_too_large("a a.x=1", &format!("b {}", large("b.y"))));
}

#[test]
fn past_a_limit_only_batches_work() {
    let plan = |count: usize, bytes: usize| {
        let after = Some(KeyState::new(Some(vec![1; bytes].into())));
        let edit =
            |number: usize| Edit { key: number.to_string().into(), before: None, after: after.clone() };
        Plan::new((0..count).map(edit).collect(), 0).unwrap()
    };
    assert!(
        plan(WRITES_MAX, 300)
            .step()
            .is_ok_and(|step| Step::new(&step).unwrap().pack().len() < BATCH_BYTES_MAX)
    );
    for (plan, limit) in [(plan(WRITES_MAX + 1, 1), WRITES_MAX), (plan(9, VALUE_BYTES_MAX), BATCH_BYTES_MAX)]
    {
        assert!(plan.step().unwrap_err().to_string().ends_with(&limit.to_string()));
        assert!(plan.batches().iter().all(|batch| Step::new(batch).is_ok()));
        assert_eq!(plan.batches().concat().len(), plan.changes().count());
    }
}

#[test]
fn a_gap_or_a_second_edit_of_a_key_is_refused_by_name() {
    let forgotten = KeyState { gap: Gap::Forgotten.into(), ..KeyState::new(Some(Bytes::new())) };
    let edits = [Edit { key: "secret".into(), before: None, after: Some(forgotten) }];
    assert!(
        matches!(Plan::new(edits.to_vec(), 0), Err(Refusal::NoHistory(why)) if why.contains("\"secret\""))
    );
    assert!(Step::new(&edits).is_err_and(|why| why.contains("\"secret\"")));
    let twice = vec![Edit { key: "a".into(), ..Edit::default() }; 2];
    assert!(Step::new(&twice).is_err_and(|why| why.contains("two edits")));
}

#[test]
fn the_digest_follows_what_is_read_but_not_temporary_nodes() {
    let digest = |source: &[Node]| Plan::copy(&CopyOptions::new("a", "b"), source, &[], 0).unwrap().digest();
    let mut rewritten = nodes("a a.b=1");
    rewritten[1].update_index += 1;
    assert_eq!(digest(&nodes("a a.b=1")), digest(&nodes("a a.b=1 a.t!")));
    assert_ne!(digest(&nodes("a a.b=1")), digest(&rewritten));
}

#[test]
fn a_move_in_batches_never_makes_headroom_with_its_source() {
    let keyspace = Keyspace { quota_bytes: 10_000, ..Keyspace::default() };
    let target = format!("b b.old={}", "x".repeat(5_000));
    let options = CopyOptions::new("a", "b").moving(true).if_existing(Existing::Replace);
    let plan = Plan { removes_first: true, ..copy(&options, "a a.k=1", &target, 0).unwrap() };
    let keys = plan.batches().concat().into_iter().map(|edit| edit.key);
    assert_eq!(Vec::from_iter(keys), ["b.old", "b.k", "a.k", "a"]);

    let across = copy(&CopyOptions::new("a", "c").moving(true), "a a.k=1", "", 1).unwrap();
    assert!(across.clone().within_quota(&keyspace, 9_999, true).is_ok());
    assert!(across.within_quota(&keyspace, 10_000, true).unwrap_err().contains("needs headroom"));
}

#[test]
fn deep_keys_beyond_what_a_request_may_create_go_in_batches() {
    let deep = |number: usize| Edit {
        key: format!("d.{number}{}", ".k".repeat(500)).into(),
        before: None,
        after: Some(KeyState::new(Some("v".into()))),
    };
    let plan = Plan::new((0..100).map(deep).collect(), 0).unwrap();
    assert!(matches!(plan.step(), Err(Refusal::Invalid(why)) if why.contains("can create")));
    assert!(plan.batches().iter().all(|batch| Step::new(batch).unwrap().check_cost().is_ok()));
}
