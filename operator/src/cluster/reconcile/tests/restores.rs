//! The warnings about data that a restore has not brought back, or could not.

use super::*;
use crate::cluster::keyspaces::report::Report;
use crate::cluster::security::report::ForKeyspaces;
use dtkv_client::v1::Keyspace;
use dtkv_client::v1::keyspace::State;
use dtkv_crds::{DtKvBackupSchedule, DtKvKeyspace};
use dtkv_operator_decide::keyspace::Catalog;
use dtkv_operator_decide::observed::{Group, Origin, Replica};
use k8s_openapi::api::events::v1::Event;
use serde_json::json;

const RESTORED_AT: &str = "2026-01-01T12:00:00Z";

fn warnings(server: &Server, reason: &str) -> Vec<String> {
    let events = server.names::<Event>().into_iter().filter_map(|name| server.get::<Event>(&name));
    let is_wanted =
        |it: &Event| it.reason.as_deref() == Some(reason) && it.type_.as_deref() == Some("Warning");
    events.filter(is_wanted).filter_map(|it| it.note).collect()
}

fn group(origin: Origin) -> Group {
    Group { replicas: BTreeMap::from([(1, Replica { origin, ..Replica::default() })]), ..Group::default() }
}

/// The object `carts` without a status, as Git has it.
fn with_carts(created_at: &str) -> Server {
    let object = json!({
        "metadata": {"name": "carts", "namespace": "shop", "creationTimestamp": created_at},
        "spec": {"clusterRef": {"name": "orders"}},
    });
    let server = Server::default();
    server.put(&serde_json::from_value::<DtKvKeyspace>(object).expect("valid"));
    server
}

/// Reports on a cluster with these origins of group 1 and of the shard of `carts`. Returns whether the object warns.
async fn warns(server: &Server, of_group: Origin, of_carts: Option<Origin>) -> bool {
    let mut cluster = cluster();
    cluster.spec.version = "0.25.0".to_owned();
    cluster.spec.keyspaces = serde_json::from_value(json!([{"namespace": "shop"}])).expect("valid");
    cluster.status = serde_json::from_value(json!({"bootstrappedAt": RESTORED_AT})).expect("valid");
    let mut observed = Cluster::empty();
    observed.identity.bootstrapped = true;
    observed.groups.insert(1, group(of_group));
    let mut entries = BTreeMap::new();
    if let Some(origin) = of_carts {
        let name = "shop.carts".to_owned();
        let state = State::Ready.into();
        let entry = Keyspace { name, number: 1, shards: 1, state, ..Keyspace::default() };
        observed.groups.insert(entry.group_id(0), group(origin));
        entries.insert(entry.name.clone(), entry);
    }
    observed.catalog = Catalog::Read { entries, last_number: 1, rate_limits: BTreeMap::new() };
    let api = Namespaced::new(server.client(), "shop", Metrics::default());
    let mut objects = Objects::read(&api, cluster).await.expect("read");
    observed.keyspaces = objects.keyspaces.admit(&objects.cluster.spec.keyspaces, &observed.catalog, &[]).0;
    let context = context(server.client());
    let nothing = BTreeMap::new();
    let report = Report {
        context: &context,
        objects: &objects,
        observed: &observed,
        waits: &nothing,
        is_wait_expected: false,
        security: ForKeyspaces {
            is_enforced: None,
            enforcement: (false, "Loading", String::new()),
            not_loaded: None,
            left_out: &nothing,
            trust: None,
        },
    };
    report.write(&api).await;
    let status = server.get::<DtKvKeyspace>("carts").and_then(|it| it.status).expect("a status");
    assert!(!condition::is_true(&status.conditions, condition::STALLED));
    condition::get(&status.conditions, condition::RESTORED).is_some()
}

fn backup() -> Origin {
    Origin::Backup("c/b".to_owned())
}

#[tokio::test]
async fn a_keyspace_that_the_backup_lacked_is_reported_until_it_is_restored() {
    let server = with_carts("2026-01-01T11:00:00Z");
    assert!(warns(&server, backup(), None).await);
    assert!(warns(&server, backup(), Some(Origin::Empty)).await);
    assert!(!warns(&server, backup(), Some(backup())).await);
    let events = warnings(&server, "KeyspaceNotRestored");
    let [event] = &events[..] else { panic!("{events:?}") };
    assert!(event.contains("c/b") && event.contains("shop.carts"), "{event}");
}

#[tokio::test]
async fn restored_and_new_keyspaces_are_not_reported() {
    for (created_at, of_group, of_carts) in [
        (RESTORED_AT, backup(), Some(backup())),
        (RESTORED_AT, Origin::Empty, None),
        ("2026-01-03T00:00:00Z", backup(), None),
    ] {
        let server = with_carts(created_at);
        assert!(!warns(&server, of_group, of_carts).await);
        assert!(warnings(&server, "KeyspaceNotRestored").is_empty());
    }
}

#[tokio::test]
async fn a_bootstrap_from_a_location_without_a_schedule_gets_a_warning() {
    for (scheduled, is_copy, expected) in [
        (None, false, 1),
        (Some("s3://backups/order"), false, 1),
        (Some("s3://backups/orders/"), false, 0),
        (None, true, 0),
    ] {
        let server = Server::default();
        let mut cluster = cluster();
        let from = json!({"url": "s3://backups/orders"});
        let source = json!({"from": from, "id": "latest", "copy": is_copy, "optional": !is_copy});
        cluster.spec.version = "0.25.0".to_owned();
        cluster.spec.bootstrap = serde_json::from_value(json!({"backup": source})).expect("valid");
        server.put(&cluster);
        if let Some(url) = scheduled {
            let mut schedule = DtKvBackupSchedule::new("nightly", Default::default());
            schedule.spec.to.url = url.to_owned();
            server.put(&schedule);
        }
        often(&context(server.client())).await;
        assert_eq!(warnings(&server, "NoBackupSchedule").len(), expected, "{scheduled:?}");
    }
}
