//! Writes steadily around each stall of a background thread. The group has a single voter, so no other node can mask
//! the effect of the stall.

use super::{Program, trace_failure};
use crate::plan::WORK_END;
use crate::time::{self, Ms};
use crate::trace::{self, conditions};

/// More keys than a checkpoint writes in one piece.
const KEYS: usize = 100;
const VALUE_BYTES: usize = 1_000;
const BATCH_BYTES: usize = KEYS * VALUE_BYTES;
const PAUSE: Ms = 500;

pub(super) async fn run(program: Program, group: u32) {
    let records = &program.records;
    let probes = &records.probes;
    let value = vec![b's'; VALUE_BYTES];
    while time::now() < WORK_END {
        time::sleep(PAUSE).await;
        if time::now() < probes.borrow().steady_until || probes.borrow().steady_since.is_some() {
            probes.borrow_mut().steady_since.get_or_insert(time::now());
            let items = (0..KEYS).map(|key| (format!("steady{key}"), &value));
            // On a narrow link, the default timeout could end each write just before its answer.
            let transfer = records.backlog.get() + program.setup().links.allowance(BATCH_BYTES as u64);
            let group = program.group_handle(group).waiting_longer(transfer);
            let written = records.with_backlog(BATCH_BYTES, 1, group.batch_put(items)).await;
            if trace_failure("a steady write", written).is_ok() {
                trace::count(conditions::STEADY_WRITE);
                probes.borrow_mut().steady_since = None;
            }
        }
    }
    probes.borrow_mut().steady_since = None;
}
