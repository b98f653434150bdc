//! Every error of every call comes from one table, with details that any language can read.

use crate::cluster::plain_client::{self, failure, http, kv, origin, outsider, put, with};
use anyhow::{Context, Result, ensure};
use dtkv_client::v1::failure::Reason;
use dtkv_client::v1::{self, DESCRIPTOR};
use dtkv_e2e::checker::wait::{WAIT_TIMEOUT, wait_until};
use dtkv_e2e::cluster::{Cluster, ClusterOptions};
use futures::future::join_all;
use futures::stream::FuturesUnordered;
use futures::{Stream, StreamExt, stream};
use prost::Message;
use prost_types::FileDescriptorSet;
use tonic::client::Grpc;
use tonic::codec::CompressionEncoding::Gzip;
use tonic::{Request, Status};

/// Calls any method with messages that have these bytes in field 1, and reads all responses.
pub async fn call(
    mut grpc: Grpc<plain_client::Http>,
    path: &str,
    request: Request<impl Stream<Item = Vec<u8>> + Send + 'static>,
) -> Result<(), Status> {
    let codec = tonic_prost::ProstCodec::<Vec<u8>, ()>::default();
    let mut responses = grpc.streaming(request, path.parse().expect("a path"), codec).await?.into_inner();
    while responses.message().await?.is_some() {}
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_call_of_the_contract_fails_by_the_table() -> Result<()> {
    let cluster =
        Cluster::start("errors", "the test makes every administrative call", ClusterOptions::new(1, 1))
            .await?;
    let files = FileDescriptorSet::decode(DESCRIPTOR)?.file;
    let has_fields = |name: &str| {
        let mut messages = files.iter().flat_map(|file| &file.message_type);
        messages.any(|message| name == format!(".dtkv.v1.{}", message.name()) && !message.field.is_empty())
    };
    let grpc = || Grpc::with_origin(http(), origin(&cluster, 1));
    let bytes = |count| stream::iter([vec![0xFF; count]]);
    let mut walked = 0;
    for service in files.iter().flat_map(|file| &file.service) {
        for method in &service.method {
            let path = &format!("/dtkv.v1.{}/{}", service.name(), method.name());
            let expect = |result, reason, words| {
                let failure = failure(result).with_context(|| format!("{path}, {words}"))?;
                ensure!(failure.reason() == reason && failure.message.contains(words), "{path}: {failure:?}");
                ensure!(failure.outcome_unknown == (reason == Reason::Timeout), "{path}: {failure:?}");
                Ok(())
            };
            let invalid = Reason::InvalidArgument;
            for grpc in [grpc(), grpc().send_compressed(Gzip)] {
                expect(call(grpc, path, Request::new(bytes(5 << 20))).await, invalid, "5242880 bytes")?;
            }
            // The request has bytes in field 1, which is right for this one call.
            if has_fields(method.input_type()) && method.name() != "WatchKeyspace" {
                expect(call(grpc(), path, Request::new(bytes(3))).await, invalid, "cannot be read")?;
            }
            expect(call(grpc(), path, with("dtkv-forward", "no", bytes(0))).await, invalid, "on or off")?;
            let foreign = with("dtkv-cluster-id", "other", bytes(0));
            expect(call(grpc(), path, foreign).await, Reason::ClusterMismatch, "cluster other")?;
            if !method.client_streaming() {
                let stalled = with("grpc-timeout", "20m", stream::pending());
                expect(call(grpc(), path, stalled).await, Reason::Timeout, "deadline")?;
            }
            if let refused @ Err(_) = call(grpc(), path, Request::new(bytes(0))).await {
                failure(refused).with_context(|| format!("{path}, empty"))?;
            }
            walked += 1;
        }
    }
    ensure!(walked >= 41, "{walked} calls");
    let compressed = kv(&cluster, 1).send_compressed(Gzip).put(put("k")).await?;
    ensure!(compressed.get_ref().code() == v1::Code::Success);
    cluster.finish()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn without_a_quorum_every_timeout_has_details_and_an_honest_outcome() -> Result<()> {
    let options = plain_client::steady_options().with("limits.inflight_bytes_max", 8 << 20);
    let mut cluster = Cluster::start("timeouts", "the test stops nodes", options).await?;
    let leader = cluster.leader(1).await?;
    let outsider = outsider(&cluster).await?;
    kv(&cluster, outsider).put(put("before")).await?;
    let followers: Vec<u64> = cluster.running().filter(|node| ![leader, outsider].contains(node)).collect();
    followers.iter().try_for_each(|node| cluster.node_mut(*node).pause())?;
    // A signal takes effect a little later.
    while kv(&cluster, leader).put(with("grpc-timeout", "250m", put("before"))).await.is_ok() {}
    for node in [leader, outsider] {
        let kv = &kv(&cluster, node);
        let get = v1::GetRequest { group_id: 1, ..Default::default() };
        failure(kv.clone().get(with("grpc-timeout", "250m", get)).await)?;
        // The deadlines cover the time between two ticks of a group.
        let write = async |ms| kv.clone().put(with("grpc-timeout", &format!("{ms}m"), put("k"))).await;
        // The nodes' own deadline is longer than this.
        let results = tokio::time::timeout(WAIT_TIMEOUT / 2, join_all((200..300).map(write))).await?;
        for result in results {
            let failure = failure(result)?;
            // A write that still waited behind others was dropped.
            let is_dropped = failure.message.contains("did not commit earlier writes");
            ensure!(
                failure.outcome_unknown == (failure.reason() == Reason::Timeout && !is_dropped),
                "{failure:?}"
            );
        }
    }

    // Seven of these writes fit into the budget of the node that forwards them.
    let kv = kv(&cluster, outsider);
    let large = v1::PutRequest { value: vec![b'v'; 1 << 20].into(), ..put("k") };
    let mut writes: FuturesUnordered<_> =
        (0..10).map(async |_| kv.clone().put(large.clone()).await).collect();
    for _ in 0..3 {
        let refused = failure(writes.next().await.context("a write")?)?;
        ensure!(refused.reason() == Reason::Overloaded && !refused.outcome_unknown, "{refused:?}");
        ensure!(refused.retry_after_ms > 0 && !refused.message.contains("forwarded"), "{refused:?}");
    }
    wait_until("the writes to reach the leader", WAIT_TIMEOUT, async || {
        let bytes = cluster.metric(leader, "dtkv_service_inflight_bytes").await?;
        Ok(if bytes > 7e6 { Ok(()) } else { Err(bytes) })
    })
    .await?;
    // The node must not retry the calls that the leader had when it died. A retry would end as a definite failure.
    cluster.node_mut(leader).kill()?;
    while let Some(written) = writes.next().await {
        let lost = failure(written)?;
        ensure!(lost.reason() == Reason::GroupNotReady && lost.outcome_unknown, "{lost:?}");
    }
    followers.iter().try_for_each(|node| cluster.node_mut(*node).kill())?;
    wait_until("a definite failure", WAIT_TIMEOUT, async || {
        let failure = failure(kv.clone().put(with("grpc-timeout", "500m", put("k"))).await)?;
        Ok(if failure.reason() == Reason::GroupNotReady && !failure.outcome_unknown {
            Ok(())
        } else {
            Err(failure)
        })
    })
    .await?;
    cluster.finish()
}
