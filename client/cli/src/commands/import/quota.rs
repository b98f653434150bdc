//! Compares the plan of an import with the quota of its keyspace, so that the import does not stop halfway.

use super::apply::{Order, is_one_batch};
use super::batching::Batching;
use crate::args::ImportArgs;
use crate::context::Context;
use crate::output::size;
use dtkv_cli::error::CommandError;
use dtkv_client::admin::KeyspaceView;
use dtkv_client::admin::health::{self, Reports};
use dtkv_client::keyspace::partition;
use dtkv_client::limits::CREATED_NODE_BYTES;
use dtkv_client::v1::{Keyspace, ListKeyspacesResponse};
use dtkv_transfer::{Action, Plan, Sizes};
use serde::Serialize;
use std::collections::HashMap;

const UNKNOWN: &str = "not all shards have reported their size, so the import may exceed the quota";
const REMOVALS_FIRST: &str = "to stay within the quota, the import removes keys before it writes new ones";

#[derive(Serialize)]
pub struct Quota {
    quota_bytes: u64,
    used_bytes: u64,
    /// The estimated usage after the import.
    used_after_bytes: u64,
    #[serde(skip)]
    name: String,
    #[serde(skip)]
    is_partial: bool,
    /// The order in which the plan fits, or `None` if it does not fit.
    #[serde(skip)]
    order: Option<Order>,
}

/// Compares the plan with the quota. Returns `None` if there is no quota, the import cannot exceed it, or the usage is
/// unknown.
pub async fn compare(
    context: &Context,
    keyspace: &Keyspace,
    plan: &Plan,
    batching: Batching,
    args: &ImportArgs,
    notes: &mut Vec<String>,
) -> Option<Quota> {
    let Sizes { added, freed, .. } = plan.sizes();
    let quota_bytes = keyspace.quota_bytes;
    if quota_bytes == 0 || (added == 0 && !args.dry_run) {
        return None;
    }
    let view = view(context, keyspace).await;
    if view.as_ref().is_none_or(|view| view.is_partial) {
        notes.push(UNKNOWN.to_owned());
    }
    let KeyspaceView { used_bytes, is_partial, .. } = view?;
    let lowest = used_bytes.saturating_sub(freed);
    let fits = added == 0 || used_bytes + added <= quota_bytes;
    // Removals cannot be undone, so they come first only if the rest is sure to fit.
    let used_after_bytes = lowest + added + if fits { 0 } else { copies_bytes_max(plan, keyspace) };
    // A shard that is below the quota accepts a whole batch, even one that takes it beyond.
    let is_one_request = || keyspace.shards == 1 && !args.if_absent && is_one_batch(plan, batching);
    let gets_smaller = added <= freed && lowest < quota_bytes;
    let order = if fits {
        Some(Order::Usual)
    } else {
        let fits_later = used_after_bytes <= quota_bytes || (gets_smaller && is_one_request());
        (fits_later && !is_partial).then_some(Order::RemovalsFirst)
    };
    if order == Some(Order::RemovalsFirst) && plan.counts().removed > 0 && !args.atomic {
        notes.push(REMOVALS_FIRST.to_owned());
    }
    let name = keyspace.name.clone();
    Some(Quota { quota_bytes, used_bytes, used_after_bytes, name, is_partial, order })
}

/// An upper bound for the bytes that the plan overlooks. A directory above the partitions has a copy in every shard
/// with a key below it, but the plan counts only one.
fn copies_bytes_max(plan: &Plan, keyspace: &Keyspace) -> u64 {
    if keyspace.shards == 1 || keyspace.partition_depth < 2 {
        return 0;
    }
    let mut partitions_below: HashMap<Vec<u8>, u32> = HashMap::new();
    let mut last = Vec::new();
    for change in plan.writes().flatten().filter(|change| change.action == Action::Created) {
        // The keys of a partition follow one another.
        let new = partition::of(&change.key, keyspace.partition_depth).filter(|own| **own != *last);
        let Some(new) = new else { continue };
        for end in (0..new.len()).filter(|end| new[*end] == b'.') {
            *partitions_below.entry(new[..end].to_vec()).or_default() += 1;
        }
        last = new.to_vec();
    }
    let bytes = |(directory, partitions): (Vec<u8>, u32)| {
        (CREATED_NODE_BYTES + directory.len()) as u64 * u64::from(partitions.min(keyspace.shards))
    };
    partitions_below.into_iter().map(bytes).sum()
}

/// Fetches the usage of a keyspace. Failures return `None`, because a client that may write keys may be unable to query
/// every node.
pub async fn view(context: &Context, keyspace: &Keyspace) -> Option<KeyspaceView> {
    let groups = context.admin().with_shards().groups().await.ok()?;
    let listed = ListKeyspacesResponse { keyspaces: vec![keyspace.clone()], ..Default::default() };
    let reports = Reports::new(&[], &groups).with_keyspaces(listed);
    KeyspaceView::all(&reports, &health::assess(&reports)).pop()
}

impl Quota {
    /// The order in which the plan fits.
    pub fn order(&self) -> Result<Order, CommandError> {
        let Quota { name, quota_bytes, used_after_bytes, .. } = self;
        self.order.ok_or_else(|| {
            if self.is_partial && used_after_bytes <= quota_bytes {
                let cause = format!(
                    "the import fits into keyspace {name} only if it removes keys first, and not all shards have \
                     reported their size"
                );
                return CommandError::refused(cause).with_advice("Nothing was changed. Check dtkv status, and try again.");
            }
            let excess = size(used_after_bytes.saturating_sub(*quota_bytes));
            let cause = format!("the import exceeds the quota of keyspace {name} by about {excess}: {}", self.usage());
            CommandError::refused(cause).with_advice(format!(
                "Nothing was changed. Remove keys, or raise the quota with dtkv keyspace set {name} --quota SIZE."
            ))
        })
    }

    pub fn usage(&self) -> String {
        let [used, quota, after] = [self.used_bytes, self.quota_bytes, self.used_after_bytes].map(size);
        format!("{used} of {quota} used, about {after} after the import")
    }
}
