//! Admission control: decides which `DtKvKeyspace` objects fit the allowance of their namespace. Pure.
//!
//! The catalog is the only record of granted capacity. So a keyspace counts against the allowance even without its
//! object, and capacity is freed only once the catalog has changed.

#[cfg(test)]
mod tests;

use super::status::{INVALID, LOST};
use super::{Finding, history, rate_limits, size};
use dtkv_client::keyspace::{CLUSTER_SHARDS_MAX, KEYSPACES_MAX, check_name, check_shape};
use dtkv_client::v1::keyspace::State;
use dtkv_client::v1::{GroupStatus, Keyspace};
use dtkv_crds::{Allowance, DtKvKeyspace, names};
use dtkv_operator_decide::keyspace::{Catalog, Wanted};
use dtkv_operator_decide::observed::GroupId;
use dtkv_operator_decide::quantity;
use std::collections::BTreeMap;

/// The bytes that count against a quota, for each shard that a node reports.
#[derive(Default)]
pub struct Sizes(BTreeMap<GroupId, u64>);

impl Sizes {
    /// Takes the size of each shard's largest replica, because a new replica is still empty.
    pub fn of(replicas: &[GroupStatus]) -> Sizes {
        let mut sizes = Sizes::default();
        for replica in replicas.iter().filter(|replica| replica.of_keyspaces) {
            let largest = sizes.0.entry(replica.group_id).or_default();
            *largest = replica.used_bytes.max(replica.unloaded_bytes).max(*largest);
        }
        sizes
    }

    pub fn used(&self, entry: &Keyspace) -> u64 {
        self.0.range(entry.group_ids()).map(|(_, bytes)| bytes).sum()
    }
}

/// The result of admission, by keyspace name.
#[derive(Default)]
pub struct Admitted {
    pub wanted: BTreeMap<String, Wanted>,
    pub refused: BTreeMap<String, Finding>,
}

/// The resources that a set of keyspaces uses.
#[derive(Clone, Copy, Default)]
struct Usage {
    keyspaces: usize,
    shards: u32,
    bytes: u64,
}

impl Usage {
    fn add(&mut self, more: Usage) {
        self.keyspaces += more.keyspaces;
        self.shards += more.shards;
        self.bytes = self.bytes.saturating_add(more.bytes);
    }
}

/// Admits the objects in their order.
pub fn admit(
    objects: &[DtKvKeyspace],
    allowances: &[Allowance],
    catalog: &Catalog,
    sizes: &Sizes,
) -> Admitted {
    let mut admitted = Admitted::default();
    if matches!(catalog, Catalog::Unreadable) {
        return admitted;
    }
    let mut cluster = Usage::default();
    let mut namespaces = BTreeMap::<&str, Usage>::new();
    for entry in catalog.entries() {
        let taken =
            Usage { keyspaces: 1, shards: entry.shards_with_split(), bytes: charged_bytes(entry, sizes) };
        cluster.add(taken);
        namespaces
            .entry(names::namespace_of_keyspace(&entry.name).unwrap_or_default())
            .or_default()
            .add(taken);
    }
    for object in objects {
        let is_its = |it: &&Allowance| object.metadata.namespace.as_ref() == Some(&it.namespace);
        let Some(allowance) = allowances.iter().find(is_its) else { continue };
        let name = object.keyspace();
        let namespace = namespaces.entry(&allowance.namespace).or_default();
        let outcome = parse_spec(object).and_then(|wanted| {
            check_not_lost(object, catalog)?;
            let more = growth(&wanted, catalog.entry(&name), allowance, sizes)?;
            rate_limits::check(object, allowance)?;
            check_capacity(more, *namespace, allowance, cluster)?;
            namespace.add(more);
            cluster.add(more);
            Ok(wanted)
        });
        match outcome {
            Ok(wanted) => admitted.wanted.extend([(name, wanted)]),
            Err(finding) => admitted.refused.extend([(name, finding)]),
        }
    }
    for allowance in allowances {
        let is_spent = namespaces
            .get(allowance.namespace.as_str())
            .is_some_and(|taken| taken.shards >= allowance.shards);
        let own = admitted
            .wanted
            .iter_mut()
            .filter(|(name, _)| names::namespace_of_keyspace(name) == Some(&allowance.namespace));
        own.for_each(|(_, wanted)| wanted.is_allowance_spent = is_spent);
    }
    admitted
}

/// The bytes that a keyspace counts against the allowance: the larger of quota and usage. Otherwise a tenant could fill
/// a keyspace, lower its quota, and create the next one.
fn charged_bytes(entry: &Keyspace, sizes: &Sizes) -> u64 {
    entry.quota_bytes.max(sizes.used(entry))
}

fn parse_spec(object: &DtKvKeyspace) -> Result<Wanted, Finding> {
    let partition_depth = object.spec.partition_depth;
    let shards = object.spec.shards;
    check_name(&object.keyspace()).and(check_shape(partition_depth, shards)).map_err(|why| (INVALID, why))?;
    let quota_bytes = match &object.spec.quota {
        Some(quota) => quantity::bytes(&quota.0)
            .filter(|bytes| *bytes > 0)
            .ok_or((INVALID, "spec.quota must be a quantity between 1Ki and 7Ei, like 8Gi".to_owned()))?,
        None => 0,
    };
    let max_shards = object.spec.max_shards.unwrap_or(0);
    Ok(Wanted {
        partition_depth,
        shards,
        quota_bytes,
        max_shards,
        history: history::parse_spec(object)?,
        refuses_unrecoverable: history::refuses_unrecoverable(object),
        is_allowance_spent: false,
        destroy: object.asks_to_destroy(),
    })
}

/// Refuses an object whose keyspace has vanished from the catalog, so that an empty one does not silently replace it.
/// `spec.destroy` lifts this check.
fn check_not_lost(object: &DtKvKeyspace, catalog: &Catalog) -> Result<(), Finding> {
    let had_one = object.status.as_ref().is_some_and(|status| status.shards.is_some());
    if !had_one || object.asks_to_destroy() || catalog.entry(&object.keyspace()).is_some() {
        return Ok(());
    }
    let message = "the cluster no longer has this keyspace, and no empty one is created in its place; its owner can \
                   get it back with dtkv backup restore or dtkv keyspace repair; to begin empty, delete this object \
                   and apply it again";
    Err((LOST, message.to_owned()))
}

/// The additional resources that `wanted` needs beyond those of its existing keyspace.
fn growth(
    wanted: &Wanted,
    entry: Option<&Keyspace>,
    allowance: &Allowance,
    sizes: &Sizes,
) -> Result<Usage, Finding> {
    match entry {
        _ if wanted.destroy => Ok(Usage::default()),
        Some(entry) if entry.state() == State::Destroying => {
            Err(("Destroying", "an earlier keyspace of this name is being destroyed".to_owned()))
        }
        Some(&Keyspace { partition_depth, .. }) if partition_depth != wanted.partition_depth => Err((
            "ShapeDiffers",
            format!(
                "the keyspace exists with partitionDepth {partition_depth}; delete this object and create it with that, or \
                 choose another name"
            ),
        )),
        _ if wanted.quota_bytes == 0 && allowance.quota.is_some() => {
            Err(("QuotaRequired", "the allowance of this namespace has a quota; set spec.quota".to_owned()))
        }
        Some(entry) => Ok(Usage {
            keyspaces: 0,
            shards: wanted.shards.saturating_sub(entry.shards_with_split()),
            bytes: wanted.quota_bytes.saturating_sub(charged_bytes(entry, sizes)),
        }),
        None => Ok(Usage { keyspaces: 1, shards: wanted.shards, bytes: wanted.quota_bytes }),
    }
}

fn check_capacity(
    more: Usage,
    namespace: Usage,
    allowance: &Allowance,
    cluster: Usage,
) -> Result<(), Finding> {
    let bytes_max = allowance.quota.as_ref().map(|quota| quantity::bytes(&quota.0).unwrap_or_default());
    let exceeded = |need: String, taken: String, limit: String| {
        let message = format!(
            "this needs {need}, and the keyspaces of this namespace have {taken} of {limit}, including those without an \
             object; specify less, destroy a keyspace, or ask the cluster's owner to raise spec.keyspaces"
        );
        Err(("AllowanceExceeded", message))
    };
    if more.shards > allowance.shards.saturating_sub(namespace.shards) {
        return exceeded(
            format!("{} more shards", more.shards),
            namespace.shards.to_string(),
            allowance.shards.to_string(),
        );
    }
    if let Some(limit) = bytes_max.filter(|limit| more.bytes > limit.saturating_sub(namespace.bytes)) {
        return exceeded(format!("{} more quota", size(more.bytes)), size(namespace.bytes), size(limit));
    }
    if more.keyspaces > 0
        && (cluster.keyspaces >= KEYSPACES_MAX || cluster.shards + more.shards > CLUSTER_SHARDS_MAX)
    {
        let limits = format!("{KEYSPACES_MAX} keyspaces with {CLUSTER_SHARDS_MAX} shards in total");
        return Err((
            "ClusterFull",
            format!("a cluster has at most {limits}; destroy some, or use another cluster"),
        ));
    }
    Ok(())
}
