//! Starts a cluster that many tests share. Run by `dtkv-run-tests`, or by hand while you work on a test.

use crate::cluster::{Cluster, SHARED, host};
use crate::kubernetes::{Kubernetes, PREPARED};
use anyhow::{Context, Result};
use clap::{Parser, ValueEnum};
use std::path::Path;
use tokio::io::AsyncReadExt;

const EXAMPLE: &str = "\
To run one test repeatedly on the same cluster, use a second terminal:
  export DTKV_TEST_STORE=FILE            # as printed by this program
  cargo test -p dtkv-e2e --test cluster NAME";

/// Start a cluster that many tests share.
///
/// Prints the environment variable that the tests need, then `ready`, and stops the cluster when standard input is closed.
#[derive(Debug, Parser)]
#[command(name = "dtkv-test-cluster", version, after_help = EXAMPLE)]
struct Arguments {
    /// Type of cluster
    kind: Kind,
}

#[derive(Clone, Copy, Debug, ValueEnum)]
enum Kind {
    /// Three store nodes
    Store,
    /// A Kubernetes cluster with three nodes, the images of this workspace and the DtKV custom resource definitions
    Kubernetes,
}

/// Runs `dtkv-test-cluster`.
#[tokio::main(flavor = "multi_thread", worker_threads = 2)]
pub async fn main() -> Result<()> {
    match Arguments::parse().kind {
        Kind::Store => store().await,
        Kind::Kubernetes => kubernetes().await,
    }
}

/// Prints how tests find the cluster, and waits until standard input is closed.
async fn serve(variable: &str, value: &Path) -> Result<()> {
    println!("{variable}={}\nready", value.display());
    tokio::io::stdin().read_to_end(&mut Vec::new()).await.context("standard input")?;
    Ok(())
}

async fn store() -> Result<()> {
    let cluster = Cluster::start_shared().await?;
    let file = tempfile::NamedTempFile::new()?;
    cluster.describe(file.path())?;
    serve(SHARED, file.path()).await?;
    cluster.finish()
}

async fn kubernetes() -> Result<()> {
    std::fs::create_dir_all(host::scratch_directory()?)?;
    let cluster = Kubernetes::start("kubernetes")?.launch().await?;
    cluster.prepare().await?;
    serve(PREPARED, cluster.state()?.directory()).await?;
    tokio::task::spawn_blocking(|| cluster.finish()).await?
}
