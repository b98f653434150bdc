//! The gRPC library of each language finds the `Failure` in the details of an error.

use anyhow::{Result, ensure};
use dtkv_e2e::cluster::Cluster;
use dtkv_e2e::languages::{self, Language};

const MISSING_GROUP: u32 = 999;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_permanent_failure_is_reported_with_reason_and_outcome() -> Result<()> {
    let cluster = Cluster::share("languages-errors", 1).await?;
    let examples = languages::start("bulk key", &cluster.endpoints()[0], MISSING_GROUP)?;
    for (language, example) in Language::ALL.iter().zip(examples) {
        let output = example.exit().await?;
        let is_reported = output.stderr.contains("GROUP_NOT_FOUND (did not happen): ");
        ensure!(output.code == Some(1) && is_reported, "{language}: {output:?}");
        ensure!(!output.stderr.contains("retrying after GROUP_NOT_FOUND"), "{language}: {output:?}");
    }
    cluster.finish()
}
