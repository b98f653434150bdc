//! Revoked certificates. Loading a revocation closes the certificate's connections to the client ports. A new connection
//! stays open for a moment, and each of its calls is refused, so that the caller learns why.

use super::policy::Policy;
use super::{AccessControl, AuthContext};
use dtkv_contract::v1::failure::Reason;
use dtkv_node_base::failure::Failure;
use dtkv_node_net::accept::Origin;
use dtkv_node_net::audit::Line;
use dtkv_node_net::tls::PortKind;
use std::sync::Arc;

impl Policy {
    /// The fingerprint of the connection's certificate, if that or its twin is revoked.
    fn revokes<'o>(&self, origin: &'o Origin) -> Option<&'o str> {
        let shown = origin.certificate.as_ref()?;
        let own: &str = &shown.fingerprint;
        let is_revoked =
            self.revoked.contains(own) || shown.twins.iter().any(|twin| self.revoked.contains(twin));
        is_revoked.then_some(own)
    }
}

impl AccessControl {
    /// Whether a new connection may stay open. It counts for its certificate or address even if it never makes a call.
    pub(crate) fn admits(self: &Arc<Self>, origin: &Arc<Origin>) -> bool {
        match self.authenticate("", origin.clone(), None) {
            Ok(_) => true,
            // A revoked certificate counts for its address, or it could use up the connections of its successor.
            Err(failure) if failure.reason == Reason::Unauthenticated => {
                self.entrance.tracker.count_for(origin, &origin.address.to_string(), self.connections_max)
            }
            Err(_) => false,
        }
    }

    /// Closes the connections whose certificates the current rules revoke. Call it once these rules are in effect, so
    /// that authentication refuses the connections that it misses.
    pub(super) fn close_revoked(&self) {
        let policy = self.policy.borrow().clone();
        for origin in self.entrance.tracker.on_port(PortKind::Client) {
            if policy.revokes(&origin).is_some() {
                origin.close_now();
                let why = "closed, because the certificate is revoked";
                self.entrance.failed_login(
                    origin.certificate.as_ref(),
                    PortKind::Client,
                    origin.address,
                    why,
                );
            }
        }
    }
}

impl AuthContext {
    /// Refuses a revoked certificate in every mode, whatever token comes with it.
    pub(super) fn check_revocation(&self, policy: &Policy) -> Result<(), Failure> {
        let Some(origin) = &self.origin else { return Ok(()) };
        let Some(fingerprint) = policy.revokes(origin) else { return Ok(()) };
        origin.close_soon();
        let message = format!("the certificate {fingerprint} is revoked; use a new one");
        self.record_refusal(Line {
            outcome: "unauthenticated",
            detail: Some(message.clone()),
            ..self.line("login")
        });
        Err(Failure::new(Reason::Unauthenticated, message))
    }
}
