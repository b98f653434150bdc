//! Lets a pause begin inside the work of a thread. Work takes no time, so any other pause falls between two pieces of it.

use crate::time::{self, Ms};
use crate::trace::{self, ProcessId};
use std::cell::RefCell;

/// Where a thread is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Work {
    /// In the middle of a piece of a checkpoint, or of another write of state.
    Checkpoint,
    /// At its start, or at a `planted::pause`.
    Other,
}

/// A pause that waits for a thread of its node.
pub(crate) struct Trap {
    pub node: ProcessId,
    pub work: Work,
    /// It waits no longer.
    pub until: Ms,
    /// The length of a tick.
    pub tick: Ms,
    /// The number of its fault.
    pub fault: usize,
    pub lasts: Ms,
}

thread_local! {
    static SET: RefCell<Vec<Trap>> = RefCell::default();
    static SPRUNG: RefCell<Vec<Trap>> = RefCell::default();
}

pub(crate) fn set(trap: Trap) {
    SET.with_borrow_mut(|traps| traps.push(trap));
}

/// The traps that hold a thread. Their nodes must be paused before the next tick.
pub(crate) fn take_sprung() -> Vec<Trap> {
    SPRUNG.take()
}

/// If a trap waits here, holds the calling thread until its process runs in a later tick.
pub(super) fn pass(work: Work) {
    if !super::threads::may_block() {
        return;
    }
    let waits_here =
        |trap: &mut Trap| trap.node == trace::running() && trap.work == work && time::tick() < trap.until;
    let Some(trap) = SET.with_borrow_mut(|traps| traps.extract_if(.., waits_here).next()) else { return };
    let beyond_tick = time::ms(trap.tick + 1);
    SPRUNG.with_borrow_mut(|traps| traps.push(trap));
    dtkv_host::thread::sleep(beyond_tick);
}
