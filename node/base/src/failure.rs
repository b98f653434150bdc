//! Why a request failed, and whether it may have been applied all the same.

use crate::ids::{GroupId, NodeId};
use dtkv_contract::v1::failure::Reason;
use std::fmt;

/// A request that the store did not answer. `dtkv_node_api::errors` converts it to a gRPC status.
#[derive(Clone, Debug, PartialEq)]
pub struct Failure {
    /// The kind of failure.
    pub reason: Reason,
    /// What was wrong, with the limit or the ids, and what to do next.
    pub message: String,
    /// False: the request definitely did not happen.
    pub outcome_unknown: bool,
    /// The leader, if the request should go there.
    pub leader: Option<NodeId>,
    /// When to retry, in ms.
    pub retry_after_ms: Option<u32>,
    /// The field of an invalid request that breaks the rule; empty for the request as a whole.
    pub field: String,
}

impl Failure {
    /// A definite failure.
    pub fn new(reason: Reason, message: impl Into<String>) -> Failure {
        Failure {
            reason,
            message: message.into(),
            outcome_unknown: false,
            leader: None,
            retry_after_ms: None,
            field: String::new(),
        }
    }

    /// Changes the outcome to unknown.
    pub fn unknown(mut self) -> Failure {
        self.outcome_unknown = true;
        self
    }

    /// Names the field that breaks the rule.
    pub fn in_field(self, field: impl Into<String>) -> Failure {
        Failure { field: field.into(), ..self }
    }

    /// This replica does not lead the group.
    pub fn not_leader(group: GroupId, leader: Option<NodeId>) -> Failure {
        let message = match leader {
            Some(leader) => format!("{leader} leads {group}"),
            None => format!("{group} has no known leader"),
        };
        let reason = if leader.is_some() { Reason::NotLeader } else { Reason::GroupNotReady };
        Failure { leader, retry_after_ms: leader.is_none().then_some(100), ..Failure::new(reason, message) }
    }

    /// The node has no replica of the group.
    pub fn group_not_found(group: GroupId) -> Failure {
        Failure::new(Reason::GroupNotFound, format!("this node has no replica of {group}"))
    }

    /// The node refuses the request because it has too much to do.
    pub fn overloaded(what: impl Into<String>, retry_after_ms: u32) -> Failure {
        Failure { retry_after_ms: Some(retry_after_ms), ..Failure::new(Reason::Overloaded, what) }
    }

    /// The node or the replica is shutting down.
    pub fn stopping(what: impl fmt::Display) -> Failure {
        Failure::new(Reason::Stopping, format!("{what} is stopping"))
    }

    /// The request breaks a rule.
    pub fn invalid(message: impl Into<String>) -> Failure {
        Failure::new(Reason::InvalidArgument, message)
    }

    /// A precondition of an administrative request does not hold.
    pub fn precondition(message: impl Into<String>) -> Failure {
        Failure::new(Reason::Precondition, message)
    }

    /// A bug or a damaged disk.
    pub fn internal(message: impl Into<String>) -> Failure {
        Failure::new(Reason::Internal, message)
    }
}

impl fmt::Display for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let outcome = if self.outcome_unknown { "outcome unknown" } else { "did not happen" };
        write!(f, "{} ({outcome})", self.message)
    }
}

impl std::error::Error for Failure {}
