use super::*;
use serde_json::{Value, json};

/// Name, shards, quota and usage.
type Existing<'a> = (&'a str, u32, u64, u64);

/// The outcome for objects in shop, which may have 8 shards, 100 bytes, and 500 operations a second for each keyspace.
fn outcomes(existing: &[Existing<'_>], objects: &[(&str, Value)]) -> Vec<&'static str> {
    let mut entries = BTreeMap::new();
    let mut sizes = Sizes::default();
    for (number, &(name, shards, quota_bytes, used)) in (1..).zip(existing) {
        let entry = Keyspace {
            name: name.to_owned(),
            number,
            partition_depth: 1,
            shards,
            quota_bytes,
            ..Keyspace::default()
        };
        sizes.0.insert(entry.group_id(shards - 1), used);
        entries.insert(entry.name.clone(), entry);
    }
    let object = |(name, mut spec): (&str, Value)| {
        spec["clusterRef"] = json!({"name": "orders"});
        spec["partitionDepth"] = json!(spec["partitionDepth"].as_u64().unwrap_or(1));
        serde_json::from_value(json!({"metadata": {"name": name, "namespace": "shop"}, "spec": spec}))
            .expect("valid")
    };
    let objects: Vec<DtKvKeyspace> = objects.iter().cloned().map(object).collect();
    let allowance = json!({"namespace": "shop", "shards": 8, "quota": 100, "maxRateLimits": {"operationsPerSecond": 500}});
    let allowances = [serde_json::from_value(allowance).expect("valid")];
    assert!(admit(&objects, &allowances, &Catalog::Unreadable, &sizes).wanted.is_empty());
    let admitted = admit(
        &objects,
        &allowances,
        &Catalog::Read { entries, last_number: 0, rate_limits: BTreeMap::new() },
        &sizes,
    );
    assert!(admitted.wanted.keys().all(|name| name.starts_with("shop.")));
    let outcome = |name: String| match admitted.wanted.get(&name) {
        Some(wanted) if wanted.destroy => "destroy",
        Some(_) => "ok",
        None => admitted.refused[&name].0,
    };
    objects.iter().map(DtKvKeyspace::keyspace).map(outcome).collect()
}

const EXCEEDED: &str = "AllowanceExceeded";

fn asks(name: &str, shards: u32, quota: u64) -> (&str, Value) {
    (name, json!({"shards": shards, "quota": quota}))
}

#[test]
fn data_without_an_object_counts_for_its_own_namespace_only() {
    let existing = [("shop.left", 4, 50, 0), ("shop", 8, 100, 0), ("shop2.a", 8, 100, 0)];
    let objects = [asks("a", 8, 1), asks("b", 1, 51), asks("c", 4, 50), asks("d", 1, 1)];
    assert_eq!(outcomes(&existing, &objects), [EXCEEDED, EXCEEDED, "ok", EXCEEDED]);
}

#[test]
fn a_keyspace_above_a_lowered_allowance_is_adopted_but_cannot_grow() {
    for (quota, expected) in [(499, "ok"), (500, "ok"), (501, EXCEEDED)] {
        let objects = [asks("older", 1, 1), asks("a", 16, quota)];
        assert_eq!(outcomes(&[("shop.a", 16, 500, 0)], &objects), [EXCEEDED, expected]);
    }
}

#[test]
fn room_is_free_only_when_quota_and_data_have_shrunk() {
    for (quota, used, expected) in [(100, 0, EXCEEDED), (10, 100, EXCEEDED), (10, 10, "ok")] {
        assert_eq!(
            outcomes(&[("shop.a", 1, quota, used)], &[asks("a", 1, 10), asks("b", 1, 90)]),
            ["ok", expected]
        );
    }
}

#[test]
fn mistakes_are_refused_and_only_its_own_name_destroys_a_keyspace() {
    for (spec, expected) in [
        (json!({}), "QuotaRequired"),
        (json!({"quota": "1e30"}), "Invalid"),
        (json!({"quota": 1, "partitionDepth": 5}), "ShapeDiffers"),
        (json!({"quota": 1, "shards": 2}), "ok"),
        (json!({"quota": 1, "maxShards": 64}), "ok"),
        (json!({"quota": 1, "destroy": "bank.a"}), "ok"),
        (json!({"quota": 1, "rateLimits": {"operationsPerSecond": 500}}), "ok"),
        (json!({"quota": 1, "rateLimits": {"operationsPerSecond": 501}}), EXCEEDED),
        (json!({"destroy": "a"}), "destroy"),
        (json!({"destroy": "a", "rateLimits": {"operationsPerSecond": 501}}), "destroy"),
    ] {
        assert_eq!(outcomes(&[("shop.a", 1, 1, 0), ("bank.a", 1, 1, 0)], &[("a", spec)]), [expected]);
    }
}

#[test]
fn the_last_keyspace_of_a_cluster_goes_to_the_older_object() {
    let names: Vec<String> = (1..KEYSPACES_MAX).map(|number| number.to_string()).collect();
    let existing: Vec<Existing<'_>> = names.iter().map(|name| (name.as_str(), 1, 0, 0)).collect();
    assert_eq!(outcomes(&existing, &[asks("a", 1, 1), asks("b", 1, 1)]), ["ok", "ClusterFull"]);
}

#[test]
fn an_object_that_had_a_keyspace_gets_no_empty_one() {
    let object = json!({
        "metadata": {"name": "a", "namespace": "shop"},
        "spec": {"clusterRef": {"name": "orders"}},
        "status": {"shards": 1},
    });
    let mut objects: [DtKvKeyspace; 1] = [serde_json::from_value(object).expect("valid")];
    let allowances = [serde_json::from_value(json!({"namespace": "shop"})).expect("valid")];
    for catalog in [Catalog::Absent, Catalog::new(true, Some(Default::default()))] {
        let admitted = admit(&objects, &allowances, &catalog, &Sizes::default());
        assert_eq!((admitted.wanted.len(), admitted.refused["shop.a"].0), (0, LOST));
    }
    objects[0].spec.destroy = Some("a".to_owned());
    assert!(admit(&objects, &allowances, &Catalog::Absent, &Sizes::default()).wanted["shop.a"].destroy);
}
