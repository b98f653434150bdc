//! Grows restored groups from their seed replica to their full number of voters.

use super::Task;
use crate::{Progress, Result};
use dtkv_client::admin::Admin;
use dtkv_client::v1::NodeAddress;
use std::collections::BTreeMap;

/// Groups and shards with the same number of voters.
#[derive(Clone, Copy, Debug, PartialEq, Eq, serde::Serialize)]
pub struct Voters {
    /// Number of these groups and shards.
    pub groups: usize,
    /// Number of voters that each has.
    pub voters: usize,
    /// The number of voters that was requested, or that each had in the backup.
    pub wanted: usize,
}

/// Adds up the groups that have the same numbers.
pub(super) fn sum(all: &[Voters]) -> Vec<Voters> {
    let mut counts = BTreeMap::<_, usize>::new();
    for Voters { groups, voters, wanted } in all {
        *counts.entry((*voters, *wanted)).or_default() += groups;
    }
    counts.into_iter().map(|((voters, wanted), groups)| Voters { groups, voters, wanted }).collect()
}

/// Adds the planned voters, and returns how many the group has then. A rebalance may have added others since the plan.
pub(super) async fn grow(admin: &Admin, task: &Task<'_>, progress: &Progress) -> Result<Voters> {
    let mut voters = admin.group_status(task.id, true).await?.voters;
    let planned = task.nodes.iter().filter(|node| !voters.contains(&node.node_id));
    let new: Vec<NodeAddress> = planned.filter_map(|node| node.address.clone()).collect();
    if !new.is_empty() && voters.len() < task.wanted {
        progress.record_change();
        let added = admin.add_voters_up_to(task.id, &new, task.wanted).await;
        added.map_err(|error| error.context(format!("g{} lacks voters", task.id)))?;
        voters = admin.group_status(task.id, true).await?.voters;
    }
    progress.add_group();
    Ok(Voters { groups: 1, voters: voters.len(), wanted: task.wanted })
}
