//! TTLs after a restore or a revival.

use crate::machine::{Inheritance, Machine};
use crate::tree::ApplyContext;
use crate::tree::tests::{Fixture, ME, OTHER, by, expiry, op, with_ttl};
use dtkv_contract::packed::lock::entry_key;
use dtkv_contract::packed::scope::Scope;
use dtkv_contract::packed::txn::{Compare, Relation, Target, Txn};
use dtkv_contract::packed::{Kind, Op};
use dtkv_contract::v1::Code;
use dtkv_node_base::disk_format::{FORMAT_INHERITED_TTLS, FORMAT_VERSION};
use dtkv_node_base::peer_v1::ExpiryDelay;

const HOLD_MS: u64 = 500;
const WAIT: [u8; 8] = HOLD_MS.to_le_bytes();
const EARLIER: u32 = FORMAT_INHERITED_TTLS - 1;

fn lock(client: [u8; 16], key: &'static str) -> Op<'static> {
    by(client, with_ttl(HOLD_MS, Op::new(Kind::TryLock, key.as_bytes(), &WAIT)))
}

/// The next generation of a group in which `ME` has a temporary value, holds `held`, and waits for `queue`. All TTLs had
/// almost expired.
fn restored(format: u32) -> Fixture {
    let mut f = Fixture::new();
    f.apply(&by(ME, with_ttl(HOLD_MS, op(Kind::Put, "temp", "x"))));
    f.apply_all(&[lock(ME, "held"), lock(OTHER, "queue"), lock(ME, "queue")]);
    f.clock_ms += HOLD_MS - 1;
    f.put("other", "x");
    let mut old = Machine::default();
    let mut new = Machine::default();
    old.tree = f.tree;
    let mut inheritance = Inheritance::new(format, 0);
    for (key, record) in std::collections::BTreeMap::from_iter(old.records()) {
        new.load(&key, &inheritance.convert(&key, &record).unwrap_or(record)).unwrap();
    }
    Fixture { tree: new.tree, index: 1_000, clock_ms: f.clock_ms, format }
}

fn start(f: &mut Fixture) {
    let named = expiry(&f.tree.not_started(usize::MAX));
    assert_eq!(f.apply_all(&[Op::new(Kind::Expire, b"", &named)]), [0; 5], "nothing is removed");
}

fn keep_alive(f: &mut Fixture, counts_only_confirmed: bool) -> u32 {
    let op = Op { recursive: counts_only_confirmed, ..Op::new(Kind::KeepAlive, b"", b"") };
    let results = f.apply_all(&[by(ME, op), by(ME, op)]);
    assert_eq!((results[0], &results[..5]), (Code::Success as u8, &results[5..]));
    u32::from_le_bytes(results[1..5].try_into().unwrap())
}

#[test]
fn expiry_delays_are_not_inherited() {
    let mut old = Machine::default();
    let mut new = Machine::default();
    let at = ApplyContext { index: 1, time_ms: 1, clock_ms: 1, format: FORMAT_VERSION };
    old.record_expiry_delays(at, &[ExpiryDelay { by_ms: 20_000, until_ms: 10_000, is_grace: false }]);
    assert_eq!(old.expiry_delays().len(), 1);
    let mut inheritance = Inheritance::new(FORMAT_VERSION, 0);
    for (key, record) in old.records() {
        new.load(&key, &inheritance.convert(&key, &record).unwrap_or(record)).unwrap();
    }
    assert_eq!(new.expiry_delays(), []);
}

#[test]
fn ttls_start_again_in_full_once_the_leader_says_so() {
    for format in [FORMAT_VERSION, EARLIER] {
        let mut f = restored(format);
        if format == FORMAT_VERSION {
            f.clock_ms += 100 * HOLD_MS;
            assert_eq!((f.expire(), f.ttl("temp").remaining_ms(f.clock_ms)), (vec![], HOLD_MS));
            start(&mut f);
        }
        assert_eq!(f.tree.not_started(1), []);
        f.clock_ms += HOLD_MS;
        assert_eq!(f.expire(), [""; 0]);
        f.clock_ms += 1;
        assert_eq!(f.expire().len(), 4);
    }
}

#[test]
fn keep_alive_leaves_inherited_locks_to_expire_even_after_a_grant() {
    let mut f = restored(FORMAT_VERSION);
    start(&mut f);
    f.apply(&by(OTHER, op(Kind::Unlock, "queue", "")));
    assert!(f.tree.lock_token(b"queue") > 1_000);
    for _ in 0..2 {
        f.clock_ms += HOLD_MS - 1;
        assert_eq!(keep_alive(&mut f, false), 1);
    }
    assert_eq!(f.expire().len(), 2);
    assert_eq!(["temp", "held", "queue"].map(|key| f.exists(key)), [true, false, false]);
}

#[test]
fn what_its_owner_has_named_counts_again() {
    let mut f = restored(FORMAT_VERSION);
    let token = f.tree.lock_token(b"held");
    assert_eq!(
        (keep_alive(&mut f, true), f.ttl("temp").start_ms),
        (0, f.clock_ms),
        "renewed, but not counted"
    );
    assert_eq!(keep_alive(&mut f, true), 0);
    f.apply_all(&[by(ME, with_ttl(HOLD_MS, op(Kind::UpdateLease, "held", "")))]);
    assert_eq!((keep_alive(&mut f, true), f.tree.lock_token(b"held")), (1, token));
    f.apply(&by(ME, with_ttl(HOLD_MS, op(Kind::UpdateTtl, "temp", ""))));
    assert_eq!(keep_alive(&mut f, true), 2);
}

/// Whether a leader would hold back a frame of this client with these operations.
fn waits(f: &Fixture, client_id: [u8; 16], ops: &[Op<'_>]) -> bool {
    let mut frame = Vec::new();
    let operations = ops.len() as u16;
    Scope { client_id, sequence: 1, acknowledged_below: 0, operations, is_retry: false }.pack(&mut frame);
    ops.iter().for_each(|op| op.pack(&mut frame));
    f.tree.unrenewed_lock(&frame).is_some()
}

#[test]
fn an_inherited_token_passes_only_for_its_lock_until_the_holder_has_renewed_it() {
    let mut f = restored(FORMAT_VERSION);
    let token = f.tree.lock_token(b"held");
    let guarded = |op| Op { guard: Some((token, &b"held"[..])), ..op };
    let put = guarded(op(Kind::Put, "key", "v"));
    let renewal = guarded(with_ttl(HOLD_MS, op(Kind::UpdateLease, "held", "")));
    let operand = token.to_le_bytes();
    let compare =
        Compare { target: Target::LockToken, relation: Relation::Equal, key: b"held", operand: &operand };
    let mut txn = Vec::new();
    Txn { compares: vec![compare], then_ops: b"", else_ops: b"" }.pack(&mut txn);
    let relying = [put, guarded(op(Kind::Unlock, "queue", "")), Op::new(Kind::Txn, b"", &txn)];

    start(&mut f);
    keep_alive(&mut f, false);
    f.apply_all(&[by(OTHER, renewal)]);
    assert!(relying.iter().all(|op| waits(&f, ME, &[*op])));
    let outdated = Op { guard: Some((token + 1, b"held")), ..put };
    for passing in [renewal, guarded(op(Kind::Unlock, "held", "")), outdated] {
        assert!(!waits(&f, ME, &[passing]), "{passing:?}");
    }
    assert_eq!([ME, OTHER].map(|client| waits(&f, client, &[put, renewal])), [false, true]);
    assert!(waits(&f, ME, &[put, Op { guard: outdated.guard, ..renewal }]));

    f.apply_all(&[by(ME, renewal)]);
    assert!(!waits(&f, OTHER, &relying));
}

#[test]
fn a_holder_that_asks_again_gets_a_new_token_once() {
    let mut f = restored(FORMAT_VERSION);
    for code in [Code::Success, Code::LockBySelf] {
        assert_eq!((f.apply_all(&[lock(ME, "held")])[0], f.tree.lock_token(b"held")), (code as u8, 1_001));
    }
}

#[test]
fn entries_of_earlier_formats_keep_their_rules() {
    let mut f = restored(EARLIER);
    assert_eq!(f.apply_all(&[lock(ME, "held")])[0], Code::LockBySelf as u8);
    f.apply(&by(OTHER, op(Kind::Unlock, "queue", "")));
    assert_eq!(f.ttl(std::str::from_utf8(&entry_key(b"queue", &ME)).unwrap()).ttl_index, f.index);
    assert_eq!(keep_alive(&mut restored(EARLIER), true), 2);
}
