//! Searches for a member of the cluster behind endpoints that are DNS names. A name may also lead to nodes that hang or
//! are empty, so the client opens further connections to it.
//!
//! The present connection may only be slow, so it stays until a new one has reached a member.

use super::{Router, ask_over};
use crate::channel::{Address, Channels};
use crate::v1::{GroupStatus, NodeStatus};
use futures::future::join_all;
use futures::{FutureExt, StreamExt, stream};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;
use tokio::sync::Notify;
use tokio::time::{sleep, timeout};
use tokio_util::sync::CancellationToken;

/// After this many rounds without a member, the client accepts the answers of the empty nodes.
const FIRST_ROUNDS: usize = 5;
const FIRST_PAUSE: Duration = Duration::from_millis(200);
const LATER_PAUSE: Duration = Duration::from_secs(1);
const ROUNDS_AT_ONCE_MAX: usize = 8;

/// The progress of [`Router::search`].
#[derive(Default)]
pub(super) struct Search {
    /// Rounds run only on demand, one for each discovery, so an idle client opens no connections.
    pub wanted: Notify,
    ended: CancellationToken,
    ended_rounds: AtomicUsize,
}

/// Whether this answer is from a node of a cluster. Once the client has met one, [`ask_over`] fails for empty nodes.
pub(super) fn is_member(channels: &Channels, nodes: &[NodeStatus], groups: &[GroupStatus]) -> bool {
    !groups.is_empty() || (channels.has_met_cluster() && !nodes.is_empty())
}

impl Router {
    /// Runs until a member has answered. Each round opens one more connection to each name, and waits up to `wait_max`
    /// for it.
    pub async fn search(&self, channels: &Channels, wait_max: Duration) {
        let beginnings = stream::iter(0..).then(|round: usize| async move {
            self.search.wanted.notified().await;
            sleep(if round < FIRST_ROUNDS { FIRST_PAUSE } else { LATER_PAUSE }).await;
        });
        let rounds = beginnings.boxed().for_each_concurrent(ROUNDS_AT_ONCE_MAX, |()| async move {
            let attempts = self.names(channels).into_iter().map(|name| self.try_another(channels, name));
            let _ = timeout(wait_max, join_all(attempts)).await;
            self.search.ended_rounds.fetch_add(1, Ordering::Relaxed);
        });
        self.search.ended.run_until_cancelled(rounds.boxed()).await;
    }

    /// From now on, each name keeps its connection.
    pub fn end_search(&self) {
        self.search.ended.cancel();
    }

    /// Waits for the first rounds of the search, unless a member has answered.
    pub async fn wait_for_search(&self, channels: &Channels) {
        for _ in 0..FIRST_ROUNDS {
            if !self.is_searching(channels) {
                return;
            }
            self.search.wanted.notify_one();
            let _ = timeout(FIRST_PAUSE, self.search.ended.cancelled()).await;
        }
    }

    /// Whether the search may still find nodes besides those that have answered.
    pub(super) fn is_searching(&self, channels: &Channels) -> bool {
        !self.search.ended.is_cancelled()
            && self.search.ended_rounds.load(Ordering::Relaxed) < FIRST_ROUNDS
            && !self.names(channels).is_empty()
    }

    fn names(&self, channels: &Channels) -> Vec<Address> {
        self.endpoints().into_iter().filter(|endpoint| channels.is_name(endpoint)).collect()
    }

    async fn try_another(&self, channels: &Channels, name: Address) {
        let Ok(open) = channels.open_another(&name) else { return };
        let Ok((nodes, groups)) = ask_over(channels, &name, open.connection.clone()).await else { return };
        if is_member(channels, &nodes, &groups) {
            channels.replace(name.clone(), open);
            self.absorb(&name, &nodes, &groups);
            self.end_search();
        }
    }
}
