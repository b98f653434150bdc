use super::*;
use dtkv_operator_decide::observed::{Node, Reach, Store};
use serde_json::{Value, json};

fn entry() -> Keyspace {
    Keyspace { name: "shop.a".to_owned(), number: 1, ..Keyspace::default() }
}

fn catalog(stored: Rates) -> Catalog {
    let entries = BTreeMap::from([(entry().name, entry())]);
    Catalog::Read { entries, last_number: 1, rate_limits: BTreeMap::from([(1, stored)]) }
}

fn object(limits: &Value) -> DtKvKeyspace {
    let spec = json!({"clusterRef": {"name": "orders"}, "rateLimits": limits});
    serde_json::from_value(json!({"metadata": {"name": "a", "namespace": "shop"}, "spec": spec}))
        .expect("valid")
}

fn allowance(default: &Value, max: &Value) -> Allowance {
    let allowance = json!({"namespace": "shop", "defaultRateLimits": default, "maxRateLimits": max});
    serde_json::from_value(allowance).expect("valid")
}

/// Rate limits with this many operations a second; 0 omits the field.
fn operations(rate: u64) -> Value {
    if rate == 0 { Value::Null } else { json!({"operationsPerSecond": rate}) }
}

fn bytes(rate: &str) -> Value {
    json!({"bytesPerSecond": rate})
}

#[test]
fn an_object_gets_its_own_limit_or_the_default_and_never_more_than_the_maximum() {
    let stored = catalog(Rates { operations: 7, bytes: 7_000 });
    for (own, default, max, expected) in [
        (0, 0, 0, 0),
        (30, 0, 0, 30),
        (0, 20, 0, 20),
        (30, 20, 50, 30),
        (0, 20, 50, 20),
        (0, 0, 50, 50),
        (0, 80, 50, 50),
        (80, 20, 50, 50),
    ] {
        let allowances = [allowance(&operations(default), &operations(max))];
        let all = wanted(&[object(&operations(own))], &allowances, &stored);
        assert_eq!(all["shop.a"], Rates { operations: expected, bytes: 0 }, "{own}, {default}, {max}");
    }
}

#[test]
fn one_limit_does_not_lift_the_other() {
    for allowance in [allowance(&bytes("1Mi"), &Value::Null), allowance(&Value::Null, &bytes("1Mi"))] {
        let all = wanted(&[object(&operations(30))], &[allowance], &catalog(Rates::NONE));
        assert_eq!(all["shop.a"], Rates { operations: 30, bytes: 1 << 20 });
    }
}

#[test]
fn a_keyspace_without_a_valid_object_keeps_its_limits_up_to_the_maximum() {
    for objects in [vec![], vec![object(&bytes("much"))]] {
        for (stored, max, expected) in [(0, 0, 0), (30, 0, 30), (30, 50, 30), (80, 50, 50), (0, 50, 50)] {
            let allowances = [allowance(&operations(20), &operations(max))];
            let all = wanted(&objects, &allowances, &catalog(Rates { operations: stored, bytes: 0 }));
            assert_eq!(all["shop.a"].operations, expected, "{stored}, {max}");
        }
    }
}

#[test]
fn a_missing_or_invalid_allowance_changes_no_limit() {
    let stored = catalog(Rates { operations: 30, bytes: 0 });
    for allowances in [vec![], vec![allowance(&Value::Null, &bytes("0"))]] {
        assert!(wanted(&[object(&Value::Null)], &allowances, &stored).is_empty());
    }
}

#[test]
fn a_refusal_names_the_field_and_the_limit() {
    for (own, max, reason, part) in [
        (operations(51), operations(50), "AllowanceExceeded", "operationsPerSecond is 51"),
        (bytes("2Mi"), bytes("1Mi"), "AllowanceExceeded", "at most 1Mi"),
        (bytes("500m"), Value::Null, "Invalid", "spec.rateLimits.bytesPerSecond"),
        (json!({"operationsPerSecond": 0}), Value::Null, "Invalid", "at least 1"),
        (Value::Null, bytes("10"), "AllowanceInvalid", "maxRateLimits.bytesPerSecond"),
    ] {
        let refusal = check(&object(&own), &allowance(&Value::Null, &max)).expect_err(part);
        assert!(refusal.0 == reason && refusal.1.contains(part), "{refusal:?}");
    }
}

#[test]
fn the_status_shows_limits_only_while_every_node_enforces_them() {
    let limited = Rates { operations: 30, bytes: 1 << 20 };
    for (stored, asked, enforces_rate_limits, is_ready, shown) in [
        (Rates::NONE, Rates::NONE, false, true, Value::Null),
        (Rates::NONE, Rates::NONE, true, true, Value::Null),
        (Rates::NONE, limited, true, false, Value::Null),
        (limited, limited, false, false, Value::Null),
        (limited, limited, true, true, json!({"operationsPerSecond": 30, "bytesPerSecond": "1Mi"})),
    ] {
        let store = Reach::Answered(Store { enforces_rate_limits, ..Store::default() });
        let observed = Cluster {
            nodes: BTreeMap::from([(1, Node { store, ..Node::default() })]),
            catalog: catalog(stored),
            rate_limits: BTreeMap::from([(entry().name, asked)]),
            ..Cluster::empty()
        };
        assert_eq!(are_in_force(&observed, &entry()), is_ready);
        assert_eq!(json!(status(&observed, &entry())), shown);
    }
}
