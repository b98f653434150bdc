//! What nodes and clients take from their machine: sockets, threads, the wall clock, standard error and private
//! directories. Their common [`backoff`] is here too. This crate is a part of DtKV, and has no stable interface.
//!
//! A simulation replaces sockets, threads and the wall clock on its thread. That is possible only in builds with debug
//! assertions: elsewhere [`is_simulated`] is the constant `false`, and the compiler drops what depends on it.

pub mod backoff;
pub mod network;
#[cfg(unix)]
pub mod private_directory;
pub mod stderr;
pub mod thread;
pub mod wire;

use std::cell::Cell;
use std::io;
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

/// A boxed future that borrows nothing.
pub type Pending<T> = Pin<Box<dyn Future<Output = T> + Send>>;

/// The machine of the simulated process that is running.
pub trait Simulation {
    /// The simulated wall clock, as the time since the Unix epoch.
    fn wall_clock(&self) -> Duration;

    /// Opens a connection to `host:port`.
    fn connect(&self, address: &str) -> Pending<io::Result<Box<dyn network::Duplex>>>;

    /// The DNS cache of the simulated process. Without one, [`Simulation::connect`] receives unresolved names.
    fn resolver(&self) -> Option<Arc<network::Resolver>> {
        None
    }

    /// Accepts connections until the result is dropped.
    fn listen(&self, address: SocketAddr) -> network::Incoming;

    /// Runs blocking work as a simulated thread, which makes progress while the result is polled.
    fn thread(&self, work: Box<dyn FnOnce() + Send>) -> Pending<()>;

    /// Whether the caller runs on a simulated thread.
    fn may_block(&self) -> bool;

    /// Blocks the simulated thread until the future is ready.
    fn block_on(&self, future: Pin<&mut dyn Future<Output = ()>>);

    /// Blocks the simulated thread for a random time, as if it were preempted.
    fn preempt(&self);
}

thread_local! {
    static SIMULATION: Cell<Option<&'static dyn Simulation>> = const { Cell::new(None) };
}

/// Makes this thread use a simulation from now on.
///
/// # Panics
/// In a build without debug assertions.
pub fn simulate(simulation: &'static dyn Simulation) {
    SIMULATION.set(Some(simulation));
    assert!(is_simulated(), "the simulation needs a build with debug assertions: run it with e2e/simulate");
}

#[inline(always)]
fn simulation() -> Option<&'static dyn Simulation> {
    if cfg!(debug_assertions) { SIMULATION.get() } else { None }
}

/// Whether this thread runs a simulation.
#[inline(always)]
pub fn is_simulated() -> bool {
    simulation().is_some()
}

/// The time since the Unix epoch. It may jump.
#[inline]
pub fn wall_clock() -> Duration {
    match simulation() {
        Some(simulation) => simulation.wall_clock(),
        None => SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default(),
    }
}
