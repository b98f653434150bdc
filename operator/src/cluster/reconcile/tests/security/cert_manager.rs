//! Certificates from cert-manager: its own renewals, its misbehaviour, and migrations from and to it.

mod fake;

use super::*;
use crate::cluster::security::Certificate;
use dtkv_credentials::inspect;
use dtkv_credentials::names::Name;
use fake::{Ca, request, set_status};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::OwnerReference;
use kube::Resource;
use rcgen::{GeneralSubtree, NameConstraints};

const NODES: [&str; 3] = ["orders-1-tls", "orders-2-tls", "orders-3-tls"];
const OPERATOR: &str = "orders-operator-tls";
/// The Secret of the client.
const ALICE: &str = "alice";
const HOLDERS: [&str; 5] = [NODES[0], NODES[1], NODES[2], OPERATOR, ALICE];

fn company() -> Value {
    json!({"issuerRef": {"name": "company"}})
}

fn set_tls(server: &Server, tls: Value) {
    edit(server, |spec| spec.tls = serde_json::from_value(tls).expect("valid"));
}

fn with_client(tls: Value) -> (Server, Arc<Context>) {
    let (server, context) = prepared(json!({"tls": tls}));
    rights::grant(&server, "app", "orders", json!([{"certificate": {"secretName": ALICE}}]), "");
    (server, context)
}

/// A running cluster with certificates of this CA, or of the operator's.
async fn started(ca: Option<&Ca>) -> (Server, Arc<Context>) {
    let (server, context) = with_client(if ca.is_some() { company() } else { json!({}) });
    for _ in 0..20 {
        ca.inspect(|ca| ca.issue_due(&server));
        once(&context).await.expect("a reconcile");
    }
    (server, context)
}

/// An operator whose CA overlap period does not end during a test.
fn patient(server: &Server) -> Arc<Context> {
    let mut context = context(server.client());
    Arc::get_mut(&mut context).expect("the only reference").ca_overlap = 3_600;
    context
}

/// Lets cert-manager, the operator and the nodes work. After each step, clients and nodes must accept each other.
async fn work(server: &Server, context: &Arc<Context>, ca: &Ca, steps: usize) {
    for _ in 0..steps {
        ca.issue_due(server);
        while_nodes_load(server, context, 1).await;
        let client = Credentials::new(secret(server, ALICE)).expect("usable");
        for node in (1..=3).map(|id| of_node(server, id)) {
            client.issuer_of(node.chain()).expect("the client accepts the node");
            node.issuer_of(client.chain()).expect("the node accepts the client");
        }
    }
}

fn in_use(server: &Server) -> [Option<String>; 5] {
    HOLDERS.map(|name| secret(server, name).certificate)
}

fn issued(name: &str) -> String {
    format!("{name}.dtkv-issued")
}

fn owners(server: &Server, name: &str) -> Vec<(String, bool)> {
    let live: Secret = server.get(name).expect("a Secret");
    live.owner_references().iter().map(|it| (it.kind.clone(), it.controller == Some(true))).collect()
}

/// Ends the delay between the operator's requests for reissuance.
fn time_passes(server: &Server) {
    for name in HOLDERS {
        let mut live: Secret = server.get(&issued(name)).expect("a Secret");
        live.annotations_mut().remove("dtkv.dev/requests");
        server.put(&live);
    }
}

fn is_alerting(context: &Context) -> bool {
    let metrics = String::from_utf8(context.metrics.render()).expect("text");
    metrics
        .lines()
        .any(|line| line.starts_with("dtkv_operator_certificate_renewal_failing{") && line.ends_with(" 1"))
}

/// Leaves a Secret as an earlier operator had it, with a cert-manager that owns its Secrets.
fn as_before(server: &Server, name: &str) {
    let mut live = request(server, name);
    live.spec["secretName"] = json!(name);
    server.put(&live);
    let mut managed: Secret = server.get(name).expect("a Secret");
    managed.annotations_mut().insert("cert-manager.io/certificate-name".to_owned(), name.to_owned());
    managed.metadata.owner_references = live.controller_owner_ref(&()).map(|owner| vec![owner]);
    server.put(&managed);
}

#[tokio::test]
async fn cert_manager_issues_all_certificates_until_the_operator_takes_them_back() {
    let (server, context) = with_client(company());
    often(&context).await;
    assert_tls(&server, "CertificatesPending", "has not issued Certificate orders-operator-tls");
    let ca = Ca::new();
    for _ in 0..2 {
        ca.issue_due(&server);
        often(&context).await;
    }
    assert_eq!(file(&server, "orders-trust", CA), ca.root);
    let spec = request(&server, "orders-3-tls").spec;
    assert_eq!(spec["usages"], json!(["digital signature", "client auth", "server auth"]));
    assert_eq!(spec["ipAddresses"], json!(["127.0.0.1", "::1"]));
    let mut earlier = request(&server, "orders-3-tls");
    earlier.spec["commonName"] = Value::Null;
    earlier.status["notAfter"] = json!("2099-01-01T00:00:00Z");
    server.put(&earlier);
    assert_at_rest(&server).await;
    edit(&server, |spec| spec.tls.get_or_insert_default().extra_names = vec!["kv.example".to_owned()]);
    once(&context).await.expect("a reconcile");
    let spec = request(&server, "orders-3-tls").spec;
    assert!(spec["commonName"].is_null() && spec.to_string().contains("kv.example"), "{spec}");

    edit(&server, |spec| spec.tls = None);
    while_nodes_load(&server, &context, 5).await;
    assert!(server.names::<Certificate>().is_empty());
    assert!(!file(&server, "orders-trust", CA).contains(&ca.root));
    assert_eq!(secret(&server, &issued(OPERATOR)).key.as_deref(), Some(""));
}

#[tokio::test]
async fn a_missing_cert_manager_and_unsuitable_kinds_of_issuers_are_named() {
    let (server, context) =
        prepared(json!({"tls": {"issuerRef": {"name": "public", "kind": "ClusterIssuer"}}}));
    server.lack_kind::<Certificate>();
    often(&context).await;
    assert_tls(&server, "CertificatesFailed", "needs cert-manager");
    for (kind, named) in
        [("acme", "public is an ACME issuer"), ("selfSigned", "public is a SelfSigned issuer")]
    {
        server.serve("/apis/cert-manager.io/v1/clusterissuers/public", json!({"spec": {kind: {}}}));
        once(&context).await.expect("a reconcile");
        assert!(condition_of(&server, condition::VALID).2.contains(named));
    }
}

#[tokio::test]
async fn requests_to_cert_manager_can_satisfy_a_strict_issuer() {
    let tls = json!({"issuerRef": {"name": "vault"}, "keyType": "Rsa3072", "omitShortNames": true});
    let (server, context) = prepared(json!({"tls": tls}));
    let long = "a-client-with-a-long-name";
    rights::grant(&server, "app", "orders", json!([{"certificate": {"secretName": long}}]), "");
    for _ in 0..2 {
        Ca::new().issue_due(&server);
        often(&context).await;
    }
    let [node, client] = ["orders-1-tls", long].map(|it| request(&server, it).spec);
    assert!(node["privateKey"]["algorithm"] == "RSA" && node["privateKey"]["size"] == 3072, "{node}");
    assert!(node["commonName"] == node["dnsNames"][0] && node["ipAddresses"].is_null(), "{node}");
    assert!(
        node["dnsNames"].as_array().expect("names")[1..].iter().all(|it| it.to_string().contains(".svc")),
        "{node}"
    );
    let shortened = client["commonName"].as_str().expect("a common name");
    assert!(shortened.len() <= 64 && Name::parse(shortened).is_none(), "{shortened}");
}

#[tokio::test]
async fn a_ca_that_renews_itself_reaches_clients_before_nodes_use_it() {
    for first in [NODES[1], ALICE] {
        let old = Ca::new();
        let new = Ca::new();
        let (server, hasty) = started(Some(&old)).await;
        new.renew(&server, first);
        work(&server, &patient(&server), &new, 6).await;
        assert!(NODES.iter().all(|node| old.has_signed(&server, node)), "the overlap has not passed");
        assert!(new.has_signed(&server, ALICE) && new.has_signed(&server, OPERATOR));
        assert!(secret(&server, ALICE).ca.is_some_and(|ca| ca.contains(&new.root)));
        work(&server, &hasty, &new, 4).await;
        assert!(HOLDERS.iter().all(|holder| new.has_signed(&server, holder)));
        assert_eq!(secret(&server, ALICE).ca, Some(new.root));
        assert_eq!(events(&server, "CertificatesFailed"), "");
        assert_at_rest(&server).await;
    }
}

#[tokio::test]
async fn nodes_keep_their_certificates_while_a_namespace_lacks_the_new_ca_of_the_issuer() {
    let old = Ca::new();
    let new = Ca::new();
    let (server, context) = started(Some(&old)).await;
    rights::grant(
        &server,
        "team",
        "orders",
        json!([{"serviceAccount": {"namespace": "bank", "name": "app"}}]),
        "",
    );
    server.refuse(Method::GET, "/bank/");
    new.renew(&server, NODES[1]);
    work(&server, &context, &new, 6).await;
    assert!(NODES.iter().all(|node| old.has_signed(&server, node)));
    assert_eq!(condition_of(&server, condition::TRUST_PUBLISHED).1, condition::NEW_CA_WAITS);
    server.refuse_nothing();
    work(&server, &context, &new, 3).await;
    assert!(NODES.iter().all(|node| new.has_signed(&server, node)));
}

#[tokio::test]
async fn a_renewed_intermediate_ca_reaches_all_certificates() {
    let root = Ca::new();
    let old = root.intermediate(5);
    let new = root.intermediate(60);
    let (server, context) = started(Some(&old)).await;
    let before = in_use(&server);
    work(&server, &context, &new, 2).await;
    assert_eq!(in_use(&server), before, "requests have pauses");
    time_passes(&server);
    work(&server, &context, &new, 2).await;
    assert!(HOLDERS.iter().all(|holder| new.has_signed(&server, holder)));
    assert_at_rest(&server).await;
}

#[tokio::test]
async fn a_renewal_that_fails_or_is_overdue_is_a_condition_an_event_and_a_metric() {
    let ca = Ca::new();
    let (server, context) = started(Some(&ca)).await;
    let ready = json!({"type": "Ready", "status": "True"});
    let past = "2020-01-01T00:00:00Z";
    let failed = json!({"type": "Issuing", "status": "False", "message": "the issuer is sealed"});
    let stuck = json!({"type": "Issuing", "status": "True", "lastTransitionTime": past});
    for (name, status, named) in [
        (NODES[0], json!({"conditions": [ready, failed]}), "orders-1-tls: the issuer is sealed"),
        (ALICE, json!({"conditions": [ready, failed]}), "alice: the issuer is sealed"),
        (NODES[1], json!({"conditions": [ready, stuck]}), "orders-2-tls is overdue"),
        (OPERATOR, json!({"conditions": [ready], "renewalTime": past}), "orders-operator-tls is overdue"),
    ] {
        assert!(!is_alerting(&context));
        set_status(&server, name, status);
        once(&context).await.expect("a reconcile");
        assert_tls(&server, "CertificatesFailed", named);
        assert!(events(&server, "CertificatesFailed").contains(named) && is_alerting(&context), "{named}");
        let access: DtKvAccess = server.get("app").expect("the object");
        assert_eq!(json!(access.status).to_string().contains("RenewalFailed"), name == ALICE);
        work(&server, &context, &ca, 1).await;
    }
}

#[tokio::test]
async fn cert_manager_is_asked_to_replace_a_revoked_certificate() {
    let ca = Ca::new();
    let (server, context) = started(Some(&ca)).await;
    let before = in_use(&server);
    revocation::revoke(&server, &[fingerprint(&revocation::certificate(&server, ALICE))]);
    work(&server, &context, &ca, 3).await;
    let after = in_use(&server);
    assert!(after[..4] == before[..4] && after[4] != before[4]);
    assert_eq!(events(&server, "CertificatesFailed"), "");
    assert_at_rest(&server).await;
}

#[tokio::test]
async fn a_finished_issuance_is_no_failure() {
    let (server, context) = started(Some(&Ca::new())).await;
    let finished = json!({"type": "Issuing", "status": "False", "reason": "Issued"});
    set_status(&server, NODES[0], json!({"conditions": [{"type": "Ready", "status": "True"}, finished]}));
    once(&context).await.expect("a reconcile");
    assert!(events(&server, "CertificatesFailed").is_empty() && !is_alerting(&context));
}

#[tokio::test]
async fn an_issuer_may_keep_its_ca_in_the_secret_that_the_operator_has_created() {
    let ca = Ca::new();
    let (server, _) = started(Some(&ca)).await;
    let mut live: Secret = server.get("orders-ca").expect("a Secret");
    let root = k8s_openapi::ByteString(ca.root.clone().into_bytes());
    live.data.get_or_insert_default().insert(CERTIFICATE.to_owned(), root);
    server.put(&live);
    once(&patient(&server)).await.expect("a reconcile");
    assert_eq!(secret(&server, "orders-ca").certificate, Some(ca.root));
}

#[tokio::test]
async fn the_operator_signs_without_a_right_to_the_secrets_of_cert_manager() {
    let (server, _) = started(None).await;
    server.refuse(Method::GET, "secrets/orders-1-tls.dtkv-issued");
    server.remove::<Secret>(NODES[0]);
    once(&patient(&server)).await.expect("a reconcile");
    assert!(server.get::<Secret>(NODES[0]).is_some());
}

#[tokio::test]
async fn the_ca_of_a_client_stays_trusted_while_its_renewal_fails() {
    let old = Ca::new();
    let new = Ca::new();
    let (server, context) = started(Some(&old)).await;
    for name in NODES.into_iter().chain([OPERATOR]) {
        new.renew(&server, name);
    }
    server.refuse(Method::GET, "certificates/alice");
    while_nodes_load(&server, &context, 5).await;
    assert!(new.has_signed(&server, NODES[0]) && old.has_signed(&server, ALICE));
    let trusted = file(&server, "orders-trust", CA);
    assert!(trusted.contains(&old.root) && secret(&server, ALICE).ca == Some(trusted));
}

#[tokio::test]
async fn certificates_that_would_not_work_replace_none() {
    let permitted_subtrees =
        ["dtkv.internal", "svc", "k8s.corp"].map(|it| GeneralSubtree::DnsName(it.to_owned())).into();
    let constraints = NameConstraints { permitted_subtrees, excluded_subtrees: Vec::new() };
    let strict = Ca::with(|params| params.name_constraints = Some(constraints));
    let expired = Ca::with(|params| params.not_after = rcgen::date_time_ymd(2020, 1, 1));
    let (server, context) = started(None).await;
    let files = || (in_use(&server), file(&server, "orders-trust", CA));
    let before = files();
    for (name, ca, named) in [("strict", &strict, "name constraints"), ("old", &expired, "has expired")] {
        set_tls(&server, json!({"issuerRef": {"name": name}}));
        work(&server, &context, ca, 4).await;
        assert_tls(&server, "CertificatesFailed", named);
        assert!(files() == before, "{named}");
    }
    let key = fake::key();
    let own = fake::params(Vec::new(), "self", 30).self_signed(&key).expect("signed").pem();
    for (ca, named) in [(own.as_str(), "it is self-signed"), ("", "no ca.crt")] {
        fake::deliver(&server, NODES[0], [&own, &key.serialize_pem(), ca]);
        once(&context).await.expect("a reconcile");
        assert_tls(&server, "CertificatesFailed", named);
        assert!(files() == before, "{named}");
    }

    set_tls(&server, json!({"issuerRef": {"name": "strict"}, "omitShortNames": true}));
    work(&server, &context, &strict, 5).await;
    assert!(HOLDERS.iter().all(|holder| strict.has_signed(&server, holder)));
    let with_roots = server.get::<Secret>(ALICE).and_then(|it| it.data?.remove(names::CA_WITH_ROOTS));
    assert!(String::from_utf8(with_roots.expect("a file").0).expect("PEM").contains(&strict.root));
}

#[tokio::test]
async fn cert_manager_can_own_its_secrets_and_no_owner_has_to_be_added() {
    let (server, context) = started(None).await;
    set_tls(&server, company());
    server.asked();
    once(&context).await.expect("a reconcile");
    let patches_secret = |call: &String| call.starts_with("PATCH") && call.contains("/secrets/");
    assert!(!server.asked().iter().any(patches_secret), "OpenShift would refuse new owners");
    assert_eq!(request(&server, NODES[0]).spec["secretName"], issued(NODES[0]));
    assert_eq!(owners(&server, &issued(NODES[0])), [("DtKvNode".to_owned(), false)]);

    let mut live: Secret = server.get(&issued(NODES[0])).expect("a Secret");
    let controller: Option<OwnerReference> = request(&server, NODES[0]).controller_owner_ref(&());
    live.owner_references_mut().extend(controller);
    server.put(&live);
    let ca = Ca::new();
    work(&server, &context, &ca, 3).await;
    assert!(ca.has_signed(&server, NODES[0]) && owners(&server, &issued(NODES[0])).len() == 2);
}

#[tokio::test]
async fn a_secret_that_a_certificate_owns_is_taken_over_first() {
    let ca = Ca::new();
    let (server, context) = started(Some(&ca)).await;
    let before = in_use(&server);
    let ours = owners(&server, NODES[0]);
    as_before(&server, NODES[0]);
    once(&context).await.expect("a reconcile");
    assert_eq!(request(&server, NODES[0]).spec["secretName"], issued(NODES[0]));
    assert_eq!(owners(&server, NODES[0]), ours);

    as_before(&server, NODES[0]);
    set_tls(&server, json!({}));
    server.refuse(Method::PATCH, "secrets/orders-1-tls");
    once(&context).await.expect("a reconcile");
    assert_eq!(server.names::<Certificate>(), [NODES[0]], "Kubernetes would delete its Secret");
    server.refuse_nothing();
    once(&patient(&server)).await.expect("a reconcile");
    assert!(server.names::<Certificate>().is_empty() && owners(&server, NODES[0]) == ours);
    assert!(in_use(&server) == before, "the overlap has not passed");
}

/// Leaves all objects as an operator of 0.24.0 had them: cert-manager writes the Secrets that pods mount.
fn as_of_0_24(server: &Server) {
    for name in HOLDERS {
        let mut live = request(server, name);
        live.spec["secretName"] = json!(name);
        live.spec.as_object_mut().expect("a specification").remove("revisionHistoryLimit");
        server.put(&live);
        let written: Secret = server.get(&issued(name)).expect("a Secret");
        let mut mounted: Secret = server.get(name).expect("a Secret");
        mounted.data = written.data;
        mounted.metadata.annotations = written.metadata.annotations;
        mounted.annotations_mut().insert("cert-manager.io/certificate-name".to_owned(), name.to_owned());
        server.put(&mounted);
        server.remove::<Secret>(&issued(name));
    }
    server.remove::<Secret>("orders-ca");
}

#[tokio::test]
async fn certificates_of_an_earlier_operator_are_taken_over_without_interrupting_a_client() {
    let ca = Ca::new();
    let (server, _) = started(Some(&ca)).await;
    as_of_0_24(&server);
    let files = || (in_use(&server), file(&server, "orders-trust", CA), secret(&server, ALICE).ca);
    let before = files();
    let client = Credentials::new(secret(&server, ALICE)).expect("usable");
    let context = patient(&server);
    while_nodes_load(&server, &context, 2).await;
    assert!(files() == before, "cert-manager has not issued anything yet");
    assert!(HOLDERS.iter().all(|name| request(&server, name).spec["secretName"] == issued(name)));

    work(&server, &context, &ca, 4).await;
    assert_eq!(in_use(&server), HOLDERS.map(|name| secret(&server, &issued(name)).certificate));
    for node in (1..=3).map(|id| of_node(&server, id)) {
        client.issuer_of(node.chain()).expect("a client with its old files accepts the node");
        node.issuer_of(client.chain()).expect("the node accepts a client with its old files");
    }
    assert_eq!(events(&server, "CertificatesFailed"), "");
    assert_at_rest(&server).await;
}

#[tokio::test]
async fn requests_follow_the_specification_when_something_is_taken_back() {
    let (server, context) = started(None).await;
    for names in [json!(["192.0.2.7"]), json!([])] {
        set_tls(
            &server,
            json!({"issuerRef": {"name": "absent"}, "omitShortNames": true, "extraNames": names}),
        );
        once(&context).await.expect("a reconcile");
    }
    assert!(request(&server, NODES[0]).spec["ipAddresses"].is_null());
    set_tls(&server, json!({}));
    once(&context).await.expect("a reconcile");
    assert!(server.names::<Certificate>().is_empty());
    server.asked();
    once(&context).await.expect("a reconcile");
    assert!(!server.asked().iter().any(|call| call.contains("/certificates")));
}

#[tokio::test]
async fn the_condition_says_whether_a_new_ca_is_in_use() {
    let (server, _) = started(None).await;
    let context = patient(&server);
    let ca = Ca::new();
    set_tls(&server, company());
    let step = async || {
        ca.issue_due(&server);
        once(&context).await.expect("a reconcile");
        tls_with_answers(&server, &context).await
    };
    step().await;
    assert!(step().await.contains("of which nodes get certificates when"));
    server.remove::<Secret>(NODES[0]);
    assert!(step().await.contains("of which some certificates are in use"));
}

/// The message of `TlsReady` if the nodes answered, without the newest CA.
async fn tls_with_answers(server: &Server, context: &Arc<Context>) -> String {
    let api = Namespaced::new(server.client(), "shop", context.metrics.clone());
    let mut objects = Objects::read(&api, server.get("orders").expect("the cluster")).await.expect("objects");
    context.remember("c-uid", |known| known.loaded = (1..=3).map(|id| (id, Loaded::default())).collect());
    let mut refusals = Refusals::default();
    let kept = crate::cluster::security::reconcile(&api, context, &mut objects, &mut refusals, false).await;
    let mut decision = Decision::default();
    Report::new(&kept.expect("kept"), context, &objects).add_to(&mut decision);
    decision.conditions.remove(0).message
}

#[tokio::test]
async fn nodes_do_not_wait_for_clients_if_the_rules_admit_none() {
    let (server, _) = running(json!({"access": {"mode": "Enforce"}})).await;
    let context = patient(&server);
    let ca = Ca::new();
    set_tls(&server, company());
    for _ in 0..3 {
        ca.issue_due(&server);
        while_nodes_load(&server, &context, 1).await;
    }
    assert!(ca.has_signed(&server, NODES[0]));
}

#[tokio::test]
async fn after_a_theft_the_issuer_is_not_trusted_until_it_has_another_root() {
    let old = Ca::new();
    let new = Ca::new();
    let (server, context) = started(Some(&old)).await;
    let stolen = of_node(&server, 1);
    let is_accepted = || of_node(&server, 2).issuer_of(stolen.chain()).is_ok();
    server.remove::<ConfigMap>("orders-trust");
    once(&context).await.expect("a reconcile");
    assert!(is_accepted(), "the loss of the ConfigMap alone changes nothing");

    server.remove::<Secret>("orders-ca");
    server.remove::<ConfigMap>("orders-trust");
    once(&context).await.expect("a reconcile");
    work(&server, &super::context(server.client()), &old.intermediate(60), 3).await;
    assert!(!is_accepted());
    assert_tls(&server, "CertificatesFailed", "give the issuer a new root");

    time_passes(&server);
    work(&server, &context, &new, 6).await;
    assert!(HOLDERS.iter().all(|holder| new.has_signed(&server, holder)) && !is_accepted());
}
