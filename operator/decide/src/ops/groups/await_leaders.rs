//! Reports groups without a confirmed leader. Until all have one, operations that move replicas or stop nodes do not run.

use crate::decision::OperationKind::Frozen;
use crate::draft::{Draft, list};
use crate::facts::Health;
use crate::observed::GroupId;
use crate::ops::OperationState;

pub fn run(draft: &mut Draft) -> OperationState {
    let without: Vec<(GroupId, Health)> = draft.facts.without_leader().collect();
    let quorumless = without.iter().filter(|(_, health)| *health != Health::Leaderless);
    let quorumless: Vec<GroupId> = quorumless.map(|(id, _)| *id).collect();
    if !quorumless.is_empty() {
        let note = format!(
            "groups {} have no quorum; the operator moves, removes and restarts nothing; if volumes are lost for \
             good, see kubectl dtkv recovery --help",
            list(quorumless)
        );
        draft.warn("QuorumLost", note);
    }
    let waiting_for = format!("a leader of groups {}", list(without.iter().map(|(id, _)| *id)));
    OperationState::blocked(Frozen, "leave everything as it is", waiting_for)
}
