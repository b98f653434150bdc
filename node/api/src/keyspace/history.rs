//! Reads of a keyspace's history. A key in a partition has its history in one shard; above the partitions, the pages of
//! all shards are merged.

use super::Routed;
use super::changes::ChangeMerge;
use super::list::worst_lag;
use super::router::Router;
use crate::calls;
use dtkv_contract::history::PAGE_ITEMS_MAX;
use dtkv_contract::key::shown;
use dtkv_contract::limits::LIST_BYTES_MAX;
use dtkv_contract::v1::moment::At;
use dtkv_contract::v1::{self, Moment};
use dtkv_node_base::failure::Failure;
use dtkv_node_machine::journal::{Page, Paged};
use futures::{StreamExt, TryFutureExt, stream};

/// Limits concurrent requests, because each shard reserves memory for a whole page.
const SHARDS_AT_ONCE: usize = 4;
/// A shard is asked for twice its share of a page, but for no less than this.
const SHARE_MIN: u32 = 16;

impl Router<'_> {
    fn share_of(&self, limit: u32) -> u32 {
        let limit = if limit == 0 { PAGE_ITEMS_MAX as u32 } else { limit };
        (limit / self.keyspace.shards).saturating_mul(2).max(SHARE_MIN).min(limit)
    }

    /// Sends a request to every shard, and merges their pages.
    async fn merge_pages<C: Routed, T: Paged + Default>(
        &self,
        request: &C::Request,
        limit: u32,
        mut page_of: impl FnMut(C::Response) -> Page<T>,
    ) -> Result<Page<T>, Failure> {
        let _permit = self.reserve(LIST_BYTES_MAX)?;
        let asked =
            Vec::from_iter((0..self.keyspace.shards).map(|shard| self.ask::<C>(shard, request.clone())));
        let mut answers = stream::iter(asked).buffer_unordered(SHARDS_AT_ONCE);
        let mut page = Page::default();
        while let Some(answer) = answers.next().await.transpose()? {
            page = page.merge(page_of(answer), limit);
        }
        Ok(page)
    }

    /// Refuses a moment that is an index, because the indexes of different shards cannot be compared.
    fn check_time(&self, key: &[u8], moment: Option<Moment>) -> Result<(), Failure> {
        let Some(Moment { at: Some(At::Index(_)) }) = moment else { return Ok(()) };
        let key = shown(key);
        let name = &self.keyspace.name;
        let message =
            format!("{key} spans partitions of {name}, which have no common index; give a time instead");
        Err(Failure::invalid(message).in_field("moment"))
    }

    pub async fn get_at(&self, request: &v1::GetAtRequest) -> Result<v1::GetResponse, Failure> {
        if let Some(shard) = self.shard_of(&request.key) {
            return self.ask::<calls::GetAt>(shard, request.clone()).await;
        }
        self.check_time(&request.key, request.moment)?;
        // A directory above the partitions exists in every shard, so ask the first.
        Ok(v1::GetResponse { index: 0, ..self.ask::<calls::GetAt>(0, request.clone()).await? })
    }

    pub async fn list_at(&self, request: &v1::ListAtRequest) -> Result<v1::ListResponse, Failure> {
        if let Some(shard) = self.shard_of(&request.key) {
            return self.ask::<calls::ListAt>(shard, request.clone()).await;
        }
        self.check_time(&request.key, request.moment)?;
        let mut lag_ms = Some(0);
        let page_of = |part: v1::ListResponse| {
            lag_ms = worst_lag([lag_ms, part.lag_ms]);
            Page { items: part.nodes, next: part.continuation }
        };
        let part = v1::ListAtRequest { limit: self.share_of(request.limit), ..request.clone() };
        let Page { items, next } =
            self.merge_pages::<calls::ListAt, _>(&part, request.limit, page_of).await?;
        Ok(v1::ListResponse { nodes: items, continuation: next, lag_ms, ..Default::default() })
    }

    pub async fn list_changes(
        &self,
        request: &v1::ListChangesRequest,
    ) -> Result<v1::ListChangesResponse, Failure> {
        if let Some(shard) = self.shard_of(&request.key) {
            return self.ask::<calls::ListChanges>(shard, request.clone()).await;
        }
        let mut merge = ChangeMerge::new(&self.keyspace, &request.continuation, request.limit)?;
        let _permit = self.reserve(LIST_BYTES_MAX)?;
        let each = v1::ListChangesRequest {
            // One more change shows whether the page ends within a write.
            limit: self.share_of(request.limit).saturating_add(1),
            ..request.clone()
        };
        let ask = |shard| {
            let part = merge.request_for(shard, &each)?;
            Some(self.ask::<calls::ListChanges>(shard, part).map_ok(move |answer| (shard, answer)))
        };
        let asked = Vec::from_iter((0..self.keyspace.shards).filter_map(ask));
        let mut answers = stream::iter(asked).buffer_unordered(SHARDS_AT_ONCE);
        let mut all =
            v1::ListChangesResponse { lag_ms: Some(0), horizon_ms: merge.horizon_ms(), ..Default::default() };
        while let Some((shard, part)) = answers.next().await.transpose()? {
            all.lag_ms = worst_lag([all.lag_ms, part.lag_ms]);
            all.now_ms = all.now_ms.max(part.now_ms);
            all.horizon_ms = all.horizon_ms.max(part.horizon_ms);
            all.is_removal_too_large |= part.is_removal_too_large;
            all.refuses_unrecoverable |= part.refuses_unrecoverable;
            merge.add(shard, part.changes, part.continuation);
        }
        let (changes, continuation) = merge.finish(all.horizon_ms);
        Ok(v1::ListChangesResponse { changes, continuation, ..all })
    }

    pub async fn diff(&self, request: &v1::DiffRequest) -> Result<v1::DiffResponse, Failure> {
        if let Some(shard) = self.shard_of(&request.key) {
            return self.ask::<calls::Diff>(shard, request.clone()).await;
        }
        [request.from, request.to]
            .into_iter()
            .try_for_each(|moment| self.check_time(&request.key, moment))?;
        let mut lag_ms = Some(0);
        let page_of = |part: v1::DiffResponse| {
            lag_ms = worst_lag([lag_ms, part.lag_ms]);
            Page { items: part.edits, next: part.continuation }
        };
        let part = v1::DiffRequest { limit: self.share_of(request.limit), ..request.clone() };
        let Page { items, next } = self.merge_pages::<calls::Diff, _>(&part, request.limit, page_of).await?;
        Ok(v1::DiffResponse { index: 0, edits: items, continuation: next, lag_ms })
    }

    pub async fn forget_history(
        &self,
        request: &v1::ForgetHistoryRequest,
    ) -> Result<v1::ForgetHistoryResponse, Failure> {
        if let Some(shard) = self.shard_of(&request.key) {
            return self.ask::<calls::ForgetHistory>(shard, request.clone()).await;
        }
        let parts = self.write_each::<calls::ForgetHistory>(|_| Some(request.clone())).await?;
        Ok(v1::ForgetHistoryResponse { count: parts.iter().map(|(_, part)| part.count).sum() })
    }
}
