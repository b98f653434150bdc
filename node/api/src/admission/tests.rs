use super::*;
use dtkv_contract::packed::Op;
use dtkv_contract::v1::failure::Reason;
use dtkv_node_base::failure::Limit;
use proptest::prelude::*;

fn pack(ops: &[Op<'_>]) -> Vec<u8> {
    let mut bytes = Vec::new();
    ops.iter().for_each(|op| op.pack(&mut bytes));
    bytes
}

/// Checks that the request as a whole is refused, and returns the message.
fn refusal(bytes: &[u8], count: u32, access: Access) -> String {
    let failure = check(bytes, count, access).expect_err("must be refused");
    assert_eq!(failure.reason, Reason::InvalidArgument);
    assert!(!failure.outcome_unknown);
    failure.message
}

#[test]
fn requests_that_are_none_are_refused_with_a_reason() {
    let put = Op::new(Kind::Put, b"k", b"v");
    let get = Op::new(Kind::Get, b"k", b"");
    let two = pack(&[put, put]);
    let cases = [
        (refusal(&two, 0, Access::Write), "says 0 operations and holds 2"),
        (refusal(&two, 1, Access::Write), "says 1 operations and holds 2"),
        (refusal(&two, 3, Access::Write), "says 3 operations and holds 2"),
        (refusal(b"", 1, Access::Write), "says 1 operations and holds 0"),
        (refusal(&two[..two.len() - 1], 2, Access::Write), "operation 2 of 2: packed bytes are malformed"),
        (refusal(&[9; 40], 1, Access::Write), "malformed"),
        (refusal(&pack(&[get]), 1, Access::Write), "a get in a frame of writes"),
        (refusal(&two, 2, Access::Read), "Put in a frame of gets"),
    ];
    for (message, expected) in cases {
        assert!(message.contains(expected), "{message:?} lacks {expected:?}");
    }
}

#[test]
fn frames_hold_1_to_256_operations() {
    assert!(check_count(1).is_ok() && check_count(256).is_ok());
    for count in [0, 257, u32::MAX] {
        let failure = check_count(count).expect_err("must be refused");
        assert!(failure.message.contains("1 to 256 operations"), "{failure}");
    }
}

#[test]
fn only_what_adds_to_the_tree_grows() {
    let puts = pack(&[Op::new(Kind::Put, b"k", b"v")]);
    let removes = pack(&[Op::new(Kind::Remove, b"k", b"")]);
    let cas = Op { expect: Some(b"e"), ..Op::new(Kind::CompareAndSet, b"k", b"") };
    let cases = [
        (Op::new(Kind::Put, b"k", b"v"), true),
        (Op::new(Kind::Mkdir, b"k", b""), true),
        (Op { has_new_value: true, value: b"v", ..cas }, true),
        (cas, false),
        (Op::new(Kind::Batch, b"", &puts), true),
        (Op::new(Kind::Batch, b"", &removes), false),
        (Op { recursive: true, ..Op::new(Kind::Remove, b"k", b"") }, false),
        (Op::new(Kind::Get, b"k", b""), false),
    ];
    for (op, expected) in cases {
        assert_eq!(grows(&pack(&[op])), expected, "{:?}", op.kind);
        let beside = pack(&[Op::new(Kind::Remove, b"a", b""), op]);
        assert_eq!(grows(&beside), expected, "a remove and {:?}", op.kind);
    }
}

#[test]
fn refused_operations_are_spliced_between_the_results_of_the_others() {
    let batch_items = pack(&[Op::new(Kind::Remove, b"a", b""), Op::new(Kind::Remove, b"b", b"")]);
    let good = [
        Op::new(Kind::Put, b"k", b"v"),
        Op::new(Kind::Batch, b"", &batch_items),
        Op::new(Kind::Mkdir, b"d", b""),
    ];
    let bad = Op::new(Kind::Put, b"", b"v");
    let bytes = pack(&[bad, good[0], good[1], bad, good[2], bad]);
    let Ok(Checked::Partly(partly)) = check(&bytes, 6, Access::Write) else { panic!("must be split") };
    assert_eq!((partly.count, partly.answered()), (3, 3));
    assert_eq!(partly.ops, pack(&good));
    let mut results = vec![Code::SuccessOverwrite as u8];
    packed::pack_batch_result(Code::Success, &[0, 1], &mut results);
    results.push(Code::DirExists as u8);
    let expected = [6, 2, 0, 2, 0, 0, 1, 6, 3, 6];
    assert_eq!(partly.splice(&results).expect("results").as_ref(), expected);
    assert!(partly.splice(&results[..2]).is_err());
}

#[test]
fn the_budget_refuses_what_has_no_room_and_takes_everything_back() {
    let budget = Budget::new(Limit::InflightBytes, 100, "bytes");
    let mut first = budget.take(NO_GROUP, 60).expect("room");
    let refused = budget.take(NO_GROUP, 41).expect_err("no room");
    assert_eq!((refused.reason, refused.retry_after_ms), (Reason::Overloaded, Some(RETRY_AFTER_MS)));
    assert!(refused.message.contains("limit is 100"), "{}", refused.message);
    let second = budget.take(NO_GROUP, 40).expect("room");
    first.grow(500);
    assert_eq!(budget.used(), 600);
    drop(first);
    assert_eq!(budget.used(), 40);
    drop(second);
    assert_eq!(budget.used(), 0);
    assert!(budget.take(NO_GROUP, usize::MAX).is_err());
}

#[test]
fn an_expected_answer_is_reserved_once_and_never_makes_a_request_impossible() {
    let budget = Budget::new(Limit::InflightBytes, 1000, "bytes");
    let mut permit = budget.take_expecting(NO_GROUP, 100, 300).expect("room");
    assert!(budget.take_expecting(NO_GROUP, 400, 300).is_err());
    permit.grow(350);
    assert_eq!(budget.used(), 450);
    drop(permit);
    let mut permit = budget.take_expecting(NO_GROUP, 100, 300).expect("room");
    permit.grow(1);
    assert_eq!(budget.used(), 101);
    drop(permit);
    assert!(budget.take_expecting(NO_GROUP, 1000, 5000).is_ok());
}

#[test]
fn large_answers_are_refused_once_others_have_exceeded_the_budget() {
    let budget = Budget::new(Limit::InflightBytes, 1000, "bytes");
    let mut first = budget.take(NO_GROUP, 10).expect("room");
    let second = budget.take(NO_GROUP, 10).expect("room");
    assert!(first.check_headroom(1 << 20, Access::Read).is_ok());
    first.grow(1 << 20);
    assert!(second.check_headroom(100, Access::Read).is_ok());
    assert_eq!(second.check_headroom(1 << 20, Access::Read).expect_err("no room").reason, Reason::Overloaded);
    assert!(second.check_headroom(60_000, Access::Write).expect_err("no room").outcome_unknown);
}

#[test]
fn busy_keyspaces_get_equal_shares_and_leave_room_for_the_next() {
    let budget = Budget::new(Limit::InflightBytes, 700, "bytes");
    let take = |number, shard| {
        let keyspace = dtkv_contract::v1::Keyspace { number, ..Default::default() };
        budget.take(dtkv_node_base::ids::GroupId(keyspace.group_id(shard)), 1).ok()
    };
    let mut holds = [Vec::from_iter((0..700).filter_map(|n| take(1, n % 64))), Vec::new()];
    assert_eq!(budget.used_by(1), 525);
    for _ in 0..700 {
        for (number, holds) in (1..).zip(&mut holds) {
            holds.pop();
            holds.extend((0..2).filter_map(|shard| take(number, shard)));
        }
    }
    assert!([1, 2].iter().all(|number| budget.used_by(*number).abs_diff(300) <= 2), "{budget:?}");
    assert!(take(3, 0).is_some());
    drop(holds);
    assert_eq!((budget.used(), budget.used_by(1)), (0, 0));
}

const ME: [u8; 16] = [1; 16];

fn scope(operations: u16) -> Scope {
    Scope { client_id: ME, sequence: 3, acknowledged_below: 2, operations, is_retry: true }
}

fn scoped(scope: Scope, ops: &[Op<'_>]) -> Vec<u8> {
    let mut bytes = Vec::new();
    scope.pack(&mut bytes);
    bytes.extend(pack(ops));
    bytes
}

#[test]
fn a_scope_covers_exactly_its_frame() {
    let put = Op::new(Kind::Put, b"k", b"v");
    let mine = Op { session: Some((ME, 0)), ..put };
    let theirs = Op { session: Some(([2; 16], 0)), ..put };
    assert_eq!(check(&scoped(scope(2), &[put, mine]), 2, Access::Write), Ok(Checked::All));
    let one = scoped(scope(1), &[put]);
    let get = Op::new(Kind::Get, b"k", b"");
    let broken = Op { session: Some((ME, 0)), ..Op::new(Kind::Scope, b"", &[1; 11]) };
    let cases = [
        (refusal(&scoped(scope(2), &[put]), 1, Access::Write), "covers 2 operations and the frame says 1"),
        (refusal(&scoped(scope(2), &[put]), 2, Access::Write), "says 2 operations and holds 1"),
        (refusal(&scoped(scope(1), &[theirs]), 1, Access::Write), "another client"),
        (refusal(&[&one[..], &one].concat(), 1, Access::Write), "second scope"),
        (refusal(&[&pack(&[put])[..], &one].concat(), 2, Access::Write), "not the first operation"),
        (refusal(&pack(&[broken, put]), 1, Access::Write), "the scope is malformed"),
        (refusal(&scoped(scope(1), &[get]), 1, Access::Write), "a get in a frame of writes"),
        (refusal(&pack(&[Op::new(Kind::Expire, b"", b"")]), 1, Access::Write), "only leaders"),
    ];
    for (message, expected) in cases {
        assert!(message.contains(expected), "{message:?} lacks {expected:?}");
    }
    assert!(check(&scoped(scope(1), &[get]), 1, Access::Read).is_err());
}

#[test]
fn a_scope_goes_on_with_the_operations_that_do() {
    let good = Op::new(Kind::Put, b"k", b"v");
    let bad = Op::new(Kind::Put, b"k.", b"v");
    let mixed = check(&scoped(scope(3), &[bad, good, bad]), 3, Access::Write);
    let Ok(Checked::Partly(partly)) = mixed else { panic!("{mixed:?}") };
    assert_eq!((partly.count, &partly.ops[..]), (1, &scoped(scope(1), &[good])[..]));
    assert_eq!(partly.splice(&[2]).expect("results").as_ref(), [6, 2, 6]);
    let hopeless = check(&scoped(scope(1), &[bad]), 1, Access::Write);
    let Ok(Checked::Partly(partly)) = hopeless else { panic!("{hopeless:?}") };
    assert_eq!((partly.count, partly.ops.len()), (0, 0));
}

proptest! {
    #[test]
    fn any_bytes_are_checked_without_panic(bytes: Vec<u8>, count in 0u32..4, read: bool) {
        let _ = check(&bytes, count, Access::of(read));
    }
}

#[test]
fn placeholders_of_every_kind_change_nothing() {
    use dtkv_node_machine::tree::{ApplyContext, Tree};
    let mut tree = Tree::new();
    let session = Some(([7; 16], 0));
    let at = ApplyContext {
        index: 1,
        time_ms: 1,
        clock_ms: 1,
        format: dtkv_node_base::disk_format::FORMAT_VERSION,
    };
    tree.apply_op(
        at,
        &Op { session, ttl_ms: Some(9), ..Op::new(Kind::Put, b"owned", b"1") },
        &mut Vec::new(),
    );
    let before = tree.digest();
    for row in
        dtkv_contract::operation::OPERATIONS.iter().filter(|row| row.is_for_clients() && !row.is_read())
    {
        let mut ops = Vec::new();
        let mut results = Vec::new();
        let mut expected = Vec::new();
        placeholder(row.kind).pack(&mut ops);
        tree.apply_op(at, &Op { session, ..packed::ops(&ops).next().unwrap().unwrap() }, &mut results);
        packed::pack_refusal(row.kind, Code::Fenced, &mut expected);
        assert_eq!((results, tree.digest()), (expected, before), "{:?}", row.kind);
    }
}
