//! The state of an operation.

use crate::decision::{OperationKind, ProblemKind};

/// The state of an operation after one reconcile.
#[must_use]
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum OperationState {
    /// The operation has nothing to do, or only upkeep that no other one has to wait for.
    Idle,
    /// The operation changes the cluster, or waits for its own change to take effect. Less urgent ones wait.
    Working(Activity),
    /// The operation waits for something else. Less urgent ones run meanwhile.
    Blocked(Activity),
    /// Only the user can help. Events and conditions report that, and less urgent operations run meanwhile.
    NeedsUser(ProblemKind, String),
}

/// The current work of an operation, as `status.operation` shows it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Activity {
    /// The kind of operation, which scripts may parse.
    pub kind: OperationKind,
    /// The current step, in a few words.
    pub step: String,
    /// The condition for the next step; may be empty.
    pub waiting_for: String,
}

impl OperationState {
    /// The operation takes this step now.
    pub fn working(kind: OperationKind, step: impl Into<String>) -> OperationState {
        OperationState::waiting(kind, step, "")
    }

    /// The operation has begun, and waits for its own change to take effect.
    pub fn waiting(
        kind: OperationKind,
        step: impl Into<String>,
        waiting_for: impl Into<String>,
    ) -> OperationState {
        OperationState::Working(Activity { kind, step: step.into(), waiting_for: waiting_for.into() })
    }

    /// The operation cannot take this step before something else has happened.
    pub fn blocked(
        kind: OperationKind,
        step: impl Into<String>,
        waiting_for: impl Into<String>,
    ) -> OperationState {
        OperationState::Blocked(Activity { kind, step: step.into(), waiting_for: waiting_for.into() })
    }

    /// This state, or the other one if this is idle.
    pub fn or(self, other: OperationState) -> OperationState {
        if self == OperationState::Idle { other } else { self }
    }
}
