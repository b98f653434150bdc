//! Takes a backup: streams the records of each group from one replica, stores them in parts, and writes the manifest
//! and the completion marker last.

pub(crate) mod compare;
mod contents;
pub(crate) mod encryption;
pub(crate) mod select;

use crate::catalog::{self, Catalog};
use crate::manifest::{self, COMPLETE_FILE, Group, Manifest, Part, generation_text};
use crate::{Backup, Error, Key, Location, PARTS_AT_ONCE, Progress, Result, blocking, part, sha256};
use bytes::Bytes;
use compare::Evidence;
use dtkv_client::admin::{Admin, BackupStream, NodeInfo, backup_history, restore_state};
use dtkv_client::v1::backup_chunk::Part as Sent;
use dtkv_client::v1::failure::Reason;
use dtkv_client::v1::{self, GroupStatus, IdentityResponse, PeerProgress, RecordsSum};
use dtkv_contract::records::Hasher;
use dtkv_planner::{REPLICAS_DEFAULT, ReplicaCount};
use futures::future::join_all;
use futures::{StreamExt, TryStreamExt};
use jiff::Timestamp;
use parking_lot::Mutex;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;
use tokio::sync::mpsc;
use tokio::time::Instant;
use tokio_stream::wrappers::ReceiverStream;

pub use dtkv_text::ByteSize;

/// The lowest rate limit, in bytes per second. At a lower rate, nodes would time out the stream.
pub const RATE_MIN: u64 = 64 << 10;

/// The number of attempts to copy a group, and the pause between them.
const ATTEMPTS: usize = 5;
const PAUSE: Duration = Duration::from_millis(500);
/// How long to keep retrying nodes that are busy streaming other groups. One such stream can take this long.
const BUSY_MAX: Duration = Duration::from_secs(3_600);
const BUSY_PAUSE: Duration = Duration::from_millis(50);
/// A follower that lags by more entries, or has been silent for longer, is tried only after the leader.
const LAG_MAX: u64 = 1_000;
const SILENCE_MS_MAX: u64 = 2_000;
/// The burst allowance of the rate limiter: at most this much idle time is credited.
const CREDIT_MAX: Duration = Duration::from_millis(100);

/// What to back up, and how.
#[derive(Clone, Default)]
pub struct Options {
    /// Numbered groups to back up. If this and `keyspaces` are empty, the whole cluster is backed up.
    pub groups: BTreeSet<u32>,
    /// Names of keyspaces.
    pub keyspaces: BTreeSet<String>,
    /// The groups from 1 to this one must exist.
    pub expected_groups: u32,
    /// Groups (like `g7`), keyspaces and backup ids whose loss the user accepts, so that their last copies may be
    /// pruned.
    pub accepted_losses: BTreeSet<String>,
    /// The rate limit in bytes of records per second, or 0 for none.
    pub rate: u64,
    /// The key to encrypt with.
    pub key: Option<Key>,
    /// Whether a backup without a key may follow an encrypted one.
    pub allows_unencrypted: bool,
}

impl Options {
    fn is_whole(&self) -> bool {
        self.groups.is_empty() && self.keyspaces.is_empty()
    }
}

struct Run<'a> {
    admin: &'a Admin,
    cluster_id: &'a str,
    /// The nodes that have answered.
    nodes: &'a [IdentityResponse],
    folder: Location,
    options: &'a Options,
    progress: &'a Progress,
    /// The state of the rate limiter: the time by which all bytes received so far are within the limit.
    due: Mutex<Instant>,
}

/// Takes a backup that contains every write acknowledged before this call. A backup of the cluster is marked as not
/// whole if a keyspace cannot be copied, or if the cluster has lost data that the previous backup has.
///
/// # Errors
/// When a group or the storage fails. A partial copy of a group or keyspace is never marked complete.
pub async fn create(
    admin: &Admin,
    root: &Location,
    options: &Options,
    progress: &Progress,
) -> Result<Backup> {
    let began_at = Timestamp::now();
    let admin = &admin.clone().with_shards();
    let known = admin.nodes().await?;
    let nodes: Vec<IdentityResponse> = known.iter().filter_map(member).cloned().collect();
    if nodes.is_empty() {
        return Err(Error::Refused("no node belongs to a cluster yet".into()));
    }
    if nodes.iter().all(|node| node.backups.is_none()) {
        return Err(Error::Refused("backups need nodes of release 0.20.0 or later; upgrade them".into()));
    }
    if options.is_whole() {
        crate::restore::check_finished(&nodes)?;
    }
    let cluster_id = nodes.iter().map(|node| node.cluster_id.as_str()).max().unwrap_or_default();
    let folder = catalog::new_folder(root, cluster_id, began_at);
    let history = backup_history(&nodes);
    let silent = known.iter().filter(|node| !node.tombstone && member(node).is_none());
    let incarnation = |node| member(node).map(|it| it.incarnation.clone()).unwrap_or_default();
    let restored_at = if history.restored_at_ms > 0 {
        Timestamp::from_millisecond(history.restored_at_ms as i64).ok()
    } else {
        None
    };
    let mut manifest = Manifest {
        id: folder.name().to_owned(),
        cluster_id: cluster_id.to_owned(),
        restored_from: Some(history.restored_from).filter(|id| !id.is_empty()),
        former_clusters: restore_state(&nodes).former_clusters,
        restored_at,
        version: env!("CARGO_PKG_VERSION").to_owned(),
        began_at,
        complete_at: Some(complete_at(began_at, &nodes)),
        key_id: options.key.as_ref().map(Key::id),
        whole: options.is_whole(),
        silent_nodes: silent.map(|node| node.address.node_id).collect(),
        nodes: known.iter().map(|node| (node.address.node_id, incarnation(node))).collect(),
        ..Manifest::default()
    };
    let due = Mutex::new(Instant::now());
    let run = Run { admin, cluster_id, nodes: &nodes, folder: folder.clone(), options, progress, due };
    if let Err(error) = run.fill(&mut manifest, history.newest_at_ms).await {
        // If the cleanup fails too, pruning removes the folder later.
        let _ = folder.delete_folder().await;
        return Err(error);
    }
    let backup = complete(&folder, &manifest, options.key.as_ref()).await?;
    if manifest.whole {
        let id = folder.name();
        let at_ms = began_at.as_millisecond() as u64;
        // Ignore errors: `dtkv status` asks all nodes, so one record is enough, and the backup is valid without any.
        join_all(
            nodes.iter().map(|node| async move { admin.node(node.node_id).record_backup(id, at_ms).await }),
        )
        .await;
    }
    Ok(backup)
}

/// Caps `began_at` at the clocks of the nodes, because the clock of this machine may be ahead. A node's
/// `next_first_index` serves as its clock: it is the node's time in µs, unless the node has a higher index.
pub(crate) fn complete_at(began_at: Timestamp, nodes: &[IdentityResponse]) -> Timestamp {
    let clocks =
        nodes.iter().filter_map(|node| i64::try_from(node.next_first_index).ok()).filter(|us| *us > 0);
    clocks.filter_map(|us| Timestamp::from_microsecond(us).ok()).fold(began_at, Timestamp::min)
}

/// The identity of a node that answered and is still a member. A node without a cluster id may have lost its disk, so
/// it counts as silent.
fn member(node: &NodeInfo) -> Option<&IdentityResponse> {
    node.identity.as_ref().ok().filter(|it| !node.tombstone && !it.cluster_id.is_empty())
}

/// Checks that the storage has all parts, and marks the backup complete.
pub(crate) async fn complete(folder: &Location, manifest: &Manifest, key: Option<&Key>) -> Result<Backup> {
    let sizes: BTreeMap<String, u64> =
        folder.files().await?.iter().map(|(file, meta)| (file.to_string(), meta.size)).collect();
    for group in manifest.groups_and_shards() {
        for part in &group.parts {
            let file = folder.of_group(group.id).join(&part.name).to_string();
            if sizes.get(&file) != Some(&part.bytes) {
                return Err(Error::Failed(format!("the storage has lost {file}; try again")));
            }
        }
    }
    let json = serde_json::to_vec_pretty(manifest).expect("a manifest is plain data");
    if json.len() > manifest::BYTES_MAX {
        return Err(Error::Refused(
            "the manifest is larger than 64 MiB; back up fewer groups at a time".into(),
        ));
    }
    let seal = manifest::seal(&json, key);
    folder.join(manifest::FILE).write(json).await?;
    folder.join(COMPLETE_FILE).write(seal.into()).await?;
    Backup::open(folder, key).await
}

pub(crate) async fn write_part(file: Location, chunks: Vec<Bytes>, key: Option<Key>) -> Result<Part> {
    let encode = move || {
        let content = part::encode(chunks, key.as_ref()).map_err(|error| Error::Failed(error.to_string()))?;
        Ok((sha256(&content), content))
    };
    let (sha256, content) = blocking(encode).await?;
    let part = Part { name: file.name().to_owned(), bytes: content.len() as u64, sha256 };
    file.write(content).await.map(|()| part)
}

impl Run<'_> {
    /// Copies the contents, and describes them in the manifest.
    async fn fill(&self, manifest: &mut Manifest, newest_at_ms: u64) -> Result<()> {
        self.folder.make_private().await?;
        // Read the earlier backups before copying, so that none of them can have a newer state of a group than the new
        // backup.
        let catalog = Catalog::read(&self.folder.parent()).await?;
        let earlier =
            Vec::from_iter(catalog.backups.iter().filter(|it| it.manifest.cluster_id == self.cluster_id));
        if manifest.key_id.is_none() && !self.options.allows_unencrypted {
            let root = self.folder.parent().parent();
            encryption::check_downgrade(&root, &earlier, &catalog.unreadable, manifest).await?;
        }
        let selection = if self.options.is_whole() {
            self.select_all(manifest.silent_nodes.len(), &earlier).await?
        } else {
            self.select_named().await?
        };
        self.copy_all(&selection, manifest).await?;
        manifest.ended_at = Timestamp::now();
        let destroyed = self.destroyed(compare::vanished(manifest, &earlier)).await;
        let evidence = Evidence { destroyed, accepted: self.options.accepted_losses.clone(), newest_at_ms };
        compare::compare(manifest, &earlier, &evidence);
        Ok(())
    }

    async fn copy_with_retries(&self, id: u32, count: ReplicaCount) -> Result<Group> {
        let mut attempt = 0;
        let began = Instant::now();
        loop {
            let error = match self.copy(id, count, attempt).await {
                Err(Error::Cluster(error)) => error,
                ended => return ended.inspect(|_| self.progress.add_group()),
            };
            let is_busy = error.reason() == Reason::Overloaded && began.elapsed() < BUSY_MAX;
            attempt += usize::from(!is_busy);
            if attempt == ATTEMPTS || matches!(error.reason(), Reason::Forbidden | Reason::Precondition) {
                return Err(error.context(format!("g{id}")).into());
            }
            tokio::time::sleep(if is_busy { BUSY_PAUSE } else { PAUSE }).await;
        }
    }

    async fn copy(&self, id: u32, count: ReplicaCount, attempt: usize) -> Result<Group> {
        let leader = self.admin.group_status(id, true).await?;
        let (header, stream) = self.open(&leader, attempt).await?;
        // Each attempt uses a random prefix, so that a late write of an earlier attempt cannot overwrite a part.
        let folder = self.folder.of_group(id);
        let run = rand::random::<u32>();
        let write = |(number, chunks): (usize, Vec<Bytes>)| {
            write_part(folder.join(&format!("{run:08x}-{number:06}")), chunks, self.options.key.clone())
        };
        let (sender, received) = mpsc::channel(1);
        let parts =
            ReceiverStream::new(received).enumerate().map(write).buffered(PARTS_AT_ONCE).try_collect();
        let (RecordsSum { records, bytes, digest }, parts) =
            futures::try_join!(self.receive(stream, sender), parts)?;
        let origin = leader.origin.unwrap_or_default();
        Ok(Group {
            id,
            shard: header.shard.map(Into::into),
            generation: generation_text(header.generation),
            restored_from: Some(origin.backup).filter(|backup| !backup.is_empty()),
            revived_from: Some(origin.replaced_generation).filter(|it| *it != 0).map(generation_text),
            term: header.term,
            index: header.index,
            voters: voters_to_restore(count, leader.voters.len(), origin.voters),
            requested_replicas: count.is_requested.then_some(count.count as u32),
            data_format: header.data_format,
            memory_bytes: header.memory_bytes,
            records,
            bytes,
            digest,
            parts,
        })
    }

    /// Opens a backup stream on the first replica that can deliver everything the leader has committed.
    async fn open(&self, leader: &GroupStatus, attempt: usize) -> Result<(v1::BackupHeader, BackupStream)> {
        let mut error = broken("the leader has not been confirmed by a quorum");
        let min_index = leader.commit_index.max(leader.applied_index);
        for node in if leader.confirmed { sources(leader, attempt) } else { Vec::new() } {
            let opened = async {
                let mut stream =
                    self.admin.node(node).backup_group(leader.group_id, leader.generation, min_index).await?;
                match stream.next().await? {
                    Sent::Header(header) if header.cluster_id == self.cluster_id => Ok((header, stream)),
                    _ => Err(broken("the stream has no header of this cluster")),
                }
            };
            match opened.await {
                Ok(opened) => return Ok(opened),
                // Keep an earlier `Overloaded` error, so that the caller waits for the busy node.
                Err(_) if error.reason() == Reason::Overloaded => {}
                Err(failure) => error = failure,
            }
        }
        Err(error.into())
    }

    /// Collects records into parts.
    async fn receive(&self, mut stream: BackupStream, parts: mpsc::Sender<Vec<Bytes>>) -> Result<RecordsSum> {
        let mut hasher = Hasher::default();
        let mut end = None;
        while end.is_none()
            && let Ok(permit) = parts.reserve().await
        {
            let mut chunks = Vec::new();
            let mut bytes = 0;
            while end.is_none() && bytes < part::RECORDS_BYTES {
                match stream.next().await? {
                    Sent::Records(chunk) => {
                        hasher.add_chunk(&chunk, 0);
                        bytes += chunk.len();
                        self.throttle(chunk.len()).await;
                        chunks.push(chunk);
                    }
                    Sent::End(sum) => end = Some(sum),
                    Sent::Header(_) => return Err(broken("the stream has a second header").into()),
                }
            }
            permit.send(chunks);
        }
        Ok(end
            .filter(|sum| sum.digest == hasher.sum().digest)
            .ok_or_else(|| broken("the records were damaged in transit"))?)
    }

    /// Counts the bytes as progress, and sleeps as long as the rate limit requires.
    async fn throttle(&self, bytes: usize) {
        self.progress.add_bytes(bytes);
        if self.options.rate > 0 {
            let due = {
                let mut due = self.due.lock();
                let lost = due.elapsed().saturating_sub(CREDIT_MAX);
                *due += lost + Duration::from_secs_f64(bytes as f64 / self.options.rate as f64);
                *due
            };
            tokio::time::sleep_until(due).await;
        }
    }
}

/// The number of voters that a restore should give a group that now has `voters`. A group that was itself restored or
/// revived may still be growing back to its `former` number. The default replica count never raises the result, so that
/// a restore needs no more nodes than the group had.
pub(crate) fn voters_to_restore(count: ReplicaCount, voters: usize, former: u32) -> u32 {
    let is_default = !count.is_requested && count.count == REPLICAS_DEFAULT;
    (if is_default { former } else { count.count as u32 }).max(voters as u32)
}

/// The replicas to stream from, in order of preference: up-to-date followers, the leader, then lagging followers. Each
/// attempt starts with a different replica.
pub(crate) fn sources(leader: &GroupStatus, attempt: usize) -> Vec<u64> {
    let is_current = |peer: &&PeerProgress| {
        leader.commit_index.saturating_sub(peer.match_index) < LAG_MAX
            && peer.last_contact_ms < SILENCE_MS_MAX
    };
    let (current, lagging): (Vec<&PeerProgress>, Vec<_>) = leader.peers.iter().partition(is_current);
    let mut nodes: Vec<u64> = current.iter().map(|peer| peer.node_id).collect();
    nodes.rotate_left(leader.group_id as usize % current.len().max(1));
    nodes.push(leader.node_id);
    nodes.rotate_left(attempt % (current.len() + 1));
    nodes
        .extend(lagging.iter().filter(|peer| peer.last_contact_ms < SILENCE_MS_MAX).map(|peer| peer.node_id));
    nodes
}

fn broken(what: &str) -> dtkv_client::Error {
    dtkv_client::Error::did_not_happen(Reason::Internal, what)
}
