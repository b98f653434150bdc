//! The call by which a dry run over HTTP learns how full a keyspace is. It is not part of the gRPC contract.

use crate::service::Service;
use dtkv_contract::v1;
use dtkv_node_base::failure::Failure;
use dtkv_node_base::ids::GroupId;
use std::time::Instant;

#[derive(Clone, prost::Message)]
pub struct UsageRequest {
    #[prost(uint32, tag = "1")]
    pub group_id: u32,
    #[prost(enumeration = "v1::Consistency", tag = "2")]
    pub consistency: i32,
}

#[derive(prost::Message)]
pub struct UsageResponse {
    #[prost(uint64, tag = "1")]
    pub index: u64,
    /// The bytes that count against the quota.
    #[prost(uint64, tag = "2")]
    pub used_bytes: u64,
    #[prost(uint64, optional, tag = "3")]
    pub lag_ms: Option<u64>,
}

impl Service {
    pub(crate) async fn usage(
        &self,
        deadline: Instant,
        request: &UsageRequest,
    ) -> Result<UsageResponse, Failure> {
        let group = self.0.store.group(GroupId(request.group_id))?;
        let ((), index, lag_ms) = group.read_tree(request.consistency(), deadline, |_, _| ()).await?;
        Ok(UsageResponse { index, used_bytes: group.used_bytes(), lag_ms })
    }
}
