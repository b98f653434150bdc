//! The cluster of `growing.yaml` takes three times what one of its nodes can hold, without any help.

use crate::kubernetes::operator_disasters::VALUES;
use crate::kubernetes::operator_disasters::manual::Manual;
use crate::kubernetes::operator_security::own_account;
use crate::kubernetes::workload::restarts;
use anyhow::{Context, Result, ensure};
use dtkv_crds::{DtKvBackupSchedule, DtKvKeyspace, RestoreTestResult, names};
use dtkv_e2e::checker::promise;
use dtkv_e2e::checker::wait::poll_slowly;
use dtkv_e2e::kubernetes::managed::{LONG, Managed, WRITER, workspace};
use dtkv_e2e::kubernetes::{Bucket, Kubernetes, Namespace};
use std::time::{Duration, Instant};

/// A node with 256 MiB refuses writes at about this much data.
const NODE_BYTES: u64 = 128 << 20;
const VALUE_BYTES: u64 = 64 << 10;
/// All writes then take about 15 minutes.
const PAUSE_MS: u64 = 135;

async fn wait_written(store: &Managed, bytes: u64) -> Result<()> {
    let began = Instant::now();
    loop {
        let record = store.record().await?;
        let carts = store.namespace.get::<DtKvKeyspace>("carts").await?;
        let written = record.total() * VALUE_BYTES;
        let status = carts.status.context("a status")?;
        println!(
            "{} MiB on {} nodes in {:?} shards; {:?}",
            written >> 20,
            store.ids().await?.len(),
            status.shards,
            status.growth
        );
        promise!(record.failures == 0, "{} writes were refused", record.failures);
        if written >= bytes {
            return Ok(());
        }
        ensure!(began.elapsed() < 4 * LONG, "the writer is too slow");
        tokio::time::sleep(Duration::from_secs(15)).await;
    }
}

#[tokio::test]
async fn three_small_nodes_grow_and_split_under_a_writer() -> Result<()> {
    if Kubernetes::skips("it runs an S3 server").await? {
        return Ok(());
    }
    let store = Managed::install(Namespace::create("growth").await?, "orders", &["--set", VALUES]).await?;
    let namespace = &store.namespace;
    let keyspace = names::keyspace(store.namespace.name(), "carts");
    let manifest = std::fs::read_to_string(workspace("crds/examples/growing.yaml"))?;
    // The schedule of the manual is for this name.
    let manifest = manifest.replace("name: growing", "name: orders");
    namespace
        .apply(&manifest.replace("namespace: dtkv", &format!("namespace: {}", namespace.name())))
        .await?;
    store.wait_converged().await?;
    namespace.kubectl(&["wait", "dtkvk/carts", "--for=condition=Ready", "--timeout=2m"]).await?;
    let command = format!("write --keyspace {keyspace} --value-bytes {VALUE_BYTES} --pause-ms {PAUSE_MS}");
    store.start_sample(WRITER, &Vec::from_iter(command.split(' ')), &own_account(&store)).await?;
    store.more_writes(5).await?;

    wait_written(&store, NODE_BYTES).await?;
    let bucket = Bucket::start(namespace.cluster())?;
    let manual = Manual::open(namespace, Some(&bucket))?;
    let [schedule] = manual.steps("Back up every night")?;
    manual.run(&schedule.replace("every: 7d", "every: 7d, resources: {limits: {memory: 1Gi}}")).await?;
    wait_written(&store, 3 * NODE_BYTES).await?;

    let log = namespace.pod_log(WRITER, false).await?;
    let verify =
        ["exec", "-i", WRITER, "--", "dtkv-sample", "verify", "--name", WRITER, "--keyspace", &keyspace];
    namespace.run("kubectl", &verify, &log).await?.success()?;
    println!("the longest stall was {} ms", store.record().await?.longest_stall_ms(0, u64::MAX));
    let tested = async || {
        Ok(namespace.get::<DtKvBackupSchedule>("nightly").await?.status.and_then(|it| it.last_restore_test))
    };
    promise!(
        poll_slowly("the restore test", LONG, tested).await? == RestoreTestResult::Passed,
        "the backup does not restore"
    );
    ensure!(store.pods().await?.iter().all(|pod| restarts(pod) == 0), "a node has restarted");
    ensure!(store.object().await?.spec.nodes == 3, "the operator has written spec.nodes");
    let events = namespace.events().await?;
    ensure!(events.contains("ShardSplitting") && events.contains("NodeAdded"), "{events}");
    store.namespace.finish().await
}
