//! Locks and registrations in every language: renewed while nodes fail, lost while the client is paused, and given up
//! on shutdown.

use anyhow::{Context, Result, ensure};
use dtkv_client::admin::NewKeyspace;
use dtkv_client::{Group, ListOptions, Node};
use dtkv_e2e::checker::promise;
use dtkv_e2e::checker::wait::wait_until;
use dtkv_e2e::cluster::{Cluster, ClusterOptions};
use dtkv_e2e::languages::{self, Balancer, Language, PATIENCE, Process};
use futures::future::try_join_all;
use rustix::process::Signal;

/// The temporary nodes in a directory: the queue of a lock, or the registered services.
async fn entries(group: &Group, directory: &str) -> Result<Vec<Node>> {
    Ok(group.list(directory, ListOptions::default()).await?.nodes)
}

async fn wait_entries(group: &Group, directory: &str, count: usize) -> Result<()> {
    wait_until(&format!("{count} entries in {directory}"), PATIENCE, async || {
        let entries = entries(group, directory).await?;
        Ok(if entries.len() == count { Ok(()) } else { Err(entries) })
    })
    .await
}

/// Waits until the TTL of the only entry grows, without the entry being written again.
async fn wait_renewed(group: &Group, directory: String) -> Result<()> {
    let mut last: Option<Node> = None;
    wait_until(&format!("a renewal in {directory}"), PATIENCE, async || {
        let now = entries(group, &directory).await?.pop().context("no entry")?;
        let before = last.replace(now.clone()).filter(|before| before.update_index == now.update_index);
        let is_renewed = before.is_some_and(|before| before.ttl_remaining_ms < now.ttl_remaining_ms);
        Ok(if is_renewed { Ok(()) } else { Err(now) })
    })
    .await
}

async fn wait_all_renewed(group: &Group) -> Result<()> {
    let directories = Language::ALL.iter().flat_map(|it| [format!("{it}-lock"), format!("{it}-services")]);
    try_join_all(directories.map(|directory| wait_renewed(group, directory))).await.map(drop)
}

async fn written_token(group: &Group, key: &str) -> Result<u64> {
    let value = group.get(key).await?.and_then(|node| node.value).context("no value")?;
    Ok(str::from_utf8(&value)?.parse()?)
}

async fn shut_down(mut process: Process) -> Result<()> {
    process.signal(Signal::TERM)?;
    let output = process.exit().await?;
    // The JVM exits with 128 plus the signal, even after a clean shutdown.
    ensure!(matches!(output.code, Some(0 | 143)), "{output:?}");
    Ok(())
}

async fn pause_holder(group: &Group, language: Language, mut holder: Process) -> Result<()> {
    let (name, key) = (format!("{language}-lock"), format!("{language}-work"));
    holder.signal(Signal::STOP)?;
    let lock = group.lock(&name)?;
    let grant = lock.try_lock(2 * PATIENCE, PATIENCE).await?.context("the lock did not expire")?;
    let (theirs, ours) = (written_token(group, &key).await?, grant.fencing_token());
    group.guarded(&grant).put(&key, ours.to_string()).await?;

    holder.signal(Signal::CONT)?;
    holder.wait_for(&format!("lost {theirs}\n")).await?;
    wait_entries(group, &name, 2).await?;
    promise!(written_token(group, &key).await? == ours, "{language} wrote without the lock");

    lock.unlock().await?;
    let ask = async || written_token(group, &key).await.map(|it| if it > ours { Ok(()) } else { Err(it) });
    wait_until(&format!("a higher token in {key}"), PATIENCE, ask).await?;
    shut_down(holder).await?;
    ensure!(group.get(&name).await?.is_none(), "{language} did not release the lock");
    Ok(())
}

async fn pause_service(group: &Group, language: Language, mut service: Process) -> Result<()> {
    let (directory, key) = (format!("{language}-services"), format!("{language}-services.one"));
    service.signal(Signal::STOP)?;
    wait_entries(group, &directory, 0).await?;
    group.put_temp(&key, "another process", 2 * PATIENCE).await?;

    service.signal(Signal::CONT)?;
    service.wait_for("taken").await?;
    group.remove(&key).await?;
    wait_entries(group, &directory, 1).await?;
    let address = group.get(&key).await?.and_then(|node| node.value);
    ensure!(address.as_deref() == Some(b"web:80"), "{language} registered {address:?}");
    shut_down(service).await?;
    ensure!(group.get(&key).await?.is_none(), "{language} is still registered");
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn locks_and_registrations_survive_nodes_but_not_a_pause_of_their_owner() -> Result<()> {
    let mut cluster =
        Cluster::start("languages-owners", "the test kills nodes", ClusterOptions::new(3, 1)).await?;
    cluster.client().admin().keyspace_create(&NewKeyspace::new("app")).await?;
    let group = cluster.client().keyspace("app").with_timeout(PATIENCE);
    let balancer = Balancer::start(cluster.endpoints()).await?;
    let mut holders = languages::start_in("app", "lock LANGUAGE-lock LANGUAGE-work", balancer.address())?;
    let mut services =
        languages::start_in("app", "register LANGUAGE-services.one web:80", balancer.address())?;
    for (holder, service) in holders.iter_mut().zip(&mut services) {
        holder.wait_for("acquired").await?;
        service.wait_for("registered").await?;
    }
    group.mkdir("watched").await?;
    for (language, mut watch) in
        Language::ALL.iter().zip(languages::start_in("app", "watch watched", balancer.address())?)
    {
        watch.wait_for("LISTING").await?;
        group.put("watched.key", language.to_string()).await?;
        watch.wait_for(&format!("watched.key {language}")).await?;
    }

    for node in cluster.node_ids() {
        cluster.node_mut(node).kill()?;
        wait_all_renewed(&group).await.with_context(|| format!("without n{node}"))?;
        cluster.restart(node).await?;
    }

    let holders =
        Language::ALL.into_iter().zip(holders).map(|(language, it)| pause_holder(&group, language, it));
    let services =
        Language::ALL.into_iter().zip(services).map(|(language, it)| pause_service(&group, language, it));
    tokio::try_join!(try_join_all(holders), try_join_all(services))?;
    cluster.finish()
}
