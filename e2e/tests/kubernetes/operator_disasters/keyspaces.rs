//! Two teams share a cluster, each with the manifest of the examples, while it is scaled, deleted and restored.

mod long {
    mod isolation;
}

use super::VALUES;
use super::manual::Manual;
use crate::kubernetes::operator_security::{dtkv, refused};
use anyhow::{Context, Result, ensure};
use dtkv_crds::{
    Access, AccessMode, DtKvBackupSchedule, DtKvClusterSpec, DtKvKeyspace, RestoreTestResult, Tls, TlsMode,
    names,
};
use dtkv_e2e::checker::promise;
use dtkv_e2e::checker::wait::poll_slowly;
use dtkv_e2e::image::Kind;
use dtkv_e2e::kubernetes::managed::{LONG, Managed, WRITER, workspace};
use dtkv_e2e::kubernetes::{Bucket, Kubernetes, Namespace};
use k8s_openapi::api::core::v1::{Pod, ServiceAccount};
use serde_json::{Value, json};
use std::collections::BTreeMap;

/// Replaces the single write of the example by a service that keeps writing.
const SERVICE: (&str, &str) =
    ("[dtkv, put, -p, cart.alice.book, Emma]", "[dtkv-sample, write, --name, writer]");

struct Teams {
    store: Managed,
    shop: Managed,
    bank: Managed,
}

fn keyspace(team: &Managed) -> String {
    names::keyspace(team.namespace.name(), "carts")
}

/// Waits until a condition of the team's object has this reason.
async fn wait_reason(team: &Managed, reason: &str) -> Result<DtKvKeyspace> {
    let has_it =
        |it: &DtKvKeyspace| it.status.iter().flat_map(|it| &it.conditions).any(|it| it.reason == reason);
    team.namespace.wait_for("carts", LONG, has_it).await.context(reason.to_owned())
}

async fn edit(team: &Managed, spec: Value, reason: &str) -> Result<DtKvKeyspace> {
    let change = json!({"spec": spec}).to_string();
    team.namespace.kubectl(&["patch", "dtkvk", "carts", "--type=merge", "-p", &change]).await?;
    wait_reason(team, reason).await
}

impl Teams {
    async fn create(name: &str, nodes: u32) -> Result<Teams> {
        let values = ["--set", VALUES, "--set", "rbac.keyspaceNamespaces={*}"];
        let store = Managed::install(Namespace::create(name).await?, "orders", &values).await?;
        let team =
            async |name| Managed::without_operator(store.namespace.neighbour(name).await?, "orders").await;
        let teams = Teams { shop: team("shop").await?, bank: team("bank").await?, store };
        teams.store.create(DtKvClusterSpec { nodes, ..teams.spec()? }).await?;
        teams.store.wait_converged().await?;
        Ok(teams)
    }

    async fn finish(self) -> Result<()> {
        for part in [self.shop, self.bank, self.store] {
            part.namespace.finish().await?;
        }
        Ok(())
    }

    fn spec(&self) -> Result<DtKvClusterSpec> {
        let mut spec = self.store.spec(3, 1);
        spec.tls = Some(Tls::new(TlsMode::Required));
        spec.access = Some(Access::new(AccessMode::Enforce));
        spec.rebalance.max_concurrent_moves = 16;
        spec.rebalance.max_concurrent_moves_per_node = 8;
        let allowance = |team: &Managed| json!({"namespace": team.namespace.name(), "quota": "1Gi"});
        spec.keyspaces = serde_json::from_value(json!([allowance(&self.shop), allowance(&self.bank)]))?;
        Ok(spec)
    }

    /// Applies the example with these changes, as a user who has only the role `edit` in the team's namespace.
    async fn apply(&self, team: &Managed, changes: &[(&str, &str)]) -> Result<()> {
        let namespace = &team.namespace;
        let store = self.store.namespace.name();
        let image = namespace.cluster().image(Kind::Sample).await?;
        let example = std::fs::read_to_string(workspace("crds/examples/keyspace.yaml"))?
            .replace("namespace: dtkv", &format!("namespace: {store}"))
            .replace("orders.dtkv.dtkv", &names::audience("orders", store))
            .replace(concat!("localhost/dtkv/node:", env!("CARGO_PKG_VERSION")), &image);
        let manifest = changes.iter().fold(example, |text, (old, new)| text.replace(old, new));
        namespace.kubectl(&["create", "rolebinding", "team", "--clusterrole=edit", "--user=team"]).await?;
        let apply = async || {
            namespace.run("kubectl", &["apply", "--as=team", "-f", "-"], &manifest).await?.success().map(Some)
        };
        poll_slowly("the role is in force", LONG, apply).await.map(drop)
    }

    async fn data_outlives_its_namespace(&self) -> Result<()> {
        let namespace = &self.bank.namespace;
        let has_written = |pod: &Pod| json!(pod.status)["phase"] == "Succeeded";
        namespace.wait_for(WRITER, LONG, has_written).await?;
        namespace.kubectl(&["delete", "namespace", namespace.name()]).await?;
        let rules =
            async || self.store.namespace.kubectl(&["get", "configmap", "orders-access", "-o=yaml"]).await;
        poll_slowly("its rights are withdrawn", LONG, async || {
            Ok(!rules().await?.contains(namespace.name()))
        })
        .await?;
        namespace.kubectl(&["create", "namespace", namespace.name()]).await?;
        namespace.wait_for::<ServiceAccount>("default", LONG, |_| true).await?;
        self.apply(&self.bank, &[SERVICE]).await?;
        self.bank.more_writes(5).await?;
        edit(&self.bank, json!({"shards": 2}), "Serving").await?;
        let has_split = |it: &DtKvKeyspace| it.status.as_ref().is_some_and(|status| status.shards == Some(2));
        namespace.wait_for("carts", LONG, has_split).await?;
        self.bank.more_writes(15).await?;
        self.each_reads_only_its_own().await
    }

    async fn each_reads_only_its_own(&self) -> Result<()> {
        let book = dtkv(&self.bank, WRITER, "get cart.alice.book").await?;
        promise!(book.trim() == "Emma", "{book}");
        for (team, other) in [(&self.shop, &self.bank), (&self.bank, &self.shop)] {
            refused(
                dtkv(team, WRITER, &format!("-K {} ls", keyspace(other))).await,
                &format!("sa:{}/default", team.namespace.name()),
            )?;
        }
        Ok(())
    }

    async fn shards_are_even(&self) -> Result<()> {
        let shown =
            dtkv(&self.store, "orders-1", &format!("keyspace show {} -o json", keyspace(&self.shop))).await?;
        let mut nodes = BTreeMap::<String, (u64, u32)>::new();
        for shard in serde_json::from_str::<Value>(&shown)?["groups"].as_array().context("shards")? {
            for voter in shard["voters"].as_array().context("voters")? {
                let (bytes, leaders) = nodes.entry(voter.to_string()).or_default();
                *bytes += shard["used_bytes"].as_u64().context("a size")?;
                *leaders += u32::from(shard["leader"] == *voter);
            }
        }
        let mean = nodes.values().map(|(bytes, _)| bytes).sum::<u64>() / 6;
        let is_even =
            |(bytes, leaders): &(u64, u32)| bytes.abs_diff(mean) < mean / 5 && (2..=3).contains(leaders);
        ensure!(nodes.len() == 6 && nodes.values().all(is_even), "{nodes:?}");
        println!("bytes and leaders of the nodes: {nodes:?}");
        Ok(())
    }

    async fn everything_is_lost_and_restored(&self, manual: &Manual<'_>) -> Result<()> {
        let acknowledged = self.shop.namespace.pod_log(WRITER, false).await?;
        let of_bank = self.bank.namespace.pod_log(WRITER, false).await?;
        manual.run(&manual.steps::<1>("Back up every night")?[0]).await?;
        let result = |it: &DtKvBackupSchedule| it.status.as_ref()?.last_restore_test;
        let schedule = self.store.namespace.wait_for("nightly", LONG, |it| result(it).is_some()).await?;
        ensure!(result(&schedule) == Some(RestoreTestResult::Passed), "{:?}", schedule.status);
        self.shop.verify().await?;
        manual.run("kubectl delete dtkvbs,dtkvb,dtkv,pvc --all --wait=false").await?;
        manual
            .run("kubectl delete pods -l dtkv.dev/cluster=orders --grace-period=1 --ignore-not-found")
            .await?;
        let [look, ..] = manual.steps::<4>("Recover after losing everything")?;
        poll_slowly("nothing is left", LONG, async || Ok(manual.run(&look).await?.is_empty())).await?;
        wait_reason(&self.shop, "NoCluster").await?;

        let mut spec = self.spec()?;
        let source = &mut spec.bootstrap.get_or_insert_default().backup;
        source.from = schedule.spec.to;
        source.id = "latest".to_owned();
        self.store.create(spec).await?;
        for team in [&self.shop, &self.bank] {
            wait_reason(team, "Serving").await?;
            // An annotation makes the kubelet give the pod the new CA now, not within a minute.
            team.namespace.kubectl(&["annotate", "pod", WRITER, "refresh=1"]).await?;
            team.more_writes(5).await?;
        }
        self.store.wait_converged().await?;
        self.each_reads_only_its_own().await?;
        self.bank.verify_log(WRITER, &of_bank).await?;
        self.history_is_restored_and_turned_off().await?;
        self.rate_limits_follow_the_object().await?;
        self.one_is_limited_and_destroyed().await?;
        self.shop.more_writes(5).await?;
        self.shop.verify_log(WRITER, &acknowledged).await
    }

    async fn history_is_restored_and_turned_off(&self) -> Result<()> {
        let changes = async || dtkv(&self.bank, WRITER, "history cart.alice.book").await;
        promise!(changes().await?.contains("Emma"), "the first write is not in the history");
        let age = |it: &DtKvKeyspace| Some(it.status.as_ref()?.history.as_ref()?.age.clone());
        self.bank.namespace.wait_for("carts", LONG, |it| age(it).as_deref() == Some("7d")).await?;
        edit(&self.bank, json!({"history": null}), "Serving").await?;
        promise!(changes().await?.contains("Emma"), "an object without the field has erased the history");
        edit(&self.bank, json!({"history": {"age": "off"}}), "Serving").await?;
        self.bank.namespace.wait_for("carts", LONG, |it| age(it).is_none()).await?;
        poll_slowly("the history is off", LONG, async || refused(changes().await, "history").map(Some)).await
    }

    async fn rate_limits_follow_the_object(&self) -> Result<()> {
        for limits in [json!({"operationsPerSecond": 5_000, "bytesPerSecond": "10Mi"}), Value::Null] {
            edit(&self.bank, json!({"rateLimits": limits}), "Serving").await?;
            let are_shown = |it: &DtKvKeyspace| json!(it.status)["rateLimits"] == limits;
            self.bank.namespace.wait_for("carts", LONG, are_shown).await?;
        }
        Ok(())
    }

    async fn one_is_limited_and_destroyed(&self) -> Result<()> {
        edit(&self.bank, json!({"quota": "2Gi"}), "AllowanceExceeded").await?;
        let status =
            edit(&self.bank, json!({"quota": "1Ki"}), "QuotaExceeded").await?.status.unwrap_or_default();
        ensure!((status.shards, status.enforced) == (Some(2), Some(true)), "{status:?}");
        let put = async || {
            let line = format!("put cart.alice.pen{} 1", rand::random::<u32>());
            refused(dtkv(&self.bank, WRITER, &line).await, "quota").map(Some)
        };
        poll_slowly("growth is refused", LONG, put).await?;
        println!("{}", self.bank.namespace.kubectl(&["get", "dtkvk", "-o=wide"]).await?);
        edit(&self.bank, json!({"destroy": "carts"}), "Destroyed").await?;
        // A node lists its copy of the catalog, which follows within a second.
        poll_slowly("only the other keyspace is left", LONG, async || {
            let left = dtkv(&self.store, "orders-1", "keyspace ls").await?;
            Ok(left.contains(&keyspace(&self.shop)) && !left.contains(&keyspace(&self.bank)))
        })
        .await
    }
}

#[tokio::test]
async fn teams_get_keyspaces_with_one_manifest_and_keep_their_data() -> Result<()> {
    if Kubernetes::skips("it runs an S3 server").await? {
        return Ok(());
    }
    let teams = Teams::create("keyspaces", 3).await?;
    let Teams { store, shop, bank } = &teams;
    // Each key of the service is a partition.
    teams.apply(shop, &[SERVICE, ("Depth: 2", "Depth: 3"), ("maxShards: 64", "shards: 16")]).await?;
    teams.apply(bank, &[]).await?;
    shop.more_writes(5).await?;

    let scale = shop.under_writer("scale to six nodes", async || {
        store.edit(|spec| spec.nodes = 6).await?;
        store.wait_converged().await?;
        poll_slowly("even shards", LONG, async || teams.shards_are_even().await.map(Some)).await
    });
    tokio::try_join!(Box::pin(scale), Box::pin(teams.data_outlives_its_namespace()))?;
    let bucket = Bucket::start(store.namespace.cluster())?;
    let manual = Manual::open(&store.namespace, Some(&bucket))?;
    Box::pin(teams.everything_is_lost_and_restored(&manual)).await?;
    teams.finish().await
}
