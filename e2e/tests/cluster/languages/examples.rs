//! The programs in `client/examples` work, also in a user's project outside the checkout.

use super::scenario::{self, TREE, wait_stored};
use anyhow::{Context, Result, ensure};
use dtkv_client::{ListOptions, Node};
use dtkv_e2e::checker::wait::wait_until;
use dtkv_e2e::cluster::{Cluster, host};
use dtkv_e2e::languages::counting::{counted, watched};
use dtkv_e2e::languages::{Language, Process, WAIT_TIMEOUT, bundles, projects};
use futures::future::try_join_all;
use rustix::process::Signal;

async fn shut_down(mut process: Process) -> Result<()> {
    process.signal(Signal::TERM)?;
    let output = process.exit().await?;
    // The JVM exits with 128 plus the signal, even after a clean shutdown.
    ensure!(matches!(output.code, Some(0 | 143)), "{output:?}");
    Ok(())
}

/// Causes a loss. It also writes under the owner's id, so the library's next sequence is too low.
async fn drop_owner(cluster: &Cluster, node: Option<Node>) -> Result<()> {
    let owner = node.and_then(|node| node.owner).context("no owner")?;
    let owner = owner.iter().map(|byte| format!("{byte:02x}")).collect::<Vec<_>>().concat();
    cluster.dtkv(&["-g", &cluster.group().to_string(), "drop-owner", &owner]).await?.success().map(drop)
}

async fn count_and_watch(language: Language, environment: &[(&str, &str)]) -> Result<()> {
    let mut watch = language.start(&bundles()?, "watch LANGUAGE", environment)?;
    let mut counter = language.start(&projects()?, "counter LANGUAGE.count 50", environment)?;
    watch.wait_for("LISTING").await?;
    let goal = counted(&counter.output()?)? + 5;
    counter.wait("more writes", |it| Ok(counted(&it.output()?)? >= goal)).await?;
    watch.wait("their events", |it| Ok(watched(&it.output()?)? >= goal)).await?;
    Ok(())
}

async fn lock(language: Language, cluster: &Cluster, environment: &[(&str, &str)]) -> Result<()> {
    let group = cluster.client().group(cluster.group()).with_timeout(WAIT_TIMEOUT);
    let mut holder = language.start(&bundles()?, "lock LANGUAGE-lock LANGUAGE-work", environment)?;
    let read = async || scenario::stored(&group, &format!("{language}-work")).await;
    holder.wait_for("acquired").await?;
    let token = wait_until("a guarded write", WAIT_TIMEOUT, read).await?;
    drop_owner(cluster, group.list(format!("{language}-lock"), ListOptions::default()).await?.nodes.pop())
        .await?;
    holder.wait_for(&format!("acquired {token}\nlost {token}\nacquired")).await?;
    shut_down(holder).await?;
    ensure!(group.get(format!("{language}-lock")).await?.is_none(), "{language} did not release the lock");
    Ok(())
}

async fn register(language: Language, cluster: &Cluster, environment: &[(&str, &str)]) -> Result<()> {
    let group = cluster.client().group(cluster.group()).with_timeout(WAIT_TIMEOUT);
    let key = format!("services.{language}");
    let mut service = language.start(&bundles()?, "register services.LANGUAGE web:80", environment)?;
    service.wait_for("registered").await?;
    drop_owner(cluster, group.get(&key).await?).await?;
    wait_stored(&group, &key, Some("web:80")).await.context("after a loss")?;
    shut_down(service).await?;
    ensure!(group.get(&key).await?.is_none(), "{language} is still registered");
    Ok(())
}

async fn fail(language: Language, address: &str) -> Result<()> {
    let endpoints = format!("http://{address}/, ");
    let missing = [("DTKV_ENDPOINTS", endpoints.as_str()), ("DTKV_GROUP", "999")];
    let output = language.start(&bundles()?, "register key web:80", &missing)?.exit().await?;
    // In Rust, the reason is a method of the error, and not a part of its message.
    let cause = if language == Language::Rust { "group 999 does not exist" } else { "GROUP_NOT_FOUND" };
    let is_reported = [cause, "did not happen"].iter().all(|it| output.stderr.contains(it));
    ensure!(output.code == Some(1) && is_reported, "{language}: {output:?}");

    let unnamed = [("DTKV_ENDPOINTS", address), ("DTKV_KEYSPACE", ""), ("DTKV_GROUP", "")];
    let output = language.start(&bundles()?, "register key web:80", &unnamed)?.exit().await?;
    let names_both = output.stderr.contains("DTKV_KEYSPACE, or DTKV_GROUP");
    ensure!(output.code == Some(1) && names_both, "{language}: {output:?}");
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_examples_count_watch_lock_and_register() -> Result<()> {
    host::needs("the libraries for Go, Python and Java");
    let cluster = Cluster::share("languages-examples", 1).await?;
    let address = cluster.node(1).client_address();
    let group = cluster.group().to_string();
    let environment = [("DTKV_ADDRESS", address.as_str()), ("DTKV_GROUP", &group)];
    try_join_all(Language::selected()?.into_iter().map(async |language| {
        tokio::try_join!(
            count_and_watch(language, &environment),
            lock(language, &cluster, &environment),
            register(language, &cluster, &environment),
            fail(language, &address)
        )
    }))
    .await?;
    cluster.finish()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_service_outside_the_checkout_registers_and_follows_its_configuration() -> Result<()> {
    let cluster = scenario::cluster("service", 1).await?;
    let group = cluster.client().keyspace(TREE).with_timeout(WAIT_TIMEOUT);
    let address = cluster.node(1).client_address();
    let shop = cluster.keys().path("shop").display().to_string();
    let environment = [("DTKV_KEYSPACE", TREE), ("DTKV_ENDPOINTS", &address), ("DTKV_CREDENTIALS", &shop)];
    group.mkdir("config").await?;
    for language in Language::selected()? {
        let key = format!("services.{language}");
        group.put("config.greeting", "good morning").await?;
        let mut service = language.start(&projects()?, "service LANGUAGE web:80", &environment)?;
        service.wait_for("good morning").await?;
        wait_stored(&group, &key, Some("web:80")).await?;
        group.put("config.greeting", "good night").await?;
        service.wait_for("good night").await?;
        shut_down(service).await?;
        ensure!(group.get(&key).await?.is_none(), "{language} is still registered");
    }
    cluster.finish()
}
