//! From `DtKvKeyspace` objects to rules, ConfigMaps and conditions. No node answers, so the catalog is always unknown.

use super::rights::{enforced, rules};
use super::*;
use crate::cluster::keyspaces::strays;
use dtkv_crds::DtKvKeyspace;

fn put(server: &Server, namespace: &str, name: &str, access: &Value) {
    let object = json!({
        "metadata": {"name": name, "namespace": namespace},
        "spec": {"clusterRef": {"name": "orders", "namespace": "shop"}, "access": access},
        // It has served before.
        "status": {"configMap": names::keyspace_config(name)},
    });
    server.put(&serde_json::from_value::<DtKvKeyspace>(object).expect("valid"));
}

/// Three teams have a keyspace each, and two of them an allowance.
async fn shared() -> (Server, Arc<Context>) {
    let (server, context) = enforced().await;
    edit(&server, |spec| {
        spec.version = "0.22.0".to_owned();
        spec.keyspaces =
            serde_json::from_value(json!([{"namespace": "bank"}, {"namespace": "mail"}])).expect("valid");
    });
    for team in ["bank", "mail", "other"] {
        put(&server, team, "a", &json!([{"serviceAccount": "app", "verbs": ["read"]}]));
    }
    assert_eq!(rights(&server, &context).await, [BANK, MAIL]);
    (server, context)
}

const BANK: &str = "sa:bank/app bank.a";
const MAIL: &str = "sa:mail/app mail.a";

/// The rules for keyspaces after another reconcile.
async fn rights(server: &Server, context: &Arc<Context>) -> Vec<String> {
    once(context).await.expect("a reconcile");
    let all = rules(server).allow.into_iter();
    all.filter_map(|rule| Some(format!("{} {}", rule.who[0], rule.keyspaces?.concat()))).collect()
}

fn reason(server: &Server, name: &str) -> String {
    server.get::<DtKvKeyspace>(name).and_then(|it| it.status).expect("a status").conditions.remove(0).reason
}

#[tokio::test]
async fn rights_end_with_the_object_or_the_allowance_but_not_when_they_cannot_be_read() {
    let (server, _) = shared().await;
    let context = context(server.client());
    server.refuse(Method::GET, "bank/dtkvkeyspaces");
    server.refuse(Method::GET, "/dtkvaccesses");
    server.remove::<DtKvKeyspace>("mail/a");
    assert_eq!(rights(&server, &context).await, [BANK]);
    assert_eq!(condition_of(&server, condition::KEYSPACES_OBSERVED).1, "Forbidden");
    edit(&server, |spec| {
        spec.keyspaces.remove(0);
        spec.resources.requests = quantities("memory", "much");
    });
    server.lack_kind::<DtKvKeyspace>();
    assert!(rights(&server, &context).await.is_empty());
    assert_eq!(rules(&server).allow.len(), 1);
    assert_eq!(condition_of(&server, condition::KEYSPACES_OBSERVED).1, "DefinitionMissing");
}

#[tokio::test]
async fn no_rule_names_a_keyspace_while_a_node_would_refuse_it() {
    let (server, context) = shared().await;
    let mut access: DtKvAccess = server.get("good").expect("the object");
    access.spec.allow[0].keyspaces = Some(vec!["*".to_owned()]);
    server.put(&access);
    for (version, expected) in [("0.21.3", &[][..]), ("0.22.0", &["sa:shop/cart *", BANK, MAIL])] {
        let mut node: DtKvNode = server.get("orders-2").expect("a node");
        node.status.get_or_insert_default().version = Some(version.to_owned());
        server.put(&node);
        assert_eq!(rights(&server, &context).await, expected);
        assert_eq!(rules(&server).allow.len(), expected.len());
    }
}

#[tokio::test]
async fn no_rule_has_a_wildcard_while_a_node_would_refuse_it() {
    let (server, context) = shared().await;
    edit(&server, |spec| {
        spec.version = "0.27.0".to_owned();
        spec.tls = Some(dtkv_crds::Tls::new(dtkv_crds::TlsMode::Optional));
    });
    put(&server, "bank", "a", &json!([{"serviceAccount": "*", "verbs": ["read"]}]));
    super::rights::grant(&server, "all", "orders", json!([{"serviceAccount": {"name": "*"}}]), "");
    for (version, is_known) in [("0.26.0", false), ("0.27.0", true)] {
        let mut node: DtKvNode = server.get("orders-2").expect("a node");
        node.status.get_or_insert_default().version = Some(version.to_owned());
        server.put(&node);
        once(&context).await.expect("a reconcile");
        let text = rules(&server).render();
        assert_eq!(["sa:bank/*", "sa:shop/*"].map(|who| text.contains(who)), [is_known; 2], "{text}");
        assert_eq!(enforcement(&server).1 == "RulesLeftOut", !is_known);
    }
}

/// `status.enforced` of the bank's keyspace, and the reason of `RulesEnforced`.
fn enforcement(server: &Server) -> (Option<bool>, String) {
    let status = server.get::<DtKvKeyspace>("bank/a").and_then(|it| it.status).expect("a status");
    let found = condition::get(&status.conditions, condition::RULES_ENFORCED).expect("the condition");
    (status.enforced, found.reason.clone())
}

#[tokio::test]
async fn a_keyspace_is_not_called_enforced_before_every_node_has_its_rules() {
    let (server, context) = shared().await;
    assert_eq!(enforcement(&server), (Some(false), "Loading".to_owned()));
    edit(&server, |spec| spec.access = Some(dtkv_crds::Access::new(dtkv_crds::AccessMode::Log)));
    once(&context).await.expect("a reconcile");
    assert_eq!(enforcement(&server), (Some(false), "NotEnforced".to_owned()));
}

#[tokio::test]
async fn bad_large_and_numerous_objects_harm_no_other() {
    let (server, context) = shared().await;
    let item =
        |account: &str, prefix: &str| json!({"serviceAccount": account, "prefix": prefix, "verbs": ["read"]});
    let bad = ["a\"\n[[allow]]", "a\u{85}b", "\u{ffff}"].map(|prefix| item("app", prefix));
    put(&server, "bank", "bad", &json!([&[item("mail/app", "")][..], &bad].concat()));
    server.refuse(Method::PATCH, "bank/dtkvkeyspaces");
    assert_eq!(rights(&server, &context).await, [BANK, MAIL]);
    for (count, observed) in [(254, "Observed"), (255, "NotRead")] {
        let large = json!(vec![item("app", &"\u{7f}'\"".repeat(85)); 4]);
        (0..count).for_each(|number| put(&server, "bank", &format!("b{number}"), &large));
        assert_eq!(rights(&server, &context).await[..2], [MAIL, BANK]);
        assert!(rules(&server).render().len() < 66 << 10);
        assert_eq!(condition_of(&server, condition::KEYSPACES_OBSERVED).1, observed);
    }
}

#[tokio::test]
async fn the_config_map_follows_the_ca_and_a_foreign_one_stays() {
    let (server, context) = shared().await;
    let values =
        ["DTKV_ENDPOINTS", "DTKV_KEYSPACE", "DTKV_AUDIENCE"].map(|key| file(&server, "bank/a-dtkv", key));
    assert_eq!(values, ["orders.shop.svc:9332", "bank.a", "orders.shop.dtkv"]);
    let block = server.get::<DtKvKeyspace>("bank/a").and_then(|it| it.status?.pod_spec).expect("a block");
    assert!(block.contains("{name: a-dtkv}") && block.contains("audience: orders.shop.dtkv,"), "{block}");
    assert!(block.starts_with("serviceAccountName: \"app\"\n"), "{block}");
    assert_at_rest(&server).await;
    let foreign = json!({"metadata": {"name": "a-dtkv", "namespace": "mail"}, "data": {CA: "theirs"}});
    server.put(&serde_json::from_value::<ConfigMap>(foreign).expect("valid"));
    let old = file(&server, "bank/a-dtkv", CA);
    annotate::<DtKvCluster>(&server, "orders", names::ANNOTATION_ROTATE_CA);
    while_nodes_load(&server, &context, 2).await;
    server.refuse(Method::GET, "orders-trust");
    once(&context).await.expect("a reconcile");
    let new = file(&server, "bank/a-dtkv", CA);
    assert!(new != old && new == file(&server, "orders-trust", CA));
    assert_eq!(file(&server, "mail/a-dtkv", CA), "theirs");
    assert!(server.get::<ConfigMap>("other/a-dtkv").is_none());
}

#[tokio::test]
async fn a_keyspace_that_has_lost_its_status_and_is_not_ready_gets_a_new_ca() {
    let (server, context) = shared().await;
    let old = file(&server, "bank/a-dtkv", CA);
    let object: DtKvKeyspace = server.get("bank/a").expect("the object");
    server.put(&DtKvKeyspace { status: None, ..object });
    annotate::<DtKvCluster>(&server, "orders", names::ANNOTATION_ROTATE_CA);
    while_nodes_load(&server, &context, 2).await;
    let new = file(&server, "bank/a-dtkv", CA);
    assert!(new != old && new == file(&server, "orders-trust", CA));
}

#[tokio::test]
async fn objects_without_a_cluster_or_an_allowance_say_so() {
    let (server, _) = shared().await;
    let reported = async |team: &str, managed: &str| {
        let api = Namespaced::new(server.client(), team, Metrics::default());
        strays::report(&api, &[Some(managed.to_owned())]).await.expect("listed");
        reason(&server, &format!("{team}/a"))
    };
    assert_eq!(reported("other", "shop").await, "NoAllowance");
    assert_eq!(reported("bank", "shop").await, "CatalogUnknown");
    let mut object: DtKvKeyspace = server.get("bank/a").expect("the object");
    object.status.get_or_insert_default().shards = Some(1);
    server.put(&object);
    server.remove::<DtKvCluster>("orders");
    assert_eq!(reported("bank", "of-another-operator").await, "CatalogUnknown");
    assert_eq!(reported("bank", "shop").await, "NoCluster");
    assert_eq!(server.get::<DtKvKeyspace>("bank/a").and_then(|it| it.status?.shards), Some(1));
}

#[tokio::test]
async fn the_rights_of_backup_pods_are_extended_after_an_upgrade() {
    let (server, context) = shared().await;
    let api = Namespaced::new(server.client(), "shop", Metrics::default());
    let mut cluster: DtKvCluster = server.get("orders").expect("the cluster");
    cluster.spec.bootstrap = Some(Default::default());
    cluster.spec.access = Some(dtkv_crds::Access::new(dtkv_crds::AccessMode::Enforce));
    for (version, expected) in [("0.21.0", false), ("0.22.0", true)] {
        cluster.status.get_or_insert_default().version = Some(version.to_owned());
        crate::backup::restore::start(&api, &context, &cluster).await.expect_err("it waits for its rights");
        let all = rights(&server, &context).await;
        assert_eq!(
            all.iter().any(|it| it.starts_with("cert:orders-dtkv-restore") && it.ends_with(" *")),
            expected
        );
    }
}

#[tokio::test]
async fn an_object_that_waits_for_a_person_stalls_after_the_timeout() {
    let (server, _) = shared().await;
    let long_ago = "2020-01-01T00:00:00Z";
    for (managed, expected) in [("shop", "NoAllowance"), ("of-another-operator", "NotManaged")] {
        let object = json!({
            "metadata": {"name": "a", "namespace": "other", "creationTimestamp": long_ago},
            "spec": {"clusterRef": {"name": "orders", "namespace": "shop"}},
        });
        server.put(&serde_json::from_value::<DtKvKeyspace>(object).expect("valid"));
        let api = Namespaced::new(server.client(), "other", Metrics::default());
        for is_stalled in [false, true] {
            strays::report(&api, &[Some(managed.to_owned())]).await.expect("listed");
            let mut object: DtKvKeyspace = server.get("other/a").expect("the object");
            let conditions = &mut object.status.get_or_insert_default().conditions;
            let stalled = conditions.iter_mut().find(|it| it.type_ == condition::STALLED).expect("Stalled");
            assert_eq!((stalled.status == "True", stalled.reason.as_str()), (is_stalled, expected));
            stalled.last_transition_time.0 = long_ago.parse().expect("a time");
            server.put(&object);
        }
    }
}
