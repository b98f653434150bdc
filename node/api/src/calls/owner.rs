//! Special cases for owners of temporary nodes: dropping an owner in one partition, and keep-alives that renew nothing.

use crate::admission::scope;
use bytes::Bytes;
use dtkv_contract::packed::scope::Scope;
use dtkv_contract::packed::{self, Kind, Op};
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

/// Keep-alives of owners that seem to own nothing in this group. A read answers them, so they cost no log entry. That
/// matters because a keep-alive goes to all shards, and no rate limit refuses it.
pub(super) struct EmptyKeepAlive(Vec<ClientId>);

impl EmptyKeepAlive {
    /// Returns `Some` if this replica leads, and the well-formed operations are all such keep-alives.
    pub fn find(group: &Group, ops: &[u8]) -> Option<EmptyKeepAlive> {
        let scope = scope::first(ops);
        let idle_owner = |op: Op<'_>| {
            let owner = op.session.map(|(client, _)| client).or(scope.map(|scope| scope.client_id))?;
            (op.kind == Kind::KeepAlive && op.guard.is_none() && !group.may_be_owner(&owner)).then_some(owner)
        };
        let others = packed::ops(ops).flatten().filter(|op| op.kind != Kind::Scope);
        let owners: Vec<ClientId> = others.map(idle_owner).collect::<Option<_>>()?;
        // A repeated or outdated sequence must get its answer from the session.
        let is_new = |scope: Scope| {
            let lowest = group.lowest_sequence(&scope.client_id);
            !group.remembers(&scope) && lowest.is_none_or(|lowest| lowest <= scope.sequence)
        };
        (!owners.is_empty() && group.is_leader() && scope.is_none_or(is_new))
            .then_some(EmptyKeepAlive(owners))
    }

    /// Answers by a linearizable read. Returns `None` if an owner has a temporary node after all.
    pub async fn answer(&self, group: &Group, deadline: Instant) -> Result<Option<FrameResult>, Failure> {
        let read = |tree: &Tree, _| self.0.iter().any(|owner| tree.is_owner(owner));
        let (is_owner, index, _) = group.read_tree(Consistency::Linearizable, deadline, read).await?;
        let mut result = Vec::new();
        packed::pack_count_result(Code::Success, 0, &mut result);
        let results = result.repeat(self.0.len()).into();
        Ok((!is_owner).then_some(FrameResult { index, results, lag_ms: None }))
    }
}
