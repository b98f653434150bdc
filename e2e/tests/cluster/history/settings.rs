//! The limits of a history are set and shown, and the history outlives restarts, splits, restores and a lost entry.

use crate::cluster::backups::command::Shell;
use anyhow::{Context, Result, ensure};
use dtkv_client::Group;
use dtkv_client::admin::Catalog;
use dtkv_client::history::{HistoryOptions, Moment};
use dtkv_client::v1::failure::Reason;
use dtkv_client::v1::{KeyChange, Keyspace};
use dtkv_e2e::checker::promise;
use dtkv_e2e::checker::wait::WAIT_TIMEOUT;
use dtkv_e2e::cluster::{Cluster, ClusterOptions, http_get};
use futures::TryStreamExt;
use serde_json::{Value, json};
use std::time::{Duration, SystemTime};

const DAY_MS: u64 = 86_400_000;
const CARTS: usize = 16;

fn keyspace(cluster: &Cluster, name: &str) -> Group {
    cluster.client().keyspace(name).with_timeout(WAIT_TIMEOUT)
}

async fn changes(keyspace: &Group) -> Result<Vec<KeyChange>> {
    let all = keyspace.history_all("", HistoryOptions::default().recursive(true));
    let mut changes: Vec<KeyChange> = all.try_collect().await?;
    changes.sort_by(|a, b| (&a.key, a.index).cmp(&(&b.key, b.index)));
    Ok(changes)
}

/// The age and the size that `dtkv keyspace show` has.
async fn limits(shell: &Shell, name: &str) -> Result<Value> {
    let history = &shell.json(&format!("dtkv keyspace show {name}")).await?["history"];
    Ok(json!([history["age_ms"], history["size_bytes"]]))
}

/// A moment that shares its millisecond with no earlier and no later write.
async fn moment() -> Moment {
    tokio::time::sleep(Duration::from_millis(2)).await;
    let now = SystemTime::now();
    tokio::time::sleep(Duration::from_millis(2)).await;
    Moment::Time(now)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn limits_apply_when_the_command_returns_and_lower_ones_are_confirmed() -> Result<()> {
    let options = ClusterOptions::new(3, 0).in_plaintext();
    let cluster =
        Cluster::start("history-settings", "it needs a new cluster, and makes a finding", options).await?;
    let shell = Shell::new(&cluster)?;
    let config = keyspace(&cluster, "config");
    let create = "dtkv keyspace create config --partition-depth 1 --shards 2";
    shell.run(&format!("dtkv cluster init --groups 0; {create} --history 90d")).await?;
    for key in ["a", "b", "c", "d"] {
        config.put(key, "1").await?;
    }
    promise!(changes(&config).await?.len() == 4, "a first write was not recorded");

    shell.run(&format!("{create}; {create} --history 90d --history-size 64MiB")).await?;
    shell.fails(&format!("{create} --history off"), 1, "a history of 90d and at most 64.0 MiB").await?;
    let set = |options: &str| format!("dtkv keyspace set config {options}");
    for (options, words) in [
        ("--history 0s", "or off"),
        ("--history 90", "like 90d"),
        ("--history-size 2GiB", "64KiB to 1GiB"),
        ("--history off --history-size 1MiB", "needs a history"),
        ("--history off", "erases the history of config"),
        ("--history 89d", "--yes"),
        ("--history-size 63MiB", "--yes"),
        ("--quota 100", "a quarter of the quota"),
    ] {
        shell.fails(&set(options), 2, words).await?;
    }
    for options in ["--history-size 128MiB", "--history 100d", "--max-shards 4", "--quota 256MiB"] {
        shell.run(&set(options)).await?;
    }
    ensure!(limits(&shell, "config").await? == json!([100 * DAY_MS, 64 << 20]));
    shell.run("dtkv keyspace ls | grep '100d, .* of 64.0 MiB (a quarter of the quota)'").await?;
    promise!(changes(&config).await?.len() == 4, "changes were erased unasked");

    shell.run(&set("--history-size 64KiB --yes")).await?;
    for round in 0..12 {
        config.put("a", vec![round; 4_000]).await?;
    }
    shell.fails("dtkv status", 1, "less than half of 100d").await?;
    let entry =
        Catalog::open(&cluster.client().admin()).await?.entry("config").cloned().context("an entry")?;
    let leader = cluster.leader(entry.group_id(entry.shard_of(b"a").context("a shard")?)).await?;
    ensure!(cluster.metric(leader, "dtkv_keyspace_history_is_cut_short").await? == 1.0);
    ensure!(cluster.metric(leader, "dtkv_keyspace_history_bytes").await? > 16_000.0);
    ensure!(cluster.metric(leader, "dtkv_keyspace_history_horizon_timestamp_seconds").await? > 1e9);
    let (_, page) = http_get(&cluster.node(leader).http_address(), "/").await?;
    ensure!(page.contains("history cut short") && page.contains(">100d, "), "{page}");
    let (_, status) = http_get(&cluster.node(leader).client_address(), "/v1/status").await?;
    ensure!(status.contains(r#""kind":"history_cut_short""#) && status.contains(r#""is_cut_short":true"#));
    let advised = shell.run(&format!("{}; dtkv status || true", set("--history-size 1MiB"))).await?;
    promise!(!advised.contains("less than half"), "the advice does not help: {advised}");

    shell.run(&set("--history off --yes")).await?;
    let refusal = config.history("a", HistoryOptions::default()).await.err();
    promise!(refusal.is_some_and(|error| error.reason() == Reason::NoHistory), "the history is still on");
    shell.run(&set("--history 1h")).await?;
    config.put("b", "2").await?;
    promise!(changes(&config).await?.len() == 1, "the history has not begun anew");
    cluster.finish()
}

async fn fill(carts: &Group, value: &str) -> Result<()> {
    for number in 0..CARTS {
        carts.put(format!("cart{number}"), value).await?;
    }
    Ok(())
}

/// The value of each cart at a moment, or `None` if its shard refuses the read.
async fn values_at(carts: &Group, moment: Moment) -> Result<Vec<Option<String>>> {
    let mut values = Vec::new();
    for number in 0..CARTS {
        values.push(match carts.get_at(format!("cart{number}"), moment).await {
            Err(error) if error.reason() == Reason::NoHistory => None,
            node => Some(String::from_utf8(node?.and_then(|it| it.value).context("a value")?.to_vec())?),
        });
    }
    Ok(values)
}

fn all(value: &str) -> Vec<Option<String>> {
    vec![Some(value.to_owned()); CARTS]
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_history_outlives_a_split_a_restart_restores_and_the_loss_of_its_entry() -> Result<()> {
    let options = ClusterOptions::new(1, 1).in_plaintext();
    let mut cluster = Cluster::start("history-backup", "the test restarts and empties it", options).await?;
    let shell = Shell::new(&cluster)?;
    let carts = keyspace(&cluster, "carts");
    shell.run("dtkv keyspace create carts --partition-depth 1 --history 30d --history-size 8MiB").await?;
    let set = json!([30 * DAY_MS, 8 << 20]);
    fill(&carts, "first").await?;
    let first = moment().await;
    fill(&carts, "saved").await?;
    let before_backup = moment().await;
    let saved = changes(&carts).await?;
    ensure!(saved.len() == 2 * CARTS);
    shell.run("dtkv backup create b; dtkv backup show b/latest | grep 'carts .* 30d'").await?;
    fill(&carts, "lost").await?;
    let in_between = moment().await;
    let latest = changes(&carts).await?;

    shell.run("dtkv keyspace set carts --shards 2").await?;
    promise!(changes(&carts).await? == latest, "the split has changed the history");
    cluster.kill_all()?;
    cluster.restart_all().await?;
    promise!(changes(&carts).await? == latest, "the restart has changed the history");
    promise!(
        values_at(&carts, first).await? == all("first") && limits(&shell, "carts").await? == set,
        "lost"
    );

    // As a revived catalog may have it: without the limits, or without the entry.
    let admin = cluster.client().admin();
    let entry = Catalog::open(&admin).await?.entry("carts").cloned().context("an entry")?;
    for left in [Some(Keyspace { history: None, ..entry.clone() }), None] {
        Catalog::open(&admin).await?.swap(Some(&entry), left.as_ref()).await?;
        shell.run("dtkv keyspace repair | grep 'history of 30d'").await?;
        let repaired = Catalog::open(&admin).await?.entry("carts").and_then(|it| it.history);
        promise!(repaired == entry.history, "the repair has set {repaired:?}");
    }

    // The backup is from before the split. Only the lost shard is rolled back to it.
    cluster.admin(1).destroy_group(entry.group_id(1), cluster.cluster_id()).await?;
    shell.run("dtkv backup restore b/latest -K carts").await?;
    let is_kept = |key: &[u8]| entry.shard_of(key) == Some(0);
    let expected = Vec::from_iter(latest.iter().filter(|it| is_kept(&it.key) || saved.contains(it)).cloned());
    ensure!((saved.len() + 1..latest.len()).contains(&expected.len()), "a shard has no cart");
    promise!(changes(&carts).await? == expected, "the shards have other changes");
    let kept =
        (0..CARTS).map(|number| is_kept(format!("cart{number}").as_bytes()).then(|| "lost".to_owned()));
    promise!(values_at(&carts, in_between).await? == Vec::from_iter(kept), "a lost moment was guessed");

    let is_restored = async |cluster: &Cluster, name: &str| {
        let restored = cluster.new_client().await?.keyspace(name).with_timeout(WAIT_TIMEOUT);
        promise!(changes(&restored).await? == saved, "{name} has other changes");
        promise!(values_at(&restored, first).await? == all("first"), "{name} has another past");
        promise!(values_at(&restored, before_backup).await? == all("saved"), "{name} lacks a saved moment");
        promise!(
            values_at(&restored, in_between).await? == vec![None; CARTS],
            "{name} guesses a lost moment"
        );
        fill(&restored, "new").await?;
        promise!(values_at(&restored, moment().await).await? == all("new"), "{name} refuses a later moment");
        promise!(changes(&restored).await?.len() == 3 * CARTS, "{name} does not record");
        let history = cluster
            .new_client()
            .await?
            .admin()
            .keyspaces(true)
            .await?
            .keyspaces
            .pop()
            .and_then(|it| it.history);
        promise!(history == entry.history, "{name} has the limits {history:?}");
        anyhow::Ok(())
    };
    shell.run("dtkv backup restore b/latest -K carts --as monday").await?;
    is_restored(&cluster, "monday").await?;
    cluster.kill_all()?;
    cluster.node(1).wipe()?;
    cluster.restart_all().await?;
    shell.run("dtkv backup restore b/latest").await?;
    is_restored(&cluster, "carts").await?;
    cluster.finish()
}
