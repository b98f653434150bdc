//! More than 4 MiB of data reach clients that keep the default limits of their gRPC library.

use anyhow::{Result, ensure};
use dtkv_e2e::checker::promise;
use dtkv_e2e::cluster::Cluster;
use dtkv_e2e::languages::{self, Balancer, Language, Network, PATIENCE};

const VALUE_BYTES: usize = 1_000_000;
const KEYS: usize = 5;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn values_are_written_with_gzip_and_read_in_pages() -> Result<()> {
    let cluster = Cluster::share("languages-bulk", 1).await?;
    let follower = cluster.node(cluster.follower(cluster.group()).await?).client_address();
    let balancer = Balancer::start(vec![follower]).await?;
    let keys: Vec<String> = (0..KEYS).map(|key| format!("LANGUAGE.{key}")).collect();
    let examples =
        languages::start(&format!("bulk {}", keys.join(" ")), balancer.address(), cluster.group())?;
    for (language, example) in Language::ALL.iter().zip(examples) {
        let output = example.exit().await?.success()?;
        let expected = (0..KEYS).map(|key| format!("{language}.{key} {VALUE_BYTES}"));
        promise!(output.lines().eq(expected), "{language} read:\n{output}");
    }
    let sent = balancer.request_bytes();
    ensure!(sent < VALUE_BYTES, "the clients sent {sent} bytes, so one did not compress");
    cluster.finish()
}

/// Kind, key and length of the value for each line that a watch printed after its last listing began.
fn since_listing(output: &str) -> Vec<String> {
    let lines = output.rsplit("LISTING").next().unwrap_or_default().lines().skip(1);
    lines
        .filter_map(|line| line.rsplit_once(' '))
        .map(|(what, value)| format!("{what} {}", value.len()))
        .collect()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_watch_catches_up_from_the_history_or_else_from_a_listing() -> Result<()> {
    let cluster = Cluster::share("languages-history", 1).await?;
    let group = cluster.client().group(cluster.group()).with_timeout(PATIENCE);
    let balancer = Balancer::start(cluster.endpoints()).await?;
    group.mkdir("big").await?;
    let mut watches = languages::start("watch big", balancer.address(), group.id())?;
    for watch in &mut watches {
        watch.wait_for("LISTING").await?;
    }

    // A group's history holds 16 MiB.
    for (writes, kind) in [(KEYS, "EVENT_PUT"), (4 * KEYS, "NODE")] {
        balancer.set(Network::Down);
        for write in 0..writes {
            group.put(format!("big.{}", write % KEYS), vec![b'x'; VALUE_BYTES]).await?;
        }
        // A replica that lags would still have the old history.
        cluster.same_digest(group.id(), &cluster.node_ids()).await?;
        balancer.set(Network::Healthy);
        let expected: Vec<String> = (0..KEYS).map(|key| format!("{kind} big.{key} {VALUE_BYTES}")).collect();
        for watch in &mut watches {
            watch.wait(&format!("{expected:?}"), |it| Ok(since_listing(&it.output()?) == expected)).await?;
        }
    }

    group.remove("big.0").await?;
    for watch in &mut watches {
        watch.wait_for("EVENT_REMOVE big.0").await?;
    }
    cluster.finish()
}
