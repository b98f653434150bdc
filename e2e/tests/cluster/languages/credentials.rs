//! Every language connects with TLS and a token, and is kept to its prefix.

use anyhow::{Result, ensure};
use dtkv_credentials::token;
use dtkv_e2e::cluster::{Cluster, ClusterOptions};
use dtkv_e2e::languages::{self, Language, PATIENCE, grpcurl_as};

fn rules(tokens: &[&str]) -> String {
    let hashes: Vec<String> = tokens.iter().copied().map(token::hash).collect();
    format!(
        "mode = 'enforce'
         tokens.shop = {hashes:?}
         allow = [{{ who = ['token:shop'], prefix = 'shop', verbs = ['read', 'write'] }}]"
    )
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_token_opens_its_prefix_and_is_replaced_without_a_restart() -> Result<()> {
    let options = ClusterOptions::new(3, 1).with_rules().with_long_elections();
    let cluster = Cluster::start("languages-credentials", "the test sets rules", options).await?;
    let (old, new) = (token::generate("shop")?, token::generate("shop")?);
    let shop = cluster.keys().store_token("shop", &old)?;
    cluster.set_rules(&rules(&[&old, &new])).await?;
    let group = cluster.client().group(1).with_timeout(PATIENCE);
    group.mkdir("shop").await?;
    let follower = cluster.node(cluster.follower(1).await?).client_address();
    let start = |example| languages::start_as(Some(&shop), example, &follower, 1);

    let mut watchers = start("watch shop")?;
    for watcher in &mut watchers {
        watcher.wait_for("LISTING").await?;
    }
    let mut holders = start("lock shop.LANGUAGE-lock shop.LANGUAGE-work")?;
    for ((language, holder), watcher) in Language::ALL.iter().zip(&mut holders).zip(&mut watchers) {
        holder.wait_for("acquired").await?;
        watcher.wait_for(&format!("PUT shop.{language}-work")).await?;
    }
    drop(holders);

    // Editors end a file with a line end.
    cluster.keys().store_token("shop", &format!("{new}\n"))?;
    cluster.set_rules(&rules(&[&new])).await?;
    group.put("shop.later", "1").await?;
    for mut watcher in watchers {
        watcher.wait("the end of the old token's stream", |it| Ok(it.retries()? > 0)).await?;
        watcher.wait_for("PUT shop.later").await?;
    }

    for example in start("register bank web:80")? {
        let output = example.exit().await?;
        let has = |text| output.stderr.contains(text);
        ensure!(output.code == Some(1) && has("token:shop may not write bank"), "{output:?}");
        ensure!(
            has("FORBIDDEN (did not happen)") && (has("PERMISSION_DENIED") || has("PermissionDenied")),
            "{output:?}"
        );
    }

    // The keys are shop.a and bank.
    for (key, expected) in [("c2hvcC5h", "\"index\""), ("YmFuaw==", "Code: PermissionDenied")] {
        let put = format!(r#"{{"group_id": 1, "key": "{key}", "value": "b25l"}}"#);
        let output =
            grpcurl_as(&shop, &["-max-time", "60", "-d", &put, &follower, "dtkv.v1.Kv/Put"])?.exit().await?;
        ensure!(output.stdout.contains(expected) || output.stderr.contains(expected), "{output:?}");
    }
    ensure!(group.get("shop.a").await?.is_some() && group.get("bank").await?.is_none());
    cluster.finish()
}
