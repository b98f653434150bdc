//! Listings across shards. A continuation names a key, so it is the same as in a group, and valid on every shard.

use super::Routed;
use super::merge::{Capacity, Merge, Page, bytes_of};
use super::router::Router;
use crate::calls;
use crate::calls::scan::{ScanRequest, ScanResponse};
use crate::calls::submit::unknown_consistency;
use crate::rate_limits::cost::Cost;
use bytes::Bytes;
use dtkv_contract::key::by_segment;
use dtkv_contract::keyspace::cursor::{Cursor, Position};
use dtkv_contract::keyspace::partition;
use dtkv_contract::limits::{LIST_BYTES_MAX, check_key};
use dtkv_contract::v1::{self, Code, Consistency, ListResponse, WatchCursor};
use dtkv_node_base::failure::Failure;
use dtkv_node_base::ids::GroupId;
use dtkv_node_machine::tree::PageToken;
use futures::{StreamExt, TryFutureExt, stream};
use std::collections::BTreeMap;

/// Limits concurrent scans, because each shard returns at least one node, which may be as large as a page.
const SCANS_AT_ONCE: usize = 16;
/// Limits concurrent listings of an owner, for which each shard reserves memory for a whole page.
const OWNED_AT_ONCE: usize = 4;

/// A directory above the partitions, without metadata: the indexes and counts in one shard do not hold for the
/// keyspace.
pub(super) fn implicit(key: &Bytes) -> v1::Node {
    v1::Node { key: key.clone(), dir: true, ..Default::default() }
}

/// The largest lag, or `None` if that of any shard is unknown.
pub(super) fn worst_lag(lags: impl IntoIterator<Item = Option<u64>>) -> Option<u64> {
    lags.into_iter().try_fold(0, |worst, lag| Some(lag?.max(worst)))
}

/// The path or key in a continuation, which is empty for the first page; None if it is invalid.
fn read_after(token: &PageToken, continuation: &Bytes) -> Option<Bytes> {
    let Some(after) = token.read(continuation).ok()? else { return Some(Bytes::new()) };
    check_key(after).ok().map(|()| continuation.slice_ref(after))
}

fn write_after(token: &PageToken, after: &[u8]) -> Bytes {
    if after.is_empty() { Bytes::new() } else { token.write(after).into() }
}

fn nodes_max(limit: u32) -> u32 {
    if limit == 0 { u32::MAX } else { limit }
}

fn invalid_key() -> ListResponse {
    ListResponse { code: Code::InvalidKey.into(), ..Default::default() }
}

impl Router<'_> {
    /// Asks the shards until the page is complete.
    async fn gather<C: Routed>(
        &self,
        mut merge: Merge,
        at_once: usize,
        make_request: impl Fn(Bytes, Capacity) -> C::Request,
        mut read: impl FnMut(u32, C::Response) -> Page,
    ) -> Result<Page, Failure> {
        // Reserve memory as pages arrive, so that listings that wait for a stopped shard hold only what they have
        // received.
        let mut permits = Vec::new();
        let mut unreserved = LIST_BYTES_MAX;
        loop {
            let ask = |(shard, after, capacity)| {
                self.ask::<C>(shard, make_request(after, capacity)).map_ok(move |page| (shard, page))
            };
            let asked: Vec<_> = merge.next_requests().into_iter().map(ask).collect();
            if asked.is_empty() {
                return Ok(merge.finish());
            }
            let mut answers = stream::iter(asked).buffer_unordered(at_once);
            while let Some((shard, answer)) = answers.next().await.transpose()? {
                let page = read(shard, answer);
                let bytes = page.nodes.iter().map(bytes_of).sum::<usize>().min(unreserved);
                if bytes > 0 {
                    permits.push(self.reserve(bytes)?);
                    unreserved -= bytes;
                }
                merge.add(shard, page);
            }
        }
    }

    pub async fn scan(&self, request: &ScanRequest) -> Result<ScanResponse, Failure> {
        let response = match self.shard_of(&request.key) {
            Some(shard) => self.ask::<calls::Scan>(shard, request.clone()).await?,
            None => self.scan_all(request).await?,
        };
        // A search or a count costs far more than its answer shows.
        self.service.add_debt(GroupId(self.keyspace.group_id(0)), Cost::of_scan(response.scanned));
        Ok(response)
    }

    async fn scan_all(&self, request: &ScanRequest) -> Result<ScanResponse, Failure> {
        // A count needs the keys too: to know where it ends, and to count each directory once.
        let make_request = |after, capacity: Capacity| ScanRequest {
            after,
            limit: capacity.nodes,
            bytes_before: (LIST_BYTES_MAX - capacity.bytes) as u32,
            keys_only: request.keys_only || request.count_only,
            count_only: false,
            ..request.clone()
        };
        let mut all = ScanResponse { lag_ms: Some(0), ..Default::default() };
        let mut positions = BTreeMap::new();
        let read = |shard, part: ScanResponse| {
            let next = WatchCursor { index: part.index + 1, skip: 0, generation: part.generation };
            positions.entry(shard).or_insert(Position::new(shard, self.keyspace.level(shard), next));
            // A directory above the partitions that no shard has is empty.
            if part.code() != Code::NotFound {
                all.code = part.code;
            }
            all.lag_ms = worst_lag([all.lag_ms, part.lag_ms]);
            all.scanned += part.scanned;
            all.discovered += part.discovered;
            Page { nodes: part.nodes, next: part.next, is_full: part.is_full }
        };
        let capacity = Capacity {
            nodes: request.limit,
            bytes: LIST_BYTES_MAX.saturating_sub(request.bytes_before as usize),
        };
        let merge = Merge::new(by_segment, capacity, self.keyspace.shards, &request.after);
        let page = self.gather::<calls::Scan>(merge, SCANS_AT_ONCE, make_request, read).await?;
        all.cursor = Cursor { positions: positions.into_values().collect() }.to_bytes();
        Ok(self.with_page(request, all, page))
    }

    fn with_page(&self, request: &ScanRequest, mut all: ScanResponse, page: Page) -> ScanResponse {
        let Page { mut nodes, next, is_full } = page;
        let is_above = |node: &&mut v1::Node| {
            node.dir && partition::of(&node.key, self.keyspace.partition_depth).is_none()
        };
        nodes.iter_mut().filter(is_above).for_each(|node| *node = implicit(&node.key));
        all.directory = (all.code() == Code::Success).then(|| implicit(&request.key));
        all.matched = nodes.len() as u32;
        all.next = next;
        all.bytes = request.bytes_before;
        // The shards have also examined nodes beyond the end. Only without a filter is their number known.
        if request.search.is_empty() && !request.temporary {
            all.scanned = all.matched.into();
            all.discovered = if request.recursive {
                nodes.iter().map(|node| u64::from(node.child_count)).sum()
            } else {
                0
            };
        }
        if request.count_only {
            return ScanResponse { is_full: is_full && all.matched >= request.limit, ..all };
        }
        ScanResponse {
            bytes: all.bytes + nodes.iter().map(bytes_of).sum::<usize>() as u32,
            nodes,
            is_full,
            ..all
        }
    }

    pub async fn list(&self, request: &v1::ListRequest) -> Result<ListResponse, Failure> {
        let v1::ListRequest { ref key, consistency, limit, ref continuation, keys_only, recursive, .. } =
            *request;
        if let Some(shard) = self.shard_of(key) {
            return self.ask::<calls::List>(shard, request.clone()).await;
        }
        Consistency::try_from(consistency).map_err(|_| unknown_consistency(consistency))?;
        let token = PageToken::of(key, recursive);
        let Some(path) = read_after(&token, continuation) else { return Ok(invalid_key()) };
        let after =
            if key.is_empty() || path.is_empty() { path } else { [&key[..], &path].join(&b'.').into() };
        let key = key.clone();
        let limit = nodes_max(limit);
        let scan = ScanRequest { consistency, key, after, recursive, limit, keys_only, ..Default::default() };
        let ScanResponse { code, lag_ms, mut nodes, next, cursor, .. } = self.scan(&scan).await?;
        // A scan keeps the values of lock entries.
        if keys_only {
            nodes.iter_mut().for_each(|node| node.value = None);
        }
        let watch_cursor = if continuation.is_empty() { cursor } else { Bytes::new() };
        let continuation = write_after(&token, scan.query().path(&next).unwrap_or_default());
        Ok(ListResponse { code, index: 0, nodes, continuation, lag_ms, watch_cursor })
    }

    pub async fn list_owned(&self, request: &v1::ListOwnedRequest) -> Result<ListResponse, Failure> {
        if let Some(shard) = self.shard_of_owner()? {
            return self.ask::<calls::ListOwned>(shard, request.clone()).await;
        }
        let token = PageToken::owned(&crate::admission::scope::client_id("client_id", &request.client_id)?);
        let Some(after) = read_after(&token, &request.continuation) else { return Ok(invalid_key()) };
        let make_request = |after: Bytes, capacity: Capacity| v1::ListOwnedRequest {
            continuation: write_after(&token, &after),
            limit: capacity.nodes,
            ..request.clone()
        };
        let mut lag_ms = Some(0);
        let read = |_, part: ListResponse| {
            lag_ms = worst_lag([lag_ms, part.lag_ms]);
            Page {
                next: read_after(&token, &part.continuation).unwrap_or_default(),
                nodes: part.nodes,
                is_full: true,
            }
        };
        let capacity = Capacity { nodes: nodes_max(request.limit), bytes: LIST_BYTES_MAX };
        let merge = Merge::new(<[u8]>::cmp, capacity, self.keyspace.shards, &after);
        let Page { nodes, next, .. } =
            self.gather::<calls::ListOwned>(merge, OWNED_AT_ONCE, make_request, read).await?;
        Ok(ListResponse { nodes, continuation: write_after(&token, &next), lag_ms, ..Default::default() })
    }
}
