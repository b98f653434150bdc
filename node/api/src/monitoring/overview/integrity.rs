//! Findings about replicas whose state is wrong, and about states that were set aside.

use super::groups::{GroupStatus, ReplicaStatus};
use super::problems::{Finding, among, error, warning};
use dtkv_client::text::count;
use dtkv_contract::v1;
use schemars::JsonSchema;
use serde::Serialize;

/// A `damaged` replica serves nothing until its state has been replaced. `disputed` ones differ without a majority that
/// agrees, and still serve. An `unchecked` one waits for a comparison, does not respond, or runs an earlier release.
#[derive(Clone, Copy, PartialEq, Serialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
pub enum Integrity {
    Unchecked,
    Sound,
    Damaged,
    Disputed,
}

impl Integrity {
    pub(super) fn of(replica: Option<&v1::GroupStatus>) -> Integrity {
        match replica.map(v1::GroupStatus::integrity) {
            None | Some(v1::Integrity::Unspecified) => Integrity::Unchecked,
            Some(v1::Integrity::Sound) => Integrity::Sound,
            Some(v1::Integrity::Damaged) => Integrity::Damaged,
            Some(v1::Integrity::Disputed) => Integrity::Disputed,
        }
    }
}

/// Whether replicas of the group run, and all of those are damaged.
pub(super) fn has_only_damage(group: &GroupStatus) -> bool {
    let mut running = group.replicas.iter().filter(|replica| replica.state.runs()).peekable();
    running.peek().is_some() && running.all(|replica| replica.integrity == Integrity::Damaged)
}

pub(super) fn of_groups(groups: &[GroupStatus]) -> impl Iterator<Item = Finding> {
    let only_damage = among(groups, has_only_damage, |named| {
        error(
            format!("{named} cannot serve, because every running replica is damaged."),
            "Bring back any node that is away. If no sound replica is left, choose the state to keep with \
             `dtkv group repair`.",
        )
    });
    let is_disputed =
        |group: &GroupStatus| group.replicas.iter().any(|replica| replica.integrity == Integrity::Disputed);
    let disputed = among(groups, is_disputed, |named| {
        error(
            format!("The replicas of {named} differ, and no majority agrees, so answers may be wrong."),
            "Nothing was replaced. Compare the replicas with `dtkv group members`, and choose the state to keep with \
             `dtkv group repair`.",
        )
    });
    only_damage.into_iter().chain(disputed)
}

pub(super) fn of_node(
    node: u64,
    identity: &v1::IdentityResponse,
    groups: &[GroupStatus],
) -> impl Iterator<Item = Finding> {
    let is_damaged =
        |replica: &ReplicaStatus| replica.node == node && replica.integrity == Integrity::Damaged;
    let damaged = among(
        groups,
        |group| group.replicas.iter().any(is_damaged),
        |named| {
            let first = groups.iter().flat_map(|group| &group.replicas).find(|replica| is_damaged(replica));
            let cause = first.map_or("", |replica| &replica.integrity_detail);
            error(
                format!("n{node} is damaged in {named}: {cause}."),
                "A damaged replica serves nothing, and copies the state of a sound one by itself. If this lasts, \
                 free disk space or remove older states with `dtkv set-aside rm`.",
            )
        },
    );
    let set_aside = (identity.states_set_aside > 0).then(|| {
        warning(
            format!("n{node} keeps {} set aside by a repair.", count(identity.states_set_aside as usize, "state")),
            "Damage spreads by snapshot, so a replaced state may have keys that its group has lost. Check it with \
             `dtkv set-aside ls` and `dtkv set-aside show`, then remove it with `dtkv set-aside rm`.",
        )
    });
    damaged.into_iter().chain(set_aside)
}
