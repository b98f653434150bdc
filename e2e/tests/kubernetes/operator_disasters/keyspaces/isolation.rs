//! One team floods the cluster and then loses its shards, while the pod of another one keeps writing.

use super::{SERVICE, Teams, keyspace};
use crate::kubernetes::operator_security::dtkv;
use anyhow::{Context, Result, ensure};
use dtkv_e2e::checker::promise;
use dtkv_e2e::checker::wait::poll_slowly;
use dtkv_e2e::kubernetes::managed::{LONG, WRITER, is_another_ready};
use serde_json::Value;
use std::time::{Duration, Instant};

/// Those that fill the quota come last.
const FLOODS: [&str; 8] =
    ["large-puts", "large-gets", "listings", "watches", "connections", "answers", "locks", "keys"];
/// By then, the probes would have taken a pod out of the Service.
const PROBED_WITHIN: Duration = Duration::from_secs(8);

impl Teams {
    /// Unlike the writer, which keeps its connections, this goes through the Service.
    async fn shop_connects(&self) -> Result<()> {
        dtkv(&self.shop, WRITER, "put -p cart.bob.pen 1").await.map(drop)
    }

    async fn shards_of_bank(&self) -> Result<Vec<Value>> {
        let line = format!("keyspace show {} -o json", keyspace(&self.bank));
        let shown: Value = serde_json::from_str(&dtkv(&self.store, "orders-1", &line).await?)?;
        shown["groups"].as_array().cloned().context("no shards")
    }

    /// Leaves a shard without a quorum on each of the two nodes that stay.
    async fn stop_shards_of_bank(&self) -> Result<()> {
        self.store.edit(|spec| spec.paused = true).await?;
        self.store
            .wait(LONG, |it| {
                it.status.as_ref().and_then(|it| it.observed_generation) == it.metadata.generation
            })
            .await?;
        for (node, shard) in (1..).zip(self.shards_of_bank().await?) {
            let line = format!("group change {} --voters {node},3", shard["group_id"]);
            poll_slowly("two voters", LONG, async || dtkv(&self.store, "orders-1", &line).await.map(Some))
                .await?;
        }
        self.store.namespace.kubectl(&["delete", "pod", "orders-3"]).await?;
        let is_stopped =
            async || Ok(self.shards_of_bank().await?.iter().all(|shard| shard["leader"].is_null()));
        poll_slowly("no shard has a leader", LONG, is_stopped).await
    }
}

#[tokio::test]
async fn a_team_has_no_failed_call_while_another_floods_and_loses_its_shards() -> Result<()> {
    let teams = Teams::create("isolation").await?;
    let Teams { store, shop, bank } = &teams;
    teams.apply(shop, &[SERVICE]).await?;
    teams.apply(bank, &[SERVICE, ("quota: 1Gi", "quota: 4Mi")]).await?;
    tokio::try_join!(shop.more_writes(5), bank.more_writes(5))?;
    store.wait_settled().await?;
    // It has started before its rights were in force.
    let failures = shop.record().await?.failures;

    for flood in FLOODS {
        let line = format!("bench flood {flood} --callers 50 -d 2s");
        let (counts, ()) = tokio::try_join!(dtkv(bank, WRITER, &line), teams.shop_connects())?;
        println!("{flood}: {}", counts.trim());
    }

    teams.stop_shards_of_bank().await?;
    let stopped = Instant::now();
    while stopped.elapsed() < PROBED_WITHIN {
        teams.shop_connects().await?;
        shop.more_writes(5).await?;
    }
    promise!(store.pods().await?.iter().all(|pod| is_another_ready(pod, "")), "a pod has left the Service");
    promise!(!store.evict(1).await?, "the budget has allowed a second pod to go");
    ensure!(shop.record().await?.failures == failures, "{}", shop.namespace.pod_log(WRITER, false).await?);

    store.edit(|spec| spec.paused = false).await?;
    store.wait_settled().await?;
    tokio::try_join!(shop.verify(), bank.verify())?;
    teams.finish().await
}
