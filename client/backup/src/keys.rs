//! Reads the keys of a group or keyspace in a backup, without a cluster. It holds a few parts in memory at a time.

use crate::error::damaged;
use crate::manifest::Group;
use crate::restore::check_format;
use crate::{Backup, Error, Result};
use bytes::Bytes;
use dtkv_client::explain;
use dtkv_contract::keyspace::partition;
use dtkv_contract::limits::check_key_or_root;
use dtkv_contract::records::{self, StateKey, state_key_of};
use futures::stream::BoxStream;
use futures::{StreamExt, TryStreamExt, future, stream};
use std::fmt;

pub use dtkv_contract::records::NodeRecord;

/// A numbered group or a keyspace of a backup.
#[derive(Clone, Debug)]
pub enum Source {
    /// By its id.
    Group(u32),
    /// By its name.
    Keyspace(String),
}

impl fmt::Display for Source {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Source::Group(id) => write!(f, "g{id}"),
            Source::Keyspace(name) => write!(f, "keyspace {name}"),
        }
    }
}

/// A tree node read from a backup.
pub struct Found {
    pub key: Bytes,
    /// The value and metadata.
    pub node: NodeRecord,
    /// Whether it is a directory above the partitions, which several shards may have.
    pub is_implicit: bool,
}

/// Whether a key is the prefix or below it. The root has the empty key.
pub fn is_within(key: &[u8], prefix: &[u8]) -> bool {
    key.strip_prefix(prefix).is_some_and(|rest| prefix.is_empty() || matches!(rest, [] | [b'.', ..]))
}

pub(crate) fn check_key(key: &[u8]) -> Result<()> {
    check_key_or_root(key)
        .map_err(|code| Error::Invalid(format!("{}: {}", key.escape_ascii(), explain(code))))
}

impl Backup {
    /// The group, or the shards of the keyspace, that can contain `prefix` or a key below it.
    ///
    /// # Errors
    /// When the key is not valid, or the backup has no such source or is too new.
    pub fn holders(&self, source: &Source, prefix: &[u8]) -> Result<Vec<&Group>> {
        check_key(prefix)?;
        let groups = match source {
            Source::Group(id) => vec![self.group(*id)?],
            Source::Keyspace(name) => {
                let keyspace = self.keyspace(name)?;
                let only = keyspace.entry().shard_of(prefix);
                let shards = keyspace.shards.iter().zip(0..);
                shards.filter(|(_, number)| only.is_none_or(|only| only == *number)).map(|it| it.0).collect()
            }
        };
        groups.iter().try_for_each(|group| check_format(group, &self.manifest))?;
        Ok(groups)
    }

    /// The nodes of a group or shard at, below and above a key, in the order of their keys.
    ///
    /// # Errors
    /// When the backup is encrypted and no encryption key was given.
    pub fn nodes_along(&self, group: &Group, prefix: &[u8]) -> Result<BoxStream<'static, Result<Found>>> {
        let folder = self.location.of_group(group.id);
        let prefix = prefix.to_vec();
        let depth = group.shard.as_ref().map_or(0, |shard| shard.partition_depth);
        // All keys below `a` come before `a/`, so later parts need not be read.
        let end = (!prefix.is_empty()).then(|| [&prefix[..], &[b'.' + 1]].concat());
        let in_folder = folder.clone();
        let unpack = move |chunk: Result<Bytes>| {
            let records = records::unpack(chunk?).map_err(|error| damaged(&in_folder, error))?;
            Ok::<_, Error>(stream::iter(records).map(Ok::<_, Error>))
        };
        let records = self.chunks(group)?.map(unpack).try_flatten();
        let records = records
            .try_take_while(move |(key, _)| future::ok(end.as_ref().is_none_or(|end| key[..] < end[..])));
        let decode = move |key: Bytes, record: Bytes| {
            let is_node = matches!(state_key_of(&key), Some(StateKey::Node(_)));
            if !is_node || !is_within(&key, &prefix) && !is_within(&prefix, &key) {
                return Ok(None);
            }
            let node = NodeRecord::decode(&record).map_err(|error| damaged(&folder, error))?;
            Ok(Some(Found { is_implicit: partition::of(&key, depth).is_none(), key, node }))
        };
        Ok(records.try_filter_map(move |(key, record)| future::ready(decode(key, record))).boxed())
    }

    /// The node with this key.
    ///
    /// # Errors
    /// As [`Backup::holders`], and when a part is damaged.
    pub async fn get(&self, source: &Source, key: &[u8]) -> Result<Option<Found>> {
        for group in self.holders(source, key)? {
            let mut from_key =
                self.nodes_along(group, key)?.try_skip_while(|found| future::ok(found.key[..] < *key));
            if let Some(found) = from_key.try_next().await?.filter(|found| found.key == key) {
                return Ok(Some(found));
            }
        }
        Ok(None)
    }
}
