//! What differs for the calls of an owner on a shard.

use crate::admission::scope;
use bytes::Bytes;
use dtkv_contract::packed::{self, Kind};
use dtkv_contract::v1::{self, Code, Consistency};
use dtkv_node_base::failure::Failure;
use dtkv_node_machine::tree::{ClientId, Tree};
use dtkv_node_raft::group::Group;
use dtkv_node_raft::group::reply::FrameResult;
use prost::Message;
use std::time::Instant;

/// `DropOwner` with the partition that its metadata has named.
#[derive(Clone, Message)]
pub(crate) struct DropPartitionRequest {
    #[prost(uint32, tag = "1")]
    pub group_id: u32,
    #[prost(message, optional, tag = "2")]
    pub session: Option<v1::Session>,
    #[prost(bytes = "bytes", tag = "3")]
    pub partition: Bytes,
}

/// The keep-alive of an owner that seems to have nothing on this shard. A heartbeat goes to all shards, and a read is
/// enough for most of them.
pub(super) struct EmptyHeartbeat(ClientId);

impl EmptyHeartbeat {
    /// For the well-formed operations of a request.
    pub fn find(group: &Group, ops: &[u8], count: u32) -> Option<EmptyHeartbeat> {
        group.shard().filter(|defined| count == 1 && defined.shard.level > 0)?;
        let op = packed::ops(ops)
            .flatten()
            .last()
            .filter(|op| op.kind == Kind::KeepAlive && op.guard.is_none())?;
        let scope = scope::first(ops);
        let owner = op.session.map(|(client, _)| client).or(scope.map(|scope| scope.client_id))?;
        let is_repeated = scope.is_some_and(|scope| group.remembers(&scope));
        (group.is_leader() && !is_repeated && !group.may_be_owner(&owner)).then_some(EmptyHeartbeat(owner))
    }

    /// None if the owner has something after all.
    pub async fn answer(&self, group: &Group, deadline: Instant) -> Result<Option<FrameResult>, Failure> {
        let read = |tree: &Tree, _| tree.is_owner(&self.0);
        let (is_owner, index, _) = group.read_tree(Consistency::Linearizable, deadline, read).await?;
        let mut results = Vec::new();
        packed::pack_count_result(Code::Success, 0, &mut results);
        Ok((!is_owner).then(|| FrameResult { index, results: results.into(), lag_ms: None }))
    }
}
