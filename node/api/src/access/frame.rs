//! Checks the packed operations of a frame.

use super::check::Check;
use super::{Need, Pass, Writes, needs};
use dtkv_contract::packed;
use dtkv_contract::packed::scope::Scope;
use dtkv_credentials::access_file::{Mode, Verb};
use dtkv_node_base::failure::Failure;

impl Pass {
    /// Checks `count` well-formed operations that follow this scope. Returns the allowed writes, and the positions of
    /// the operations that are refused.
    ///
    /// # Errors
    /// `FORBIDDEN`, if the frame is refused as a whole.
    pub fn check_frame(
        &self,
        group: u32,
        scope: Option<Scope>,
        ops: &[u8],
        count: u32,
        is_read: bool,
    ) -> Result<(Writes, Vec<usize>), Failure> {
        let grants = &self.holder.grants;
        let reads_all = || grants.find(Verb::Read, group, b"").is_some();
        if self.mode == Mode::Off || (is_read && reads_all()) {
            return Ok(Default::default());
        }
        if let Some(scope) = scope {
            self.require(group, Need::Owner(&scope.client_id))?;
            let audits_each =
                grants.all().iter().any(|grant| grant.audits_each && grant.has(Verb::Write, group));
            if let Some(grant) = grants.find(Verb::Write, group, b"").filter(|_| reads_all() && !audits_each)
            {
                let mut writes = Writes::default();
                writes.add(grant, count.into(), None);
                return Ok((writes.by(self, group), Vec::new()));
            }
        }
        let (mut check, mut refused) = (Check::new(self, group), Vec::new());
        for (at, op) in packed::ops(ops).flatten().enumerate() {
            needs(&op, &mut |need| check.need(need));
            if check.end_operation() {
                refused.push(at);
            }
        }
        // Refuse the whole frame in two cases. A client without credentials may not know the result code. And for a
        // retry the code could be false: it says that the operation did not happen, but earlier rules may have allowed
        // the first attempt.
        let is_whole = refused.len() == count as usize
            || self.holder.owner_prefix.is_none()
            || scope.is_some_and(|scope| scope.is_retry);
        match check.finish() {
            (writes, Some(failure)) if is_whole => {
                writes.discard();
                Err(failure)
            }
            (writes, _) => Ok((writes, refused)),
        }
    }
}
