//! DNS. Each process has the product's own resolver, and only the name servers are simulated.

use super::network::{self, LookupFault};
use crate::time::{self, Ms};
use crate::trace::{self, ProcessId, conditions};
use dtkv_host::network::Resolver;
use std::cell::RefCell;
use std::collections::BTreeMap;
use std::io;
use std::mem::ManuallyDrop;
use std::net::SocketAddr;
use std::sync::Arc;

/// How often a slow lookup checks whether its fault has ended.
const STEP: Ms = 100;

thread_local! {
    static RESOLVERS: ManuallyDrop<RefCell<BTreeMap<ProcessId, Arc<Resolver>>>> = ManuallyDrop::default();
}

/// The host name of a node.
pub(crate) fn of(node: ProcessId) -> String {
    format!("n{node}.simulated")
}

pub(super) fn resolver_of(process: ProcessId) -> Arc<Resolver> {
    let new = || Arc::new(Resolver::new(lookup));
    RESOLVERS.with(|resolvers| resolvers.borrow_mut().entry(process).or_insert_with(new).clone())
}

/// Drops the DNS cache of a process that has ended.
pub(super) fn clear_cache(process: ProcessId) {
    RESOLVERS.with(|resolvers| resolvers.borrow_mut().remove(&process));
    network::with(|network| network.rules.resolved.retain(|[by, _]| *by != process));
}

/// The simulated `getaddrinfo`. It blocks, and fails with the messages of glibc.
fn lookup(name: &str) -> io::Result<Vec<SocketAddr>> {
    let node = (1..=u8::MAX.into()).find(|node| of(*node) == name).expect("the name of a node");
    let pair = [trace::running(), node];
    let mut waited = 0;
    let fault = || network::with(|network| network.rules.lookup_fault(pair));
    while fault().is_some_and(|(_, delay)| waited < delay) {
        dtkv_host::thread::sleep(time::ms(STEP));
        waited += STEP;
    }
    let error = match fault() {
        Some((LookupFault::ServerFailure, _)) => "Temporary failure in name resolution",
        Some((LookupFault::NoSuchName, _)) => {
            network::with(|network| network.rules.resolved.remove(&pair));
            "Name or service not known"
        }
        slow => {
            let is_first = network::with(|network| network.rules.resolved.insert(pair));
            if is_first && slow.is_some() {
                trace::count(conditions::FIRST_LOOKUP_SLOW);
            }
            return Ok(vec![network::address(node, 0)]);
        }
    };
    trace::count(conditions::LOOKUP_FAILED);
    Err(io::Error::other(error))
}
