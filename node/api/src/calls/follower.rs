//! Follower reads with ReadIndex: a follower answers linearizable reads, so that plain calls need not be forwarded.
//!
//! The replica first applies everything that the leader has committed (`Group::catch_up_for_read`). Its state is then
//! fresh enough, so the call runs as a stale read. If any step fails, the call is forwarded after all.

use super::Call;
use crate::caller::Author;
use crate::service::{REQUEST_OVERHEAD_BYTES, Service};
use dtkv_node_base::clock;
use prost::Message;
use std::time::Instant;

impl Service {
    /// Tries a follower read. Returns `None` if the call is no linearizable read, or the leader has to answer it.
    pub(super) async fn answer_as_follower<C: Call>(
        &self,
        request: &C::Request,
        deadline: Instant,
        check: impl FnOnce() -> bool,
        by: Author<'_>,
    ) -> Option<C::Response> {
        let id = C::destination(request).0;
        let request = C::as_stale(request)?;
        let group = self.0.store.group(id).ok()?;
        let caught_up = {
            let _permit = self.0.budget.take(id, request.encoded_len() + REQUEST_OVERHEAD_BYTES).ok()?;
            group.catch_up_for_read(deadline.saturating_duration_since(clock::now())).await?
        };
        if !check() {
            return None;
        }
        let mut response = self.answer_here::<C>(&request, deadline, by).await.ok()?;
        // The replica may have been replaced in between.
        let is_same = self.0.store.group(id).is_ok_and(|now| now.generation() == group.generation());
        let is_fresh = is_same && group.is_caught_up(caught_up, C::hide_lag(&mut response));
        if !is_fresh {
            return None;
        }
        self.0.metrics.follower_reads.inc();
        Some(response)
    }
}
