//! The writes of a call or frame, kept for the audit until their outcome is known.

use super::Pass;
use super::grants::Grant;
use dtkv_contract::v1::Code;
use dtkv_node_base::failure::Failure;
use dtkv_node_net::audit::Line;
use std::sync::Arc;

/// Writes that rules have allowed.
#[derive(Default)]
pub struct Writes {
    /// None if there are none.
    caller: Option<Box<(Pass, u32)>>,
    counts: Vec<(Arc<Grant>, u64)>,
    /// The writes that get an audit line of their own: the position of the operation, and its key.
    singles: Vec<(usize, String)>,
}

impl Writes {
    #[inline]
    pub(super) fn add(&mut self, grant: &Arc<Grant>, count: u64, single: Option<(usize, String)>) {
        match self.counts.iter_mut().find(|(known, _)| Arc::ptr_eq(known, grant)) {
            Some((_, sum)) => *sum += count,
            None => self.counts.push((grant.clone(), count)),
        }
        self.singles.extend(single);
    }

    pub(super) fn by(mut self, pass: &Pass, group: u32) -> Writes {
        self.caller = (!self.counts.is_empty()).then(|| Box::new((pass.clone(), group)));
        self
    }

    /// Whether [`Writes::record`] will ask for the codes.
    pub fn needs_codes(&self) -> bool {
        !self.singles.is_empty()
    }

    /// Records the writes with the index of their answer, unless they did not happen. `codes` returns those of all
    /// operations.
    pub fn record(mut self, index: Result<u64, &Failure>, codes: impl FnOnce() -> Vec<Code>) {
        match index {
            Ok(index @ 1..) => {
                self.write(Some(index), &if self.needs_codes() { codes() } else { Vec::new() })
            }
            Err(failure) if failure.outcome_unknown => self.write(None, &[]),
            _ => self.discard(),
        }
    }

    /// Records nothing, because the writes did not happen or another node records them.
    pub fn discard(mut self) {
        self.caller = None;
    }

    fn write(&mut self, index: Option<u64>, codes: &[Code]) {
        let Some((pass, group)) = self.caller.take().map(|caller| *caller) else { return };
        let (audit, indexes) = (&pass.control.entrance.audit, index.map(|index| [index; 2]));
        let outcome = if index.is_some() { "ok" } else { "unknown" };
        let line = || Line { group: Some(group), indexes, outcome, ..pass.line("write") };
        for (at, key) in self.singles.drain(..) {
            let detail = || codes.get(at).map(|code| code.as_str_name().to_owned());
            audit.single_write(|| Line { key: Some(key), detail: detail(), ..line() });
        }
        for (grant, count) in self.counts.drain(..) {
            audit.summarize(Line { rule: Some(grant.text.clone()), count, call: "", ..line() });
        }
    }
}

impl Drop for Writes {
    /// A caller cannot hide a write by hanging up.
    fn drop(&mut self) {
        self.write(None, &[]);
    }
}
