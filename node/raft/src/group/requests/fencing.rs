//! Holds back the writes that rely on a fencing token from before a restore or a revival.

use crate::group::Group;
use dtkv_contract::key::shown;
use dtkv_contract::packed;
use dtkv_contract::packed::scope::Scope;
use dtkv_node_base::failure::{Failure, Limit};
use dtkv_node_machine::tree::grants_relied_on;

/// From this delay on, the Rust client lets other writes overtake the refused one. The renewal is among them.
const RETRY_AFTER_MS: u32 = 1_000;

impl Group {
    /// Checks that these well-formed writes rely on no inherited lock that its holder has yet to renew.
    ///
    /// # Errors
    /// `OVERLOADED`, which all clients retry at the same node. `FENCED` would stop every rightful holder.
    pub fn check_inherited_tokens(&self, ops: &[u8]) -> Result<(), Failure> {
        if grants_relied_on(ops).next().is_none() {
            return Ok(());
        }
        let state = self.0.replica.state().map_err(|failure| self.refuse_write(failure))?;
        let Some(lock) = state.machine.tree.unrenewed_lock(ops) else { return Ok(()) };
        // The retry of an applied write must get its cached answer, not a definite failure.
        let first = packed::ops(ops).flatten().next();
        if first.as_ref().and_then(Scope::read).is_some_and(|scope| state.machine.remembers(&scope)) {
            return Ok(());
        }
        drop(state);
        let message = format!(
            "the lock {} is from before a restore or a revival, and may have been released since; its token guards writes \
             again once its holder has renewed it",
            shown(lock)
        );
        Err(self.refuse_write(Failure::overloaded(Limit::InheritedLock, message, RETRY_AFTER_MS)))
    }
}
