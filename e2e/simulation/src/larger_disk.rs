//! Enlarges a disk in the one case in which a full group cannot be emptied otherwise.
//!
//! One of three voters lags, another has started from a rolled-back disk, and neither has the headroom for a snapshot.
//! Only the leader has the current data then, so the nodes delete nothing to free space, and the manual advises a
//! larger disk.

use crate::checks::Replicas;
use crate::cluster::{Cluster, Machine, Parts};
use crate::plan::FAULTS_END;
use crate::time::{self, Ms};
use crate::trace::{self, conditions};
use dtkv_node_base::ids::GroupId;

/// Until this time, the nodes may still free space by themselves.
const NOT_BEFORE: Ms = FAULTS_END + 15_000;
/// The factor by which the disk grows. The other disks are at most four times as large.
const FACTOR: u64 = 5;
/// A node must be able to install a snapshot with this many times the snapshot's size free.
const COPIES_MAX: u64 = 3;

/// Enlarges the disk of the lagging voter if the group is stuck. Returns a description of the action, if any.
pub(crate) fn enlarge_if_needed(cluster: &Cluster, replicas: &Replicas) -> Option<String> {
    let group = cluster.records.setup.filled_group()?;
    if time::tick() < NOT_BEFORE {
        return None;
    }
    let is_oversized = |(_, store, ..): &Parts| store.group(GroupId(group)).is_ok_and(|it| it.is_oversized());
    let snapshot_bytes =
        replicas.of(group).map(|(_, status)| status).max_by_key(|it| it.applied_index)?.tree_bytes;
    let lacks_headroom = |node, machine: &Machine| {
        let old_bytes = replicas.get(group, node).map_or(0, |status| status.tree_bytes);
        let is_small = machine.disk.size().total < old_bytes + COPIES_MAX * snapshot_bytes;
        is_small && machine.inspect(is_oversized).unwrap_or(false)
    };
    let was_rolled_back = |node| replicas.get(group, node).is_some_and(|status| status.gone_back);
    let stuck = || cluster.nodes().filter(|(node, machine)| lacks_headroom(*node, machine));
    let (restored, _) = stuck().find(|(node, _)| was_rolled_back(*node))?;
    let (lagging, machine) = stuck().find(|(node, _)| *node != restored)?;
    machine.disk.enlarge(FACTOR);
    let done =
        format!("the disk of n{lagging} is enlarged: neither it nor n{restored} has room for a snapshot");
    trace::event(&done);
    trace::count(conditions::DISK_ENLARGED);
    Some(done)
}
