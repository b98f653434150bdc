//! Checks against needless retransmissions and elections, on narrow links and with large requests. They apply while the
//! cluster is *calm*, without recent faults: then every connection makes progress, and load is the only reason for a
//! late answer.

use super::allowances::CROSSINGS_MAX;
use super::messages::Incarnation;
use crate::cluster::Cluster;
use crate::machine::network;
use crate::plan::Addition;
use crate::time;
use crate::trace::{self, ProcessId, require};
use dtkv_node_base::peer_v1::AppendRequest;
use rustc_hash::FxHashMap;
use std::cell::RefCell;

/// An entry on its way from one leader to one follower.
#[derive(PartialEq, Eq, Hash)]
struct Crossing {
    incarnation: Incarnation,
    term: u64,
    index: u64,
    to: ProcessId,
    /// The number of connections that the leader has opened to the follower. After a new one, it may send again.
    dialled: u64,
}

#[derive(Default)]
struct Counts {
    /// The groups to which the rules apply now.
    groups: Vec<u32>,
    crossings: FxHashMap<Crossing, u64>,
}

thread_local! {
    static COUNTS: RefCell<Counts> = RefCell::default();
}

/// To be called before each tick.
pub(crate) fn check(cluster: &Cluster) {
    let records = &cluster.records;
    let resignations = trace::with(|it| std::mem::take(&mut it.resignations));
    if !records.setup.has(Addition::NarrowLinks) && !records.setup.has(Addition::LargeRequests) {
        return;
    }
    let disturbed = records.disturbed.get();
    if time::tick() < disturbed.calm_from() {
        return COUNTS.set(Counts::default());
    }
    COUNTS.with_borrow_mut(|counts| counts.groups = records.setup.groups().collect());
    for (node, line) in resignations {
        let is_watched = records.setup.groups().any(|group| trace::names_group(&line, group));
        require!(!is_watched, "nobody resigns while bytes move", "n{node}, without any fault: {line}");
    }
}

/// Counts the entries that the running node has received.
pub(super) fn record_entries(incarnation: Incarnation, from: ProcessId, append: &AppendRequest) {
    COUNTS.with_borrow_mut(|counts| {
        if !counts.groups.contains(&incarnation.0) {
            return;
        }
        let to = trace::running();
        let term = append.vote.unwrap_or_default().term;
        let dialled = network::with(|network| network.dialled(from, to));
        for index in append.entries.iter().map(|entry| entry.log_id.unwrap_or_default().index) {
            let count = counts.crossings.entry(Crossing { incarnation, term, index, to, dialled }).or_default();
            *count += 1;
            require!(
                *count <= CROSSINGS_MAX,
                "an entry crosses a connection at most twice",
                "g{}: n{from} has sent entry {index} to n{to} {count} times in term {term}, without any fault",
                incarnation.0
            );
        }
    });
}
