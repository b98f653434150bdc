//! The console in Chromium. Each test provides a cluster for one script in `node/api/console/tests/browser`;
//! `e2e/tools/console.sh` installs what the scripts need.

use super::http::proxy::Nginx;
use anyhow::{Context, Result, bail, ensure};
use dtkv_client::admin::{ClusterInit, NewKeyspace};
use dtkv_client::v1::HistoryLimits;
use dtkv_credentials::Files;
use dtkv_e2e::cluster::{Cluster, ClusterOptions, host};
use std::process::Stdio;
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};
use tokio::process::Command;

const SCRIPTS: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../node/api/console/tests/browser");

const RULES: &str = r#"
mode = "enforce"
allow = [
    { who = ["token:shop"], groups = [1], prefix = "shop", verbs = ["read"] },
    { who = ["token:shop"], groups = [1], prefix = "shop.cart", verbs = ["read", "write"] },
    { who = ["token:alice"], keyspaces = ["carts"], prefix = "cart.alice", verbs = ["read", "write"] },
    { who = ["token:admin"], prefix = "", verbs = ["read", "write"] },
    { who = ["token:admin"], verbs = ["operate"] },
]
"#;

#[tokio::test]
async fn it_shows_keys_and_locks_as_they_change() -> Result<()> {
    run_on_shared_cluster("look").await
}

#[tokio::test]
async fn it_changes_only_what_the_user_has_seen() -> Result<()> {
    run_on_shared_cluster("change").await
}

#[tokio::test]
async fn it_imports_and_exports_a_directory() -> Result<()> {
    run_on_shared_cluster("transfer").await
}

#[tokio::test]
async fn it_shows_the_result_of_whatever_it_begins() -> Result<()> {
    run_on_shared_cluster("results").await
}

#[tokio::test]
async fn it_searches_in_values_and_compares_directories() -> Result<()> {
    run_on_shared_cluster("find").await
}

#[tokio::test]
async fn it_stays_with_the_cluster_and_keyspace_that_it_shows() -> Result<()> {
    let cluster = with_config("console-places", "the test destroys a keyspace").await?;
    let other = with_config("console-other", "the test needs a second cluster").await?;
    let staging = NewKeyspace::new("staging").partition_depth(2).shards(4).replicas(1);
    cluster.client().admin().keyspace_create(&staging).await?;
    let mut script = script("places", "http", &cluster, 1);
    script.env("DTKV_TEST_KEYSPACE", "config");
    script.env("DTKV_OTHER_ORIGIN", format!("http://{}", other.node(1).client_address()));
    run(script, cluster).await?;
    other.finish()
}

#[tokio::test]
async fn it_shows_the_history_and_restores_moves_and_copies_what_it_has_previewed() -> Result<()> {
    let cluster = with_config("console-history", "the test names its keyspaces").await?;
    let admin = cluster.client().admin();
    let history = HistoryLimits { age_ms: 86_400_000, size_bytes: 1 << 20 };
    admin.keyspace_create(&NewKeyspace::new("settings").replicas(1).history(history)).await?;
    admin.keyspace_create(&carts().history(history)).await?;
    let mut script = script("history", "http", &cluster, 1);
    script.env("DTKV_TEST_KEYSPACE", "settings");
    run(script, cluster).await
}

#[tokio::test]
async fn html_stays_text_and_foreign_pages_cannot_write() -> Result<()> {
    run_on_shared_cluster("foreign").await
}

#[tokio::test]
async fn it_scrolls_and_searches_a_million_keys() -> Result<()> {
    let options = ClusterOptions::new(1, 1).in_plaintext();
    let cluster = Cluster::start("console-million", "the keys need much memory", options).await?;
    run(script("million", "http", &cluster, 1), cluster).await
}

#[tokio::test]
async fn it_works_with_only_keyspaces() -> Result<()> {
    let cluster = with_config("console-keyspaces", "it has no numbered group").await?;
    cluster.client().admin().keyspace_create(&carts()).await?;
    let mut script = script("keyspaces", "http", &cluster, 1);
    script.env("DTKV_TEST_KEYSPACE", "carts");
    run(script, cluster).await
}

#[tokio::test]
async fn it_keeps_working_when_nodes_are_killed() -> Result<()> {
    let cluster = Cluster::start("console-faults", "the test kills nodes", ClusterOptions::new(3, 1)).await?;
    let follower = cluster.follower(1).await?;
    run(script("faults", "http", &cluster, follower), cluster).await
}

#[tokio::test]
async fn it_offers_only_what_a_token_allows() -> Result<()> {
    let options = ClusterOptions::new(1, 2).with_rules();
    let cluster = Cluster::start("console-rights", "the test sets rules", options).await?;
    let tokens =
        [cluster.keys().token("shop")?, cluster.keys().token("admin")?, cluster.keys().token("alice")?]
            .join("\n");
    cluster.set_rules(&format!("{RULES}[tokens]\n{tokens}")).await?;
    let group = cluster.client().group(1);
    for directory in ["shop", "bank"] {
        group.mkdir(directory).await?;
    }
    for key in ["shop.name", "shop.cart", "bank.name"] {
        group.put(key, "original").await?;
    }
    cluster.client().admin().keyspace_create(&carts()).await?;
    cluster.client().keyspace("carts").put("cart.alice", "original").await?;
    let mut script = script("rights", "https", &cluster, 1);
    for (variable, name) in
        [("DTKV_TOKEN", "shop"), ("DTKV_ADMIN_TOKEN", "admin"), ("DTKV_ALICE_TOKEN", "alice")]
    {
        script.env(variable, Files::read(&cluster.keys().path(name))?.token.context("no token")?);
    }
    run(script, cluster).await
}

#[tokio::test]
async fn it_and_event_sources_work_behind_nginx() -> Result<()> {
    let cluster = Cluster::start("console-proxy", "the test kills nodes", ClusterOptions::new(3, 1)).await?;
    let nginx = Nginx::start(&cluster, |block, _| block.to_owned()).await?;
    let only_pass = "server { listen 8080; location / { proxy_pass http://10.0.0.1:9332; } }";
    let bare = Nginx::start(&cluster, |_, _| only_pass.to_owned()).await?;
    let mut script = script("proxy", "http", &cluster, 1);
    script.env("DTKV_ORIGIN", &nginx.origin).env("DTKV_BARE_ORIGIN", &bare.origin);
    script.env("NODE_OPTIONS", "--experimental-eventsource");
    run(script, cluster).await
}

fn carts() -> NewKeyspace {
    NewKeyspace::new("carts").partition_depth(2).shards(4).replicas(1)
}

fn config() -> NewKeyspace {
    NewKeyspace::new("config").replicas(1).quota_bytes(64 << 10)
}

/// One node with the keyspace `config`, and no numbered group.
async fn with_config(name: &str, reason: &str) -> Result<Cluster> {
    let cluster = Cluster::start(name, reason, ClusterOptions::new(1, 0).in_plaintext()).await?;
    let admin = cluster.client().admin();
    admin.cluster_init(ClusterInit::new(0, 1), |_| {}).await?;
    admin.keyspace_create(&config()).await?;
    Ok(cluster)
}

async fn run_on_shared_cluster(name: &str) -> Result<()> {
    host::needs("Chromium");
    let cluster = Cluster::share(&format!("console-{name}"), 1).await?;
    let follower = cluster.follower(cluster.group()).await?;
    run(script(name, "http", &cluster, follower), cluster).await
}

/// The command for a script that opens the console of `node`.
pub fn script(name: &str, scheme: &str, cluster: &Cluster, node: u64) -> Command {
    let mut command = Command::new("node");
    command
        .arg("--test-reporter=spec")
        .arg(format!("{SCRIPTS}/{name}.js"))
        .env("DTKV_ORIGIN", format!("{scheme}://{}", cluster.node(node).client_address()))
        .env("DTKV_GROUP", cluster.groups().first().unwrap_or(&0).to_string());
    command
}

/// Runs a script to its end. It requests faults on standard error, and waits for a line on standard input.
pub async fn run(mut script: Command, mut cluster: Cluster) -> Result<()> {
    cluster.wait_for_labels().await?;
    script.stdin(Stdio::piped()).stderr(Stdio::piped()).kill_on_drop(true);
    let mut child = script.spawn().context("start Node.js, which e2e/tools/console.sh installs")?;
    let mut answers = child.stdin.take().context("no standard input")?;
    let mut lines = BufReader::new(child.stderr.take().context("no standard error")?).lines();
    while let Some(line) = lines.next_line().await? {
        eprintln!("{line}");
        if let Some(request) = line.strip_prefix("request: ") {
            perform(request, &mut cluster).await?;
            answers.write_all(b"done\n").await?;
        }
    }
    let status = child.wait().await?;
    ensure!(status.success(), "the script failed with {status}");
    cluster.finish()
}

async fn perform(request: &str, cluster: &mut Cluster) -> Result<()> {
    match request {
        "kill leader" => {
            let leader = cluster.leader(cluster.group()).await?;
            cluster.node_mut(leader).kill()
        }
        "kill all" => cluster.kill_all(),
        "restart all" => cluster.restart_all().await,
        "revoke tokens" => cluster.set_rules(r#"mode = "enforce""#).await,
        "create config again" => {
            let admin = cluster.client().admin();
            admin.keyspace_destroy("config").await?;
            admin.keyspace_create(&config()).await?;
            Ok(())
        }
        _ => match request.strip_prefix("kill n") {
            Some(node) => cluster.node_mut(node.parse()?).kill(),
            None => bail!("unknown request: {request}"),
        },
    }
}
