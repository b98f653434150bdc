//! Queries on the client sessions of a replica, which deduplicate retried writes.

use crate::group::Group;
use dtkv_contract::packed::scope::Scope;
use dtkv_node_machine::session::ClientId;

impl Group {
    /// The lowest sequence that the session of this client accepts now, if this replica can tell.
    pub fn lowest_sequence(&self, client: &ClientId) -> Option<u64> {
        self.0.replica.state().ok()?.machine.sessions().lowest_sequence(client)
    }

    /// Whether the client has a marker, or a session that will leave one.
    pub fn is_marked(&self, client: &ClientId) -> bool {
        self.0.replica.state().is_ok_and(|state| state.machine.sessions().is_marked(client))
    }

    /// Whether the frame is in the deduplication cache, so that a retry is not applied.
    pub fn remembers(&self, scope: &Scope) -> bool {
        self.0.replica.state().is_ok_and(|state| state.machine.remembers(scope))
    }

    /// The memory of the deduplication cache that counts against the limit of a keyspace.
    pub fn answers_bytes(&self) -> u64 {
        self.0.replica.answers_bytes()
    }

    /// The part of [`Group::answers_bytes`] that the markers of evicted sessions take.
    pub fn marker_bytes(&self) -> u64 {
        self.0.replica.marker_bytes()
    }

    /// Whether a session or marker could have been dropped so many ms ago.
    pub fn has_idle_sessions(&self, since_ms: u64) -> bool {
        let clock_ms = self.0.replica.clock_ms().saturating_sub(since_ms);
        self.0
            .replica
            .state()
            .is_ok_and(|state| !state.machine.is_closed() && state.machine.sessions().has_idle(clock_ms))
    }

    /// False if this replica knows of no temporary node or lock entry of the client.
    pub fn may_be_owner(&self, client: &ClientId) -> bool {
        self.0.replica.state().ok().is_none_or(|state| state.machine.tree.is_owner(client))
    }

    /// Whether a write that this replica has accepted is still unanswered.
    pub fn has_open_writes(&self) -> bool {
        !self.0.proposals.is_idle()
    }
}
