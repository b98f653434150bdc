//! The smallest example: its default protection, access rules, a new CA, and expired certificates.

use super::{
    SECURE, dtkv, own_account, plugin, plugin_command, readme, refused, secret_file, strangers, wait_tls,
};
use anyhow::{Context, Result, ensure};
use dtkv_crds::{DtKvAccess, names};
use dtkv_credentials::inspect::Certificate;
use dtkv_credentials::issue::{Authority, DAY};
use dtkv_credentials::names::{Name, Role};
use dtkv_credentials::{CA, CERTIFICATE, KEY};
use dtkv_e2e::checker::wait::poll_slowly;
use dtkv_e2e::kubernetes::Namespace;
use dtkv_e2e::kubernetes::managed::{GRACE_LIMIT, LONG, Managed, workspace};
use dtkv_e2e::relay::Relay;
use k8s_openapi::api::core::v1::{ConfigMap, Secret};
use serde_json::{Value, json};
use std::time::SystemTime;

const FOR_WRITER: &str = "apiVersion: dtkv.dev/v1alpha1
kind: DtKvAccess
metadata: {name: writer}
spec:
  clusterRef: {name: orders}
  who: [{serviceAccount: {name: default}}]
  allow: [{prefix: sample, verbs: [read, write]}]
";

async fn apply_example(managed: &Managed, name: &str) -> Result<()> {
    managed.namespace.apply(&std::fs::read_to_string(workspace("crds/examples").join(name))?).await
}

/// Uid and restarts of each node's pod.
async fn processes(managed: &Managed) -> Result<String> {
    let fields = "jsonpath={.items[*].metadata.uid} {.items[*].status.containerStatuses[*].restartCount}";
    managed
        .namespace
        .kubectl(&["get", "pods", "-l", &names::node_selector_text("orders"), "-o", fields])
        .await
}

async fn only_insiders_operate(managed: &Managed) -> Result<()> {
    let path = format!("/api/v1/namespaces/{}/pods/orders-1:9333/proxy/metrics", managed.namespace.name());
    let metrics = managed.namespace.kubectl(&["get", "--raw", &path]).await?;
    let has_peers = |tls: bool| {
        let series = format!("dtkv_connections{{port=\"peer\",tls=\"{tls}\"}} ");
        metrics.lines().any(|line| line.strip_prefix(&series).is_some_and(|count| count != "0"))
    };
    ensure!(has_peers(true) && !has_peers(false), "{metrics}");
    refused(dtkv(managed, SECURE, "node undrain 2").await, "may not")?;
    // The caller has the right, and fails only the next check: `dtkv` does not compete with an operator.
    refused(dtkv(managed, "orders-1", "node undrain 2").await, "operator epoch")?;
    // At least one of these nodes does not lead yet.
    for line in ["transfer 1 orders-2", "transfer 1 orders-3"] {
        poll_slowly(line, LONG, async || plugin(managed, line).await.map(Some)).await?;
    }
    Ok(())
}

async fn wait_in_force(managed: &Managed, name: &str) -> Result<()> {
    let is_in_force = |access: &DtKvAccess| {
        access.status.iter().flat_map(|it| &it.conditions).any(|it| it.message == "in force on 3 of 3 nodes")
    };
    managed.namespace.wait_for(name, LONG, is_in_force).await.map(drop)
}

async fn everybody_has_only_their_rights(managed: &Managed) -> Result<()> {
    let account = format!("sa:{}/default may not write", managed.namespace.name());
    refused(dtkv(managed, SECURE, "-g 1 put order x").await, &account)?;
    for secret in ["alice", "legacy"] {
        let run =
            async |line| plugin(managed, &format!("connect --secret {secret} -- dtkv -g 1 {line}")).await;
        run("put order x").await?;
        refused(run("put price 0").await, "may not write")?;
    }
    refused(plugin(managed, "connect -- dtkv -g 1 get order").await, "may not read")?;
    dtkv(managed, "orders-1", "-g 1 get order").await?;
    poll_slowly("a status without warnings", LONG, async || plugin(managed, "status").await.map(Some))
        .await
        .map(drop)
}

async fn the_console_has_the_rights_of_a_secret(managed: &Managed) -> Result<()> {
    let relay =
        Relay::start(&mut plugin_command(managed, "console orders --secret alice --no-open")?).await?;
    let key = "/v1/groups/1/keys/order?timeout=30s";
    relay.expect(200, "/console/", &[]).await?;
    ensure!(relay.expect(200, key, &["--oauth2-bearer", &relay.token]).await? == "x");
    relay.expect(401, "/v1/whoami", &[]).await?;
    ensure!(relay.interrupt().await?.success());
    Ok(())
}

async fn a_revoked_certificate_is_refused_and_replaced(managed: &Managed) -> Result<()> {
    let namespace = &managed.namespace;
    let certificate = secret_file(namespace, "alice", CERTIFICATE).await?;
    let key = secret_file(namespace, "alice", KEY).await?;
    let copy = json!({
        "apiVersion": "v1",
        "kind": "Secret",
        "metadata": {"name": "stolen"},
        "stringData": {CERTIFICATE: certificate, KEY: key},
    });
    namespace.apply(&copy.to_string()).await?;
    let read_with = async |secret: &str| {
        plugin(managed, &format!("connect --secret {secret} -- dtkv -g 1 get order")).await
    };
    read_with("stolen").await?;

    let revoked = vec![Certificate::all(CERTIFICATE, &certificate)?.remove(0).fingerprint];
    managed
        .edit(|spec| spec.access.get_or_insert_default().revoked_certificates.clone_from(&revoked))
        .await?;
    let is_refused = async || refused(read_with("stolen").await, "is revoked").map(Some);
    poll_slowly("the copy is refused", LONG, is_refused).await?;
    read_with("alice").await.map(drop)
}

async fn rotate(managed: &Managed) -> Result<()> {
    let ca = |map: &ConfigMap| map.data.as_ref().and_then(|data| data.get(CA).cloned()).unwrap_or_default();
    let token = |secret: &Secret| secret.data.as_ref().and_then(|data| data.get("token").cloned());
    let namespace = &managed.namespace;
    let old_ca = ca(&namespace.get("orders-trust").await?);
    let old_token = token(&namespace.get("legacy").await?);
    plugin(managed, "rotate-ca").await?;
    namespace
        .kubectl(&["annotate", "dtkvaccess", "checkout", &format!("{}=1", names::ANNOTATION_ROTATE_TOKENS)])
        .await?;
    namespace.wait_for("legacy", LONG, |secret| token(secret) != old_token).await?;
    namespace.wait_for("orders-trust", LONG, |map| !ca(map).contains(&old_ca)).await?;
    wait_tls(managed, "Encrypted", "").await.map(drop)
}

/// Stops operator and nodes, and leaves the certificates as they would be years later.
async fn stop_for_years(managed: &Managed) -> Result<()> {
    managed.scale_operator(0).await?;
    let nodes = names::node_selector_text("orders");
    managed.namespace.kubectl(&["delete", "pods", "-l", &nodes, "--grace-period=1"]).await?;
    let id = managed.object().await?.status.and_then(|status| status.cluster_id).context("an id")?;
    let then = SystemTime::now() - 2_000 * DAY;
    let ca = Authority::create(&id, then, 1_825 * DAY)?;
    let patch = async |kind, name: &str, change: Value| {
        managed.namespace.kubectl(&["patch", kind, name, "-p", &change.to_string()]).await
    };
    let mut pairs = vec![(names::ca_secret("orders"), ca.pair().clone())];
    let holders = (1..=3).map(|node| (names::node_secret("orders", node), Role::Node(node)));
    for (secret, role) in holders.chain([(names::operator_secret("orders"), Role::Operator)]) {
        pairs.push((secret, ca.issue(&Name::new(role, &id), &[], then, 30 * DAY)?));
    }
    for (secret, pair) in pairs {
        patch("secret", &secret, json!({"stringData": {CERTIFICATE: pair.certificate, KEY: pair.key}}))
            .await?;
    }
    patch("configmap", "orders-trust", json!({"data": {CA: ca.certificate().pem()}})).await.map(drop)
}

#[tokio::test]
async fn a_new_cluster_is_protected_enforces_rights_and_outlives_its_certificates() -> Result<()> {
    let arguments = format!("extraArgs={{{GRACE_LIMIT},--ca-overlap=5s}}");
    let values = ["--set", &arguments];
    let mut managed = Managed::install(Namespace::create("rights").await?, "orders", &values).await?;
    readme::create_cluster(&managed).await?;
    wait_tls(&managed, "Encrypted", "all connections use TLS").await?;
    let before = processes(&managed).await?;
    readme::a_pod_needs_only_the_block(&managed).await?;
    Box::pin(strangers::get_nothing(&managed)).await?;
    strangers::a_forwarded_port_gives_no_right_and_the_plugin_no_keys(&managed).await?;
    readme::the_first_put_and_an_emergency_backup_are_one_command(&managed).await?;

    managed.namespace.apply(FOR_WRITER).await?;
    apply_example(&managed, "access.yaml").await?;
    for name in ["writer", "checkout"] {
        wait_in_force(&managed, name).await?;
    }
    managed.writer = SECURE;
    managed.start_writer_with(&own_account(&managed)).await?;
    only_insiders_operate(&managed).await?;
    everybody_has_only_their_rights(&managed).await?;
    the_console_has_the_rights_of_a_secret(&managed).await?;
    a_revoked_certificate_is_refused_and_replaced(&managed).await?;
    managed.under_writer("CA and token replaced", async || rotate(&managed).await).await?;
    everybody_has_only_their_rights(&managed).await?;
    ensure!(processes(&managed).await? == before, "a node was restarted");

    stop_for_years(&managed).await?;
    let back = async || {
        managed.scale_operator(1).await?;
        for id in 1..=3 {
            managed.namespace.wait_ready(&managed.pod(id), LONG).await?;
        }
        wait_tls(&managed, "Encrypted", "").await
    };
    managed.under_writer("back from expired certificates", back).await?;
    managed.verify().await?;
    managed.namespace.finish().await
}
