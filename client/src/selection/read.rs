//! Snapshot reads by optimistic validation: reads keys and directories so that each partition shows one moment, and
//! never half of a log entry.
//!
//! The store guarantees that only for one batch of gets, or one page of a listing. So a read that takes several calls
//! is validated by a last batch, and repeated if that fails.

use super::{Nodes, Reach, ReadError, Selection};
use crate::answer::{ListOptions, Node};
use crate::error::Error;
use crate::group::Group;
use crate::keyspace::partition;
use crate::limits::BATCH_ITEMS_MAX;
use crate::v1::{Code, Consistency};
use bytes::Bytes;
use futures::{StreamExt, TryStreamExt, stream};
use std::collections::{BTreeMap, BTreeSet};

pub(super) const ATTEMPTS_MAX: usize = 20;
const PARTITIONS_AT_ONCE: usize = 16;

impl Group {
    /// Reads keys and directories so that each partition shows one moment, and so no part of a write. Unlike a
    /// [`Cache`](crate::Cache), it is never stale, whatever the consistency of the group, and returns whole nodes and locks.
    ///
    /// # Errors
    /// See [`ReadError`]. Keys that never stop changing can be read up to 1,024 in a partition, or 1 MiB in one directory.
    pub async fn read_selection(&self, selection: &Selection) -> Result<Nodes, ReadError> {
        match self.consistency {
            Consistency::Stale => {
                read(&self.clone().with_consistency(Consistency::Linearizable), selection).await
            }
            _ => read(self, selection).await,
        }
    }
}

async fn read(group: &Group, selection: &Selection) -> Result<Nodes, ReadError> {
    let mut snapshot = Nodes::default();
    let depth = group
        .keyspace()
        .await
        .map_err(|error| failure(error, &[]))?
        .map_or(0, |keyspace| keyspace.partition_depth);
    let mut partitions: BTreeMap<Bytes, Selection> = BTreeMap::new();
    let mut open: Vec<(Bytes, Reach)> = selection.iter().map(|(key, reach)| (key.clone(), reach)).collect();
    while let Some((key, reach)) = open.pop() {
        if let Some(partition) = partition::of(&key, depth) {
            partitions.entry(Bytes::copy_from_slice(partition)).or_default().add(&key, reach);
            continue;
        }
        let node = group.get(&key).await.map_err(|error| failure(error, std::slice::from_ref(&key)))?;
        snapshot.add(node)?;
        if reach == Reach::Tree {
            let mut children = Nodes::default();
            list(group, &key, ListOptions { keys_only: true, ..ListOptions::default() }, &mut children)
                .await?;
            open.extend(children.into_nodes().map(|child| (child.key, Reach::Tree)));
        }
    }
    let reads = partitions.values().map(|selection| read_partition(group, selection));
    let mut reads = stream::iter(reads).buffer_unordered(PARTITIONS_AT_ONCE);
    while let Some(part) = reads.try_next().await? {
        snapshot.add(part.into_nodes())?;
    }
    Ok(snapshot)
}

async fn read_partition(group: &Group, selection: &Selection) -> Result<Nodes, ReadError> {
    for _ in 0..ATTEMPTS_MAX {
        if let Some(snapshot) = attempt(group, selection).await? {
            return Ok(snapshot);
        }
    }
    Err(ReadError::Contended)
}

/// Reads one partition once. Returns `None` if the nodes may be from different moments.
async fn attempt(group: &Group, selection: &Selection) -> Result<Option<Nodes>, ReadError> {
    let keys: Vec<Bytes> = selection.iter().map(|(key, _)| key.clone()).collect();
    let mut snapshot = get(group, &keys).await?;
    let mut pages: BTreeMap<&Bytes, usize> = BTreeMap::new();
    for (key, reach) in selection.iter() {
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
    let index = |nodes: &Nodes, key: &Bytes| nodes.get(key).map(|node| node.update_index);
    let changed: Vec<&Bytes> =
        keys.iter().filter(|key| index(&snapshot, key) != index(&after, key)).collect();
    let is_one_moment = match changed[..] {
        [] => true,
        // A listing of a single page is one moment. But a key that was missing before and after it may have existed at
        // that moment.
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
        selection.covers(&node.key, Reach::Tree)
            && snapshot.children(&node.key).count() != node.child_count as usize
    };
    let is_complete = !snapshot.nodes().any(lacks_children);
    Ok(is_complete.then_some(snapshot))
}

async fn get(group: &Group, keys: &[Bytes]) -> Result<Nodes, ReadError> {
    let mut snapshot = Nodes::default();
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
    snapshot: &mut Nodes,
) -> Result<usize, ReadError> {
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

fn failure(source: Error, keys: &[Bytes]) -> ReadError {
    let key = if let [key] = keys { Some(key.clone()) } else { None };
    ReadError::Store { key, source }
}
