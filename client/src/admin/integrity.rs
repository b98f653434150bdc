//! Warnings about replicas whose state is wrong, and about states that were set aside.

use super::GroupInfo;
use crate::text::count;
use crate::v1::{GroupStatus, IdentityResponse, Integrity};

pub(super) fn of_node(identity: &IdentityResponse) -> Option<String> {
    (identity.states_set_aside > 0).then(|| {
        format!(
            "keeps {} set aside by a repair, which may have keys that the other replicas have lost; check and \
             remove with dtkv set-aside",
            count(identity.states_set_aside as usize, "state")
        )
    })
}

/// Replicas of former members do not count.
pub(super) fn of_group(group: &GroupInfo, outgoing: &[u64]) -> Vec<String> {
    let is_member = |status: &&GroupStatus| {
        [&group.voters[..], &group.learners, outgoing].iter().any(|members| members.contains(&status.node_id))
    };
    let running = || group.replicas.iter().filter(is_member).filter(|status| status.failure.is_empty());
    let has_source = running().any(|status| status.integrity() != Integrity::Damaged);
    let advice = if has_source { "; it copies the state of a sound replica by itself" } else { "" };
    let mut warnings: Vec<String> = running()
        .filter(|status| status.integrity() == Integrity::Damaged)
        .map(|status| format!("n{} is damaged: {}{advice}", status.node_id, status.integrity_detail))
        .collect();
    if !has_source && !warnings.is_empty() {
        warnings
            .push("no sound replica answers; if none is left, choose a state with dtkv group repair".into());
    }
    if running().any(|status| status.integrity() == Integrity::Disputed) {
        warnings
            .push("replicas differ, and no majority agrees; choose a state with dtkv group repair".into());
    }
    warnings
}
