//! The simulated operating system: disks, the network, DNS, clocks, processes and threads.

pub mod disk;
pub(crate) mod names;
pub(crate) mod network;
pub(crate) mod process;
mod threads;
pub(crate) mod traps;

use crate::time::{self, Ms};
use crate::trace::{self, PROCESSES, ProcessId};
use dtkv_host::network::{Duplex, Incoming, Resolver};
use dtkv_host::{Pending, Simulation};
use std::cell::RefCell;
use std::io;
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

/// The wall clock at the start: some time in 2027.
pub(crate) const WALL_CLOCK_MS: Ms = 1_800_000_000_000;

thread_local! {
    static CLOCK_ERRORS: RefCell<[i64; PROCESSES]> = RefCell::default();
}

/// Makes the product use the simulation on this thread.
pub(crate) fn install() {
    dtkv_host::simulate(&Host);
}

/// Skews the wall clock of a machine: it is ahead by `error` ms.
pub(crate) fn set_clock_error(process: ProcessId, error: i64) {
    CLOCK_ERRORS.with_borrow_mut(|errors| errors[process] = error);
}

/// The largest error that the wall clock of a node has now.
pub(crate) fn largest_clock_error() -> Ms {
    let errors = CLOCK_ERRORS.with_borrow(|errors| errors.map(i64::unsigned_abs));
    errors[1..=trace::NODES_MAX].iter().copied().fold(0, Ms::max)
}

struct Host;

impl Simulation for Host {
    fn wall_clock(&self) -> Duration {
        let error = CLOCK_ERRORS.with_borrow(|errors| errors[trace::running()]);
        time::ms((WALL_CLOCK_MS + time::now()).saturating_add_signed(error))
    }

    fn connect(&self, address: &str) -> Pending<io::Result<Box<dyn Duplex>>> {
        Box::pin(network::connect(trace::running(), address.parse().expect("the address of a node")))
    }

    fn resolver(&self) -> Option<Arc<Resolver>> {
        Some(names::resolver_of(trace::running()))
    }

    fn listen(&self, address: SocketAddr) -> Incoming {
        network::with(|network| network.listen(address))
    }

    fn thread(&self, work: Box<dyn FnOnce() + Send>) -> Pending<()> {
        Box::pin(threads::Thread::new(Box::new(|| {
            Host.preempt();
            work();
        })))
    }

    fn may_block(&self) -> bool {
        threads::may_block()
    }

    fn block_on(&self, future: Pin<&mut dyn Future<Output = ()>>) {
        threads::block_on(future);
    }

    fn preempt(&self) {
        traps::pass(traps::Work::Other);
        match rand::random_range(0..100) {
            0 => dtkv_host::thread::sleep(time::ms(rand::random_range(10..400))),
            1..30 => dtkv_host::thread::sleep(time::ms(rand::random_range(1..5))),
            _ => {}
        }
    }
}
