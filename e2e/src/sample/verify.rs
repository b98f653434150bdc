//! Checks that the store has every acknowledged write.

use super::{directory, number, store};
use anyhow::{Context, Result};
use dtkv_client::{Client, Group, ListOptions};
use futures::TryStreamExt;
use serde::Serialize;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// Result of the check.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct Verdict {
    /// Number of acknowledged writes in all groups.
    pub acknowledged: u64,
    /// Numbers of the acknowledged writes that are missing, by group.
    pub missing: BTreeMap<u32, Vec<u64>>,
}

/// Looks up every acknowledged write of a run.
///
/// # Errors
/// When the store cannot be read.
pub async fn verify(
    client: &Client,
    keyspace: Option<&str>,
    run: &str,
    acknowledged: &BTreeMap<u32, u64>,
) -> Result<Verdict> {
    let mut verdict = Verdict { acknowledged: acknowledged.values().sum(), ..Verdict::default() };
    for (&group, &count) in acknowledged {
        let there =
            numbers(store(client, keyspace, group), run).await.with_context(|| format!("read g{group}"))?;
        let missing: Vec<u64> = (1..=count).filter(|number| !there.contains(number)).collect();
        if !missing.is_empty() {
            verdict.missing.insert(group, missing);
        }
    }
    Ok(verdict)
}

async fn numbers(group: Group, run: &str) -> Result<BTreeSet<u64>> {
    let group = group.with_timeout(Duration::from_secs(30));
    let options = ListOptions { keys_only: true, ..ListOptions::default() };
    let nodes = group.list_all(directory(run), options);
    Ok(nodes.try_filter_map(async |node| Ok(number(&node.key))).try_collect().await?)
}
