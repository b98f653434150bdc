//! Tests of the client against fake nodes in the same process.
//!
//! Tests with `start_paused = true` run in simulated time on an in-memory network. Their sleeps take no real time and
//! end only after all other work is done, and elapsed times do not depend on the machine.
#![allow(clippy::unwrap_used, reason = "helpers of tests, outside of test functions")]

mod admin;
mod calls;
mod clusters;
mod detours;
mod environment;
mod faults;
mod guards;
mod keyspaces;
mod layers;
mod load;
mod locks;
mod names;
mod narrow;
mod once;
mod owners;
mod registrations;
mod silence;
mod spans;
mod watches;

use dtkv_checker::wait::eventually;
use std::future::ready;

/// [`eventually`] for a condition that awaits nothing.
async fn until(what: &str, mut condition: impl FnMut() -> bool) {
    eventually(what, || ready(condition())).await;
}
