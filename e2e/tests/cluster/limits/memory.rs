//! A node whose memory is nearly full refuses growth instead of being killed, and recovers when keys are removed.

use crate::cluster::plain_client::in_keyspace;
use anyhow::{Context, Result, ensure};
use bytes::Bytes;
use dtkv_client::v1::failure::Reason;
use dtkv_client::v1::{Failure, PutRequest};
use dtkv_e2e::checker::wait::wait_until;
use dtkv_e2e::cluster::{Cluster, ClusterOptions};
use prost::Message;
use std::time::Duration;
use tokio::time::sleep;
use tonic::Request;

const LIMIT_BYTES: usize = 256 << 20;
const VALUE_BYTES: usize = 512 << 10;
const RECOVERY: Duration = Duration::from_secs(60);

fn put(number: usize, value: &Bytes) -> Request<PutRequest> {
    in_keyspace(PutRequest { key: format!("key{number}").into(), value: value.clone(), ..Default::default() })
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_with_full_memory_refuses_growth_until_keys_are_removed() -> Result<()> {
    let options = ClusterOptions::keyspace(1, 1).with("node.memory_bytes", LIMIT_BYTES);
    let cluster = Cluster::start("memory", "it has little memory", options).await?;
    let mut kv = cluster.kv(1).await?;
    let value = Bytes::from(vec![b'v'; VALUE_BYTES]);
    let mut written = 0;
    let refused = loop {
        match kv.put(put(written, &value)).await {
            Ok(_) => written += 1,
            Err(status) => {
                let failure = Failure::decode(status.details()).with_context(|| format!("{status:?}"))?;
                // The node may have headroom again when its buffers have drained.
                if !failure.message.contains("wait for the disk")
                    && cluster.admin(1).identity().await?.memory_low
                    && cluster.metric(1, "dtkv_memory_low").await? == 1.0
                {
                    break failure;
                }
                ensure!(failure.reason() == Reason::Overloaded, "{failure:?}");
                sleep(Duration::from_millis(failure.retry_after_ms.into())).await;
            }
        }
        ensure!(written * VALUE_BYTES < LIMIT_BYTES, "more was stored than there is memory");
    };
    println!("{written} values of {} KiB in {} MiB", VALUE_BYTES >> 10, LIMIT_BYTES >> 20);
    ensure!(refused.reason() == Reason::Overloaded && !refused.outcome_unknown, "{refused:?}");
    ensure!(refused.message.contains("memory") && refused.retry_after_ms > 0, "{refused:?}");
    ensure!(written * VALUE_BYTES > LIMIT_BYTES / 8, "only {written} values were stored");
    // A small node maps its table files, so a compaction adds all of them to its resident memory.
    let taken = cluster.node(1).unreclaimable_bytes()?;
    ensure!(taken < LIMIT_BYTES as u64, "the node takes {taken} bytes");
    let identity = cluster.admin(1).identity().await?;
    ensure!(identity.memory_limit_bytes == LIMIT_BYTES as u64, "{identity:?}");

    let group = cluster.store();
    ensure!(group.get("key0").await?.is_some(), "reads continue");
    for number in 0..written {
        group.remove(format!("key{number}")).await?;
    }
    wait_until("writes that grow", RECOVERY, async || Ok(kv.put(put(0, &value)).await)).await?;
    cluster.finish()
}
