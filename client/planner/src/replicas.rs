//! The number of replicas that a keyspace or a numbered group should have.

/// The count of a keyspace or group for which none was requested.
pub const REPLICAS_DEFAULT: usize = 3;

/// A desired replica count. Fewer nodes than that are no failure: the group grows when nodes are added.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ReplicaCount {
    /// The number of voters.
    pub count: usize,
    /// Whether a user has requested the count. Otherwise extra voters may be there on purpose, so they are reported but
    /// not removed.
    pub is_requested: bool,
}

impl Default for ReplicaCount {
    fn default() -> ReplicaCount {
        ReplicaCount { count: REPLICAS_DEFAULT, is_requested: false }
    }
}

impl ReplicaCount {
    /// A count that a user has requested.
    pub fn requested(count: usize) -> ReplicaCount {
        ReplicaCount { count, is_requested: true }
    }

    /// The number that plans aim at, for a group that has `voters` now.
    pub fn target(self, voters: usize) -> usize {
        if self.is_requested { self.count } else { self.count.max(voters) }
    }

    /// Whether the replica count of a command that creates groups or removes nodes should be recorded as a request. A
    /// count of one or two that merely matches the number of nodes does not show that more replicas are unwanted.
    pub fn is_deliberate(count: usize, nodes: usize) -> bool {
        count >= REPLICAS_DEFAULT || count < nodes
    }
}
