//! Why a request failed, and whether it may have been applied all the same.

mod limit;

pub use limit::Limit;

use crate::ids::{GroupId, NodeId};
use dtkv_contract::v1::failure::Reason;
use std::fmt;

/// A request that the store did not answer. `dtkv_node_api::errors` converts it to a gRPC status.
#[derive(Clone, Debug, PartialEq)]
pub struct Failure {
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
    /// The limit of this node that has refused the request. The node counts it when the failure leaves. A failure from a
    /// peer has none, because the peer has counted it.
    pub limit: Option<Limit>,
}

impl Failure {
    /// A definite failure. For `OVERLOADED`, use [`Failure::overloaded`].
    pub fn new(reason: Reason, message: impl Into<String>) -> Failure {
        debug_assert!(reason != Reason::Overloaded, "a refusal must name its limit; use Failure::overloaded");
        Failure::definite(reason, message.into())
    }

    fn definite(reason: Reason, message: String) -> Failure {
        Failure {
            reason,
            message,
            outcome_unknown: false,
            leader: None,
            retry_after_ms: None,
            field: String::new(),
            limit: None,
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

    /// This node refuses the request at one of its limits, whose name ends the message. A delay of 0 suggests none.
    pub fn overloaded(limit: Limit, what: impl fmt::Display, retry_after_ms: u32) -> Failure {
        let message = format!("{what} [limit: {}]", limit.name());
        Failure { limit: Some(limit), ..Failure::peer_overloaded(message, retry_after_ms) }
    }

    /// A peer has refused the request at one of its limits, and `message` quotes its refusal.
    pub fn peer_overloaded(message: String, retry_after_ms: u32) -> Failure {
        let retry_after_ms = (retry_after_ms > 0).then_some(retry_after_ms);
        Failure { retry_after_ms, ..Failure::definite(Reason::Overloaded, message) }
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
