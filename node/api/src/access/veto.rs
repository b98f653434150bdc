//! Vetoes: reasons to refuse a caller whom the rules of this node would admit.

use super::policy::Policy;
use super::{AccessControl, AuthContext, Need};
use dtkv_contract::v1::failure::Reason;
use dtkv_credentials::names::Role;
use dtkv_node_base::failure::Failure;
use dtkv_node_base::ids::NodeId;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Veto {
    /// The caller has the certificate of a node that was removed from the cluster. That node's disk may be anywhere.
    Removed(NodeId),
    /// This node has no rules, but the given peer enforces some.
    RulesMissing(NodeId),
    /// The caller has an administrator's certificate, which the access file may revoke, and this node has never loaded
    /// that file.
    RevocationsUnknown,
}

impl Veto {
    /// The veto, if any, against the identity of a node or of the operator.
    pub fn of_insider(control: &AccessControl, identity: &str) -> Option<Veto> {
        let Role::Node(id) = control.entrance.tls.loaded()?.role(identity.strip_prefix("cert:")?)? else {
            return None;
        };
        control.entrance.peers.is_removed(NodeId(id)).then_some(Veto::Removed(NodeId(id)))
    }

    /// The veto, if any, against a connection with an administrator's certificate. The certificate of a node keeps its
    /// rights, because the peer port accepts even a revoked one.
    pub fn of_administrator(auth: &AuthContext, policy: &Policy) -> Option<Veto> {
        if auth.control.file.is_none() || !policy.hash.is_empty() {
            return None;
        }
        let role = auth.control.entrance.tls.loaded()?.role(auth.identity().strip_prefix("cert:")?)?;
        (role == Role::Operator).then_some(Veto::RevocationsUnknown)
    }

    /// Whether `need` is met despite the veto. A node without rules cannot check tokens, but it still reports its
    /// state, so that people can find the cause.
    pub fn permits(self, auth: &AuthContext, need: Need<'_>) -> bool {
        match (self, need) {
            (Veto::RulesMissing(_) | Veto::RevocationsUnknown, Need::AnyRule) => true,
            (Veto::RevocationsUnknown, Need::Operate) => auth.operates_locally(),
            (Veto::RulesMissing(_), Need::Operate) => {
                auth.control.is_operate_open_by_choice || auth.operates_locally()
            }
            _ => false,
        }
    }

    pub fn failure(self) -> Failure {
        match self {
            Veto::Removed(node) => Failure::new(
                Reason::Forbidden,
                format!(
                    "{node} was permanently removed, so its certificate has no rights; use that of a member or of the operator"
                ),
            ),
            // Clients then try another node.
            Veto::RevocationsUnknown => Failure::new(
                Reason::GroupNotReady,
                "this node has not loaded its access file, which may revoke this certificate, so it only reports \
                 its status; use another node, and repair the file as `dtkv status` says",
            ),
            Veto::RulesMissing(peer) => Failure::new(
                Reason::GroupNotReady,
                format!(
                    "this node has no access rules, but {peer} enforces some; use another node, and restart this one with access.file"
                ),
            ),
        }
    }
}
