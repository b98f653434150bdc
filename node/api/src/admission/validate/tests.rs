use super::*;
use crate::admission::{Checked, check};
use dtkv_contract::limits::{KEY_BYTES_MAX, LOCK_KEY_BYTES_MAX, TTL_MS_MAX, VALUE_BYTES_MAX};
use dtkv_contract::v1::failure::Reason;

fn by_client<'a>(op: Op<'a>) -> Op<'a> {
    Op { session: Some(([1; 16], 0)), ..op }
}

fn owned<'a>(ttl_ms: u64, op: Op<'a>) -> Op<'a> {
    by_client(Op { ttl_ms: Some(ttl_ms), ..op })
}

fn pack(ops: &[Op<'_>]) -> Vec<u8> {
    let mut bytes = Vec::new();
    ops.iter().for_each(|op| op.pack(&mut bytes));
    bytes
}

/// The code that a single operation is answered with here; `None` when it goes on.
fn code_of(op: Op<'_>) -> Option<Code> {
    let access = Access::of(op.kind == Kind::Get);
    match check(&pack(&[op]), 1, access).expect("well formed") {
        Checked::All => None,
        Checked::Partly(partly) => {
            assert_eq!((partly.count, partly.ops.len()), (0, 0));
            let results = partly.splice(&[]).expect("results");
            Code::try_from(i32::from(results[0])).ok()
        }
    }
}

/// The message with which the whole request is refused.
fn refusal(bytes: &[u8], count: u32, access: Access) -> String {
    let failure = check(bytes, count, access).expect_err("must be refused");
    assert_eq!(failure.reason, Reason::InvalidArgument);
    assert!(!failure.outcome_unknown);
    failure.message
}

#[test]
fn single_operations_that_break_a_rule_are_answered_with_its_code() {
    let long_key = vec![b'k'; KEY_BYTES_MAX + 1];
    let long_value = vec![b'v'; VALUE_BYTES_MAX + 1];
    let lock_key = &long_key[..LOCK_KEY_BYTES_MAX + 1];
    let wait = 5u64.to_le_bytes();
    let put = |key, value| Op::new(Kind::Put, key, value);
    let cas = Op { has_new_value: true, ..Op::new(Kind::CompareAndSet, b"k", b"v") };
    let get = |key| Op::new(Kind::Get, key, b"");
    let cases: Vec<(Op<'_>, Option<Code>)> = vec![
        (put(b"a.b", b"v"), None),
        (put(b"a..b", b""), Some(Code::InvalidValue)),
        (put(b"a..b", &long_value), Some(Code::ValueTooLong)),
        (put(b"a..b", b"v"), Some(Code::InvalidKey)),
        (put(b"", b"v"), Some(Code::InvalidKey)),
        (put(b"a b", b"v"), Some(Code::InvalidKey)),
        (put(&long_key, b"v"), Some(Code::KeyTooLong)),
        (Op { create_parents: true, ..put(b"a.b", b"v") }, None),
        (Op { session: Some(([1; 16], 4)), ..put(b"a", b"v") }, None),
        (owned(5, put(b"a", b"v")), None),
        (owned(0, put(b"", b"")), Some(Code::InvalidTtl)),
        (owned(TTL_MS_MAX + 1, put(b"a", b"v")), Some(Code::InvalidTtl)),
        (Op { guard: Some((5, b"l")), ..put(b"a", b"v") }, None),
        (Op { guard: Some((5, b"l..")), ..put(b"", b"v") }, Some(Code::Fenced)),
        (Op { guard: Some((5, &long_key)), ..put(b"a", b"v") }, Some(Code::Fenced)),
        (Op { expect_index: Some(3), ..put(b"a", b"v") }, None),
        (Op { expect_index: Some(3), ..Op::new(Kind::Remove, b"a", b"") }, None),
        (owned(0, Op::new(Kind::Mkdir, b"", b"")), Some(Code::InvalidTtl)),
        (owned(5, Op::new(Kind::UpdateTtl, b"", b"")), Some(Code::InvalidKey)),
        (owned(0, Op::new(Kind::UpdateTtl, b"", b"")), Some(Code::InvalidTtl)),
        (owned(5, Op::new(Kind::TryLock, b"a", &wait)), None),
        (owned(4, Op::new(Kind::TryLock, b"", &wait)), Some(Code::InvalidTtl)),
        (owned(5, Op::new(Kind::TryLock, lock_key, &wait)), Some(Code::KeyTooLong)),
        (owned(5, Op::new(Kind::TryLock, &lock_key[1..], &wait)), None),
        (owned(0, Op::new(Kind::UpdateLease, b"", b"")), Some(Code::InvalidTtl)),
        (owned(1, Op::new(Kind::UpdateLease, lock_key, b"")), Some(Code::KeyTooLong)),
        (by_client(Op::new(Kind::Unlock, lock_key, b"")), Some(Code::KeyTooLong)),
        (by_client(Op::new(Kind::Unlock, b"a", b"")), None),
        (by_client(Op::new(Kind::KeepAlive, b"", b"")), None),
        (by_client(Op::new(Kind::DropOwner, b"", b"")), None),
        (Op::new(Kind::Remove, b".a", b""), Some(Code::InvalidKey)),
        (Op::new(Kind::Remove, b"", b""), Some(Code::InvalidKey)),
        (Op { recursive: true, ..Op::new(Kind::Remove, b"a", b"") }, None),
        (Op::new(Kind::Mkdir, b"a.", b""), Some(Code::InvalidKey)),
        (Op { create_parents: true, ..Op::new(Kind::Mkdir, b"a.b", b"") }, None),
        (get(b""), None),
        (get(b"a\x7f"), Some(Code::InvalidKey)),
        (get(&long_key), Some(Code::KeyTooLong)),
        (cas, None),
        (Op { value: b"", ..cas }, Some(Code::InvalidValue)),
        (Op { value: &long_value, ..cas }, Some(Code::ValueTooLong)),
        (Op { key: b"", ..cas }, Some(Code::InvalidKey)),
        (Op { has_new_value: false, value: b"", ..cas }, Some(Code::InvalidValue)),
        (Op { has_new_value: false, value: b"", expect: Some(b"e"), ..cas }, None),
        (Op { has_new_value: false, value: b"", expect_index: Some(0), ..cas }, Some(Code::InvalidValue)),
        (Op { has_new_value: false, value: b"", expect_index: Some(9), ..cas }, None),
    ];
    for (op, expected) in cases {
        assert_eq!(code_of(op), expected, "{:?} {:?}", op.kind, String::from_utf8_lossy(op.key));
    }
}

#[test]
fn options_that_an_operation_does_not_have_are_refused() {
    let new = |kind| Op::new(kind, b"k", b"");
    let cases = [
        (Op { value: b"v", ..new(Kind::Remove) }, "Remove does not take a value"),
        (Op { value: b"v", ..new(Kind::CompareAndSet) }, "CompareAndSet does not take a value"),
        (Op { recursive: true, ..new(Kind::Mkdir) }, "Mkdir does not take recursive"),
        (Op { create_parents: true, ..new(Kind::Remove) }, "Remove does not take create_parents"),
        (Op { expect: Some(b"v"), value: b"v", ..new(Kind::Put) }, "Put does not take an expectation"),
        (Op { ttl_ms: Some(1), ..new(Kind::Remove) }, "Remove does not take a ttl"),
        (Op { session: Some(([0; 16], 1)), ..new(Kind::Get) }, "Get does not take a session"),
        (Op { guard: Some((1, b"l")), ..new(Kind::Get) }, "Get does not take a guard"),
        (new(Kind::Batch), "Batch does not take a key"),
        (new(Kind::KeepAlive), "KeepAlive does not take a key"),
        (Op { key: b"", ..new(Kind::Expire) }, "only leaders"),
        (Op { expect_index: Some(1), ..new(Kind::Mkdir) }, "Mkdir does not take an expected index"),
        (by_client(new(Kind::UpdateTtl)), "UpdateTtl needs a ttl"),
        (owned(5, new(Kind::TryLock)), "has 0 bytes, it must have 8"),
        (new(Kind::Unlock), "Unlock needs a session"),
        (Op { key: b"", ..new(Kind::KeepAlive) }, "KeepAlive needs a session"),
        (Op { value: b"v", ttl_ms: Some(5), ..new(Kind::Put) }, "Put with a ttl needs a session"),
    ];
    for (op, expected) in cases {
        let message = refusal(&pack(&[op]), 1, Access::of(op.kind == Kind::Get));
        assert!(message.contains(expected), "{message:?} lacks {expected:?}");
    }
}

#[test]
fn batches_are_held_to_their_limits() {
    let item = Op::new(Kind::Put, b"k", b"v");
    let big = vec![b'v'; VALUE_BYTES_MAX];
    let cases = [
        (vec![], "0 items, it must have 1 to 1024"),
        (vec![item; 1025], "1025 items, it must have 1 to 1024"),
        (vec![Op { value: &big, ..item }; 4], "limit is 4194304 bytes; split it"),
        (vec![item, Op::new(Kind::Remove, b"k", b"")], "puts or removes"),
        (vec![Op::new(Kind::Mkdir, b"k", b"")], "puts or removes"),
        (vec![Op { session: Some(([0; 16], 1)), ..item }], "ttl or expected index of their own"),
    ];
    for (items, expected) in cases {
        let items = pack(&items);
        let message = refusal(&pack(&[Op::new(Kind::Batch, b"", &items)]), 1, Access::Write);
        assert!(message.contains(expected), "{message:?} lacks {expected:?}");
    }
    let fine = pack(&vec![item; 1024]);
    let batch = Op::new(Kind::Batch, b"", &fine);
    assert_eq!(check(&pack(&[batch]), 1, Access::Write), Ok(Checked::All));
    assert_eq!(code_of(Op { guard: Some((1, b"l")), ..batch }), None);
    assert_eq!(code_of(Op { guard: Some((1, b"l.")), ..batch }), Some(Code::Fenced));
}

#[test]
fn a_batch_goes_on_if_any_item_can() {
    let good = Op::new(Kind::Put, b"k", b"v");
    let bad = Op::new(Kind::Put, b"k.", b"v");
    let mixed = pack(&[bad, good]);
    assert_eq!(check(&pack(&[Op::new(Kind::Batch, b"", &mixed)]), 1, Access::Write), Ok(Checked::All));
    let hopeless = pack(&[bad, Op { value: b"", ..good }]);
    let checked = check(&pack(&[Op::new(Kind::Batch, b"", &hopeless)]), 1, Access::Write);
    let Ok(Checked::Partly(partly)) = checked else { panic!("{checked:?}") };
    let results = partly.splice(&[]).expect("results");
    assert_eq!(results.as_ref(), [0, 2, 0, Code::InvalidKey as u8, Code::InvalidValue as u8]);
}

/// Tries each flag with each kind of operation. Either the kind supports the flag, or the whole request is refused with
/// a message that names both.
#[test]
fn no_flag_is_passed_over_in_silence() {
    let kinds = [
        Kind::Put,
        Kind::Remove,
        Kind::Mkdir,
        Kind::CompareAndSet,
        Kind::Batch,
        Kind::Get,
        Kind::UpdateTtl,
        Kind::Unlock,
        Kind::UpdateLease,
        Kind::KeepAlive,
        Kind::DropOwner,
    ];
    let flags = ["session", "ttl", "expected index", "expectation", "expectation", "create_parents"];
    let flags = flags.into_iter().chain(["recursive", "guard"]);
    for (bit, name) in flags.enumerate() {
        for kind in kinds {
            let takes = match name {
                "session" | "guard" => kind != Kind::Get,
                "ttl" => {
                    matches!(kind, Kind::Put | Kind::Mkdir | Kind::UpdateTtl | Kind::UpdateLease)
                }
                "create_parents" => matches!(kind, Kind::Put | Kind::Mkdir),
                "expected index" => {
                    matches!(kind, Kind::Put | Kind::Remove | Kind::CompareAndSet)
                }
                "expectation" => kind == Kind::CompareAndSet,
                _ => kind == Kind::Remove,
            };
            let has_key = !matches!(kind, Kind::Batch | Kind::KeepAlive | Kind::DropOwner);
            let key: &[u8] = if has_key { b"k" } else { b"" };
            // With an empty value, the bit of `recursive` allows that value.
            let value: &[u8] = if kind == Kind::Put { b"v" } else { b"" };
            let mut bytes = pack(&[Op::new(kind, key, value)]);
            bytes[1] = 1 << bit;
            // The fields that each flag announces, all zero: client and sequence, TTL, index, an empty expectation, a
            // token and an empty lock.
            bytes.extend(vec![0; [24, 8, 8, 4, 0, 0, 0, 10][bit]]);
            let refused = check(&bytes, 1, Access::of(kind == Kind::Get)).err();
            let names_it = refused.as_ref().is_some_and(|failure| {
                failure.message.contains(&format!("{kind:?} does not take")) && failure.message.contains(name)
            });
            assert_eq!(names_it, !takes, "{kind:?} with {name}: {refused:?}");
        }
    }
}
