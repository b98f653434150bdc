//! An idle, aged cluster grows to six nodes, restarts, and shrinks to three again.

use super::scale;
use anyhow::{Context, Result, ensure};
use dtkv_e2e::checker::wait::poll_slowly;
use dtkv_e2e::kubernetes::Namespace;
use dtkv_e2e::kubernetes::managed::{LONG, Managed, has_condition, is_converged};
use serde_json::Value;
use std::collections::BTreeSet;

/// Each of three moves may take a group two elections; the rest is for a busy machine.
const ELECTIONS_MAX: u64 = 12;

async fn dtkv(managed: &Managed, line: &str) -> Result<String> {
    let first = *managed.ids().await?.first().context("a node")?;
    let words: Vec<&str> = ["dtkv"].into_iter().chain(line.split(' ')).collect();
    managed.namespace.exec(&managed.pod(first), &words).await
}

async fn groups(managed: &Managed) -> Result<Vec<Value>> {
    Ok(serde_json::from_str(&dtkv(managed, "groups -o json").await?)?)
}

async fn write_long_logs(managed: &Managed) -> Result<()> {
    let ask = async || {
        dtkv(managed, "bench put -s 512 -k 100 --groups all -p 16 --frame-ops 1 -w 0s -d 5s").await?;
        let is_long = |group: &Value| group["commit_index"].as_u64() > Some(1_100);
        Ok(groups(managed).await?.iter().all(is_long).then_some(()))
    };
    poll_slowly("every group has a long log", LONG, ask).await
}

#[tokio::test]
async fn an_idle_cluster_grows_to_six_nodes_restarts_and_shrinks_without_many_elections() -> Result<()> {
    let managed = Managed::install(Namespace::create("six").await?, "store", &[]).await?;
    managed.create(managed.spec(3, 8)).await?;
    managed.wait_converged().await?;
    write_long_logs(&managed).await?;
    managed.add_aged_keyspace().await?;

    scale(&managed, 6).await?;
    managed.wait(LONG, |object| is_converged(object) && has_condition(object, "Balanced", "True")).await?;
    let ask = async || {
        let nodes = managed.nodes().await?;
        Ok(nodes
            .iter()
            .all(|node| node.status.as_ref().and_then(|it| it.hosted_voters) >= Some(4))
            .then_some(()))
    };
    poll_slowly("every node has its share of 33 replicas", LONG, ask).await?;

    managed.edit(|spec| drop(spec.settings.insert("raft.log_bytes_max".into(), "32MiB".into()))).await?;
    managed.wait_converged().await?;

    let before = groups(&managed).await?;
    let voters = before[0]["voters"].as_array().context("voters")?;
    let leaving: BTreeSet<u64> = voters.iter().filter_map(Value::as_u64).collect();
    for id in &leaving {
        let first = format!("{}=true", dtkv_crds::names::ANNOTATION_REMOVE_FIRST);
        managed.namespace.kubectl(&["annotate", "dtkvn", &managed.pod(*id), &first]).await?;
    }
    scale(&managed, 3).await?;
    managed.wait_converged().await?;
    ensure!(
        managed.ids().await?.iter().all(|id| !leaving.contains(id)),
        "other nodes than {leaving:?} have left"
    );
    for (before, after) in before.iter().zip(groups(&managed).await?) {
        let term = |group: &Value| group["term"].as_u64().context("a term");
        ensure!(term(&after)? <= term(before)? + ELECTIONS_MAX, "{before} became {after}");
    }
    managed.verify_aged_keys().await?;
    managed.namespace.finish().await
}
