//! A node with more idle connections than its limit of open files: the engine can still open files. The test uses a
//! numbered group.

use anyhow::{Context, Result, ensure};
use dtkv_e2e::cluster::{Cluster, ClusterOptions};
use std::path::Path;
use tokio::net::TcpStream;

const OPEN_FILES: u32 = 256;
const IDLE: usize = 400;
const VALUE_BYTES: usize = 256 << 10;
const WRITES: usize = 80;

fn options() -> ClusterOptions {
    let options = ClusterOptions { open_files: Some(OPEN_FILES), ..ClusterOptions::new(1, 1) };
    // Small files fill up soon, and the node does not close idle connections.
    options.with("engine.write_buffer_bytes", "\"1MiB\"").with("limits.handshake_timeout_ms", 600_000)
}

/// Returns the highest file number, because RocksDB numbers its files.
fn last_file(data: &Path) -> Result<u64> {
    let names = std::fs::read_dir(data.join("db"))?.map(|entry| Ok(entry?.file_name()));
    let names = names.collect::<Result<Vec<_>>>()?;
    let numbers = names.iter().filter_map(|name| name.to_str()?.split('.').next()?.parse().ok());
    numbers.max().context("no files of RocksDB")
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn idle_connections_leave_the_engine_its_files() -> Result<()> {
    let cluster = Cluster::start("open-files", "its node has a low limit of open files", options()).await?;
    let group = cluster.client().group(1);
    group.put("before", "x").await?;
    let address = cluster.node(1).client_address();
    let data = cluster.node(1).data_path();
    let mut idle = Vec::new();
    for _ in 0..IDLE {
        idle.push(TcpStream::connect(&address).await.context("an idle connection")?);
    }
    let first = last_file(&data)?;
    let value = vec![b'v'; VALUE_BYTES];
    for number in 0..WRITES {
        group.put(format!("k{}", number % 16), &value).await.context("a client that was there before")?;
    }
    let opened = last_file(&data)? - first;
    ensure!(opened > 10, "RocksDB needed {opened} new files only");
    ensure!(cluster.metric(1, "dtkv_service_connections_refused_total").await? > 0.0, "all were taken");
    let open = cluster.metric(1, "dtkv_process_open_files").await?;
    println!("{open} of {OPEN_FILES} files are open; RocksDB opened {opened} new ones");
    drop(idle);
    cluster.finish()
}
