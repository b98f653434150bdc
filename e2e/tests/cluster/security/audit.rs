//! The audit of a node.

use super::callers::{bearer, client, kv, refused, rules};
use crate::cluster::http::curl::Curl;
use crate::cluster::plain_client::put;
use anyhow::{Context, Result, ensure};
use dtkv_client::v1::failure::Reason::Forbidden;
use dtkv_client::{Compare, Relation, RemoveOptions, TxnOp};
use dtkv_credentials::inspect::Certificate;
use dtkv_credentials::names::Role;
use dtkv_credentials::{Files, token};
use dtkv_e2e::checker::wait::{WAIT_TIMEOUT, wait_until};
use dtkv_e2e::cluster::{Cluster, ClusterOptions, host};
use serde_json::{Value, json};
use std::path::Path;

/// A node with the token `app`. Its writes to `secret` are audited one by one.
async fn start(file: &Path) -> Result<(Cluster, String)> {
    let options = ClusterOptions::new(1, 1).with_rules().with("audit.file", format!("{file:?}"));
    let cluster = Cluster::start("audit", "it has rules", options).await?;
    let allow =
        [("token:admin", "", "operate"), ("token:app", "plain", "write"), ("token:app", "secret", "write")];
    let text = rules("enforce", &allow, &[&cluster.keys().token("app")?, &cluster.keys().token("admin")?])
        + "audit = 'each'";
    cluster.set_rules(&text).await?;
    Ok((cluster, text))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn refusals_changes_and_writes_are_found_by_identity() -> Result<()> {
    host::needs("a separate cluster");
    let file = tempfile::NamedTempFile::new()?;
    let (mut cluster, text) = start(file.path()).await?;
    let app = client(&cluster, "app").await?;
    let indexes =
        [app.group(1).put("plain", "hidden").await?.index, app.group(1).put("plain", "hidden").await?.index];
    let single = app.group(1).put("secret", "hidden").await?.index;
    kv(&cluster, 1, "app").await?.put(put("secret")).await?;
    refused(app.group(1).get("secret").await, Forbidden, "may not read")?;
    refused(app.admin().node(1).set_draining(true).await, Forbidden, "operates the cluster")?;
    client(&cluster, "admin").await?.admin().node(1).set_draining(true).await?;
    cluster.set_rules(&text.replace("enforce", "log")).await?;
    app.group(1).put("elsewhere", "hidden").await?;
    ensure!(cluster.metric(1, "dtkv_access_refused_total{reason=\"logged\"}").await? == 1.0);
    cluster.node_mut(1).terminate(WAIT_TIMEOUT).await?;

    let text = std::fs::read_to_string(file.path())?;
    let lines: Vec<Value> = text.lines().map(serde_json::from_str).collect::<Result<_, _>>()?;
    for expected in [
        json!({"who": "token:app", "verb": "read", "group": 1, "key": "secret", "outcome": "forbidden"}),
        json!({"who": "token:app", "call": "SetDraining", "outcome": "forbidden", "from": "127.0.0.1"}),
        json!({"who": "token:admin", "call": "SetDraining", "outcome": "ok", "node": 1}),
        json!({"who": "token:app", "rule": "write plain", "count": 2, "indexes": indexes}),
        json!({"who": "token:app", "key": "secret", "indexes": [single, single], "detail": "SUCCESS"}),
        json!({"who": "token:app", "key": "secret", "call": "Put", "detail": "SUCCESS_OVERWRITE"}),
        json!({"who": "token:app", "key": "elsewhere", "outcome": "logged"}),
    ] {
        let fields = expected.as_object().context("an object")?;
        let found = lines.iter().filter(|line| fields.iter().all(|(name, value)| line[name] == *value));
        ensure!(found.count() == 1, "{expected} in\n{text}");
    }
    ensure!(!text.contains("hidden") && !text.contains("dtkv_app"), "{text}");
    cluster.finish()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn whoami_and_the_audit_tell_the_credentials_of_one_identity_apart() -> Result<()> {
    host::needs("a separate cluster");
    let file = tempfile::NamedTempFile::new()?;
    let (mut cluster, _) = start(file.path()).await?;
    let tokens = [token::generate("app")?, token::generate("app")?, "dtkv_app_guessable".to_owned()];
    for (name, text) in ["old", "new", "weak"].into_iter().zip(&tokens) {
        cluster.keys().store_token(name, text)?;
    }
    let hashes = tokens.map(|text| token::hash(&text));
    let directory = cluster.keys().issue("job", Role::Client("job".to_owned()))?;
    let pem = Files::read(&directory)?.certificate.context("a certificate")?;
    let job = Certificate::all("", &pem)?.remove(0).fingerprint;
    cluster
        .set_rules(&rules("enforce", &[("anyone", "k", "read write")], &[&format!("app = {hashes:?}")]))
        .await?;

    let (old, new) = (&hashes[0][7..23], &hashes[1][7..23]);
    for (name, expected) in [("old", old), ("new", new), ("job", job.as_str()), ("weak", ""), ("anyone", "")]
    {
        let known = client(&cluster, name).await?.admin().node(1).who_am_i().await?;
        ensure!(known.fingerprint == expected, "{name}: {known:?}");
    }
    let curl = Curl::with_tls(&cluster, 1).await?;
    let as_old = format!("-H 'Authorization: {}'", bearer(&cluster, "old")?);
    ensure!(curl.expect(&as_old, "/v1/whoami", 200).await?.json["fingerprint"] == old);
    let printed = cluster.dtkv(&[&format!("--credentials={}", directory.display()), "whoami"]).await?;
    ensure!(printed.stdout.contains(&job), "{printed:?}");
    kv(&cluster, 1, "new").await?.put(put("k")).await?;
    refused(kv(&cluster, 1, "weak").await?.put(put("other")).await, Forbidden, "may not write")?;
    cluster.node_mut(1).terminate(WAIT_TIMEOUT).await?;

    let text = std::fs::read_to_string(file.path())?;
    let lines: Vec<Value> = text.lines().map(serde_json::from_str).collect::<Result<_, _>>()?;
    for expected in [
        // These two have written nothing.
        json!({"who": "token:app", "fingerprint": old, "verb": "login", "outcome": "ok"}),
        json!({"fingerprint": job, "verb": "login", "outcome": "ok"}),
        json!({"who": "token:app", "fingerprint": new, "verb": "write", "outcome": "ok"}),
        json!({"who": "token:app", "fingerprint": null, "verb": "write", "outcome": "forbidden"}),
    ] {
        let fields = expected.as_object().context("an object")?;
        let is_found = lines.iter().any(|line| fields.iter().all(|(name, value)| line[name] == *value));
        ensure!(is_found, "{expected} in\n{text}");
    }
    ensure!(!text.contains(&hashes[2][7..23]), "{text}");
    cluster.finish()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_full_disk_under_the_audit_stops_no_write() -> Result<()> {
    host::needs("a separate cluster");
    // Through a link, so that the node has only a name of the test's own to rename.
    let directory = tempfile::tempdir()?;
    let file = directory.path().join("audit.log");
    std::os::unix::fs::symlink("/dev/full", &file)?;
    let (cluster, _) = start(&file).await?;
    let group = client(&cluster, "app").await?.group(1);
    futures::future::try_join_all((0..100).map(|_| group.put("secret", "v"))).await?;
    let lost = async || Ok(cluster.metric(1, "dtkv_audit_lines_lost_total").await? >= 100.0);
    wait_until("100 lost lines", WAIT_TIMEOUT, lost).await?;
    ensure!(cluster.node(1).log().contains("No space left"));
    let is_reported =
        async || Ok(cluster.admin(1).identity().await?.problems.concat().contains("audit.file"));
    wait_until("a problem in the status", WAIT_TIMEOUT, is_reported).await?;
    std::fs::remove_file(&file)?;
    wait_until("a line about the loss", WAIT_TIMEOUT, async || {
        Ok(std::fs::read_to_string(&file)?.contains(r#""outcome":"lost""#))
    })
    .await?;
    cluster.finish()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn each_line_has_the_kind_and_the_outcome_of_its_own_operation() -> Result<()> {
    host::needs("a separate cluster");
    let file = tempfile::NamedTempFile::new()?;
    let (mut cluster, text) = start(file.path()).await?;
    cluster.set_rules(&text.replace(r#"["write"]"#, r#"["read", "write"]"#)).await?;
    let group = client(&cluster, "app").await?.group(1);
    group.mkdir("secret").await?;
    let partial = group.batch_put([("secret.a", "v"), ("secret.no.parent", "v")]).await;
    ensure!(partial.is_err_and(|error| error.item_results().len() == 2));
    let never = group.txn().when(Compare::value("secret.a", Relation::Equal, "other"));
    never.then(TxnOp::put("secret.approved", "v")).or_else(TxnOp::remove("secret.a")).commit().await?;
    let failing = group.txn().then(TxnOp::put("secret.undone", "v")).then(TxnOp::put("secret", "v"));
    ensure!(failing.commit().await.is_err());

    let curl = Curl::with_tls(&cluster, 1).await?;
    let app = curl.with(&format!("-H 'Authorization: {}'", bearer(&cluster, "app")?));
    let put = |key| json!({"op": "put", "key": key, "value": "v"});
    let items =
        json!({"items": [{"key": "secret.a", "value": "v"}, {"key": "secret.no.parent", "value": "v"}]});
    let never = json!({
        "if": [{"key": "secret.a", "value": "other"}],
        "then": [put("secret.approved")],
        "else": [{"op": "remove", "key": "secret.a"}],
    });
    let failing = json!({"then": [put("secret.undone"), put("secret")]});
    for (body, path) in [(items, "batch/put"), (never, "txn"), (failing, "txn")] {
        app.send(&format!("-d '{body}'"), path).await?;
    }
    let owner = app.expect("-X POST", "locks/secret.lock", 200).await?.header("dtkv-owner").to_owned();
    let as_admin = format!("-X DELETE -H 'Authorization: {}'", bearer(&cluster, "admin")?);
    curl.expect(&as_admin, &format!("owners/{owner}"), 200).await?;
    let operator = cluster.client().group(1);
    operator.put("plain", "v").await?;
    operator.remove_with("secret", RemoveOptions { recursive: true, expect_index: None }).await?;
    operator.remove_with("plain", RemoveOptions { recursive: true, expect_index: None }).await?;
    cluster.set_rules("mode = 'off'").await?;
    operator.txn().then(TxnOp::put("open", "v")).then(TxnOp::remove("open").recursive()).commit().await?;
    cluster.node_mut(1).terminate(WAIT_TIMEOUT).await?;

    let text = std::fs::read_to_string(file.path())?;
    let lines: Vec<Value> = text.lines().map(serde_json::from_str).collect::<Result<_, _>>()?;
    let short = |line: &Value| {
        Vec::from_iter(
            ["op", "key", "owner", "outcome", "detail"].iter().filter_map(|name| line[name].as_str()),
        )
        .join(" ")
    };
    let by_each_client = [
        "put secret.a ok SUCCESS",
        "put secret.no.parent did_not_happen PARENT_DIR_NOT_EXISTS",
        "remove secret.a ok SUCCESS",
        "put secret did_not_happen DIR_EXISTS",
    ];
    let last = [
        "lock secret.lock ok SUCCESS",
        &format!("drop_owner {owner} ok SUCCESS"),
        "remove_recursive secret ok SUCCESS",
        "remove_recursive plain ok SUCCESS",
        "remove_recursive open ok SUCCESS",
    ];
    let expected = [&["mkdir secret ok SUCCESS"], &by_each_client[..], &by_each_client, &last].concat();
    ensure!(
        Vec::from_iter(lines.iter().filter(|line| line["op"].is_string()).map(short)) == expected,
        "{text}"
    );
    let sums = lines
        .iter()
        .filter(|line| line["rule"] == "read, write secret")
        .filter_map(|line| line["count"].as_u64());
    ensure!(sums.sum::<u64>() == 6, "{text}");
    let change = lines.iter().rfind(|line| line["verb"] == "rules").map(short).unwrap_or_default();
    ensure!(change.starts_with("ok mode off") && change.contains("before: mode enforce"), "{text}");
    cluster.finish()
}
