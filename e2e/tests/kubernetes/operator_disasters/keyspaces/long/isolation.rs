//! One team floods the cluster and then loses a shard, while the pod of another one keeps writing.

use crate::kubernetes::operator_disasters::keyspaces::{SERVICE, Teams, keyspace};
use crate::kubernetes::operator_security::dtkv;
use anyhow::{Context, Result, bail, ensure};
use dtkv_e2e::checker::promise;
use dtkv_e2e::checker::wait::poll_slowly;
use dtkv_e2e::kubernetes::managed::{LONG, Managed, WRITER, is_another_ready};
use serde_json::Value;
use std::time::{Duration, Instant};

/// The kinds of floods. Those that fill the quota come last.
const FLOODS: [&str; 8] =
    ["large-puts", "large-gets", "listings", "watches", "connections", "answers", "locks", "keys"];
/// By then, the probes would have taken a pod out of the Service.
const PROBED_WITHIN: Duration = Duration::from_secs(8);

impl Teams {
    /// Unlike the writer, which keeps its connections, this goes through the Service.
    async fn shop_connects(&self) -> Result<()> {
        dtkv(&self.shop, WRITER, "put -p cart.bob.pen 1").await.map(drop)
    }

    async fn shards_of(&self, team: &Managed, via: u64) -> Result<Vec<Value>> {
        let line = format!("keyspace show {} -o json", keyspace(team));
        let shown: Value = serde_json::from_str(&dtkv(&self.store, &self.store.pod(via), &line).await?)?;
        shown["groups"].as_array().cloned().context("no shards")
    }

    /// Removes the pods of two voters of a shard of the bank, of which the shop needs only one. Returns the third
    /// voter.
    async fn stop_a_shard_of_bank(&self) -> Result<u64> {
        self.store.edit(|spec| spec.paused = true).await?;
        self.store
            .wait(LONG, |it| {
                it.status.as_ref().and_then(|it| it.observed_generation) == it.metadata.generation
            })
            .await?;
        let of_shop = voters(&self.shards_of(&self.shop, 1).await?[0]);
        let shards = self.shards_of(&self.bank, 1).await?;
        let shard =
            shards.iter().position(|shard| voters(shard) != of_shop).context("all on the same nodes")?;
        let mut nodes = voters(&shards[shard]);
        nodes.sort_by_key(|node| of_shop.contains(node));
        let [first, second, third] = nodes[..] else { bail!("the voters are {nodes:?}") };
        self.store
            .namespace
            .kubectl(&["delete", "pod", &self.store.pod(first), &self.store.pod(second)])
            .await?;
        // The shard may still have a leader, because one that reaches no other voter has no reason to resign.
        let is_stopped = async || Ok(self.shards_of(&self.bank, third).await?[shard]["has_quorum"] == false);
        poll_slowly("the shard has no quorum", LONG, is_stopped).await?;
        Ok(third)
    }
}

fn voters(shard: &Value) -> Vec<u64> {
    shard["voters"].as_array().into_iter().flatten().filter_map(Value::as_u64).collect()
}

#[tokio::test]
async fn a_team_has_no_failed_call_while_another_floods_and_loses_a_shard() -> Result<()> {
    let teams = Teams::create("isolation", 4).await?;
    let Teams { store, shop, bank } = &teams;
    teams.apply(shop, &[SERVICE]).await?;
    teams.apply(bank, &[SERVICE, ("maxShards: 64", "shards: 4"), ("quota: 1Gi", "quota: 4Mi")]).await?;
    tokio::try_join!(shop.more_writes(5), bank.more_writes(5))?;
    store.wait_converged().await?;
    // The writer started before its rights were in force, so it may have failed already.
    let failures = shop.record().await?.failures;

    for flood in FLOODS {
        let line = format!("bench flood {flood} --callers 50 -d 2s");
        let (counts, ()) = tokio::try_join!(dtkv(bank, WRITER, &line), teams.shop_connects())?;
        println!("{flood}: {}", counts.trim());
    }

    let survivor = teams.stop_a_shard_of_bank().await?;
    let stopped = Instant::now();
    while stopped.elapsed() < PROBED_WITHIN {
        teams.shop_connects().await?;
        shop.more_writes(5).await?;
    }
    promise!(store.pods().await?.iter().all(|pod| is_another_ready(pod, "")), "a pod has left the Service");
    promise!(!store.evict(survivor).await?, "the budget has allowed a third pod to go");
    ensure!(shop.record().await?.failures == failures, "{}", shop.namespace.pod_log(WRITER, false).await?);

    store.edit(|spec| spec.paused = false).await?;
    store.wait_converged().await?;
    tokio::try_join!(shop.verify(), bank.verify())?;
    teams.finish().await
}
