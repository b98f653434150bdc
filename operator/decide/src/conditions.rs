//! The status conditions of a cluster. The conditions about its health all derive from one [`Summary`], so they cannot
//! contradict each other. Without evidence, a condition is `Unknown`.

mod intact;
mod layout;
mod ready;
mod summary;
#[cfg(test)]
mod tests;

pub use summary::Summary;

use crate::decide::progress::STALLED_AFTER;
use crate::decision::{Condition, GroupCounts, Operation, OperationKind, ProblemKind, Truth};
use crate::draft::{Draft, HeadroomCheck};
use crate::observed::Cause;

/// Maximum length of a message, in characters.
const MESSAGE_MAX: usize = 512;

/// Computes all conditions, always in the same order.
pub fn all(draft: &Draft, summary: &Summary, counts: &GroupCounts) -> Vec<Condition> {
    let mut all = vec![
        summary.ready.clone(),
        summary.available.clone(),
        progressing(draft, summary),
        degraded(draft, summary),
        layout::balanced(draft, summary.operation.as_ref()),
        layout::placement(draft, counts),
        layout::scale_in_blocked(draft, summary.operation.as_ref()),
        layout::node_needed(draft),
        bootstrapped(draft, summary),
        intact::intact(draft),
    ];
    all.extend(stalled(draft, summary));
    all
}

fn condition(
    kind: &'static str,
    status: Truth,
    reason: &'static str,
    message: impl Into<String>,
) -> Condition {
    let mut message: String = message.into();
    if message.chars().count() > MESSAGE_MAX {
        message = message.chars().take(MESSAGE_MAX - 1).chain(['…']).collect();
    }
    Condition { kind, status, reason, message }
}

fn is_silent(draft: &Draft) -> bool {
    draft.cluster().nodes.values().all(|node| node.store.answer().is_none())
}

fn progressing(draft: &Draft, summary: &Summary) -> Condition {
    let with_status = |status, reason, message: String| condition("Progressing", status, reason, message);
    if let Some(why) = draft.problems.get(&ProblemKind::RolloutStalled) {
        return with_status(Truth::False, "RolloutStalled", why.clone());
    }
    match (&summary.operation, draft.problems.get(&ProblemKind::Stalled), summary.unready()) {
        (Some(operation), ..) if operation.kind == OperationKind::Frozen => {
            with_status(Truth::False, operation.kind.reason(), describe(operation))
        }
        (_, Some(why), _) => with_status(Truth::False, ProblemKind::Stalled.reason(), why.clone()),
        (Some(operation), ..) => with_status(Truth::True, operation.kind.reason(), describe(operation)),
        (None, None, Some(why)) => with_status(Truth::False, "Waiting", why.to_owned()),
        (None, None, None) => match (summary.faults.first(), &draft.headroom) {
            (Some(fault), _) => with_status(Truth::False, "Waiting", fault.message.clone()),
            (None, HeadroomCheck::Short(why)) => with_status(Truth::False, "Waiting", why.clone()),
            (None, _) => with_status(Truth::False, "Stable", "there is nothing to do".into()),
        },
    }
}

/// The step of an operation, and what it waits for.
pub fn describe(operation: &Operation) -> String {
    if operation.waiting_for.is_empty() {
        return operation.step.clone();
    }
    format!("{}; waiting for {}", operation.step, operation.waiting_for)
}

fn degraded(draft: &Draft, summary: &Summary) -> Condition {
    let with_status = |status, reason, message: String| condition("Degraded", status, reason, message);
    if let Some(first) = summary.faults.first() {
        let messages: Vec<&str> = summary.faults.iter().map(|fault| fault.message.as_str()).collect();
        return with_status(Truth::True, first.reason, messages.join("; "));
    }
    match draft.problems.get(&ProblemKind::Stalled) {
        _ if summary.available.status == Truth::Unknown => {
            Condition { kind: "Degraded", ..summary.available.clone() }
        }
        Some(why) => with_status(Truth::True, ProblemKind::Stalled.reason(), why.clone()),
        None => with_status(Truth::False, "AsExpected", String::new()),
    }
}

/// The condition `Stalled`. Tools may roll back or uninstall on it, so it is set only after a real stall, or for an
/// invalid specification. It is omitted rather than false, because the plugin of 0.25.0 treats every unknown false
/// condition as a fault.
fn stalled(draft: &Draft, summary: &Summary) -> Option<Condition> {
    let obstacles = &draft.cluster().obstacles;
    let spec_error = if obstacles.is_spec_unchecked { None } else { obstacles.spec_error.as_ref() };
    let Cause { reason, message } = match spec_error {
        Some(spec_error) => Cause::new(summary::INVALID, spec_error),
        None if summary.is_stalled => {
            let minutes = STALLED_AFTER / 60;
            Cause::new(
                summary.ready.reason,
                format!("no progress for {minutes} minutes: {}", summary.ready.message),
            )
        }
        None => return None,
    };
    Some(condition("Stalled", Truth::True, reason, message))
}

fn bootstrapped(draft: &Draft, summary: &Summary) -> Condition {
    let with_status = |status, reason, message: String| condition("Bootstrapped", status, reason, message);
    match draft.problems.get(&ProblemKind::ConflictingIdentities) {
        Some(conflict) => with_status(Truth::False, "ConflictingIdentities", conflict.clone()),
        None if draft.cluster().identity.bootstrapped => with_status(Truth::True, "Done", String::new()),
        None => match summary::restore(draft, summary.operation.as_ref()) {
            Some(Cause { reason, message }) => with_status(Truth::False, reason, message),
            None => with_status(Truth::False, "Bootstrapping", "the groups have not been created yet".into()),
        },
    }
}
