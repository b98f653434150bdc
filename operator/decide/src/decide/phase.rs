//! The phase of a cluster, which determines the operations that run.

use crate::facts::Facts;
use crate::ops::shared::groups;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Phase {
    /// The record of the cluster's groups was lost, and nodes have or may have some.
    Recovery,
    /// The first groups do not exist yet.
    Bootstrap,
    /// Some group has no confirmed leader and may need every node: no move begins and nothing is removed. Moves continue
    /// and nodes restart only if all such groups lack nothing but memory.
    Leaderless,
    /// Every group has a leader.
    Normal,
}

impl Phase {
    /// The phase at the time of the observation.
    pub fn of(facts: &Facts) -> Phase {
        if facts.cluster.identity.bootstrapped {
            if facts.all_confirmed() { Phase::Normal } else { Phase::Leaderless }
        } else if groups::are_unrecorded(facts) {
            Phase::Recovery
        } else {
            Phase::Bootstrap
        }
    }
}
