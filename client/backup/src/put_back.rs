//! Writes keys of a backup into a running group or keyspace, as any client would: watches see them, and rules apply.

use crate::error::damaged;
use crate::restore::check_format;
use crate::{Backup, Error, Progress, Result, manifest};
use bytes::Bytes;
use dtkv_client::v1::Code;
use dtkv_client::{Group, MkdirOptions, PutOptions, explain};
use dtkv_contract::keyspace::partition;
use dtkv_contract::limits::check_key_or_root;
use dtkv_contract::records;
use dtkv_node_base::disk_format::{StateKey, state_key_of};
use dtkv_node_machine::tree::NodeRecord;
use futures::{StreamExt, TryStreamExt, stream};
use std::collections::HashSet;

/// The client packs the writes that are in flight into few log entries.
const WRITES_AT_ONCE: usize = 512;
const NAMED_MAX: u64 = 100;

/// Which keys to put back, and where.
#[derive(Clone, Default)]
pub struct Options {
    /// The group in the backup.
    pub group: u32,
    /// The keyspace in the backup, instead of that group.
    pub keyspace: Option<String>,
    /// This key and all below it; empty: the root.
    pub prefix: Vec<u8>,
    /// The key that takes its place.
    pub to: Vec<u8>,
    /// Whether values that exist are replaced.
    pub overwrite: bool,
}

/// What was put back.
#[derive(Debug, Default)]
pub struct Outcome {
    /// Number of values that were written.
    pub values: u64,
    /// Number of directories, whether they existed or not.
    pub directories: u64,
    /// Number of temporary nodes and locks, which stay out.
    pub temporary: u64,
    /// Number of values that exist.
    pub existing: u64,
    /// Number of keys that the group has refused for other reasons.
    pub refused: u64,
    /// The first keys of both kinds.
    pub left: Vec<(Vec<u8>, Code)>,
}

/// Puts permanent keys back, after it has checked their group or keyspace. It is not atomic, and can be repeated.
///
/// # Errors
/// When the backup is damaged or lacks the prefix, or a write fails.
pub async fn put_back(
    backup: &Backup,
    target: &Group,
    options: &Options,
    progress: &Progress,
) -> Result<Outcome> {
    for key in [&options.prefix, &options.to] {
        check_key_or_root(key)
            .map_err(|code| Error::Invalid(format!("{}: {}", key.escape_ascii(), explain(code))))?;
    }
    let (name, sources) = match &options.keyspace {
        Some(name) => (format!("keyspace {name}"), backup.keyspace(name)?.shards.iter().collect()),
        None => (format!("g{}", options.group), vec![backup.group(options.group)?]),
    };
    sources.iter().try_for_each(|source| check_format(source, &backup.manifest))?;
    backup.verify(&sources, progress).await?;
    progress.begin("writing", sources.len());
    let (mut outcome, mut is_found) = (Outcome::default(), options.prefix.is_empty());
    let target = &target.clone().with_empty_values();
    for source in sources {
        is_found |= copy(backup, source, target, options, progress, &mut outcome).await?;
        progress.add_group();
    }
    let missing = || format!("{name} in the backup has no key {}", options.prefix.escape_ascii());
    if is_found { Ok(outcome) } else { Err(Error::Refused(missing())) }
}

/// Writes the keys of one group or shard. Returns whether it has the prefix.
async fn copy(
    backup: &Backup,
    source: &manifest::Group,
    target: &Group,
    options: &Options,
    progress: &Progress,
    outcome: &mut Outcome,
) -> Result<bool> {
    let (mut chunks, mut temporary_dirs, mut is_found) =
        (backup.chunks(source)?, HashSet::<Bytes>::new(), false);
    let depth = source.shard.as_ref().map_or(0, |shard| shard.partition_depth);
    while let Some(chunk) = chunks.try_next().await? {
        progress.add_bytes(chunk.len());
        let mut writes = Vec::new();
        for (key, record) in records::unpack(chunk).map_err(|error| damaged(&backup.location, error))? {
            let Some(new_key) = moved(&key, options) else { continue };
            let node = NodeRecord::decode(&record).map_err(|error| damaged(&backup.location, error))?;
            let parent = &key[..key.iter().rposition(|byte| *byte == b'.').unwrap_or(0)];
            is_found = true;
            // Every shard has such directories, and the keys below them bring them back.
            if matches!(state_key_of(&key), Some(StateKey::Node(key)) if partition::of(key, depth).is_none())
            {
                continue;
            }
            if node.ttl.is_some() || node.lock || temporary_dirs.contains(parent) {
                outcome.temporary += 1;
                temporary_dirs.extend(node.value.is_none().then(|| Bytes::copy_from_slice(&key)));
            } else if !new_key.is_empty() || node.value.is_some() {
                writes.push(async move {
                    (write(target, &new_key, &node, options).await, new_key, node.value.is_some())
                });
            }
        }
        let mut writes = stream::iter(writes).buffered(WRITES_AT_ONCE);
        while let Some((refusal, key, is_value)) = writes.next().await {
            match refusal? {
                None if is_value => outcome.values += 1,
                None => outcome.directories += 1,
                Some(code) => {
                    let count =
                        if code == Code::CasMismatch { &mut outcome.existing } else { &mut outcome.refused };
                    *count += 1;
                    outcome.left.extend((*count <= NAMED_MAX).then_some((key, code)));
                }
            }
        }
    }
    Ok(is_found)
}

/// The key that a record gets; None unless it is a tree node at or below the prefix.
pub(crate) fn moved(key: &[u8], Options { prefix, to, .. }: &Options) -> Option<Vec<u8>> {
    let Some(StateKey::Node(key)) = state_key_of(key) else { return None };
    let rest = key.strip_prefix(&prefix[..])?;
    let rest = if prefix.is_empty() || rest.is_empty() { rest } else { rest.strip_prefix(b".")? };
    Some(if to.is_empty() || rest.is_empty() { [to, rest].concat() } else { [to, rest].join(&b'.') })
}

/// Returns the code if something else is in the way.
async fn write(target: &Group, key: &[u8], node: &NodeRecord, options: &Options) -> Result<Option<Code>> {
    let put = PutOptions { create_parents: true, expect_index: (!options.overwrite).then_some(0) };
    let written = match &node.value {
        Some(value) => target.put_with(key, value, put).await.map(drop),
        None => target.mkdir_with(key, MkdirOptions { create_parents: true }).await.map(drop),
    };
    match written {
        Ok(()) => Ok(None),
        Err(error) if matches!(error.code(), None | Some(Code::Forbidden | Code::SessionExpired)) => {
            Err(error.context(key.escape_ascii()).into())
        }
        Err(error) => Ok(error.code()),
    }
}
