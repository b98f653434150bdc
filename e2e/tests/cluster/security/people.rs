//! People sign in with the tokens of an OpenID Connect provider.

mod long;
mod provider;
mod rotation;

use super::callers::{bearer, client, kv, refused};
use crate::cluster::http::curl::Curl;
use crate::cluster::plain_client::put;
use anyhow::{Context, Result, ensure};
use dtkv_client::admin::NewKeyspace;
use dtkv_client::v1::failure::Reason::{Forbidden, Unauthenticated};
use dtkv_client::v1::{HistoryLimits, WatchEventsRequest};
use dtkv_e2e::checker::wait::{WAIT_TIMEOUT, wait_until};
use dtkv_e2e::cluster::{Cluster, ClusterOptions};
use provider::{Key, Provider};
use serde_json::{Value, json};
use std::time::UNIX_EPOCH;

const RULES: &str = r#"
mode = "enforce"
allow = [
    { who = ["group:corp/Shop Team"], prefix = "shop", verbs = ["read", "write"] },
    { who = ["group:corp/Shop Team"], keyspaces = ["config"], prefix = "", verbs = ["read", "write"], audit = "each" },
    { who = ["user:corp/Ann@example.com"], prefix = "ann", verbs = ["write"] },
]
"#;

async fn start(name: &str, options: ClusterOptions) -> Result<(Cluster, Provider)> {
    let cluster = Cluster::start(name, "it has rules", options.with_rules()).await?;
    let provider = Provider::start(&cluster).await?;
    cluster.set_rules(&format!("{RULES}{}", provider.section("corp"))).await?;
    Ok((cluster, provider))
}

/// Writes through node 1 over gRPC.
async fn put_with(cluster: &Cluster, token: &str) -> Result<Result<(), tonic::Status>> {
    cluster.keys().store_token("person", token)?;
    Ok(kv(cluster, 1, "person").await?.put(put("shop")).await.map(drop))
}

async fn create_config(cluster: &Cluster) -> Result<()> {
    let history = HistoryLimits { age_ms: 86_400_000, size_bytes: 1 << 20 };
    cluster
        .client()
        .admin()
        .keyspace_create(&NewKeyspace::new("config").replicas(1).history(history))
        .await?;
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn only_a_current_token_of_the_provider_for_this_cluster_is_accepted() -> Result<()> {
    let (cluster, corp) = start("oidc-claims", ClusterOptions::new(1, 1)).await?;
    let partner = Provider::start(&cluster).await?;
    let sections = corp.section("corp") + &partner.static_section("partner");
    cluster.set_rules(&format!("{RULES}{sections}")).await?;
    let good = corp.token(json!({}));
    let now = UNIX_EPOCH.elapsed()?.as_secs();
    put_with(&cluster, &good).await??;
    put_with(&cluster, &corp.token(json!({"nbf": now as f64 - 0.5, "exp": now as f64 + 3_600.5}))).await??;
    let other = corp.token(json!({"sub": "8"}));
    let signature = good.rsplit('.').next().context("a signature")?;
    let altered = format!("{}.{signature}", other.rsplit_once('.').context("a signature")?.0);
    let overage = corp.token(json!({"groups": null, "_claim_names": {"groups": "src1"}}));
    for (token, reason, words) in [
        (
            corp.token(json!({"exp": now - 1})),
            Unauthenticated,
            "has expired; sign in again as user:corp/ann@",
        ),
        (corp.token(json!({"exp": -1})), Unauthenticated, "has expired"),
        (corp.token(json!({"exp": null})), Unauthenticated, "with iss, sub, aud and exp"),
        (corp.token(json!({"nbf": now + 3_600})), Unauthenticated, "not valid yet"),
        (corp.token(json!({"aud": ["wiki"]})), Unauthenticated, "ask for one for console or dtkv"),
        (corp.token(json!({"email_verified": false})), Unauthenticated, "ann@Example.com is not verified"),
        (corp.token(json!({"email_verified": null})), Unauthenticated, "set another user claim"),
        (corp.token(json!({"sub": "system:serviceaccount:a:b"})), Unauthenticated, "is a ServiceAccount"),
        (altered, Unauthenticated, "not signed"),
        (partner.token(json!({"iss": corp.url})), Unauthenticated, "has its key under"),
        (Key::new().sign(&partner.claims(json!({}))), Unauthenticated, "not signed"),
        (partner.token(json!({})), Forbidden, "user:partner/ann@example.com may not"),
        (corp.token(json!({"groups": ["shop team"]})), Forbidden, "user:corp/ann@example.com may not"),
        (corp.token(json!({"groups": null})), Forbidden, "the token has no claim groups"),
        (overage.clone(), Forbidden, "too many groups"),
    ] {
        refused(put_with(&cluster, &token).await?, reason, words)?;
    }
    cluster.keys().store_token("ann", &overage)?;
    let rules = client(&cluster, "ann").await?.admin().node(1).who_am_i().await?.rules;
    ensure!(rules.len() == 2 && rules[0] == "write ann" && rules[1].contains("too many groups"), "{rules:?}");
    ensure!(partner.connections() == 0, "a provider with static keys was contacted");
    cluster.finish()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn groups_and_ownership_hold_on_a_node_that_forwards_and_the_records_name_the_person() -> Result<()> {
    let audit = tempfile::NamedTempFile::new()?;
    let options = ClusterOptions::new(1, 1).with("audit.file", format!("{:?}", audit.path()));
    let (mut cluster, corp) = start("oidc-groups", options).await?;
    create_config(&cluster).await?;
    cluster.add_node(2).await?;
    // As many groups as Entra ID lists, each as long as a GUID, and padding for its other claims.
    let mut groups = vec!["Everybody".to_owned(), "Shop Team".to_owned()];
    groups.extend((2..200).map(|number| format!("{number:036}")));
    let token = corp.token(json!({"groups": groups, "other": "x".repeat(1_500)}));
    let directory = cluster.keys().store_token("ann", &token)?;
    let ann = client(&cluster, "ann").await?;
    ann.group(1).put_temp("ann", "v", WAIT_TIMEOUT).await?;
    refused(ann.group(1).put("bank", "v").await, Forbidden, "write ann; read, write shop")?;

    let mut forwarding = kv(&cluster, 2, "ann").await?;
    let watch = WatchEventsRequest { group_id: 1, keys: vec!["shop".into()], ..Default::default() };
    let mut events = forwarding.watch_events(watch).await?.into_inner();
    let mut put_and_receive = async || {
        forwarding.put(put("shop")).await?;
        while events.message().await?.context("the watch has ended")?.events.is_empty() {}
        anyhow::Ok(())
    };
    put_and_receive().await?;
    // The right moves to another group of the person.
    cluster.set_rules(&(RULES.replace("Shop Team", "Everybody") + &corp.section("corp"))).await?;
    put_and_receive().await?;
    let curl =
        Curl::with_tls(&cluster, 2).await?.with(&format!("-H 'Authorization: {}'", bearer(&cluster, "ann")?));
    curl.expect("-X DELETE", "keys/shop", 200).await?;
    ensure!(curl.send("-X PUT -d v", "keys/shop?ttl=1m&owner=job").await?.status < 300);

    let credentials = format!("--credentials={}", directory.display());
    let written = cluster.dtkv(&[&credentials, "-K", "config", "put", "color", "red"]).await?;
    let history = cluster.dtkv(&["-K", "config", "history", "color"]).await?;
    ensure!(history.stdout.contains("as user:corp/ann@example.com"), "{written:?}\n{history:?}");
    wait_until("the write in the audit", WAIT_TIMEOUT, async || {
        let text = std::fs::read_to_string(audit.path())?;
        let mut lines = text.lines().filter_map(|line| serde_json::from_str::<Value>(line).ok());
        Ok(lines.any(|line| line["key"] == "color" && line["who"] == "user:corp/ann@example.com"))
    })
    .await?;
    cluster.finish()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_command_line_gets_its_token_from_a_command_and_renews_it() -> Result<()> {
    let (cluster, corp) = start("oidc-command", ClusterOptions::new(1, 1)).await?;
    let scratch = tempfile::tempdir()?;
    let file = scratch.path().join("credential");
    let runs = scratch.path().join("runs");
    // The stated expiry makes the command run again soon.
    let issue = |token: String| -> Result<()> {
        let soon = k8s_openapi::jiff::Timestamp::now() + std::time::Duration::from_secs(2);
        let credential = json!({"status": {"token": token, "expirationTimestamp": soon.to_string()}});
        Ok(dtkv_credentials::write_file(&file, &credential.to_string(), true)?)
    };
    issue(corp.token(json!({})))?;
    let command = format!("--token-command=sh -c 'cat {} && echo >> {}'", file.display(), runs.display());
    let credentials = format!("--credentials={}", cluster.keys().path("anyone").display());
    let dtkv = dtkv_e2e::cluster::host::program("dtkv")?.display().to_string();
    let nested = cluster
        .dtkv(&[
            &credentials,
            &command,
            "-g1",
            "lock",
            "shop",
            "--",
            &dtkv,
            "-e",
            &cluster.endpoints()[0],
            "whoami",
        ])
        .await?;
    ensure!(nested.stdout.contains("user:corp/ann@example.com"), "{nested:?}");

    issue(corp.token(json!({})))?;
    std::fs::remove_file(&runs)?;
    let arguments = [&credentials, &command, "-g1", "watch", "shop"];
    let renew = async {
        wait_until("the first run", WAIT_TIMEOUT, async || Ok(runs.exists())).await?;
        // Only the new token lacks the right, so the end of the watch shows that it is in use.
        issue(corp.token(json!({"groups": []})))
    };
    let (watched, ()) = tokio::try_join!(cluster.dtkv(&arguments), renew)?;
    ensure!(watched.stderr.contains("may not read shop"), "{watched:?}");
    cluster.finish()
}
