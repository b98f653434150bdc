//! Restores groups and keyspaces from a backup. Each group is first *seeded* as a single replica on one node, and then
//! grown to its number of voters.
//!
//! Nothing changes before the nodes and every byte of the backup have been checked. An interrupted restore can be
//! repeated.

mod keyspaces;
mod new_id;
mod record;
mod rename;
mod size;
mod voters;

pub(crate) use record::check_finished;
pub use record::{Finish, Parts, RestoreStatus, finish};
pub use size::{Growth, NodesNeeded, nodes_needed};
pub use voters::Voters;

use crate::catalog::Catalog;
use crate::manifest::{Group, Manifest};
use crate::{Backup, Error, GROUPS_AT_ONCE, Location, Progress, Result};
use dtkv_client::admin::placing::{Seeded, place_seeded};
use dtkv_client::admin::{Admin, ClusterInit, GiveUp, GroupInfo, NodeInfo, backup_history, restore_state};
use dtkv_client::keyspace::CATALOG_GROUP;
use dtkv_client::v1::failure::Reason;
use dtkv_client::v1::{self, IdentityResponse};
use dtkv_client::{Client, text};
use dtkv_contract::known_groups;
use dtkv_contract::records::DATA_FORMAT;
use dtkv_planner::ReplicaCount;
use futures::{StreamExt, TryStreamExt, stream};
use rename::Rename;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;

/// The attempts to seed a group. Its node may still be discovering its peers, or cleaning up after an interrupted run.
const ATTEMPTS: u32 = 20;
const PAUSE: Duration = Duration::from_millis(500);

/// What to restore, and where.
#[derive(Clone, Default)]
pub struct Options {
    /// Maps groups of the backup to their new ids. If this and `keyspaces` are empty, the whole cluster is restored.
    pub groups: BTreeMap<u32, u32>,
    /// Names of keyspaces of the backup.
    pub keyspaces: BTreeSet<String>,
    /// The name that the keyspace gets, if there is exactly one.
    pub new_name: Option<String>,
    /// The nodes that get replicas. Empty: all that are not draining.
    pub nodes: BTreeSet<u64>,
    /// The nodes that need not answer, and are removed for good.
    pub lost: BTreeSet<u64>,
    /// Data that the user accepts losing with the `lost` nodes. Named groups and keyspaces that are restored under
    /// their own ids need not be listed.
    pub given_up: Vec<GiveUp>,
    /// The number of voters for each group. By default, the group's requested count, or else as many as it had, as far
    /// as there are enough nodes.
    pub replicas: Option<usize>,
    /// Whether each group gets only its first voter.
    pub seeds_only: bool,
    /// Whether the original cluster keeps running, and keeps its clients.
    pub is_copy: bool,
}

impl Options {
    /// Whether the entire backup is restored.
    pub fn is_whole(&self) -> bool {
        self.groups.is_empty() && self.keyspaces.is_empty()
    }

    fn name_for<'a>(&'a self, keyspace: &'a str) -> &'a str {
        self.new_name.as_deref().unwrap_or(keyspace)
    }

    /// Whether the user explicitly asked to replace the cluster's group `id` with the backup's group `from`. Equal ids
    /// alone do not prove that the groups are related: the nodes cannot show that the group was not created again since
    /// the backup.
    fn replaces(&self, from: u32, id: u32) -> bool {
        from == id && !self.is_whole()
    }

    fn renames(&self) -> bool {
        self.new_name.is_some() || self.groups.iter().any(|(from, id)| from != id)
    }

    /// Whether the restore stops after seeding. The Kubernetes operator refuses membership changes by others, and adds
    /// the voters itself.
    fn leaves_voters(&self, nodes: &[IdentityResponse]) -> bool {
        self.seeds_only || nodes.iter().any(|node| node.operator_epoch > 0)
    }

    /// The option `replicas`, if it counts as a deliberate replica count that the cluster should record.
    fn requested_replicas(&self, nodes: &[IdentityResponse]) -> Option<usize> {
        let eligible_nodes = nodes.iter().filter(|node| !node.draining).count();
        self.replicas.filter(|replicas| ReplicaCount::is_deliberate(*replicas, eligible_nodes))
    }

    /// The nodes that may receive replicas.
    fn eligible_nodes<'a>(&self, nodes: &'a [IdentityResponse]) -> Vec<&'a IdentityResponse> {
        let is_wanted =
            |node: &&IdentityResponse| self.nodes.is_empty() || self.nodes.contains(&node.node_id);
        nodes.iter().filter(|node| !node.draining).filter(is_wanted).collect()
    }
}

/// What a run has restored.
#[derive(Debug)]
pub struct Outcome {
    /// Number of numbered groups.
    pub groups: usize,
    /// Number of shards.
    pub shards: usize,
    /// Number of groups and shards that an earlier run had restored from this backup. Their data is left unchanged.
    pub earlier: usize,
    /// The voters of all restored groups and shards.
    pub voters: Vec<Voters>,
    /// The nodes that could get replicas.
    pub nodes: Vec<u64>,
    /// Whether adding the remaining voters was left to an operator.
    pub leaves_voters: bool,
    /// What is left to do.
    pub standing: RestoreStatus,
}

/// The plan for restoring one group or shard.
struct Task<'a> {
    source: &'a Group,
    id: u32,
    /// The nodes that still have to become voters. The first one receives the records.
    nodes: Vec<&'a IdentityResponse>,
    /// Whether an earlier run has created the group.
    exists: bool,
    /// The target number of voters.
    wanted: usize,
    /// The replica count to record for a numbered group.
    requested: Option<usize>,
    rename: Option<Rename>,
    /// The current identity of the shard, which may have split since the backup.
    current_shard: Option<v1::Shard>,
}

impl Task<'_> {
    fn seeded(&self, leaves_voters: bool) -> Seeded {
        Seeded {
            group_id: self.id,
            is_shard: self.source.shard.is_some(),
            replicas: if leaves_voters { 1 } else { self.wanted },
            memory_bytes: self.share_of(self.source.memory_bytes),
            disk_bytes: self.share_of(self.source.bytes),
        }
    }

    /// Estimates how many of the source's bytes the restored shard keeps. Each split since the backup halves them.
    fn share_of(&self, bytes: u64) -> u64 {
        let splits = match (&self.current_shard, &self.source.shard) {
            (Some(current_shard), Some(source)) => current_shard.level - source.level,
            _ => 0,
        };
        bytes >> splits
    }
}

fn name(manifest: &Manifest) -> String {
    format!("{}/{}", manifest.cluster_id, manifest.id)
}

fn origin(manifest: &Manifest, group: u32) -> String {
    format!("{}/g{group}", name(manifest))
}

fn has_origin(group: &GroupInfo, origin: &str) -> bool {
    let first = group.replicas.first().map(|replica| replica.generation);
    group.replicas.iter().all(|replica| Some(replica.generation) == first)
        && group.replicas.iter().filter_map(|replica| replica.origin.as_ref()).any(|its| its.backup == origin)
}

/// Finds the backup that an earlier run of this restore used, so that a repeated run continues with it even if a newer
/// backup exists by now.
///
/// # Errors
/// When no node answers.
pub async fn begun_from(admin: &Admin, catalog: &Catalog, options: &Options) -> Result<Option<Location>> {
    let nodes = admin.nodes().await?;
    let report = admin.clone().with_shards().groups().await?;
    let identities = || nodes.iter().flat_map(|node| &node.identity);
    let unfinished = restore_state(identities()).unfinished.map(|restore| restore.backup);
    // Outside a first or unfinished restore, the origin of a group may name a restore that ended long ago.
    let is_first_restore = options.is_whole() && backup_history(identities()).newest_at_ms == 0;
    if unfinished.is_none() && !is_first_restore && options.keyspaces.is_empty() {
        return Ok(None);
    }
    // Other parts of the cluster may have come from other backups.
    let is_named = |keyspace: &str| {
        options.is_whole() || options.keyspaces.iter().any(|it| options.name_for(it) == keyspace)
    };
    let first = report.groups.iter().find(|group| match group.shard() {
        Some(shard) => is_named(&shard.keyspace),
        None => {
            group.is_numbered()
                && (options.is_whole() || options.groups.values().any(|id| *id == group.group_id))
        }
    });
    let origins = first.into_iter().flat_map(|group| &group.replicas).flat_map(|replica| &replica.origin);
    let entries = admin.keyspaces(false).await?.keyspaces;
    let mut begun: Vec<&str> = origins.filter_map(|origin| Some(origin.backup.rsplit_once('/')?.0)).collect();
    begun.retain(|backup| is_first_restore || unfinished.as_deref() == Some(*backup));
    // An entry names its backup only until the keyspace is ready.
    begun.extend(entries.iter().filter(|entry| is_named(&entry.name)).map(|entry| entry.backup.as_str()));
    let found = catalog.backups.iter().find(|backup| begun.contains(&name(&backup.manifest).as_str()));
    Ok(found.map(|backup| backup.location.clone()))
}

/// Restores groups and keyspaces, and waits until they have their voters. Nodes without a cluster first form a new one.
///
/// # Errors
/// When a group exists or does not fit, the backup is damaged, or a node or the storage fails.
pub async fn restore(
    client: &Client,
    admin: &Admin,
    backup: &Backup,
    options: &Options,
    progress: &Progress,
) -> Result<Outcome> {
    let admin = &admin.clone().with_shards().with_lost(options.lost.iter().copied());
    admin.check_node_ids().await?;
    let (nodes, existing) = survey(admin, &options.lost).await?;
    new_id::check(admin, backup, options, &nodes, &existing).await?;
    let are_new = record::are_new(&nodes, &existing);
    let keyspaces =
        keyspaces::Plan::new(&with_operator_epoch(admin, &nodes), backup, options, &nodes, &existing).await?;
    let planned = plan(backup, options, &keyspaces, &nodes, &existing)?;
    let sources: Vec<&Group> = planned.iter().filter(|task| !task.exists).map(|task| task.source).collect();
    backup.verify(&sources, progress).await?;
    let replacing = planned.iter().filter(|task| {
        options.replaces(task.source.id, task.id) || task.current_shard.is_some() && !options.is_whole()
    });
    let replaced: Vec<u32> = replacing.map(|task| task.id).collect();
    check_losses(admin, &options.lost, &replaced, &options.given_up).await?;
    if nodes.iter().any(|node| node.cluster_id.is_empty()) {
        admin.cluster_init(ClusterInit::new(0, 1), drop).await?;
        progress.record_change();
    }
    // Verification may have taken long, so plan again from fresh state.
    let (nodes, existing) = survey(admin, &options.lost).await?;
    let keyspaces =
        keyspaces::Plan::new(&with_operator_epoch(admin, &nodes), backup, options, &nodes, &existing).await?;
    let tasks = plan(backup, options, &keyspaces, &nodes, &existing)?;

    if !options.lost.is_empty() {
        // Tombstone the lost nodes, or they could come back and serve the same groups.
        with_operator_epoch(admin, &nodes).remove_lost(&Vec::from_iter(options.lost.clone())).await?;
        progress.record_change();
    }
    let begun = record::begun(&backup.manifest, options, &nodes, are_new, !sources.is_empty());
    record::broadcast(admin, &nodes, &begun, progress).await?;
    keyspaces.begin(&with_operator_epoch(admin, &nodes), progress).await?;
    progress.begin("restoring", tasks.len());
    let seeds: Vec<_> = tasks.iter().map(|task| seed(client, admin, backup, task, progress)).collect();
    stream::iter(seeds).buffer_unordered(GROUPS_AT_ONCE).try_collect::<()>().await?;
    // Refuses if another run has created one of the groups on another node meanwhile.
    let (current, existing) = survey(admin, &options.lost).await?;
    tasks.iter().try_for_each(|task| check_origin(&backup.manifest, options, task, &existing))?;

    let counts = Vec::from_iter(tasks.iter().map(|task| (task.id, task.requested)));
    with_operator_epoch(admin, &current).record_restored(&counts).await;
    progress.begin("adding voters", tasks.len());
    let growths: Vec<_> = tasks.iter().map(|task| voters::grow(admin, task, progress)).collect();
    let grown: Vec<Voters> = stream::iter(growths).buffer_unordered(GROUPS_AT_ONCE).try_collect().await?;
    keyspaces.finish(&with_operator_epoch(admin, &current)).await?;

    let is_whole = options.is_whole() && backup.manifest.is_of_cluster();
    let is_proof = is_whole || nodes.iter().any(|node| node.cluster_id == backup.manifest.cluster_id);
    // A repetition that has read no records proves nothing about the backup.
    let recorded = Some(backup_history(&nodes).restored_at_ms).filter(|at| *at > 0 && sources.is_empty());
    let proof = is_proof.then(|| recorded.unwrap_or_else(record::now_ms));
    let standing = record::conclude(admin, options, begun, proof, progress).await?;
    let leaves_voters = options.leaves_voters(&nodes);
    if !leaves_voters && !keyspaces.shards.is_empty() {
        // An earlier run may have created the catalog when there were fewer nodes.
        admin.grow_groups(&[CATALOG_GROUP], None).await?;
    }
    let new = |is_shard| {
        tasks.iter().filter(|task| !task.exists && task.source.shard.is_some() == is_shard).count()
    };
    Ok(Outcome {
        groups: new(false),
        shards: new(true),
        earlier: tasks.iter().filter(|task| task.exists).count(),
        voters: voters::sum(&grown),
        nodes: options.eligible_nodes(&nodes).iter().map(|node| node.node_id).collect(),
        leaves_voters,
        standing,
    })
}

/// An `Admin` whose requests carry the operator's epoch, so that nodes accept them. The operator leaves removing lost
/// nodes and recording restored groups to this program.
fn with_operator_epoch(admin: &Admin, nodes: &[IdentityResponse]) -> Admin {
    admin.clone().with_epoch(nodes.iter().map(|node| node.operator_epoch).max().unwrap_or(0))
}

/// Refuses to remove nodes that may hold the last copy of a group. A group is exempt if the user gave it up, or if it
/// has no replica left and is in `about`, the groups that this command handles.
async fn check_losses(admin: &Admin, lost: &BTreeSet<u64>, about: &[u32], given_up: &[GiveUp]) -> Result<()> {
    if lost.is_empty() {
        return Ok(());
    }
    let lost = Vec::from_iter(lost.iter().copied());
    let mut endangered = admin.endangered_by_removal(&lost).await?;
    endangered.missing.retain(|(id, _)| !about.contains(id));
    endangered.check(&lost, given_up).map_err(Error::Refused)
}

/// Returns the identities of the nodes and the existing groups. Every node that is not lost must answer, because it may
/// hold one of the groups.
async fn survey(admin: &Admin, lost: &BTreeSet<u64>) -> Result<(Vec<IdentityResponse>, Vec<GroupInfo>)> {
    const ADVICE: &str = "if its data is gone for good, name it with --lost";
    let silent = |node: &str, error: &dtkv_client::Error| {
        Error::Failed(format!("every node must answer, but {node} does not: {}; {ADVICE}", error.message()))
    };
    let identity = |NodeInfo { address, identity, .. }| {
        identity.map_err(|error| silent(&format!("n{}", address.node_id), &error))
    };
    let is_gone = |node: &NodeInfo| node.tombstone || lost.contains(&node.address.node_id);
    let (gone, nodes): (Vec<_>, Vec<_>) = admin.nodes().await?.into_iter().partition(is_gone);
    let nodes: Vec<_> = nodes.into_iter().map(identity).collect::<Result<_>>()?;
    if let Some(old) = nodes.iter().find(|node| node.backups.is_none()) {
        return Err(Error::Refused(format!(
            "n{} runs {}; upgrade it to 0.20.0 or later",
            old.node_id, old.version
        )));
    }
    let report = admin.groups().await?;
    if let Some(empty) = nodes.iter().find(|node| node.cluster_id.is_empty() && !report.groups.is_empty()) {
        let id = empty.node_id;
        return Err(Error::Refused(format!(
            "n{id} is empty; if it is new, add it with dtkv cluster add-nodes; {ADVICE}"
        )));
    }
    match report
        .unreachable
        .iter()
        .find(|(address, _)| !gone.iter().any(|node| node.address.client_address == *address))
    {
        Some((address, error)) => Err(silent(address, error)),
        None => Ok((nodes, report.groups)),
    }
}

fn plan<'a>(
    backup: &'a Backup,
    options: &Options,
    keyspaces: &keyspaces::Plan<'a>,
    nodes: &'a [IdentityResponse],
    existing: &[GroupInfo],
) -> Result<Vec<Task<'a>>> {
    let eligible_nodes = options.eligible_nodes(nodes);
    let voters = if options.seeds_only { 1 } else { options.replicas.unwrap_or(1) };
    let needed = options.nodes.len().max(voters);
    if eligible_nodes.len() < needed {
        let found = text::nodes(&eligible_nodes.iter().map(|node| node.node_id).collect::<Vec<_>>());
        return Err(Error::Refused(format!(
            "the restore needs {needed} nodes, but only these take replicas: {found}"
        )));
    }
    let groups: Vec<(&Group, u32)> = if options.is_whole() {
        backup.manifest.groups.iter().map(|group| (group, group.id)).collect()
    } else {
        options.groups.iter().map(|(from, id)| Ok((backup.group(*from)?, *id))).collect::<Result<_>>()?
    };
    // Nodes up to 0.24.0 report no first index. The clock replaces it then.
    let first_index = nodes.iter().map(|node| node.next_first_index).max().filter(|index| *index > 0);
    let first_index = first_index.unwrap_or_else(|| record::now_ms() * 1_000);
    let records = known_groups::newest(nodes.iter().flat_map(|node| &node.known_groups).copied());
    let mut tasks = Vec::new();
    for &(source, id) in groups.iter().chain(&keyspaces.shards) {
        check_format(source, &backup.manifest)?;
        let in_cluster = match source.shard {
            Some(_) => keyspaces.recorded_counts.get(&id).copied(),
            None => records.get(&id).map(|record| record.voters as usize).filter(|voters| *voters > 0),
        };
        let recorded = in_cluster.or(source.requested_replicas.map(|count| count as usize));
        let rename = source.shard.as_ref().zip(options.new_name.as_ref());
        let task = Task {
            source,
            id,
            nodes: Vec::new(),
            exists: existing.iter().any(|group| group.group_id == id),
            wanted: options.replicas.or(recorded).unwrap_or(source.voters as usize).max(1),
            requested: if source.shard.is_none() {
                options.requested_replicas(nodes).or(recorded)
            } else {
                None
            },
            rename: rename.map(|(shard, name)| Rename::new(shard, name, first_index.max(source.index + 1))),
            current_shard: keyspaces.current_shards.get(&id).cloned(),
        };
        check_origin(&backup.manifest, options, &task, existing)?;
        tasks.push(task);
    }
    place(&mut tasks, options, nodes, existing)?;
    Ok(tasks)
}

/// Refuses if the cluster already has a group with the task's id that was not restored from this backup.
fn check_origin(
    manifest: &Manifest,
    options: &Options,
    task: &Task<'_>,
    existing: &[GroupInfo],
) -> Result<()> {
    let from = task.source.id;
    let id = task.id;
    let found = existing.iter().find(|group| group.group_id == id);
    if found.is_none_or(|group| has_origin(group, &origin(manifest, from))) {
        return Ok(());
    }
    let advice = match &task.source.shard {
        Some(shard) => {
            format!("destroy keyspace {}, and restore it again", options.name_for(&shard.keyspace))
        }
        None => {
            format!("restore it under a new id (--groups {from} --as ID), use put-back, or destroy it first")
        }
    };
    Err(Error::Refused(format!("the cluster has another g{id}; {advice}")))
}

/// Assigns nodes to each task. The nodes check their capacity again, but only for one group at a time.
fn place<'a>(
    tasks: &mut [Task<'a>],
    options: &Options,
    nodes: &'a [IdentityResponse],
    existing: &[GroupInfo],
) -> Result<()> {
    let eligible_nodes = Vec::from_iter(options.eligible_nodes(nodes).iter().map(|node| node.node_id));
    let leaves_voters = options.leaves_voters(nodes);
    let groups = Vec::from_iter(tasks.iter().map(|task| task.seeded(leaves_voters)));
    let placed = place_seeded(nodes, &eligible_nodes, existing, &groups).map_err(|(id, shortfall)| {
        let way_out = if groups.iter().any(|group| group.replicas > 1) {
            ". Or begin with one voter each (--seeds-only), and run dtkv cluster rebalance later"
        } else {
            ""
        };
        Error::Refused(format!(
            "g{id} does not fit beside the other groups with all its voters: {shortfall}{way_out}"
        ))
    })?;
    let node = |id: &u64| nodes.iter().find(|node| node.node_id == *id);
    for task in tasks {
        task.nodes = placed[&task.id].iter().filter_map(node).collect();
    }
    Ok(())
}

pub(crate) fn check_format(group: &Group, manifest: &Manifest) -> Result<()> {
    if group.data_format <= DATA_FORMAT {
        return Ok(());
    }
    Err(Error::Refused(format!(
        "g{} in {} has data format {}, but this release knows only those up to {DATA_FORMAT}; use a later one",
        group.id, manifest.id, group.data_format
    )))
}

/// Creates a group on its first node, and checks that it answers.
async fn seed(
    client: &Client,
    admin: &Admin,
    backup: &Backup,
    task: &Task<'_>,
    progress: &Progress,
) -> Result<()> {
    if !task.exists {
        for attempt in 1..=ATTEMPTS {
            match send(admin, backup, task, progress).await {
                Ok(()) => break,
                Err(Error::Cluster(error))
                    if error.reason() == Reason::GroupNotReady && attempt < ATTEMPTS => {}
                Err(error) => return Err(error),
            }
            tokio::time::sleep(PAUSE).await;
        }
    }
    progress.record_change();
    admin.group_status(task.id, true).await?;
    // Probe with a read. Skip shards, which serve only once their keyspace is ready, and tolerate `Forbidden`, because
    // a restore needs only the right to operate.
    if task.source.shard.is_none()
        && let Err(error) = client.group(task.id).get("restored").await
        && error.reason() != Reason::Forbidden
        && error.code().is_none()
    {
        return Err(error.into());
    }
    progress.add_group();
    Ok(())
}

async fn send(admin: &Admin, backup: &Backup, task: &Task<'_>, progress: &Progress) -> Result<()> {
    let Group { id, data_format, memory_bytes, .. } = task.source;
    let node = task.nodes[0];
    let source = task.source;
    let shard = task.source.shard.clone().map(Into::into);
    let (index, shard, sum, mut chunks) = match &task.rename {
        None => (source.index, shard, source.sum(), backup.chunks(source)?),
        Some(rename) => {
            let sum = rename.sum(backup, source).await?;
            (rename.index, Some(rename.shard.clone()), sum, rename.chunks(backup, source)?)
        }
    };
    let header = v1::RestoreHeader {
        cluster_id: node.cluster_id.clone(),
        group_id: task.id,
        origin: Some(v1::GroupOrigin {
            backup: origin(&backup.manifest, *id),
            voters: task.wanted as u32,
            ..Default::default()
        }),
        state: Some(v1::BackupHeader {
            index,
            data_format: *data_format,
            memory_bytes: task.share_of(*memory_bytes),
            shard: task.current_shard.clone().or(shard),
            complete_at_ms: backup.manifest.complete_at_ms(),
            ..Default::default()
        }),
        sum: Some(sum),
    };
    let (sender, records) = mpsc::channel(1);
    let read = async move {
        while let (Some(chunk), Ok(permit)) = (chunks.try_next().await?, sender.reserve().await) {
            progress.add_bytes(chunk.len());
            permit.send(chunk);
        }
        Ok::<(), Error>(())
    };
    let node = admin.node(node.node_id);
    let call = async { Ok(node.restore_group(header, ReceiverStream::new(records)).await?) };
    futures::try_join!(read, call).map(drop)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_restore_replaces_a_lost_group_only_if_it_is_named_and_keeps_its_id() {
        let named = |from, id| Options { groups: [(from, id)].into(), ..Options::default() };
        assert!(named(9, 9).replaces(9, 9));
        assert!(!named(1, 9).replaces(1, 9));
        assert!(!Options::default().replaces(9, 9));
    }
}
