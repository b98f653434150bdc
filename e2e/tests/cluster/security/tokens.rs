//! Tokens of ServiceAccounts, and static ones.

use super::callers::{bearer, client, kv, refused, rules, stranger};
use crate::cluster::plain_client::{origin, put, with};
use anyhow::{Result, ensure};
use aws_lc_rs::rand::SystemRandom;
use aws_lc_rs::signature::{ECDSA_P256_SHA256_FIXED_SIGNING as ES256, EcdsaKeyPair, KeyPair};
use base64::Engine;
use base64::prelude::BASE64_URL_SAFE_NO_PAD;
use dtkv_client::v1::WatchEventsRequest;
use dtkv_client::v1::failure::Reason::{Forbidden, Unauthenticated};
use dtkv_client::v1::kv_client::KvClient;
use dtkv_credentials::token;
use dtkv_e2e::checker::promise;
use dtkv_e2e::checker::wait::{WAIT_TIMEOUT, wait_until};
use dtkv_e2e::cluster::{Cluster, ClusterOptions};
use dtkv_e2e::workload::{Workload, WorkloadOptions};
use futures::TryStreamExt;
use serde_json::{Value, json};
use std::time::UNIX_EPOCH;

/// Signs tokens as an API server does.
struct Issuer(EcdsaKeyPair);

fn encode(bytes: impl AsRef<[u8]>) -> String {
    BASE64_URL_SAFE_NO_PAD.encode(bytes)
}

impl Issuer {
    fn new() -> Issuer {
        let key = EcdsaKeyPair::generate_pkcs8(&ES256, &SystemRandom::new()).expect("a key");
        Issuer(EcdsaKeyPair::from_pkcs8(&ES256, key.as_ref()).expect("a key"))
    }

    fn section(&self) -> String {
        let (x, y) = self.0.public_key().as_ref()[1..].split_at(32);
        let keys =
            json!({"keys": [{"kty": "oct"}, {"kty": "EC", "crv": "P-256", "x": encode(x), "y": encode(y)}]});
        format!("[[issuer]]\nurl = 'https://api.example'\naudience = 'orders'\nkeys = '{keys}'\n")
    }

    /// A token that is valid except for one claim.
    fn token(&self, claim: &str, value: impl Into<Value>) -> String {
        let subject = "system:serviceaccount:shop:cart";
        let mut claims =
            json!({"iss": "https://api.example", "aud": ["a", "orders"], "sub": subject, "exp": u32::MAX});
        claims[claim] = value.into();
        let signed = format!("{}.{}", encode(r#"{"alg":"ES256"}"#), encode(claims.to_string()));
        format!(
            "{signed}.{}",
            encode(self.0.sign(&SystemRandom::new(), signed.as_bytes()).expect("a signature"))
        )
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn only_a_current_token_of_the_issuer_for_this_cluster_is_accepted() -> Result<()> {
    let options = ClusterOptions { tls: "peers", ..ClusterOptions::new(1, 1).with_rules() };
    let cluster = Cluster::start("service-accounts", "it has rules", options).await?;
    let issuer = Issuer::new();
    let allowed = rules("enforce", &[("sa:shop/cart", "cart", "read write")], &[]);
    cluster.set_rules(&format!("{allowed}{}", issuer.section())).await?;
    let good = issuer.token("aud", "orders");
    let now = UNIX_EPOCH.elapsed()?.as_secs();
    let parts: Vec<&str> = good.split('.').collect();
    for (text, reason, words) in [
        (issuer.token("exp", now - 1), Unauthenticated, "has expired"),
        (issuer.token("exp", Value::Null), Unauthenticated, "neither"),
        (issuer.token("nbf", now + 3_600), Unauthenticated, "not valid yet"),
        (issuer.token("aud", "billing"), Unauthenticated, "ask for one for orders"),
        (issuer.token("iss", "https://other.example"), Unauthenticated, "under https://api.example"),
        (format!("{}.{}.", encode(r#"{"alg":"ES512"}"#), parts[1]), Unauthenticated, "way (ES512)"),
        (issuer.token("sub", "cert:operator"), Unauthenticated, "not a ServiceAccount"),
        (Issuer::new().token("nbf", 0), Unauthenticated, "not signed"),
        (format!("{}.{}.", encode(r#"{"alg":"none"}"#), parts[1]), Unauthenticated, "not signed"),
        (token::generate("cart")?, Unauthenticated, "not in the access file"),
        (issuer.token("sub", "system:serviceaccount:other:cart"), Forbidden, "sa:other/cart"),
    ] {
        cluster.keys().store_token("bad", &text)?;
        refused(client(&cluster, "bad").await, reason, words)?;
    }
    cluster.keys().store_token("cart", &good)?;
    client(&cluster, "cart").await?.group(1).put_temp("cart", "v", WAIT_TIMEOUT).await?;
    let request = |key| anyhow::Ok(with("authorization", &bearer(&cluster, "cart")?, put(key)));
    let plain = KvClient::with_origin(stranger(), origin(&cluster, 1)).put(request("cart")?).await;
    refused(plain, Unauthenticated, "replace it")?;
    // The token wins over the operator's certificate.
    refused(cluster.kv(1).await?.put(request("other")?).await, Forbidden, "sa:shop/cart")?;

    let watch = WatchEventsRequest { group_id: 1, keys: vec!["cart".into()], ..Default::default() };
    let events = kv(&cluster, 1, "cart").await?.watch_events(watch).await?.into_inner();
    cluster.set_rules(&format!("{allowed}{}", Issuer::new().section())).await?;
    refused(
        tokio::time::timeout(WAIT_TIMEOUT, events.try_collect::<Vec<_>>()).await?,
        Unauthenticated,
        "not signed",
    )?;
    wait_until("the refusal in the log", WAIT_TIMEOUT, async || {
        Ok(cluster.node(1).log().contains("is not accepted"))
    })
    .await?;
    promise!(!cluster.node(1).log().contains(parts[2]), "the log has a token");

    cluster.set_rules(&format!("{allowed}{}", issuer.section().replace("P-256", "P-521"))).await?;
    let status = cluster.dtkv(&["status"]).await?;
    ensure!(status.stdout.contains("cannot use any key of the issuer https://api.example"), "{status:?}");
    cluster.finish()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_static_token_is_replaced_without_a_failed_request() -> Result<()> {
    let cluster =
        Cluster::start("static-token", "it has rules", ClusterOptions::new(1, 1).with_rules()).await?;
    let old = token::generate("app")?;
    let new = token::generate("app")?;
    let accept = async |tokens: &[&String]| {
        let hashes = format!("app = {:?}", Vec::from_iter(tokens.iter().map(|text| token::hash(text))));
        cluster.set_rules(&rules("enforce", &[("token:app", "", "read write")], &[&hashes])).await
    };
    cluster.keys().store_token("app", &old)?;
    let early = client(&cluster, "app").await?;
    let known = early.admin().node(1).who_am_i().await?;
    ensure!(known.identity == "anyone" && known.owner_prefix == early.client_id()[..8], "{known:?}");
    accept(&[&old]).await?;
    let mut left_behind = kv(&cluster, 1, "app").await?;
    let load = WorkloadOptions { timeout: WAIT_TIMEOUT, ..WorkloadOptions::new(vec![1]) };
    let workload = Workload::start_with(|| cluster.builder_as("app"), cluster.endpoints(), load).await?;
    accept(&[&old, &new]).await?;
    cluster.keys().store_token("app", &new)?;
    workload.progress(500).await?;
    left_behind.put(put("key")).await?;
    accept(&[&new]).await?;
    workload.progress(500).await?;
    refused(left_behind.put(put("key")).await, Unauthenticated, "token:app")?;
    let verdict = workload.stop().await?;
    ensure!(verdict.failures().is_empty(), "{:?}", verdict.failures());
    verdict.verify(cluster.client()).await?;
    cluster.finish()
}
