//! Looks up names in this node's copy of the catalog.

use crate::access::{AuthContext, Need};
use crate::caller::Caller;
use crate::service::Service;
use dtkv_contract::keyspace::check_name;
use dtkv_contract::v1::failure::Reason;
use dtkv_contract::v1::keyspace::{Kind, State};
use dtkv_contract::v1::{self, Keyspace};
use dtkv_node_base::failure::Failure;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::time::sleep;

/// How often a lookup that waits for the catalog checks whether a split has been announced to this node.
const SPLIT_POLL_INTERVAL: Duration = Duration::from_millis(50);

impl Service {
    /// The keyspace of this name, if it is ready. Refreshes this node's copy of the catalog first if the copy has no such
    /// keyspace ready, or if the caller demands it with `must_refresh`.
    pub(crate) async fn resolve(
        &self,
        name: &str,
        must_refresh: bool,
        deadline: Instant,
    ) -> Result<Arc<Keyspace>, Failure> {
        let cached =
            || usable(name, self.0.store.catalog().named(name)).map(|entry| self.0.store.current_map(&entry));
        if !must_refresh && let Ok(keyspace) = cached() {
            return Ok(keyspace);
        }
        // Do not answer `KEYSPACE_NOT_FOUND`: clients would believe that the keyspace is gone, and not ask another
        // node.
        if self.0.store.cluster_id().is_empty() {
            let message =
                "this node has not joined a cluster yet; ask another node, or see dtkv cluster init --help";
            return Err(Failure::new(Reason::GroupNotReady, message));
        }
        let refresh = async {
            tokio::select! {
                biased;
                () = self.wait_for_unrecorded_split(name) => Ok(()),
                refreshed = self.0.control.catalog.refresh(deadline) => refreshed,
            }
        };
        Box::pin(refresh).await.and_then(|()| cached())
    }

    /// Returns once this node knows of a split that its copy of the catalog lacks, which may be never. Splits are
    /// announced to nodes even if the catalog cannot record them, as without a quorum. So `resolve` races this against
    /// the refresh, which could otherwise hang although the node already has a newer map.
    async fn wait_for_unrecorded_split(&self, name: &str) {
        let store = &self.0.store;
        while store.catalog().named(name).is_none_or(|entry| store.current_map(entry).shards == entry.shards)
        {
            sleep(SPLIT_POLL_INTERVAL).await;
        }
    }

    /// Like [`Service::resolve`], but first checks that the caller may see the keyspace.
    pub(crate) async fn show_keyspace(
        &self,
        caller: Caller,
        auth: &AuthContext,
        name: &str,
        must_refresh: bool,
    ) -> Result<Arc<Keyspace>, Failure> {
        check_name(name).map_err(|rule| Failure::invalid(rule).in_field("name"))?;
        if !auth.may_see(name) {
            // Refuse through the ordinary access check, so that the caller gets the usual denial.
            auth.check_keyspace(name, |need| need(Need::Group))?;
        }
        self.resolve(name, must_refresh, self.deadline_of(caller)).await
    }

    /// The keyspaces in this node's copy of the catalog that the caller may see.
    pub(crate) fn visible_keyspaces(&self, auth: &AuthContext) -> v1::ListKeyspacesResponse {
        let catalog = self.0.store.catalog();
        let (seen, hidden): (Vec<&Arc<Keyspace>>, Vec<_>) =
            catalog.all().partition(|keyspace| auth.may_see(&keyspace.name));
        let shown = |entry: &Arc<Keyspace>| {
            if auth.may_operate() { Keyspace::clone(entry) } else { entry.without_keys() }
        };
        let limits = seen.iter().map(|keyspace| catalog.rate_limits(keyspace.number));
        let rate_limits = limits.filter(|limits| !limits.is_unlimited()).collect();
        let replica_counts = seen.iter().filter_map(|it| catalog.replica_count(it.number)).collect();
        let keyspaces = seen.into_iter().map(shown).collect();
        let hidden = hidden.len() as u32;
        let last_number = catalog.last_number;
        v1::ListKeyspacesResponse { keyspaces, hidden, last_number, rate_limits, replica_counts }
    }
}

fn usable(name: &str, entry: Option<&Arc<Keyspace>>) -> Result<Arc<Keyspace>, Failure> {
    let (reason, why) = match entry.map(|keyspace| (keyspace, keyspace.state())) {
        None => (Reason::KeyspaceNotFound, "does not exist; dtkv keyspace ls lists those that do"),
        Some((_, State::Destroying)) => (Reason::KeyspaceNotFound, "is being destroyed"),
        Some((keyspace, _)) if Kind::try_from(keyspace.kind).is_err() => {
            (Reason::Precondition, "is of a kind that this node does not know; upgrade the node")
        }
        Some((_, State::Creating)) => (
            Reason::GroupNotReady,
            "is still being created or restored; if that was interrupted, run it again",
        ),
        Some((keyspace, State::Ready)) => return Ok(keyspace.clone()),
    };
    Err(Failure::new(reason, format!("keyspace {name} {why}")))
}
