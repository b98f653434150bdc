//! Reads keys and directories so that each partition shows one moment, and so never half of a log entry.
//!
//! The store guarantees that only for one batch of gets, or one page of a listing. So what takes several calls
//! is confirmed by a last batch, or read again.

use super::snapshot::{Reach, Snapshot, Wanted, name_of};
use bytes::Bytes;
use dtkv_cli::error::CommandError;
use dtkv_client::keyspace::partition;
use dtkv_client::limits::BATCH_ITEMS_MAX;
use dtkv_client::v1::Code;
use dtkv_client::{Error, Group, ListOptions, Node};
use futures::{StreamExt, TryStreamExt, stream};
use std::collections::{BTreeMap, BTreeSet};

const ATTEMPTS_MAX: usize = 20;
const PARTITIONS_AT_ONCE: usize = 16;

pub async fn read(group: &Group, wanted: &Wanted) -> Result<Snapshot, CommandError> {
    let mut snapshot = Snapshot::default();
    let depth = group.keyspace().await?.map_or(0, |keyspace| keyspace.partition_depth);
    let mut partitions: BTreeMap<Bytes, Wanted> = BTreeMap::new();
    let mut open: Vec<(Bytes, Reach)> = wanted.iter().map(|(key, reach)| (key.clone(), reach)).collect();
    while let Some((key, reach)) = open.pop() {
        if let Some(partition) = partition::of(&key, depth) {
            partitions.entry(Bytes::copy_from_slice(partition)).or_default().add(&key, reach);
            continue;
        }
        snapshot.add(group.get(&key).await?)?;
        if reach == Reach::Tree {
            let mut children = Snapshot::default();
            list(group, &key, ListOptions { keys_only: true, ..ListOptions::default() }, &mut children)
                .await?;
            open.extend(children.into_nodes().map(|child| (child.key, Reach::Tree)));
        }
    }
    let reads = partitions.values().map(|wanted| read_partition(group, wanted));
    let mut reads = stream::iter(reads).buffer_unordered(PARTITIONS_AT_ONCE);
    while let Some(part) = reads.try_next().await? {
        snapshot.add(part.into_nodes())?;
    }
    Ok(snapshot)
}

async fn read_partition(group: &Group, wanted: &Wanted) -> Result<Snapshot, CommandError> {
    for _ in 0..ATTEMPTS_MAX {
        if let Some(snapshot) = attempt(group, wanted).await? {
            return Ok(snapshot);
        }
    }
    Err(CommandError::failed(format!(
        "the keys changed during each of {ATTEMPTS_MAX} reads, so none shows one moment; read fewer or smaller \
         directories"
    )))
}

/// `None` if the nodes may be from different moments.
async fn attempt(group: &Group, wanted: &Wanted) -> Result<Option<Snapshot>, CommandError> {
    let keys: Vec<Bytes> = wanted.iter().map(|(key, _)| key.clone()).collect();
    let mut snapshot = get(group, &keys).await?;
    let mut pages: BTreeMap<&Bytes, usize> = BTreeMap::new();
    for (key, reach) in wanted.iter() {
        if reach == Reach::Tree && snapshot.get(key).is_some_and(|node| node.dir) {
            let options = ListOptions { recursive: true, ..ListOptions::default() };
            pages.insert(key, list(group, key, options, &mut snapshot).await?);
        }
    }
    if pages.is_empty() && keys.len() <= BATCH_ITEMS_MAX {
        return Ok(Some(snapshot));
    }

    // The index of a directory changes with everything below it.
    let after = get(group, &keys).await?;
    let index = |nodes: &Snapshot, key: &Bytes| nodes.get(key).map(|node| node.update_index);
    let changed: Vec<&Bytes> =
        keys.iter().filter(|key| index(&snapshot, key) != index(&after, key)).collect();
    let is_one_moment = match changed[..] {
        [] => true,
        // That of the page. But a key that was missing before and after it may have existed then.
        [key] => pages.get(key) == Some(&1) && after.nodes().len() == keys.len(),
        _ => false,
    };
    if is_one_moment {
        return Ok(Some(snapshot));
    }

    // Values may never stop changing. One batch with all known keys shows one moment, unless there are new ones.
    let known: BTreeSet<Bytes> = snapshot.into_nodes().map(|node| node.key).chain(keys).collect();
    if known.len() > BATCH_ITEMS_MAX {
        return Ok(None);
    }
    let snapshot = get(group, &Vec::from_iter(known)).await?;
    let lacks_children = |node: &Node| {
        wanted.covers(&node.key, Reach::Tree)
            && snapshot.children(&node.key).count() != node.child_count as usize
    };
    let is_complete = !snapshot.nodes().any(lacks_children);
    Ok(is_complete.then_some(snapshot))
}

async fn get(group: &Group, keys: &[Bytes]) -> Result<Snapshot, CommandError> {
    let mut snapshot = Snapshot::default();
    for batch in keys.chunks(BATCH_ITEMS_MAX) {
        let read = group.batch_get(batch).await.map_err(|error| failure(error, batch))?;
        snapshot.add(read.nodes.into_iter().flatten())?;
    }
    Ok(snapshot)
}

/// Adds a listing to the snapshot. Returns the number of its pages, or 0 if the directory is gone.
async fn list(
    group: &Group,
    key: &Bytes,
    mut options: ListOptions,
    snapshot: &mut Snapshot,
) -> Result<usize, CommandError> {
    let mut pages = 0;
    loop {
        let page = match group.list(key, options.clone()).await {
            Err(error) if matches!(error.code(), Some(Code::NotFound | Code::ParentNotDir)) => return Ok(0),
            page => page.map_err(|error| failure(error, std::slice::from_ref(key)))?,
        };
        pages += 1;
        snapshot.add(page.nodes)?;
        options.continuation = page.continuation;
        if options.continuation.is_none() {
            return Ok(pages);
        }
    }
}

fn failure(error: Error, keys: &[Bytes]) -> CommandError {
    match keys {
        [key] => CommandError::from(error).at(format!("cannot read {}", name_of(key))),
        _ => CommandError::from(error).at("cannot read the keys"),
    }
}
