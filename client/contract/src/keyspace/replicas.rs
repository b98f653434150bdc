//! Looks up the requested replica count of a keyspace.

use crate::v1::{KeyspaceReplicas, ListKeyspacesResponse};

impl ListKeyspacesResponse {
    /// The replica count of the keyspace with this number, if one was requested.
    pub fn replica_count_of(&self, number: u32) -> Option<KeyspaceReplicas> {
        self.replica_counts.iter().find(|count| count.number == number).copied()
    }
}
