//! Tests the changes of data format 6, and that earlier entries keep their results.

use super::*;
use dtkv_contract::packed::txn::Txn;

const WAIT: [u8; 8] = 50_u64.to_le_bytes();

fn annotated<'a>(annotation: &'a str, op: Op<'a>) -> Op<'a> {
    by(ME, Annotation::add(op, Some(annotation.as_bytes())))
}

fn temporary(key: &str) -> Op<'_> {
    Op { create_parents: true, ..with_ttl(100, op(Kind::Put, key, "v")) }
}

fn lock() -> Op<'static> {
    with_ttl(100, Op::new(Kind::TryLock, b"lock", &WAIT))
}

fn own_entry() -> String {
    format!("lock.{}", "01".repeat(16))
}

#[test]
fn a_label_outlasts_renewals_grants_and_restarts() {
    for (format, expected) in [(5, None), (6, Some(&b"label"[..]))] {
        let mut f = Fixture { format, ..Fixture::new() };
        let mut then_ops = Vec::new();
        let mut txn = Vec::new();
        temporary("b").pack(&mut then_ops);
        Txn { compares: Vec::new(), then_ops: &then_ops, else_ops: b"" }.pack(&mut txn);
        f.apply_all(&[by(OTHER, lock()), annotated("an earlier label", temporary("a"))]);
        let dir = with_ttl(100, op(Kind::Mkdir, "c", ""));
        f.apply_all(
            &[temporary("a"), Op::new(Kind::Txn, b"", &txn), dir, lock()].map(|op| annotated("label", op)),
        );
        f.apply(&by(OTHER, op(Kind::Unlock, "lock", "")));
        f.apply_all(
            &[op(Kind::KeepAlive, "", ""), with_ttl(7, op(Kind::UpdateTtl, "a", ""))].map(|op| by(ME, op)),
        );

        let mut restarted = Fixture::new();
        f.tree.records().for_each(|(key, record)| restarted.tree.load(key, &record).unwrap());
        for key in ["a", "b", "c", &own_entry()] {
            assert_eq!(restarted.ttl(key).label.as_deref(), expected, "{key}");
        }
        assert_eq!(restarted.tree.bytes(), f.tree.bytes());
    }
}

#[test]
fn keep_alive_and_drop_owner_reach_only_what_the_caller_may_write() {
    let keys = ["a.x", "a.y.z", "b", "a-x", "ab", "c"];
    for (format, covered, code) in [(5, 6, Code::Success), (6, 3, Code::Forbidden)] {
        let mut f = Fixture { format, ..Fixture::new() };
        f.apply_all(&keys.map(|key| by(ME, temporary(key))));
        let counted = |code: Code| [code as u8, covered as u8, 0, 0, 0];
        let renewals = ["a a.y b", ""].map(|prefixes| annotated(prefixes, op(Kind::KeepAlive, "", "")));
        assert_eq!(f.apply_all(&renewals), counted(code).repeat(2));
        assert_eq!(
            Vec::from_iter(keys.into_iter().filter(|key| f.ttl(key).ttl_index == f.index)),
            keys[..covered]
        );
        assert_eq!(f.apply_all(&[annotated("b a a.y", op(Kind::DropOwner, "", ""))]), counted(Code::Success));
        assert_eq!(Vec::from_iter(keys.into_iter().filter(|key| f.exists(key))), keys[covered..]);
    }
}

#[test]
fn keeping_a_place_or_a_grant_renews_it_without_an_event() {
    for (format, events) in [(5, 2), (6, 0)] {
        let mut f = Fixture { format, ..Fixture::new() };
        let both = [by(OTHER, lock()), by(ME, lock())];
        f.apply_all(&both);
        assert_eq!(f.tree.take_events().iter().filter(|event| event.lock).count(), 3);
        f.apply_all(&both);
        assert_eq!((f.tree.take_events().len(), f.ttl(&own_entry()).ttl_index), (events, f.index));
    }
}
