//! The calls on the history of one shard. Each takes a view of the journal and the current keys while the state machine
//! is locked, and then searches the journal on a blocking thread.

mod refusals;

use crate::caller::Author;
use crate::calls::submit::unknown_consistency;
use crate::rate_limits::cost::Cost;
use crate::service::Service;
use bytes::Bytes;
use dtkv_contract::key::{covers, parent};
use dtkv_contract::keyspace::partition;
use dtkv_contract::limits::{check_key, check_key_or_root};
use dtkv_contract::v1::failure::Reason;
use dtkv_contract::v1::{self, Code, Consistency, KeyState, Moment};
use dtkv_node_base::failure::Failure;
use dtkv_node_base::ids::GroupId;
use dtkv_node_base::peer_v1::{Forget, journal_step};
use dtkv_node_machine::journal::{ChangeFilter, Clocks, Page, Past, Present, Query, Unreadable};
use dtkv_node_machine::tree::Tree;
use dtkv_node_raft::group::Group;
use std::time::Instant;

/// How many searches run on a node at the same time.
pub(crate) const SEARCHES_MAX: usize = 2;
/// For rate limits: searching this many bytes of a journal costs about as much as listing one tree node.
const BYTES_PER_SCANNED_NODE: u64 = 1 << 10;
/// One entry erases values in this many blocks, which takes about a millisecond.
const FORGOTTEN_BLOCKS_AT_ONCE: usize = 16;

/// One read of the history of a shard.
struct HistoryRead<'a> {
    service: &'a Service,
    group: Group,
    consistency: Consistency,
    deadline: Instant,
    /// The applied index and the lag at which the tree was read.
    index: u64,
    lag_ms: Option<u64>,
}

impl HistoryRead<'_> {
    fn present(&self) -> Present {
        let Clocks { time_ms, clock_ms, .. } = self.group.entry_clocks();
        let is_disputed = self.service.0.transport.cluster_time().is_disputed();
        Present { time_ms, clock_ms, may_lag: !self.group.is_leader(), is_disputed }
    }

    /// Reads the tree once it is fresh enough, and checks that it has reached the moments.
    async fn take<T>(&mut self, moments: &[Moment], read: impl Fn(&Tree) -> T) -> Result<T, Failure> {
        let (taken, latest);
        let read = |tree: &Tree, _| (read(tree), tree.journal().is_on().then(|| tree.journal().latest()));
        ((taken, latest), self.index, self.lag_ms) =
            self.group.read_tree(self.consistency, self.deadline, read).await?;
        let now_ms = self.service.now_ms();
        for moment in moments {
            refusals::check_reached(*moment, self.index, now_ms)?;
            if self.consistency == Consistency::Stale
                && let Some(latest) = latest
            {
                refusals::check_caught_up(*moment, latest, self.lag_ms, now_ms)?;
            }
        }
        Ok(taken)
    }

    /// Reads the journal and the current state of `keys` again, without another check of freshness.
    fn take_again<'k>(
        &mut self,
        keys: impl Iterator<Item = &'k Bytes>,
    ) -> Result<(Past, Vec<KeyState>), Failure> {
        let read = |tree: &Tree| (tree.past(), keys.map(|key| tree.key_state(key)).collect());
        let (taken, index) = self.group.with_tree(read)?;
        if index < std::mem::replace(&mut self.index, index) {
            let message =
                format!("the replica of {} was repaired during the read; try again", self.group.id());
            return Err(Failure::new(Reason::GroupNotReady, message));
        }
        Ok(taken)
    }

    async fn search<T: Send + 'static>(
        &self,
        past: Past,
        search: impl FnOnce(&Past) -> Result<T, Unreadable> + Send + 'static,
    ) -> Result<T, Failure> {
        let id = self.group.id();
        let permit =
            self.service.0.searches.clone().acquire_owned().await.map_err(|_| Failure::stopping(id))?;
        // The thread keeps the permit, even if the caller gives up.
        let found = dtkv_host::thread::spawn_blocking(move || (search(&past), past.bytes(), drop(permit)));
        let (found, bytes, ()) = found.await.map_err(|_| Failure::stopping(id))?;
        self.service.add_debt(id, Cost::of_scan(bytes / BYTES_PER_SCANNED_NODE));
        found.map_err(|unreadable| refusals::explain(&self.group, &unreadable))
    }

    async fn list(&mut self, query: &Query, moment: Moment) -> Result<Result<Page<v1::Node>, Code>, Failure> {
        let read = |tree: &Tree| (tree.past(), (tree.key_state(&query.key), tree.permanent_page(query)));
        let (past, present) = self.take(&[moment], read).await?;
        let query = query.clone();
        let now = self.present();
        self.search(past, move |past| past.list(&query, past.index_at(moment, now)?, present)).await
    }

    /// Lists a directory whose children are implicit directories. These have no history of their own: one existed while
    /// some key was below it.
    async fn list_implicit(&mut self, query: &Query, moment: Moment) -> Result<Page<v1::Node>, Failure> {
        // Sorts after everything below the last child, and before the next one.
        let after = if query.after.is_empty() { Vec::new() } else { [&query.after[..], &[1]].concat() };
        let mut below = Query { after: after.into(), keys_only: true, recursive: true, ..query.clone() };
        loop {
            let Page { items, next } = self.list(&below, moment).await?.unwrap_or_default();
            let mut children =
                Vec::from_iter(items.iter().filter_map(|node| child_towards(&query.key, &node.key)));
            children.dedup();
            if children.is_empty() && !next.is_empty() {
                below.after = next;
                continue;
            }
            let next =
                if next.is_empty() { None } else { children.last().map(|last| Query::position_of(last)) };
            let items = children.into_iter().map(|key| v1::Node { key, dir: true, ..Default::default() });
            return Ok(Page { items: items.collect(), next: next.unwrap_or_default() });
        }
    }

    fn has_implicit_children(&self, dir: &[u8]) -> bool {
        let depth = self.group.shard().map_or(0, |defined| defined.shard.partition_depth);
        partition::of(dir, depth.saturating_sub(1)).is_none()
    }
}

/// The child of `dir` on the path to `key`.
fn child_towards(dir: &[u8], key: &Bytes) -> Option<Bytes> {
    let depth = if dir.is_empty() { 0 } else { dir.split(|byte| *byte == b'.').count() };
    partition::of(key, depth as u32 + 1).map(|child| key.slice_ref(child))
}

fn check_named_key(key: &[u8]) -> Result<(), Failure> {
    check_key_or_root(key).map_err(|code| Failure::invalid(dtkv_text::explain(code)).in_field("key"))
}

/// Checks that the continuation of a listing or a diff names a key that it can have returned.
fn check_continuation(query: &Query) -> Result<(), Failure> {
    let after = query.after_key();
    let is_within = if query.recursive { covers(&query.key, &after) } else { parent(&after) == query.key };
    if after.is_empty() || is_within && check_key(&after).is_ok() {
        return Ok(());
    }
    Err(Failure::invalid("the continuation belongs to another request").in_field("continuation"))
}

impl Service {
    /// The time by which this node dates changes.
    pub(crate) fn now_ms(&self) -> u64 {
        self.0.transport.cluster_time().now_ms()
    }

    fn reading(
        &self,
        group_id: u32,
        consistency: i32,
        deadline: Instant,
    ) -> Result<HistoryRead<'_>, Failure> {
        let group = self.0.store.group(GroupId(group_id))?;
        let consistency = Consistency::try_from(consistency).map_err(|_| unknown_consistency(consistency))?;
        Ok(HistoryRead { service: self, group, consistency, deadline, index: 0, lag_ms: None })
    }

    pub(crate) async fn get_at(
        &self,
        deadline: Instant,
        request: &v1::GetAtRequest,
    ) -> Result<v1::GetResponse, Failure> {
        let mut reading = self.reading(request.group_id, request.consistency, deadline)?;
        let key = request.key.clone();
        let moment = request.moment.unwrap_or_default();
        if let Err(code) = check_key_or_root(&key) {
            return Ok(v1::GetResponse { code: code.into(), ..Default::default() });
        }
        let _permit = self.reserve_page(reading.group.id())?;
        let (past, present) = reading.take(&[moment], |tree| (tree.past(), tree.key_state(&key))).await?;
        let now = reading.present();
        let node =
            reading.search(past, move |past| past.get(&key, past.index_at(moment, now)?, present)).await?;
        let code = if node.is_some() { Code::Success } else { Code::NotFound };
        Ok(v1::GetResponse { code: code.into(), index: reading.index, node, lag_ms: reading.lag_ms })
    }

    pub(crate) async fn list_at(
        &self,
        deadline: Instant,
        request: &v1::ListAtRequest,
    ) -> Result<v1::ListResponse, Failure> {
        let v1::ListAtRequest {
            group_id,
            key,
            consistency,
            limit,
            continuation,
            keys_only,
            recursive,
            moment,
        } = request.clone();
        let mut reading = self.reading(group_id, consistency, deadline)?;
        if let Err(code) = check_key_or_root(&key) {
            return Ok(v1::ListResponse { code: code.into(), ..Default::default() });
        }
        let query = Query { key, after: continuation, limit, keys_only, recursive };
        let moment = moment.unwrap_or_default();
        check_continuation(&query)?;
        let _permit = self.reserve_page(reading.group.id())?;
        let listed = if !recursive && reading.has_implicit_children(&query.key) {
            Ok(reading.list_implicit(&query, moment).await?)
        } else {
            reading.list(&query, moment).await?
        };
        let response =
            v1::ListResponse { index: reading.index, lag_ms: reading.lag_ms, ..Default::default() };
        Ok(match listed {
            Ok(Page { items, next }) => v1::ListResponse { nodes: items, continuation: next, ..response },
            Err(code) => v1::ListResponse { code: code.into(), ..response },
        })
    }

    pub(crate) async fn list_changes(
        &self,
        deadline: Instant,
        request: &v1::ListChangesRequest,
    ) -> Result<v1::ListChangesResponse, Failure> {
        let v1::ListChangesRequest { limit, keys_only, recursive, check_removal, .. } = *request;
        let filter = ChangeFilter::from(request);
        let mut reading = self.reading(request.group_id, request.consistency, deadline)?;
        let query = Query {
            key: request.key.clone(),
            after: request.continuation.clone(),
            limit,
            keys_only,
            recursive,
        };
        check_named_key(&query.key)?;
        let _permit = self.reserve_page(reading.group.id())?;

        let read = |tree: &Tree| {
            let is_too_large =
                check_removal && tree.journal().is_on() && tree.is_removal_too_large(&query.key);
            (tree.past(), is_too_large, tree.journal().refuses_unrecoverable())
        };
        let (past, is_removal_too_large, refuses_unrecoverable) = reading.take(&[], read).await?;
        let picking = query.clone();
        let picked = reading.search(past, move |past| past.pick_changes(&picking, filter)).await?;
        let (past, present) = reading.take_again(picked.items.iter().map(|change| &change.key))?;
        let complete = move |past: &Past| {
            Ok((past.complete_changes(picked, &present, &query, filter)?, past.horizon()?))
        };
        let (Page { items, next }, horizon) = reading.search(past, complete).await?;
        Ok(v1::ListChangesResponse {
            index: reading.index,
            changes: items,
            continuation: next,
            lag_ms: reading.lag_ms,
            horizon_index: horizon.index,
            horizon_ms: horizon.time_ms,
            is_removal_too_large,
            refuses_unrecoverable,
            now_ms: self.now_ms(),
        })
    }

    pub(crate) async fn diff(
        &self,
        deadline: Instant,
        request: &v1::DiffRequest,
    ) -> Result<v1::DiffResponse, Failure> {
        let v1::DiffRequest { group_id, key, consistency, limit, continuation, keys_only, from, to } =
            request.clone();
        let mut reading = self.reading(group_id, consistency, deadline)?;
        let query = Query { key, after: continuation, limit, keys_only, recursive: true };
        check_named_key(&query.key)?;
        check_continuation(&query)?;
        let _permit = self.reserve_page(reading.group.id())?;

        let [from, to] = [from, to].map(Option::unwrap_or_default);
        let past = reading.take(&[from, to], Tree::past).await?;
        let picking = query.clone();
        let now = reading.present();
        let pick = move |past: &Past| {
            let indexes = [past.index_at(from, now)?, past.index_at(to, now)?];
            Ok((past.pick_edits(&picking, indexes), indexes))
        };
        let (picked, indexes) = reading.search(past, pick).await?;
        // The keys were picked at this index, so the diff may have only part of a later write.
        let index = reading.index;
        let (past, present) = reading.take_again(picked.items.iter().map(|edit| &edit.key))?;
        let page = reading
            .search(past, move |past| past.complete_edits(picked, &present, &query, indexes, index))
            .await?;
        Ok(v1::DiffResponse { index, edits: page.items, continuation: page.next, lag_ms: reading.lag_ms })
    }

    pub(crate) async fn forget_history(
        &self,
        deadline: Instant,
        request: &v1::ForgetHistoryRequest,
        by: Author<'_>,
    ) -> Result<v1::ForgetHistoryResponse, Failure> {
        let v1::ForgetHistoryRequest { group_id, ref key, recursive } = *request;
        let mut reading = self.reading(group_id, Consistency::Linearizable.into(), deadline)?;
        check_named_key(key)?;
        let past = reading.take(&[], Tree::past).await?;
        let wanted = key.clone();
        let search = move |past: &Past| past.horizon().map(|_| past.values_of(&wanted, recursive));
        let (blocks, count) = reading.search(past, search).await?;
        by.auth.record_forget(group_id, key, recursive);
        for (done, blocks) in blocks.chunks(FORGOTTEN_BLOCKS_AT_ONCE).enumerate() {
            let step =
                journal_step::Step::Forget(Forget { key: key.clone(), recursive, blocks: blocks.to_vec() });
            let committed = reading.group.commit_journal_step(Some(step), deadline).await;
            committed.map_err(|failure| if done > 0 { failure.unknown() } else { failure })?;
        }
        // A concurrent split may have copied the values to a child shard.
        reading.group.check_after_read(by.stamp)?;
        Ok(v1::ForgetHistoryResponse { count })
    }
}
