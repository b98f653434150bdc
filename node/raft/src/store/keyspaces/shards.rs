//! Creates shards, and keeps their group ids apart from those of numbered groups. A numbered group may have any id
//! until the cluster has a catalog.

use crate::store::Store;
use bytes::Bytes;
use dtkv_contract::keyspace::catalog::LAYOUT_PREFIX;
use dtkv_contract::keyspace::{CATALOG_GROUP, numbers_of};
use dtkv_contract::records::{Hasher, head};
use dtkv_contract::v1;
use dtkv_node_base::clock;
use dtkv_node_base::failure::Failure;
use dtkv_node_base::ids::GroupId;
use dtkv_node_base::peer_v1::ShardNote;
use dtkv_node_machine::machine::Machine;
use futures::stream::{self, BoxStream, StreamExt};
use prost::Message;
use std::time::Duration;

const DEFINE_TIMEOUT: Duration = Duration::from_secs(5);

/// Whether a group is a shard or the catalog.
pub(in crate::store) fn is_of_keyspaces(group_id: u32, layout_hash: &str) -> bool {
    group_id >= CATALOG_GROUP && layout_hash.starts_with(LAYOUT_PREFIX)
}

/// Checks that a group with this id can be this shard.
pub(in crate::store) fn check_id(id: GroupId, shard: &v1::Shard) -> Result<(), Failure> {
    if shard.is_valid() && numbers_of(id.0).is_some_and(|(_, number)| number == shard.number) {
        return Ok(());
    }
    let v1::Shard { keyspace, number, .. } = shard;
    Err(Failure::invalid(format!(
        "{id} cannot be shard {number} of {keyspace:.128}; create or restore the keyspace as a whole"
    )))
}

/// What a backup of this shard would contain if it had no keys.
pub(in crate::store) fn empty_records(
    shard: &v1::Shard,
) -> (BoxStream<'static, Result<Bytes, Failure>>, v1::RecordsSum) {
    let mut machine = Machine::default();
    let mut hasher = Hasher::default();
    let mut chunks = Vec::new();
    machine.set_shard_note(Some(&ShardNote {
        level: shard.level,
        definition: shard.encode_to_vec().into(),
        ..ShardNote::default()
    }));
    for (key, record) in machine.records() {
        let chunk = Bytes::from([&head(&key, &record)[..], &key, &record].concat());
        hasher.add_chunk(&chunk, 1);
        chunks.push(Ok(chunk));
    }
    (stream::iter(chunks).boxed(), hasher.sum())
}

impl Store {
    /// Makes a new group a shard.
    ///
    /// # Errors
    /// NOT_LEADER, INVALID_ARGUMENT, PRECONDITION, or a timeout with an unknown outcome.
    pub async fn define_shard(
        &self,
        request: v1::DefineShardRequest,
    ) -> Result<v1::DefineShardResponse, Failure> {
        self.check_epoch(request.epoch).await?;
        let id = GroupId(request.group_id);
        let shard = request.shard.unwrap_or_default();
        check_id(id, &shard)?;
        self.group(id)?.define_shard(&shard, clock::now() + DEFINE_TIMEOUT).await?;
        Ok(v1::DefineShardResponse {})
    }

    /// Whether this node has a copy of the catalog, a replica of it, or a shard.
    pub fn knows_catalog(&self) -> bool {
        self.catalog().exists() || self.0.groups.read().values().any(|group| group.is_of_keyspaces())
    }

    /// Checks that a new group does not mix shards and numbered groups in the high ids.
    pub(in crate::store) fn check_kind(&self, id: GroupId, is_of_keyspaces: bool) -> Result<(), Failure> {
        if !is_of_keyspaces {
            return if id.0 >= CATALOG_GROUP && self.knows_catalog() {
                Err(Failure::invalid(format!(
                    "this cluster has keyspaces, which use the group ids from {CATALOG_GROUP}; choose a lower id"
                )))
            } else {
                Ok(())
            };
        }
        let groups = self.0.groups.read();
        match groups.values().find(|group| group.id().0 >= CATALOG_GROUP && !group.is_of_keyspaces()) {
            Some(numbered) => Err(Failure::precondition(format!(
                "keyspaces need the group ids from {CATALOG_GROUP}, but {} exists; copy its keys to a group with a lower \
                 id, and destroy it",
                numbered.id()
            ))),
            None => Ok(()),
        }
    }
}
