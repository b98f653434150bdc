//! The outputs that users' scripts and dashboards read: the JSON that `dtkv` prints, and the metrics of nodes.

use anyhow::{Context, Result, ensure};
use dtkv_client::v1::failure::Reason;
use dtkv_e2e::checker::reference;
use dtkv_e2e::checker::wait::wait_until;
use dtkv_e2e::cluster::{Cluster, ClusterOptions, http_get};
use dtkv_e2e::contract::{Call, Pipe};
use dtkv_e2e::released::{Fields, check, metrics};
use serde_json::Value;
use std::time::Duration;
use tokio::net::TcpStream;

const OWNER: &str = "000102030405060708090a0b0c0d0e0f";
/// The options for a temporary node with a long TTL.
const OWNED: &[&str] = &["--ttl", "1h", "--owner", OWNER];
/// The options for the shortest benchmark.
const BRIEF: &[&str] = &["-d", "200ms", "-w", "100ms", "-q"];

/// Commands that print JSON: the name of each, its other arguments, and its standard input.
const COMMANDS: &[(&str, &[&[&str]], &str)] = &[
    // This comes first, because it moves the nodes on to the newest data format, which labels need.
    ("keyspace create", &[&["listed", "--quota", "1GiB"]], ""),
    ("mkdir", &[&["d"]], ""),
    ("put", &[&["d.a", "1"]], ""),
    ("put", &[&["d.t", "1"], OWNED], ""),
    ("get", &[&["d.t"]], ""),
    ("get", &[&["d"]], ""),
    ("get", &[&["d.a", "d.t"]], ""),
    ("ls", &[&["d", "-n", "1"]], ""),
    ("ttl", &[&["d.t", "1h", "--owner", OWNER]], ""),
    ("keep-alive", &[&["--owner", OWNER]], ""),
    ("owned", &[&[OWNER]], ""),
    ("watch", &[&["d.a", "-n", "1"]], ""),
    ("watch", &[&["d", "-E", "--from", "1", "-n", "3"]], ""),
    ("drop-owner", &[&["--owner", OWNER]], ""),
    ("cas", &[&["d.a", "--expect", "1", "--set", "2"]], ""),
    ("batch", &[], "put d.b 1\nrm d.b\n"),
    ("txn", &[], "when exists d.a\nthen put d.c 1\nthen get d.a\n"),
    ("rm", &[&["d.c"]], ""),
    ("keyspace set", &[&["listed", "--quota", "1KiB"]], ""),
    ("keyspace set", &[&["listed", "--history", "1d"]], ""),
    ("keyspace set", &[&["listed", "--operations-per-second", "100000", "--bytes-per-second", "1GiB"]], ""),
    ("keyspace ls", &[], ""),
    ("keyspace show", &[&["listed"]], ""),
    ("keyspace create", &[&["brief"]], ""),
    ("keyspace destroy", &[&["brief", "--yes"]], ""),
    ("keyspace repair", &[], ""),
    ("groups", &[], ""),
    ("nodes", &[], ""),
    ("status", &[], ""),
    ("digest", &[], ""),
    ("whoami", &[], ""),
    ("limits", &[], ""),
    ("bench", &[&["--mix", "50", "--rate", "500", "--frame-ops", "8"], BRIEF], ""),
    ("bench watch", &[&["--watchers", "4", "--watched-keys", "2", "--rate", "100"], BRIEF], ""),
    ("group create", &[&["9", "--members", "1,2"]], ""),
    ("group members", &[&["9"]], ""),
    ("group add-learner", &[&["9", "3"]], ""),
    ("group change", &[&["9", "--voters", "1,2,3"]], ""),
    ("group transfer", &[&["9", "--to", "3"]], ""),
    ("node drain", &[&["3"]], ""),
    ("node undrain", &[&["3"]], ""),
    ("node evict-leaders", &[&["3"]], ""),
    ("cluster external-addresses", &[&["1=a:1", "2=b:1", "3=c:1"]], ""),
    ("cluster external-addresses", &[], ""),
    ("cluster init", &[&["--groups", "1"]], ""),
    // The benchmark has evicted the first events from the history.
    ("watch", &[&["d", "-E", "--from", "1", "-n", "1"]], ""),
];

/// The sections of the page of metrics, with the prefixes of their metrics.
const SECTIONS: &[(&str, &[&str])] = &[
    ("Node and process", &["dtkv_node_", "dtkv_memory_", "dtkv_process_", "dtkv_backup_"]),
    ("Requests of clients", &["dtkv_service_"]),
    ("Groups", &["dtkv_group_"]),
    ("Keyspaces", &["dtkv_keyspace_"]),
    ("Watches", &["dtkv_watch_"]),
    ("Disk", &["dtkv_engine_"]),
    ("Traffic between nodes", &["dtkv_transport_"]),
    ("Connections and security", &[""]),
];

/// Runs a command, and adds the fields of all objects that it prints.
async fn print(
    cluster: &Cluster,
    fields: &mut Fields,
    (name, arguments, input): (&str, &[&[&str]], &str),
) -> Result<()> {
    // Other backup commands would take the group for a selection.
    let group = (!name.starts_with("backup") || name == "backup put-back").then_some("--group=1");
    let words: Vec<&str> =
        name.split(' ').chain(arguments.concat()).chain(group).chain(["-o", "json"]).collect();
    let output = cluster.dtkv_with_input(&words, input).await?;
    let values = serde_json::Deserializer::from_str(&output.stdout).into_iter::<Value>();
    let values =
        values.collect::<Result<Vec<Value>, _>>().with_context(|| format!("{words:?}: {output:?}"))?;
    ensure!(!values.is_empty(), "{words:?} printed nothing: {output:?}");
    values.iter().for_each(|value| fields.add(&format!("dtkv {name}"), value));
    Ok(())
}

/// The metrics of every node that runs.
async fn all_metrics(cluster: &Cluster) -> Result<String> {
    let mut all = String::new();
    for node in cluster.running() {
        all += &http_get(&cluster.node(node).http_address(), "/metrics").await?.1;
    }
    Ok(all)
}

/// Triggers the metrics that appear only after their first event.
async fn use_every_metric(cluster: &mut Cluster) -> Result<()> {
    let get = Call::Get { key: String::new() };
    let refused = Pipe::open(cluster.kv(1).await?).await?.call(99, &get).await?;
    ensure!(refused.is_some_and(|answer| answer.is_err()), "there is no group 99");
    drop(TcpStream::connect(cluster.node(1).client_address()).await?);
    cluster.node(3).wipe()?;
    cluster.restart(3).await?;
    let patience = Duration::from_secs(30);
    wait_until("a node without a disk to refuse the others", patience, async || {
        Ok(Some(cluster.metric(3, "dtkv_transport_refused_hellos_total").await?))
    })
    .await?;
    wait_until("a closed connection to be counted", patience, async || {
        Ok(Some(cluster.metric(1, "dtkv_handshakes_refused_total").await?))
    })
    .await?;
    wait_until("a follower to forward an HTTP request", patience, async || {
        let follower = if cluster.leader(1).await? == 1 { 2 } else { 1 };
        http_get(&cluster.node(follower).client_address(), "/v1/groups/1/keys/d.a?consistency=lease").await?;
        Ok(Some(cluster.metric(follower, "dtkv_service_forwarded_total").await?))
    })
    .await?;
    wait_until("a quota to refuse a write", patience, async || {
        let key = format!("large{}", rand::random::<u32>());
        let put = cluster.client().keyspace("listed").put(key, vec![1; 2_000]).await;
        Ok(put.is_err_and(|error| error.reason() == Reason::QuotaExceeded))
    })
    .await?;
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn scripts_and_dashboards_find_what_they_read() -> Result<()> {
    let options = ClusterOptions::new(3, 1).with("watch.history_group_bytes_max", "\"4KiB\"");
    let mut cluster = Cluster::start("released", "nodes are added, removed and stopped", options).await?;
    let mut fields = Fields::default();
    for command in COMMANDS {
        print(&cluster, &mut fields, *command).await?;
    }
    let directory = tempfile::tempdir()?;
    let path = |name: &str| directory.path().join(name).display().to_string();
    print(&cluster, &mut fields, ("cert ca", &[&[&path("ca")]], "")).await?;
    for (name, more) in
        [("cert node", "--id=1"), ("cert client", "--name=a"), ("cert operator", "--days=1"), ("token", "a")]
    {
        print(&cluster, &mut fields, (name, &[&[more, &path(name), "--ca", &path("ca")]], "")).await?;
    }
    let root = path("backups");
    let latest = path("backups/latest");
    for (name, arguments) in [
        ("backup create", &[root.as_str()][..]),
        ("backup ls", &[&root]),
        ("backup show", &[&latest]),
        ("backup verify", &[&latest]),
        ("backup put-back", &[&latest, "--prefix=d"]),
        ("backup restore", &[&latest, "-g9", "--as=8"]),
        ("backup prune", &[&root, "--keep-last=1"]),
    ] {
        print(&cluster, &mut fields, (name, &[arguments], "")).await?;
    }
    wait_until("a follower to know how old its data is", Duration::from_secs(20), async || {
        print(&cluster, &mut fields, ("get", &[&["d.a", "--consistency", "stale"]], "")).await?;
        Ok(if fields.lines().contains("dtkv get.lag_ms number") { Ok(()) } else { Err("no lag") })
    })
    .await?;

    cluster.start_unjoined(4).await?;
    let stranger = cluster.node(4).client_address();
    let id = cluster.cluster_id().to_owned();
    print(&cluster, &mut fields, ("cluster add-nodes", &[&[&stranger]], "")).await?;
    print(&cluster, &mut fields, ("node tombstone", &[&["4"]], "")).await?;
    print(&cluster, &mut fields, ("group destroy", &[&["9", "--confirm", &id]], "")).await?;
    cluster.node_mut(3).kill()?;
    for command in ["nodes", "status", "digest"] {
        print(&cluster, &mut fields, (command, &[&["--timeout", "2s"]], "")).await?;
    }
    print(&cluster, &mut fields, ("group revive", &[&["--lost=3"]], "")).await?;
    check("dtkv-json", fields.lines(), |line| fields.may_have(line))?;

    use_every_metric(&mut cluster).await?;
    let served = all_metrics(&cluster).await?;
    check("node-metrics", &metrics(&served), |_| false)?;
    reference::check("node/docs/reference/metrics.md", &reference::metrics(&served, SECTIONS))?;
    cluster.finish()
}
