//! Gives restored groups their voters.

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
    /// Number of voters that were asked for, or that it had in the backup.
    pub wanted: usize,
}

/// What the groups have once they have grown.
pub(super) fn count(tasks: &[Task<'_>]) -> Vec<Voters> {
    let mut counts = BTreeMap::<_, usize>::new();
    for task in tasks {
        *counts.entry((task.voters + task.nodes.len(), task.wanted)).or_default() += 1;
    }
    counts.into_iter().map(|((voters, wanted), groups)| Voters { groups, voters, wanted }).collect()
}

pub(super) async fn grow(admin: &Admin, task: &Task<'_>, progress: &Progress) -> Result<()> {
    let new = task.nodes.iter().skip(usize::from(!task.exists)).filter_map(|node| node.address.clone());
    let new: Vec<NodeAddress> = new.collect();
    if !new.is_empty() {
        progress.note_change();
        admin
            .add_voters(task.id, &new)
            .await
            .map_err(|error| error.context(format!("g{} lacks voters", task.id)))?;
    }
    progress.add_group();
    Ok(())
}
