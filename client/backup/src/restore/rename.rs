//! Rewrites the records of a shard to restore its keyspace under another name.
//!
//! That name may have been used before, so all keys and locks get one new index, as if a transaction had written them.
//! Sessions are dropped: their deduplication caches are about the original, and would suppress writes to the new
//! keyspace.

use crate::error::damaged;
use crate::manifest::{Group, Shard};
use crate::{Backup, Result};
use bytes::Bytes;
use dtkv_client::v1;
use dtkv_contract::packed::lock::LockEntry;
use dtkv_contract::records::{self, Hasher, NodeRecord, StateKey, state_key_of};
use futures::stream::BoxStream;
use futures::{StreamExt, TryStreamExt};
use prost::Message;

#[derive(Clone)]
pub(super) struct Rename {
    old: v1::Shard,
    pub shard: v1::Shard,
    pub index: u64,
}

impl Rename {
    pub fn new(shard: &Shard, name: &str, index: u64) -> Rename {
        let old = v1::Shard::from(shard.clone());
        Rename { shard: v1::Shard { keyspace: name.to_owned(), ..old.clone() }, old, index }
    }

    /// Streams the rewritten records, in the format of [`Backup::chunks`].
    pub fn chunks(&self, backup: &Backup, source: &Group) -> Result<BoxStream<'static, Result<Bytes>>> {
        let rename = self.clone();
        let folder = backup.location.of_group(source.id);
        let rewrite = move |chunk: Result<Bytes>| rename.chunk(chunk?).map_err(|why| damaged(&folder, why));
        Ok(backup.chunks(source)?.map(rewrite).boxed())
    }

    /// Computes the checksum of the rewritten records. This takes an extra pass, because the node needs the checksum
    /// before the records.
    pub async fn sum(&self, backup: &Backup, source: &Group) -> Result<v1::RecordsSum> {
        let mut chunks = self.chunks(backup, source)?;
        let mut hasher = Hasher::default();
        while let Some(chunk) = chunks.try_next().await? {
            let records = records::unpack(chunk.clone()).map_err(|error| damaged(&backup.location, error))?;
            hasher.add_chunk(&chunk, records.len() as u64);
        }
        Ok(hasher.sum())
    }

    fn chunk(&self, chunk: Bytes) -> std::result::Result<Bytes, &'static str> {
        let mut rewritten = Vec::with_capacity(chunk.len());
        for (key, record) in records::unpack(chunk).map_err(|_| "a record is cut off")? {
            let record = match state_key_of(&key).ok_or("a record has an unknown key")? {
                StateKey::Session(_) => continue,
                StateKey::Machine => self.machine(&record)?,
                StateKey::JournalHead | StateKey::JournalBlock(_) => record.to_vec(),
                StateKey::Node(_) => self.node(&record)?,
            };
            for piece in [&records::head(&key, &record)[..], &key, &record] {
                rewritten.extend_from_slice(piece);
            }
        }
        Ok(rewritten.into())
    }

    /// Replaces the shard definition at the end of the state machine's record.
    fn machine(&self, record: &[u8]) -> std::result::Result<Vec<u8>, &'static str> {
        let counters = record.strip_suffix(&self.old.encode_to_vec()[..]);
        Ok([counters.ok_or("its records are those of another shard")?, &self.shard.encode_to_vec()].concat())
    }

    fn node(&self, record: &[u8]) -> std::result::Result<Vec<u8>, &'static str> {
        // Keep 0, which means none: the root was never created, and a waiting client has no fencing token.
        let renewed = |index: u64| if index == 0 { 0 } else { self.index };
        let mut node = NodeRecord::decode(record)?;
        node.meta.create_index = renewed(node.meta.create_index);
        node.meta.update_index = renewed(node.meta.update_index);
        if node.lock
            && let Some(entry) = node.value.as_deref().and_then(LockEntry::read)
        {
            node.value = Some(LockEntry { token: renewed(entry.token), ..entry }.pack().into());
        }
        let mut rewritten = Vec::new();
        node.encode(&mut rewritten);
        Ok(rewritten)
    }
}
