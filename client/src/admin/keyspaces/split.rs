//! Requests shard splits. The planner chooses the nodes, one write to the catalog names them, and the nodes do the
//! rest.

use super::{Catalog, Retries, check_ready, not_yet, refused};
use crate::admin::planner_input::{absent_members, is_healthy, leader_of, placement_input_of};
use crate::admin::{Admin, POLL_INTERVAL};
use crate::error::Error;
use crate::keyspace::{check_name, check_shape};
use crate::v1::Keyspace;
use crate::v1::failure::Reason;
use dtkv_planner::growth::{GrowthInput, NodeUsage, SplitRule, Verdict};
use tokio::time::Instant;

impl Admin {
    /// Splits shards, one at a time and while they serve, until the keyspace has `shards` of them. The duration depends
    /// on their size. Calls `progress` with the entry after each split.
    ///
    /// # Errors
    /// `InvalidArgument` for a number that the keyspace cannot have. `Precondition` if it has more shards, a new one fits
    /// nowhere, a split was undone, or an operator manages the cluster.
    pub async fn keyspace_set_shards(
        &self,
        name: &str,
        shards: u32,
        mut progress: impl FnMut(&Keyspace) + Send,
    ) -> Result<Keyspace, Error> {
        check_name(name).map_err(Error::invalid)?;
        let mut retries = Retries::new(self, format!("keyspace {name} does not have {shards} shards yet"));
        let mut awaited = None;
        loop {
            match Box::pin(self.advance_to(name, shards, &mut retries, &mut awaited, &mut progress)).await {
                Ok(Some(entry)) => return Ok(entry),
                Ok(None) => {
                    retries.deadline = Instant::now() + self.change_timeout;
                    tokio::time::sleep(POLL_INTERVAL).await;
                }
                // No split is in progress, so the refusal is definite.
                Err(error) if awaited.is_none() && error.reason() == Reason::Precondition => {
                    return Err(error);
                }
                Err(error) => retries.back_off(error).await?,
            }
        }
    }

    /// Takes one step towards `shards` shards, and returns the entry once the keyspace has them. `awaited` is the shard
    /// that a split is creating.
    async fn advance_to(
        &self,
        name: &str,
        shards: u32,
        retries: &mut Retries,
        awaited: &mut Option<u32>,
        progress: &mut impl FnMut(&Keyspace),
    ) -> Result<Option<Keyspace>, Error> {
        let catalog = Catalog::open(self).await?;
        let entry = retries.living_entry(&catalog, name)?;
        check_growth(entry, shards)?;
        if entry.shards > shards && !retries.has_written {
            return Err(refused(format!(
                "keyspace {name} has {} shards, and shards never merge",
                entry.shards
            )));
        }
        if let Some(split) = entry.split() {
            *awaited = Some(split.shard);
            retries.has_written = true;
            return catalog.check_split_continues(entry, split.shard).map(|()| None);
        }
        match (awaited.take(), entry.growth.as_ref().map(|growth| &growth.failure)) {
            (Some(shard), _) if shard < entry.shards => progress(entry),
            (Some(shard), Some(failure)) if !failure.is_empty() => {
                return Err(refused(format!(
                    "the split of {name} from {shard} to {} shards was undone: {failure}",
                    shard + 1
                )));
            }
            _ => {}
        }
        if entry.shards >= shards {
            catalog.publish().await;
            return Ok(Some(entry.clone()));
        }
        let mut planner_input = catalog.planner_input(|other| other.number == entry.number);
        if let Some(parent) = entry.parent_of(entry.shards).map(|parent| entry.group_id(parent.number))
            && planner_input.shards.contains_key(&parent)
        {
            // Only a confirmed status has the sample of the half that moves.
            let status = self.group_status(parent, true).await?;
            planner_input.shards.insert(parent, (&status).into());
        }
        match planner_input.plan_split(entry, format!("{shards} shards were asked for")) {
            Verdict::NoHeadroom(why) | Verdict::Refuse(why) => {
                Err(refused(format!("keyspace {name} stays at {}: {why}", entry.shards)))
            }
            Verdict::Wait(why) => Err(not_yet(&why)),
            verdict => {
                retries
                    .swap(&catalog, Some(entry), Some(verdict.applied_to(entry).as_ref().unwrap_or(entry)))
                    .await?;
                *awaited = Some(entry.shards);
                catalog.publish().await;
                Ok(None)
            }
        }
    }

    /// Lets the shards of a keyspace split automatically up to this number; 0 turns that off. It needs a running `dtkv
    /// cluster rebalance --follow`.
    ///
    /// # Errors
    /// `InvalidArgument` for a number that the keyspace cannot have. `Precondition` if a node is of an earlier release, or
    /// an operator manages the cluster.
    pub async fn keyspace_set_max_shards(&self, name: &str, max_shards: u32) -> Result<Keyspace, Error> {
        let change = |catalog: &Catalog, before: &Keyspace| {
            check_growth(before, max_shards.max(1))?;
            let after = Keyspace { max_shards, ..before.clone() };
            catalog.check_max_shards(&after).map(|()| after)
        };
        self.change_keyspace(name, "maximum", change).await
    }

    /// Begins a split if a keyspace needs one, and records in the other entries why they get none. Returns all entries.
    ///
    /// # Errors
    /// When the catalog cannot be read or written.
    #[doc(hidden)]
    pub async fn split_where_needed(&self, rule: SplitRule) -> Result<Vec<Keyspace>, Error> {
        let catalog = Catalog::open(self).await?;
        let mut planner_input = GrowthInput { rule, ..catalog.planner_input(|entry| entry.max_shards > 0) };
        for (at, entry) in catalog.listed.keyspaces.iter().enumerate() {
            // Only a confirmed status has the samples of the halves, and names partitions.
            let mut ids = planner_input.shards_to_confirm(entry, 0);
            ids.retain(|id| planner_input.shards.contains_key(id));
            for id in ids {
                match self.group_status(id, true).await {
                    Ok(status) => planner_input.shards.insert(id, (&status).into()),
                    Err(_) => planner_input.shards.remove(&id),
                };
            }
            if let Some(changed) = planner_input.evaluate(entry, 0).applied_to(entry) {
                catalog.swap(Some(entry), Some(&changed)).await?;
                planner_input.entries[at] = changed;
            }
        }
        Ok(planner_input.entries)
    }
}

fn check_growth(entry: &Keyspace, shards: u32) -> Result<(), Error> {
    if entry.partition_depth == 0 && shards > 1 {
        return Err(Error::invalid(format!(
            "keyspace {} has partition depth 0, so all its keys stay on one shard; create another one with a depth, and \
             copy the keys with dtkv backup put-back --from-keyspace",
            entry.name
        )));
    }
    check_shape(entry.partition_depth, shards).map_err(Error::invalid)?;
    check_ready(entry)
}

impl Catalog {
    fn planner_input(&self, may_split: impl Fn(&Keyspace) -> bool) -> GrowthInput {
        let absent = absent_members(&self.silent, &self.empty, &self.groups);
        let mut placement_input = placement_input_of(&self.nodes, &absent, &self.groups);
        // An interrupted change of voters may last until somebody repeats it, and does not disturb a split.
        for group in &self.groups {
            placement_input.groups.entry(group.group_id).or_default().movable = is_healthy(group);
        }
        // A child gets the count of its keyspace, and not the extra or missing voters of its parent.
        for entry in self.listed.keyspaces.iter().filter(|entry| may_split(entry)) {
            let count = self.replica_count(entry).count;
            placement_input.groups.range_mut(entry.group_ids()).for_each(|(_, shard)| shard.replicas = count);
        }
        GrowthInput {
            placement_input,
            nodes: self.nodes.iter().map(|node| (node.node_id, node.into())).collect(),
            shards: self
                .groups
                .iter()
                .filter_map(|group| Some((group.group_id, leader_of(group)?.into())))
                .collect(),
            entries: self.listed.keyspaces.clone(),
            rule: SplitRule::default(),
            now_ms: dtkv_host::wall_clock().as_millis() as u64,
        }
    }

    /// Refuses a maximum while a node runs an earlier release, which would drop it from its copy of the entry.
    pub(super) fn check_max_shards(&self, entry: &Keyspace) -> Result<(), Error> {
        match self.nodes.iter().find(|node| entry.max_shards > 0 && !NodeUsage::from(*node).knows_splits) {
            Some(node) => Err(refused(format!(
                "n{} runs {}; shards split only with 0.25.0 or later on every node",
                node.node_id, node.version
            ))),
            None => Ok(()),
        }
    }

    /// Checks that a split can make progress. The nodes finish or undo every split as long as both shards have a
    /// leader.
    fn check_split_continues(&self, entry: &Keyspace, child: u32) -> Result<(), Error> {
        let is_led = |shard: &u32| {
            self.groups.iter().any(|it| it.group_id == entry.group_id(*shard) && leader_of(it).is_some())
        };
        let mut needed = entry
            .parent_of(child)
            .map(|parent| parent.number)
            .into_iter()
            .chain(Some(child).filter(|child| *child < entry.shards));
        match needed.find(|shard| !is_led(shard)) {
            Some(shard) => Err(not_yet(&format!(
                "shard {shard} has no leader; the split continues once it has, see dtkv status"
            ))),
            None => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::super::not_found;
    use super::*;
    use std::time::Duration;

    #[tokio::test(start_paused = true)]
    async fn the_splits_of_a_destroyed_keyspace_are_not_worth_repeating() {
        let mut retries = Retries {
            timeout: Duration::ZERO,
            deadline: Instant::now(),
            attempts: 0,
            number: Some(1),
            has_written: true,
            unfinished: "keyspace carts does not have 2 shards yet".into(),
        };
        assert!(!retries.back_off(not_yet("no leader")).await.unwrap_err().is_definite());
        assert!(retries.back_off(not_found("carts")).await.unwrap_err().is_definite());
    }
}
