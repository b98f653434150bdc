//! Failpoints that pause a process in the middle of a thread's work. Work takes no simulated time, so any other pause
//! falls between two pieces of work.

use crate::time::{self, Ms};
use crate::trace::{self, ProcessId};
use std::cell::RefCell;

/// The kind of place at which a trap can catch a thread.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Work {
    /// In the middle of a piece of a checkpoint, or of another write of state.
    Checkpoint,
    /// At the start of a thread, or at a `planted::pause`.
    Other,
}

/// A pause that waits for a thread of its node.
pub(crate) struct Trap {
    pub node: ProcessId,
    pub work: Work,
    /// The trap expires at this time.
    pub until: Ms,
    /// The length of a tick.
    pub tick: Ms,
    /// The number of the fault that has set the trap.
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

/// If a trap is set for this place, blocks the calling thread until its process runs in a later tick.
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
