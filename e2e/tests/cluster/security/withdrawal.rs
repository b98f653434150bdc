//! Rights end when they are withdrawn, on every node.

use super::callers::{bearer, client, kv, refused, rules};
use crate::cluster::http::curl::Curl;
use crate::cluster::plain_client::put;
use anyhow::{Context, Result, ensure};
use dtkv_client::admin::health::{FindingKind, Reports, assess};
use dtkv_client::v1::failure::Reason::{Forbidden, GroupNotReady};
use dtkv_credentials::names::Role;
use dtkv_e2e::checker::wait::{WAIT_TIMEOUT, wait_until};
use dtkv_e2e::cluster::{Cluster, ClusterOptions};
use std::time::Duration;

const HOUR: Duration = Duration::from_secs(3_600);

async fn restart(cluster: &mut Cluster, node: u64) -> Result<()> {
    cluster.node_mut(node).terminate(WAIT_TIMEOUT).await?;
    cluster.restart(node).await
}

/// Waits until both statuses and the metric show that n3 has these rules.
async fn is_reported(cluster: &Cluster, rules: &str) -> Result<()> {
    let curl =
        Curl::with_tls(cluster, 1).await?.with(&format!("-H 'Authorization: {}'", bearer(cluster, "app")?));
    let admin = cluster.client().admin();
    let text = format!("n3 has other access rules: {rules}");
    wait_until(&text, WAIT_TIMEOUT, async || {
        let findings = assess(&Reports::new(&admin.nodes().await?, &admin.groups().await?)).findings;
        ensure!(matches!(&findings[..], [one] if one.kind == FindingKind::RulesDiffer), "{findings:?}");
        ensure!(cluster.metric(3, "dtkv_access_differing_peers").await? == 2.0);
        curl.steps(&[("", "/v1/status", 200, &text)]).await
    })
    .await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_with_other_rules_is_reported_and_one_without_serves_no_keys() -> Result<()> {
    let mut cluster =
        Cluster::start("rules-differ", "it has rules", ClusterOptions::new(3, 1).with_rules()).await?;
    let text = rules("enforce", &[("token:app", "", "read write")], &[&cluster.keys().token("app")?]);
    cluster.set_rules(&text).await?;
    let older = cluster.keys().path("older.toml");
    let app = client(&cluster, "app").await?.group(1);
    std::fs::write(&older, rules("enforce", &[("anyone", "", "read")], &[]))?;
    cluster.node(3).set("access.file", older)?;
    restart(&mut cluster, 3).await?;
    is_reported(&cluster, "mode enforce").await?;

    cluster.node(3).unset("access.file")?;
    restart(&mut cluster, 3).await?;
    is_reported(&cluster, "no access.file").await?;
    refused(kv(&cluster, 3, "app").await?.put(put("k")).await, GroupNotReady, "has no access rules")?;
    Curl::with_tls(&cluster, 3).await?.expect("", "/v1/health", 503).await?;
    // Node 3 may hand the group back before the transfer is confirmed.
    cluster.dtkv(&["group", "transfer", "1", "--to", "3"]).await?;
    app.put("k", "secret").await?;

    // Two such nodes do not hand the group to each other.
    cluster.node(2).unset("access.file")?;
    restart(&mut cluster, 2).await?;
    cluster.node_mut(1).kill()?;
    let operator = client(&cluster, "operator").await?.group(1);
    operator.put_temp("timer", "v", Duration::from_secs(3)).await?;
    let term = cluster.status(3, 1).await?.term;
    wait_until("an expiry", WAIT_TIMEOUT, async || Ok(operator.get("timer").await?.is_none())).await?;
    ensure!(cluster.status(3, 1).await?.term <= term + 2);

    // A node remembers the rules of others even if no other node is there.
    cluster.kill_all()?;
    cluster.restart(3).await?;
    let anyone = Curl::with_tls(&cluster, 3).await?;
    anyone.steps(&[("", "keys/k?consistency=stale", 503, "has no access rules")]).await?;
    std::fs::write(cluster.keys().access_file(), text.replace("enforce", "off"))?;
    cluster.restart_all().await?;
    wait_until("an open cluster", WAIT_TIMEOUT, async || {
        anyone.steps(&[("", "keys/k", 200, "secret")]).await
    })
    .await?;
    cluster.finish()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_certificate_of_a_removed_node_has_no_rights_even_on_later_nodes() -> Result<()> {
    let mut cluster =
        Cluster::start("removed", "it has rules", ClusterOptions::new(1, 1).with_rules()).await?;
    cluster.set_rules(&rules("enforce", &[], &[])).await?;
    cluster.add_node(2).await?;
    cluster.keys().issue("retired", Role::Node(2))?;
    let retired = client(&cluster, "retired").await?;
    retired.group(1).put("k", "v").await?;
    let mut watch = retired.group(1).watch("k");
    watch.next().await?;
    // n2 has no replica, and alone would not object.
    let mistake = cluster.dtkv(&["node", "tombstone", "1"]).await?;
    ensure!(mistake.stderr.contains("still a member of g1"), "{mistake:?}");
    cluster.node_mut(2).terminate(WAIT_TIMEOUT).await?;
    cluster.admin(1).tombstone(2).await?;
    refused(tokio::time::timeout(WAIT_TIMEOUT, watch.next()).await?, Forbidden, "permanently removed")?;
    refused(retired.group(1).put("k", "w").await, Forbidden, "permanently removed")?;

    cluster.add_node(3).await?;
    let later = retired.admin().node(cluster.node(3).client_address());
    let is_refused =
        async || Ok(later.set_draining(false).await.is_err_and(|error| error.reason() == Forbidden));
    wait_until("a refusal", WAIT_TIMEOUT, is_refused).await?;
    cluster.node_mut(1).kill()?;
    restart(&mut cluster, 3).await?;
    wait_until("a refusal after a restart", WAIT_TIMEOUT, is_refused).await?;
    cluster.finish()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn enforced_rules_apply_to_loopback_unless_that_is_turned_off() -> Result<()> {
    let options = ClusterOptions { settings: Vec::new(), ..ClusterOptions::new(1, 1).with_rules() };
    let mut cluster = Cluster::start("loopback", "it has rules", options).await?;
    let local = client(&cluster, "anyone").await?.admin().node(cluster.node(1).client_address());
    local.set_draining(false).await?;
    cluster.set_rules(&rules("enforce", &[], &[])).await?;
    refused(local.set_draining(false).await, Forbidden, "operates the cluster")?;
    cluster.node(1).set("access.loopback_operates", "true")?;
    restart(&mut cluster, 1).await?;
    client(&cluster, "anyone").await?.admin().node(1).set_draining(false).await?;
    cluster.finish()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_client_renews_and_drops_only_what_it_may_still_write() -> Result<()> {
    let cluster = Cluster::start("renewals", "it has rules", ClusterOptions::new(2, 1).with_rules()).await?;
    let tokens = [cluster.keys().token("job")?, cluster.keys().token("admin")?];
    let allow = [
        ("token:admin", "", "read write operate"),
        ("anyone", "", "read"),
        ("token:job", "own", "write"),
        ("token:job", "pay", "write"),
    ];
    let keep = async |count: usize| {
        cluster.set_rules(&rules("enforce", &allow[..count], &[&tokens[0], &tokens[1]])).await
    };
    keep(4).await?;
    cluster.wait_for_labels().await?;
    let curl = Curl::with_tls(&cluster, cluster.follower(1).await?).await?;
    let signed_in = |name| anyhow::Ok(curl.with(&format!("-H 'Authorization: {}'", bearer(&cluster, name)?)));
    let job = signed_in("job")?;
    let admin = signed_in("admin")?;
    let grant = job.expect("-X POST", "locks/pay?owner=w&hold=1h", 200).await?.json;
    let group = cluster.builder_as("job").owner("w").connect(cluster.endpoints()).await?.group(1);
    group.put_temp("own", "v", HOUR).await?;
    ensure!(group.keep_alive().await?.count == 2);

    keep(3).await?;
    refused(group.keep_alive().await, Forbidden, "1 renewed, but")?;
    let release = format!("locks/pay?as_owner={}", grant["owner"].as_str().context("an owner")?);
    job.steps(&[
        ("-X PATCH", "owners/w", 403, "partial"),
        ("-X DELETE", "owners/w", 200, r#""count":1"#),
        ("-X PATCH", "owners/w", 403, "0 renewed"),
        ("-X DELETE", &format!("keys/own?as_owner={}", "1".repeat(32)), 403, "client id"),
    ])
    .await?;
    keep(2).await?;
    refused(group.keep_alive().await, Forbidden, "may not write in g1")?;
    curl.expect("-X DELETE", "owners/default", 403).await?;
    admin
        .steps(&[
            ("", "locks/pay", 200, r#""name":"w","identity":"token:job""#),
            ("-X DELETE", &release, 200, ""),
        ])
        .await?;
    cluster.same_digest(1, &[1, 2]).await?;
    cluster.finish()
}
