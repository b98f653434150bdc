//! The call behind the listings of the HTTP API. It is not part of the gRPC contract, but nodes forward it like the others.

use crate::service::{REQUEST_OVERHEAD_BYTES, Service};
use bytes::Bytes;
use dtkv_contract::limits::LIST_BYTES_MAX;
use dtkv_contract::v1::{self, Code};
use dtkv_node_base::failure::Failure;
use dtkv_node_base::ids::GroupId;
use dtkv_node_machine::tree::{ScanQuery, Tree};
use std::time::Instant;

/// A [`ScanQuery`] for a group.
#[derive(Clone, prost::Message)]
pub struct ScanRequest {
    #[prost(uint32, tag = "1")]
    pub group_id: u32,
    #[prost(enumeration = "v1::Consistency", tag = "2")]
    pub consistency: i32,
    #[prost(bytes = "bytes", tag = "3")]
    pub key: Bytes,
    #[prost(bytes = "bytes", tag = "4")]
    pub after: Bytes,
    #[prost(bool, tag = "5")]
    pub recursive: bool,
    #[prost(bytes = "bytes", tag = "6")]
    pub search: Bytes,
    #[prost(bool, tag = "7")]
    pub temporary: bool,
    #[prost(uint32, tag = "8")]
    pub limit: u32,
    #[prost(bool, tag = "9")]
    pub keys_only: bool,
    #[prost(bool, tag = "10")]
    pub count_only: bool,
    #[prost(uint32, tag = "11")]
    pub bytes_before: u32,
}

/// A [`dtkv_node_machine::tree::ScanPage`], and the directory at the same index.
#[derive(prost::Message)]
pub struct ScanResponse {
    #[prost(enumeration = "Code", tag = "1")]
    pub code: i32,
    #[prost(uint64, tag = "2")]
    pub index: u64,
    #[prost(uint64, optional, tag = "3")]
    pub lag_ms: Option<u64>,
    #[prost(message, optional, tag = "4")]
    pub directory: Option<v1::Node>,
    #[prost(message, repeated, tag = "5")]
    pub nodes: Vec<v1::Node>,
    #[prost(bytes = "bytes", tag = "6")]
    pub next: Bytes,
    #[prost(uint64, tag = "7")]
    pub scanned: u64,
    #[prost(uint64, tag = "8")]
    pub discovered: u64,
    #[prost(uint32, tag = "9")]
    pub matched: u32,
    #[prost(uint32, tag = "10")]
    pub bytes: u32,
    #[prost(bool, tag = "11")]
    pub is_full: bool,
    #[prost(fixed64, tag = "12")]
    pub generation: u64,
    /// The cursor at which a watch continues. Set only for a directory above partitions, whose shards were merged.
    #[prost(bytes = "bytes", tag = "13")]
    pub cursor: Bytes,
}

impl ScanRequest {
    pub fn query(&self) -> ScanQuery<'_> {
        let ScanRequest { recursive, temporary, limit, keys_only, count_only, bytes_before, .. } = *self;
        let key = &self.key;
        let after = &self.after;
        let search = &self.search;
        ScanQuery { key, after, recursive, search, temporary, limit, keys_only, count_only, bytes_before }
    }
}

impl Service {
    pub(crate) async fn scan(
        &self,
        deadline: Instant,
        request: &ScanRequest,
    ) -> Result<ScanResponse, Failure> {
        let group = self.0.store.group(GroupId(request.group_id))?;
        let headroom = LIST_BYTES_MAX.saturating_sub(request.bytes_before as usize);
        let _permit = self.0.budget.take(group.id(), headroom + REQUEST_OVERHEAD_BYTES)?;
        let generation = group.client_generation();
        let step = |tree: &Tree, clock_ms| {
            Ok::<_, Code>((
                tree.get(&request.key)?.to_listed(request.keys_only),
                tree.scan(&request.query())?,
                clock_ms,
            ))
        };
        let (found, index, lag_ms) = group.read_tree(request.consistency(), deadline, step).await?;
        Ok(match found {
            Err(code) => ScanResponse { code: code.into(), index, lag_ms, generation, ..Default::default() },
            Ok((directory, page, clock_ms)) => ScanResponse {
                code: Code::Success.into(),
                index,
                lag_ms,
                directory: Some(directory.into_message(clock_ms)),
                nodes: page.nodes.into_iter().map(|node| node.into_message(clock_ms)).collect(),
                next: page.next.into(),
                scanned: page.scanned.into(),
                discovered: page.discovered,
                matched: page.matched,
                bytes: page.bytes,
                is_full: page.is_full,
                generation,
                cursor: Bytes::new(),
            },
        })
    }
}
