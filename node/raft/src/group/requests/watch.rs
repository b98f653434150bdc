//! Connects a replica to its watches, and ends watches for an index that the group has not reached.

use crate::group::Group;
use dtkv_contract::v1::WatchMode;
use dtkv_node_base::failure::Failure;
use dtkv_node_base::planted::{self, Mistake};
use dtkv_node_machine::watch::{KeyState, Outbox, Source, WatchRequest};
use std::sync::Arc;
use std::time::Duration;

/// The pause before the leader is asked again for the index of the group.
const ASKED_AGAIN_AFTER: Duration = Duration::from_secs(1);

impl Group {
    /// Adds a watch of this stream. Any replica accepts it and reports the index that it has applied.
    ///
    /// # Errors
    /// When the replica is gone or its state is in doubt, the id is in use, or the stream has too many watches.
    pub fn watch(&self, mut request: WatchRequest, outbox: &Arc<Outbox>) -> Result<(), Failure> {
        self.check_not_in_doubt()?;
        // No event has ever had index 1. So an index of 0 or 1 cannot refer to an earlier generation, and asks for all
        // events of this one.
        let asks_for_all = request.mode == WatchMode::WatchEvents && matches!(request.index, Some(0 | 1));
        let first_index = self.first_client_index();
        if asks_for_all && first_index > 0 {
            request.index = Some(first_index + 1);
        }
        let hub = self.0.replica.hub();
        if outbox.watch(request, hub, Arc::new(self.clone()))? {
            self.spawn("watches", hub.clone().run());
        }
        if hub.has_ahead() {
            // Only replicas that are awake check such watches.
            self.touch();
        }
        Ok(())
    }

    /// See [`Outbox::align`].
    pub fn align_watches(&self, outbox: &Outbox) -> u64 {
        outbox.align(self.0.replica.hub())
    }

    /// Ends all watches if the replica would refuse a new one. Their progress marks would vouch for its state.
    pub(in crate::group) fn end_watches_if_in_doubt(&self) {
        if let Err(failure) = self.check_not_in_doubt() {
            self.0.replica.hub().end_watches(&failure);
        }
    }

    /// Ends watches for an index that the group has not reached. This replica may just be behind, so the
    /// leader decides.
    pub(in crate::group) fn check_watches_ahead(&self) {
        let hub = self.0.replica.hub();
        let ahead = hub.take_ahead();
        if ahead.is_empty() {
            return;
        }
        let group = self.clone();
        let hub = hub.clone();
        self.spawn("watches-ahead", async move {
            let committed = if planted::has(Mistake::AheadJudgedByFollower) {
                Ok(group.applied_index())
            } else {
                group.committed_index().await
            };
            // The pause below must not keep a stopped replica alive.
            drop(group);
            match committed {
                Ok(index) => ahead.iter().for_each(|watch| watch.end_if_unreached(index)),
                Err(failure) => {
                    tracing::debug!(group = %hub.group(), %failure, "cannot find out the index of the group");
                    tokio::time::sleep(ASKED_AGAIN_AFTER).await;
                    hub.put_back(ahead);
                }
            }
        });
    }
}

impl Source for Group {
    fn state(&self, key: &[u8]) -> Option<KeyState> {
        let state = self.0.replica.state().ok()?;
        // A key that has moved is not missing. Its watch is about to end.
        let has_moved = state.machine.tree.shard().is_some_and(|shard| shard.excludes(key));
        (!has_moved).then(|| KeyState::of(&state.machine.tree, key))
    }

    fn lag(&self) -> Duration {
        // If the replica gets no entries, contact with the leader's node says nothing about the age of its data.
        let lag =
            if self.no_entries().is_some() { self.0.contact.data_age() } else { self.0.contact.silence() };
        lag.unwrap_or(Duration::MAX)
    }

    fn generation(&self) -> u64 {
        self.client_generation()
    }
}
