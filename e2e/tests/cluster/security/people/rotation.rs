//! Nodes follow the keys of a provider, and outlast its failures.

use super::provider::{CONFIGURATION, KEYS, Key, Provider};
use super::{RULES, put_with, start};
use crate::cluster::http::curl::Curl;
use crate::cluster::security::callers::{kv, refused};
use anyhow::{Result, ensure};
use dtkv_client::v1::WatchEventsRequest;
use dtkv_client::v1::failure::Reason::Unauthenticated;
use dtkv_e2e::checker::wait::{WAIT_TIMEOUT, wait_until};
use dtkv_e2e::cluster::{Cluster, ClusterOptions};
use futures::TryStreamExt;
use serde_json::json;
use std::time::Instant;

fn refreshing_often() -> ClusterOptions {
    ClusterOptions::new(1, 1).with("access.oidc_refresh_interval_ms", 200)
}

async fn wait_for_warning(cluster: &Cluster, words: &str) -> Result<()> {
    wait_until(words, WAIT_TIMEOUT, async || {
        let warning = cluster.admin(1).identity().await?.health.unwrap_or_default().rules_warning;
        let is_expected = warning.contains(words) && warning.is_empty() == words.is_empty();
        Ok(if is_expected { Ok(()) } else { Err(warning) })
    })
    .await
}

async fn wait_for_keys(cluster: &Cluster, changes: f64) -> Result<()> {
    let metric = "dtkv_access_key_refreshes_total{outcome=\"changed\"}";
    wait_until("the keys", WAIT_TIMEOUT, async || Ok(cluster.metric(1, metric).await? == changes)).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_first_token_of_a_new_key_is_accepted_and_unknown_keys_are_rate_limited() -> Result<()> {
    let (cluster, first) = start("oidc-new-key", ClusterOptions::new(1, 1)).await?;
    wait_for_keys(&cluster, 1.0).await?;
    let next = Key::new();
    first.publish(&[&first.key, &next]);
    put_with(&cluster, &next.sign(&first.claims(json!({})))).await??;

    // Another provider has its own rate limit.
    let second = Provider::start(&cluster).await?;
    cluster.set_rules(&format!("{RULES}{}", second.section("corp"))).await?;
    wait_for_keys(&cluster, 3.0).await?;
    second.publish(&[&next]);
    let curl = Curl::with_tls(&cluster, 1).await?;
    let began = Instant::now();
    let header = format!("-H 'Authorization: Bearer {}'", next.sign(&second.claims(json!({}))));
    curl.expect(&header, "/v1/whoami", 200).await?;
    for _ in 0..20 {
        let unknown = Key::new().sign(&second.claims(json!({})));
        refused(put_with(&cluster, &unknown).await?, Unauthenticated, "not signed by a current key")?;
    }
    let requests = second.key_requests() as u64;
    ensure!(requests <= 2 + began.elapsed().as_secs() / 5, "{requests} requests in {:?}", began.elapsed());
    cluster.finish()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn cached_keys_outlast_an_outage_and_a_withdrawn_key_ends_its_streams() -> Result<()> {
    let (mut cluster, corp) = start("oidc-outage", refreshing_often()).await?;
    wait_for_keys(&cluster, 1.0).await?;
    corp.fail();
    wait_for_warning(&cluster, "the cached keys stay in use").await?;
    cluster.set_rules(&format!("# Another version.{RULES}{}", corp.section("corp"))).await?;
    put_with(&cluster, &corp.token(json!({}))).await??;
    let watch = WatchEventsRequest { group_id: 1, keys: vec!["shop".into()], ..Default::default() };
    let events = kv(&cluster, 1, "person").await?.watch_events(watch).await?.into_inner();
    let next = Key::new();
    corp.publish(&[&next]);
    let ended = tokio::time::timeout(WAIT_TIMEOUT, events.try_collect::<Vec<_>>()).await?;
    refused(ended, Unauthenticated, "not signed by a current key")?;

    corp.fail();
    cluster.node_mut(1).kill()?;
    cluster.restart(1).await?;
    cluster.wait_ready().await?;
    cluster.client().group(1).put("other", "v").await?;
    let token = next.sign(&corp.claims(json!({})));
    refused(put_with(&cluster, &token).await?, Unauthenticated, "cannot fetch the keys")?;
    corp.publish(&[&next]);
    wait_for_warning(&cluster, "").await?;
    put_with(&cluster, &token).await??;
    cluster.finish()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn keys_come_only_from_the_named_issuer_over_trusted_tls() -> Result<()> {
    let (cluster, corp) = start("oidc-discovery", refreshing_often()).await?;
    let url = &corp.url;
    let plain = corp.url.replace("https", "http");
    for (path, document, words) in [
        (
            CONFIGURATION,
            json!({"issuer": format!("{url}/"), "jwks_uri": format!("{url}{KEYS}")}),
            "calls itself",
        ),
        (
            CONFIGURATION,
            json!({"issuer": url, "jwks_uri": format!("{plain}{KEYS}")}),
            "does not begin with https://",
        ),
        (CONFIGURATION, json!({"issuer": "\x1b[2J\n", "jwks_uri": ""}), "calls itself ?[2J?;"),
        (KEYS, json!([]), "is not a JSON Web Key Set"),
        (KEYS, json!({"keys": [], "padding": " ".repeat(256 << 10)}), "larger than the limit"),
        (KEYS, json!({"keys": vec![corp.key.public(); 101]}), "the limit is 100"),
        (KEYS, json!({"keys": [{"kty": "oct", "k": "AA"}]}), "cannot use any key"),
    ] {
        corp.publish(&[&corp.key]);
        corp.serve(path, document);
        wait_for_warning(&cluster, words).await?;
    }
    corp.publish(&[&corp.key]);
    cluster.set_rules(&format!("{RULES}{}", corp.bare_section("corp"))).await?;
    wait_for_warning(&cluster, "its CA is unknown").await?;
    refused(put_with(&cluster, &corp.token(json!({}))).await?, Unauthenticated, "cannot fetch the keys")?;
    cluster.finish()
}
