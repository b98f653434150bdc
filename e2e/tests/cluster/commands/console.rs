//! `dtkv console` relays the requests of a browser to the nodes.

use anyhow::{Context, Result, ensure};
use dtkv_credentials::names::Role;
use dtkv_e2e::checker::promise;
use dtkv_e2e::checker::wait::{WAIT_TIMEOUT, wait_until};
use dtkv_e2e::cluster::{Cluster, ClusterOptions, host};
use dtkv_e2e::relay::Relay;
use serde_json::Value;
use std::os::unix::fs::PermissionsExt;
use tokio::io::{AsyncBufReadExt, BufReader};
use tokio::process::Command;

const KEY: &str = "/v1/groups/1/keys/shop?timeout=30s";

/// The command with one endpoint, on a machine without a browser.
fn console(cluster: &Cluster, node: u64) -> Result<Command> {
    let mut command = Command::new(host::program("dtkv")?);
    command.args(["console", "--timeout", "30s", "-e", &cluster.node(node).client_address()]);
    command.env("BROWSER", "no-such-browser").kill_on_drop(true);
    Ok(command)
}

fn console_as(cluster: &Cluster, name: &str) -> Result<Command> {
    let mut command = console(cluster, 1)?;
    command.arg("--credentials").arg(cluster.keys().path(name));
    Ok(command)
}

async fn fails(command: &mut Command, code: i32, text: &str) -> Result<()> {
    let output = tokio::time::timeout(WAIT_TIMEOUT, command.output()).await??;
    let is_explained = String::from_utf8_lossy(&output.stderr).contains(text);
    ensure!(output.status.code() == Some(code) && is_explained, "{output:?}");
    Ok(())
}

fn field(json: &str, name: &str) -> Result<Value> {
    Ok(serde_json::from_str::<Value>(json)?[name].take())
}

async fn refuses_foreign_requests(relay: &Relay) -> Result<()> {
    for options in [
        &["-H", "Origin: http://other.example"][..],
        &["-H", "Origin: http://127.0.0.1:1"],
        &["-H", "Origin: null"],
        &["-H", "Sec-Fetch-Site: cross-site"],
        &["-H", "Host: other.example", "-H", "Origin: http://other.example"],
    ] {
        let problem = relay.expect(403, KEY, &[options, &["-d", "foreign"]].concat()).await?;
        ensure!(field(&problem, "code")? == "FOREIGN_ORIGIN", "{problem}");
    }
    for (path, header) in
        [("/dtkv.v1.Admin/Identity", "Accept: */*"), (KEY, "Content-Type: application/grpc")]
    {
        ensure!(relay.expect(404, path, &["-H", header, "-d", "x"]).await?.contains("no gRPC"));
    }
    Ok(())
}

async fn streams_a_watch(relay: &Relay) -> Result<()> {
    let mut watch = relay.curl(&format!("{KEY}&watch=state")).spawn()?;
    let mut lines = BufReader::new(watch.stdout.take().context("standard output")?).lines();
    for value in ["second", "third"] {
        relay.expect(200, KEY, &["-d", value]).await?;
        while !lines.next_line().await?.context("the watch has ended")?.contains(value) {}
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_relay_serves_its_own_page_while_any_node_responds() -> Result<()> {
    let mut cluster =
        Cluster::start("relay", "it kills nodes", ClusterOptions::new(3, 1).in_plaintext()).await?;
    let follower = cluster.follower(1).await?;
    let relay = Relay::start(&mut console(&cluster, follower)?).await?;
    ensure!(relay.url == format!("http://127.0.0.1:{}/console/", relay.port));
    fails(console(&cluster, 1)?.arg(format!("--port={}", relay.port)), 3, "Choose another port").await?;
    let page =
        relay.expect(200, "/", &["--location", "--include", "-H", "Sec-Fetch-Site: cross-site"]).await?;
    ensure!(page.contains("text/html") && page.contains("content-security-policy"), "{page}");
    refuses_foreign_requests(&relay).await?;
    let origin = format!("Origin: http://127.0.0.1:{}", relay.port);
    relay.expect(201, KEY, &["-d", "first", "-A", "Mozilla/5.0", "-H", &origin]).await?;
    relay.expect(412, KEY, &["-d", "again", "-H", "If-None-Match: *"]).await?;
    relay.expect(421, KEY, &["-d", "astray", "-H", "Dtkv-Cluster-Id: another"]).await?;
    let long_reason = format!("Dtkv-Reason: {}", "x".repeat(513));
    ensure!(relay.expect(400, KEY, &["-d", "v", "-H", &long_reason]).await?.contains("the reason has 513"));
    streams_a_watch(&relay).await?;

    cluster.node_mut(follower).pause()?;
    relay.expect(200, KEY, &["-d", "last"]).await?;
    cluster.node_mut(follower).resume()?;

    // The node dies while a write waits there for a lock.
    let relay = Relay::start(console(&cluster, follower)?.env("LOGNAME", "carol")).await?;
    let labelled = "/v1/groups/1/keys/labelled";
    relay.expect(201, &format!("{labelled}?ttl=1h"), &["-d", "v"]).await?;
    let node = relay.expect(200, labelled, &["-H", "Accept: application/json"]).await?;
    promise!(field(&node, "owner_label")?["name"] == "carol", "{node}");
    let lock = |owner| format!("/v1/groups/1/locks/job?hold=5m&wait=30s&owner={owner}");
    let holder = lock("holder");
    let waiter = lock("waiter");
    ensure!(relay.curl(&holder).args(["--fail", "-XPOST"]).output().await?.status.success());
    let kill = async {
        wait_until("the waiter", WAIT_TIMEOUT, async || {
            let lock = relay.expect(200, "/v1/groups/1/locks/job", &[]).await?;
            Ok(field(&lock, "waiting")?.get(0).map(drop).ok_or(lock))
        })
        .await?;
        cluster.node_mut(follower).kill()
    };
    let (problem, ()) = tokio::try_join!(relay.expect(503, &waiter, &["-XPOST"]), kill)?;
    promise!(field(&problem, "outcome")? == "unknown", "{problem}");
    ensure!(relay.expect(200, KEY, &[]).await? == "last");

    for id in cluster.running().collect::<Vec<_>>() {
        cluster.node_mut(id).kill()?;
    }
    let problem = relay.expect(503, KEY, &["-d", "lost"]).await?;
    ensure!(field(&problem, "outcome")? == "did_not_happen", "{problem}");
    fails(&mut console(&cluster, 1)?, 3, "cannot be reached").await?;
    ensure!(relay.interrupt().await?.success());
    cluster.finish()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_relay_lends_credentials_only_to_requests_with_its_secret() -> Result<()> {
    let cluster =
        Cluster::start("relay-rights", "it sets rules", ClusterOptions::new(1, 1).with_rules()).await?;
    let keys = cluster.keys();
    keys.issue("alice", Role::Client("alice".into()))?;
    let alice = format!("cert:alice.client.{}.dtkv.internal", cluster.cluster_id());
    let rule =
        format!("{{ who = ['{alice}', 'token:bob', 'token:typed'], prefix = 'shop', verbs = ['read'] }}");
    let tokens = [keys.token("bob")?, keys.token("typed")?].join("\n");
    cluster.set_rules(&format!("mode = 'enforce'\nallow = [{rule}]\n[tokens]\n{tokens}")).await?;
    let typed = std::fs::read_to_string(keys.path("typed").join("token"))?;
    let identity = async |relay: &Relay, token: &str| {
        field(&relay.expect(200, "/v1/whoami", &["--oauth2-bearer", token.trim()]).await?, "identity")
    };

    for (name, expected) in [("alice", alice.as_str()), ("bob", "token:bob")] {
        // This browser records its argument as a link.
        let directory = tempfile::tempdir()?;
        let mut command = console_as(&cluster, name)?;
        let opened = directory.path().join("opened");
        let relay = Relay::start(command.env("BROWSER", format!("ln -s %s {}", opened.display()))).await?;
        let page =
            wait_until("the browser", WAIT_TIMEOUT, async || Ok(std::fs::read_to_string(&opened))).await?;
        ensure!(page.contains(&relay.url) && relay.url.ends_with(&format!("/#token={}", relay.token)));
        promise!(opened.metadata()?.permissions().mode() & 0o077 == 0, "others can read the secret");

        ensure!(identity(&relay, &relay.token).await? == expected);
        ensure!(identity(&relay, &typed).await? == "token:typed");
        relay.expect(200, "/console/", &[]).await?;
        relay.expect(401, KEY, &[]).await?;
        relay.expect(401, &format!("{KEY}&watch"), &[]).await?;
        relay.expect(401, KEY, &["--oauth2-bearer", "wrong"]).await?;
        ensure!(relay.interrupt().await?.success() && !opened.exists());
    }

    let relay = Relay::start(console_as(&cluster, "anyone")?.arg("--no-open")).await?;
    ensure!(relay.token.is_empty() && identity(&relay, &typed).await? == "token:typed");
    keys.token("unknown")?;
    fails(&mut console_as(&cluster, "unknown")?, 3, "Check the credentials").await?;
    fails(&mut console(&cluster, 1)?, 3, "wants TLS").await?;
    cluster.finish()
}
