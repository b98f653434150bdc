//! A node that listens on all IPv4 and IPv6 addresses, which is what the operator configures in IPv6 clusters.

use anyhow::{Context, Result, ensure};
use dtkv_checker::ports::free_ports;
use dtkv_e2e::checker::wait::wait_until;
use dtkv_e2e::cluster::{host, http_get};
use std::net::TcpListener;
use std::process::Stdio;
use std::time::Duration;
use tokio::process::Command;

#[tokio::test]
async fn a_node_that_listens_on_all_ipv6_addresses_is_reached_by_both_families() -> Result<()> {
    host::needs("a separate node");
    if let Err(error) = TcpListener::bind("[::1]:0") {
        println!("skipped: this machine has no IPv6: {error}");
        return Ok(());
    }
    let directory = tempfile::tempdir()?;
    let ports = free_ports(3)?;
    let data = directory.path().join("data");
    let config = directory.path().join("dtkv.toml");
    // As in the ConfigMap of a cluster, where all values are strings.
    let text = format!(
        "[listen]\nclient = \"[::]:{}\"\nhttp = \"[::]:{}\"\ninsecure_plaintext = \"true\"\npeer = \"[::]:{}\"\n\n\
         [node]\ndata_dir = {data:?}\nhandover_timeout_ms = \"60000\"\n",
        ports[0], ports[1], ports[2]
    );
    std::fs::write(&config, text)?;
    let log = directory.path().join("node.log");
    let mut node = Command::new(host::program("dtkv-node")?)
        .args(["run", "--config"])
        .arg(&config)
        .env("DTKV_NODE_ID", "1")
        .env("DTKV_LISTEN_ADVERTISED_CLIENT", format!("localhost:{}", ports[0]))
        .env("DTKV_LISTEN_ADVERTISED_PEER", format!("localhost:{}", ports[2]))
        .stdin(Stdio::null())
        .stdout(std::fs::File::create(&log)?)
        .stderr(Stdio::null())
        .kill_on_drop(true)
        .spawn()
        .context("start dtkv-node")?;
    for host in ["[::1]", "127.0.0.1"] {
        let address = format!("{host}:{}", ports[1]);
        let answer = wait_until("the node to answer", Duration::from_secs(30), async || {
            if let Some(status) = node.try_wait()? {
                anyhow::bail!("the node exited with {status}:\n{}", host::end_of_log(&log, 30));
            }
            Ok(http_get(&address, "/healthz").await.map_err(|error| error.to_string()))
        });
        ensure!(answer.await?.0 == 200, "{address}");
        let client = dtkv_client::Client::builder().connect_lazily([format!("{host}:{}", ports[0])])?;
        let identity = client.admin().node(format!("{host}:{}", ports[0])).identity().await?;
        println!("{host}: {identity:?}");
    }
    node.kill().await.context("stop the node")
}
