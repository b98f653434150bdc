//! Detects stalled operations, including livelocks.
//!
//! Steps and their texts cannot show progress: an operation may repeat a step, or go in a circle. So work has made
//! progress when the cluster is in a state that it has not been in during this work.

use crate::conditions::describe;
use crate::decision::{Operation, OperationKind, ProblemKind};
use crate::draft::Draft;
use crate::facts::Facts;
use crate::memory::MoveRecord;
use crate::observed::{Restore, Seconds};
use crate::step::Step;
use std::hash::{DefaultHasher, Hash, Hasher};

/// Work is stalled after this time without progress.
pub const STALLED_AFTER: Seconds = 600;
/// After a time in which no operator has worked on a cluster, it gets this long before it counts as stalled.
pub const RESUMED_GRACE: Seconds = 120;
/// How many states are remembered.
const REACHED_MAX: usize = 64;

/// Records the progress of the current work, and raises a problem if there has been none for a long time. `unready`
/// says why the cluster is not ready; waiting for that counts as work too. Returns whether the cluster has also been
/// unready for that long.
pub(crate) fn watch(draft: &mut Draft, operation: Option<&Operation>, unready: Option<&str>) -> bool {
    let cluster = draft.cluster();
    let work = operation.map(describe).or_else(|| draft.postponed.take()).or(unready.map(str::to_owned));
    let work = match work {
        Some(work) if !cluster.policy.paused => work,
        _ => {
            draft.memory.progress = None;
            return false;
        }
    };
    let kind = operation.map(|operation| operation.kind);
    let state = state(draft.facts, kind);
    let progress = draft.memory.progress.get_or_insert_default();
    if !progress.reached.contains(&state) {
        progress.reached.drain(..progress.reached.len().saturating_sub(REACHED_MAX - 1));
        progress.reached.push(state);
        progress.since = cluster.now;
    }
    if unready.is_none() {
        progress.grace_until = cluster.now + STALLED_AFTER;
    }
    let intended = if kind == Some(OperationKind::RollOut) { cluster.policy.upgrade.min_ready } else { 0 };
    let deadline = progress.since + intended + STALLED_AFTER;
    let grace_until = progress.grace_until;
    if cluster.now < deadline || is_copying(draft, deadline) {
        return false;
    }
    let repeated = draft.steps.iter().find(|step| !matches!(step, Step::EvictLeaders { .. }));
    let cause = repeated.map(|step| format!("; the operator keeps trying ({step}), see its other events"));
    let text = format!("no progress for {} minutes: {work}{}", STALLED_AFTER / 60, cause.unwrap_or_default());
    draft.raise(ProblemKind::Stalled, text);
    cluster.now >= grace_until
}

/// Whether a restore or a move is still copying data. A large group may take longer than the deadline, but its copy has
/// its own timeouts, and fails without progress.
fn is_copying(draft: &Draft, deadline: Seconds) -> bool {
    let cluster = draft.cluster();
    let is_in_time = |note: &MoveRecord| {
        note.since < deadline && cluster.now < note.since + cluster.policy.rebalance.catch_up
    };
    cluster.restore == Some(Restore::Running(None)) || draft.memory.moves.values().any(is_in_time)
}

/// A hash of the specification and of the results of work. It leaves out the state that also changes through failed
/// attempts, faults and writes: learners, readiness, indexes.
fn state(facts: &Facts, kind: Option<OperationKind>) -> u64 {
    let cluster = facts.cluster;
    let mut hasher = DefaultHasher::new();
    let policy = &cluster.policy;
    let identity = &cluster.identity;
    kind.map(OperationKind::reason).hash(&mut hasher);
    (cluster.generation, &policy.revision).hash(&mut hasher);
    (identity.bootstrapped, identity.groups).hash(&mut hasher);
    for (id, node) in &cluster.nodes {
        let object = node.object.as_ref().map(|it| (it.offline, it.evict_leaders, &it.recorded.incarnation));
        // The pod of a new node also comes and goes while it finds no machine.
        let is_new = facts.nodes.get(id).is_some_and(|node| node.new);
        let revision = if is_new { None } else { node.pod.as_ref().map(|pod| &pod.revision) };
        (id, object, revision, node.volume.as_ref().map(|volume| volume.capacity)).hash(&mut hasher);
    }
    let moves_leaders = kind == Some(OperationKind::Leaders);
    for (id, group) in &cluster.groups {
        let leader = if moves_leaders { group.leader.as_ref().map(|leader| leader.node) } else { None };
        (id, group.config().map(|config| &config.voters), leader).hash(&mut hasher);
    }
    for entry in cluster.catalog.entries() {
        (&entry.name, entry.state).hash(&mut hasher);
    }
    hasher.finish()
}
