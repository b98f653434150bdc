//! Queries on the client sessions of a replica, which deduplicate retried writes.

use crate::group::Group;
use dtkv_contract::packed::scope::Scope;
use dtkv_node_machine::session::ClientId;

impl Group {
    /// The lowest sequence that the session of this client accepts now, if this replica can tell.
    pub fn lowest_sequence(&self, client: &ClientId) -> Option<u64> {
        self.0.replica.state().ok()?.machine.lowest_sequence(client)
    }

    /// Whether this frame must not be proposed: its client no longer waits for it, and its session may be unable to
    /// refuse it.
    pub fn is_given_up(&self, scope: &Scope) -> bool {
        let replica = &self.0.replica;
        replica.may_evict_owners() && replica.state().is_ok_and(|state| state.machine.is_given_up(scope))
    }

    /// Whether the frame is in the deduplication cache, so that a retry only gets the first answer.
    pub fn remembers(&self, scope: &Scope) -> bool {
        self.0.replica.state().is_ok_and(|state| state.machine.remembers(scope))
    }

    /// The memory of the deduplication cache that counts against the limit of a keyspace.
    pub fn answers_bytes(&self) -> u64 {
        self.0.replica.answers_bytes()
    }

    /// Whether a trim may find answers to drop.
    pub fn has_large_answers(&self) -> bool {
        self.0
            .replica
            .state()
            .is_ok_and(|state| !state.machine.is_closed() && state.machine.sessions().has_large_answers())
    }

    /// Whether a session could have been dropped so many ms ago.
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
