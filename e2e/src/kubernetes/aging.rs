//! Ages a managed cluster, so that it looks as if it had been in use. A fresh cluster hides faults: its logs are so
//! short that even an empty replica hardly lags, and none of its groups is parked.

use super::managed::{LONG, Managed};
use crate::checker::wait::poll_slowly;
use anyhow::{Context, Result, ensure};
use dtkv_crds::{DtKvKeyspace, condition, names};
use serde_json::{Value, json};

/// Name of the keyspace's object.
const OBJECT: &str = "past";
const SHARDS: u32 = 2;
const KEYS: u64 = 1_000;
/// A replica counts as behind if it lacks more entries than this.
const LONG_LOG: u64 = 1_000;

impl Managed {
    /// The groups that [`Managed::add_aged_keyspace`] adds: the shards and the catalog.
    pub const AGED_GROUPS: u32 = SHARDS + 1;

    /// Adds a keyspace with data, and waits until its shards are parked. Shards begin at a high index, so they have long
    /// logs at once.
    ///
    /// # Errors
    /// When that takes too long.
    pub async fn add_aged_keyspace(&self) -> Result<()> {
        let allowances: Vec<_> =
            serde_json::from_value(json!([{"namespace": self.namespace.name(), "quota": "1Gi"}]))?;
        self.edit(|spec| spec.keyspaces.clone_from(&allowances)).await?;
        let object = json!({
            "apiVersion": "dtkv.dev/v1alpha1",
            "kind": "DtKvKeyspace",
            "metadata": {"name": OBJECT},
            "spec": {"clusterRef": {"name": self.name()}, "partitionDepth": 1, "shards": SHARDS, "quota": "1Gi"},
        });
        self.namespace.apply(&object.to_string()).await?;
        let is_ready = |object: &DtKvKeyspace| {
            object
                .status
                .as_ref()
                .is_some_and(|status| condition::is_true(&status.conditions, condition::READY))
        };
        self.namespace.wait_for(OBJECT, LONG, is_ready).await?;
        let pod = self.any_pod().await?;
        let keyspace = names::keyspace(self.namespace.name(), OBJECT);
        let puts: String = (0..KEYS).map(|key| format!("put key{key} {key:0>1000}\n")).collect();
        let batch = ["exec", "-i", &pod, "--", "dtkv", "-K", &keyspace, "batch", "--quiet"];
        self.namespace.run("kubectl", &batch, &puts).await?.success()?;
        let is_parked = |shard: &Value| {
            let mut replicas = shard["replicas"].as_array().into_iter().flatten();
            shard["commit_index"].as_u64() > Some(LONG_LOG)
                && replicas.all(|replica| replica["parked"] == true)
        };
        let ask = async || {
            let shown = self.aged_keyspace().await?;
            Ok(shown["groups"].as_array().context("shards")?.iter().all(is_parked).then_some(()))
        };
        poll_slowly("the shards have long logs and are parked", LONG, ask).await?;
        self.wait_converged().await.map(drop)
    }

    /// Checks that the keys of [`Managed::add_aged_keyspace`] are still there.
    ///
    /// # Errors
    /// When some are missing.
    pub async fn verify_aged_keys(&self) -> Result<()> {
        let shown = self.aged_keyspace().await?;
        ensure!(shown["keys"].as_u64() >= Some(KEYS), "keys are missing: {shown}");
        Ok(())
    }

    async fn aged_keyspace(&self) -> Result<Value> {
        let keyspace = names::keyspace(self.namespace.name(), OBJECT);
        let show = ["dtkv", "keyspace", "show", &keyspace, "-o", "json"];
        Ok(serde_json::from_str(&self.namespace.exec(&self.any_pod().await?, &show).await?)?)
    }

    async fn any_pod(&self) -> Result<String> {
        Ok(self.pod(*self.ids().await?.first().context("a node")?))
    }
}
