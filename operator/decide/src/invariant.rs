//! The safety invariants that every step must keep, by number. A draft accepts no step that breaks one. The checks read
//! the raw observation and share only types and limits with the operations, so that they do not repeat a mistake made
//! there.

mod copies;
mod failures;
mod groups;
mod keyspaces;
mod nodes;
mod once;
mod origins;

use crate::observed::{Cluster, Leader, NodeId};
use crate::step::Step;
use std::fmt;

/// One check. Its arguments are the cluster, the earlier steps of the same decision, and the new step.
pub type Check = fn(&Cluster, &[Step], &Step) -> Result<(), Violation>;

/// All checks, by number.
pub const CHECKS: [(Invariant, Check); 21] = [
    (Invariant::I1, groups::one_change_at_a_time),
    (Invariant::I2, groups::majority_stays),
    (Invariant::I3, nodes::one_node_down),
    (Invariant::I4, nodes::removed_only_when_empty),
    (Invariant::I5, once::ids_and_disks_are_used_once),
    (Invariant::I6, once::bootstrapped_once),
    (Invariant::I7, nodes::unknown_is_not_absent),
    (Invariant::I8, groups::only_by_the_leader),
    (Invariant::I9, nodes::names_its_object),
    (Invariant::I10, once::spec_is_not_written),
    (Invariant::I11, nodes::one_operation_at_a_time),
    (Invariant::I12, nodes::same_revision_same_pod),
    (Invariant::I13, once::only_by_the_operator_in_charge),
    (Invariant::I14, once::store_can_refuse),
    (Invariant::I15, once::nothing_while_deleting),
    (Invariant::I16, failures::failing_nodes_are_limited),
    (Invariant::I17, origins::restored_whole),
    (Invariant::I18, origins::revived_as_approved),
    (Invariant::I19, keyspaces::destroyed_on_request),
    (Invariant::I20, keyspaces::created_once),
    (Invariant::I21, copies::last_copy_stays),
];

/// Runs all checks.
///
/// # Errors
/// The first invariant that the step would break.
pub fn check(cluster: &Cluster, before: &[Step], step: &Step) -> Result<(), Violation> {
    CHECKS.iter().try_for_each(|(_, check)| check(cluster, before, step))
}

/// Whether any node has a tombstone of this one, which was proven empty or approved as lost before.
fn has_tombstone(cluster: &Cluster, node: NodeId) -> bool {
    let mut stores = cluster.nodes.values().filter_map(|other| other.store.answer());
    stores.any(|store| store.tombstones.contains(&node))
}

/// The confirmed leaders, except those of shards that are being destroyed: their moves never end.
fn leaders(cluster: &Cluster) -> impl Iterator<Item = &Leader> {
    let maintained = cluster.maintained();
    let groups =
        cluster.groups.iter().filter(move |(id, _)| cluster.is_numbered(**id) || maintained.contains(id));
    groups.filter_map(|(_, group)| group.leader.as_ref())
}

fn ensure(holds: bool, invariant: Invariant, why: impl FnOnce() -> String) -> Result<(), Violation> {
    if holds { Ok(()) } else { Err(Violation { invariant, why: why() }) }
}

/// An invariant that a step would have broken.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{invariant} would be broken: {why}")]
pub struct Violation {
    pub invariant: Invariant,
    /// The step and the reason.
    pub why: String,
}

/// The invariants. The store also enforces those marked S.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Invariant {
    /// S: a group has one membership change at a time, and the moves of each node and of the cluster are limited.
    I1,
    /// S: no step leaves a group without a majority of healthy voters, and no restart begins while a group on the
    /// node has another unhealthy voter.
    I2,
    /// The operator restarts one node at a time, and only while all others are up. It withdraws only the pod of a node
    /// that has never joined.
    I3,
    /// The operator removes a node only after it has left all groups and has no replica.
    I4,
    /// S: node ids are never reused, and a node never returns with an empty disk.
    I5,
    /// S: a cluster and each of its groups are created at most once.
    I6,
    /// Unknown is not absent: nothing is taken away while most other nodes do not answer.
    I7,
    /// Only a group's confirmed leader changes it; no change is forced, except under I18.
    I8,
    /// Every step names the object or configuration that it was decided on.
    I9,
    /// The operator never writes the specification of a cluster.
    I10,
    /// No node restarts while a replica moves.
    I11,
    /// A new version of the operator alone restarts no pod.
    I12,
    /// S: an operator changes nothing once another one is in charge.
    I13,
    /// Calls to the store carry the guards by which it can refuse them.
    I14,
    /// A cluster that is being deleted gets no steps.
    I15,
    /// The operator does not keep creating nodes that never serve.
    I16,
    /// A cluster begins with all of its backup or not at all, and no backup is restored over other data.
    I17,
    /// A group is revived only as a user has approved, from its newest replica. The others stay until it serves.
    I18,
    /// A shard that may have keys is destroyed only as a user has asked, and its name stays until no node has a replica.
    /// A history changes only as its object specifies.
    I19,
    /// There is one catalog, and no empty catalog or keyspace takes the place of an existing one or of a backup.
    I20,
    /// Nothing removes or hides what may be the last copy of a group: no empty group takes the place of one on a volume
    /// that does not answer, and neither a lost volume nor a replica of another generation is deleted. A pod whose claim is
    /// being deleted stays until its node is removed.
    I21,
}

impl fmt::Display for Invariant {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "{self:?}")
    }
}
