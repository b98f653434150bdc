//! Vetoes: reasons to refuse a caller whom the rules of this node would admit.

use super::{AccessControl, Need, Pass};
use dtkv_contract::v1::failure::Reason;
use dtkv_credentials::names::Role;
use dtkv_node_base::failure::Failure;
use dtkv_node_base::ids::NodeId;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Bar {
    /// The caller has the certificate of a node that was removed from the cluster. That node's disk may be anywhere.
    Removed(NodeId),
    /// This node has no rules, but the given peer enforces some.
    RulesMissing(NodeId),
}

impl Bar {
    /// The veto, if any, against the identity of a node or of the operator.
    pub fn of_insider(control: &AccessControl, identity: &str) -> Option<Bar> {
        let Role::Node(id) = control.entrance.tls.loaded()?.role(identity.strip_prefix("cert:")?)? else {
            return None;
        };
        control.entrance.peers.is_removed(NodeId(id)).then_some(Bar::Removed(NodeId(id)))
    }

    /// Whether `need` is met despite the veto. A node without rules cannot check tokens, but it still reports its
    /// state, so that people can find the cause.
    pub fn lets_pass(self, pass: &Pass, need: Need<'_>) -> bool {
        match (self, need) {
            (Bar::RulesMissing(_), Need::AnyRule) => true,
            (Bar::RulesMissing(_), Need::Operate) => {
                pass.control.is_operate_open_by_choice || pass.operates_locally()
            }
            _ => false,
        }
    }

    pub fn failure(self) -> Failure {
        match self {
            Bar::Removed(node) => Failure::new(
                Reason::Forbidden,
                format!(
                    "{node} was permanently removed, so its certificate has no rights; use that of a member or of the operator"
                ),
            ),
            // Clients then try another node.
            Bar::RulesMissing(peer) => Failure::new(
                Reason::GroupNotReady,
                format!(
                    "this node has no access rules, but {peer} enforces some; use another node, and restart this one with access.file"
                ),
            ),
        }
    }
}
