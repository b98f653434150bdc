//! The library for Python in gunicorn, Celery, `multiprocessing` and gevent, under signals, and with the oldest and the
//! newest protobuf and grpcio. The programs are in `client/python/tests/surroundings`.

use super::scenario::{self, TREE};
use anyhow::{Context, Result, ensure};
use dtkv_e2e::cluster::host;
use dtkv_e2e::languages::{Language, Process, projects};
use futures::{StreamExt, TryStreamExt, stream};

const CHECKS: [&str; 5] = ["Celery", "Gunicorn", "Interrupts", "Versions", "Forks"];
/// How many checks run concurrently. They mostly wait.
const AT_ONCE: usize = 3;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn it_works_in_servers_workers_and_forked_children_and_under_signals() -> Result<()> {
    if !Language::selected()?.contains(&Language::Python) {
        return Ok(());
    }
    let project = projects()?.join("python").display().to_string();
    let cluster = scenario::cluster("python", 1).await?;
    let address = cluster.node(1).client_address();
    let shop = cluster.keys().path("shop").display().to_string();
    // The recipe for tests starts a node of its own.
    let node = host::program("dtkv-node")?;
    let path = node.parent().context("programs are in a directory")?.display().to_string();
    let environment =
        [("DTKV_KEYSPACE", TREE), ("DTKV_ENDPOINTS", &address), ("DTKV_CREDENTIALS", &shop), ("PATH", &path)];
    let run = async |class: &str| {
        let command =
            [format!("{project}/bin/python3"), format!("{project}/surroundings/checks.py"), class.to_owned()];
        let output = Process::start(&command, &environment)?.exit().await?;
        ensure!(output.code == Some(0), "{class}:\n{}\n{}", output.stdout, output.stderr);
        Ok(())
    };
    stream::iter(CHECKS).map(run).buffer_unordered(AT_ONCE).try_collect::<()>().await?;
    cluster.finish()
}
