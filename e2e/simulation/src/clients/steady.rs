//! Writes steadily around each stall of a background thread. The group has a single voter, so no other node can mask
//! the effect of the stall.

use super::{Program, trace_failure};
use crate::plan::WORK_END;
use crate::time::{self, Ms};
use crate::trace::{self, conditions};

/// More keys than a checkpoint writes in one piece.
const KEYS: usize = 100;
const VALUE_BYTES: usize = 1_000;
const PAUSE: Ms = 500;

pub(super) async fn run(program: Program, group: u32) {
    let group = program.group_handle(group);
    let probes = &program.records.probes;
    let value = vec![b's'; VALUE_BYTES];
    while time::now() < WORK_END {
        time::sleep(PAUSE).await;
        if time::now() < probes.borrow().steady_until || probes.borrow().steady_since.is_some() {
            probes.borrow_mut().steady_since.get_or_insert(time::now());
            let items = (0..KEYS).map(|key| (format!("steady{key}"), &value));
            if trace_failure("a steady write", group.batch_put(items).await).is_ok() {
                trace::count(conditions::STEADY_WRITE);
                probes.borrow_mut().steady_since = None;
            }
        }
    }
    probes.borrow_mut().steady_since = None;
}
