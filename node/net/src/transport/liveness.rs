//! The failure detector for peers: checks at every ping interval which peers are silent, and which lanes have stalled.
//!
//! A silent peer gets no forwarded calls. Whether its groups need new leaders is decided by the roll calls, not here.

use super::{Feature, Peer, Shared, clock_offset};
use dtkv_host::network;
use dtkv_node_base::clock;
use dtkv_node_base::peer_v1 as pb;
use dtkv_node_base::planted::{self, Mistake};
use dtkv_node_base::supervisor::Task;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::time::MissedTickBehavior;

const PINGS_PER_ACCESS_REPORT: u64 = 4;
const PINGS_PER_CLOCK_MEASUREMENT: u64 = 4;
const PINGS_PER_LOOKUP: u64 = 100;

/// The last contact with a peer, on any connection.
#[derive(Debug, Default)]
pub(super) struct Contact {
    heard: Option<Instant>,
    /// Ping intervals since then. They are counted rather than timed, so that a pause of this process does not count as
    /// silence.
    silent_pings: u32,
    is_lost: bool,
}

impl Peer {
    /// Records that a message has arrived from the peer.
    pub(super) fn hear(&self) {
        let heard = Contact { heard: Some(clock::now()), ..Contact::default() };
        if std::mem::replace(&mut *self.contact.lock(), heard).is_lost {
            tracing::info!(peer = %self.node, "peer is back");
        }
    }

    /// Time since the peer was heard; None if it never was.
    pub(super) fn last_contact(&self) -> Option<Duration> {
        self.contact.lock().heard.map(|at| at.elapsed())
    }

    pub(super) fn is_lost(&self) -> bool {
        self.contact.lock().is_lost
    }

    /// Marks the peer as lost, because it is silent or its process has ended.
    pub(super) fn lose(&self) {
        if !std::mem::replace(&mut self.contact.lock().is_lost, true) {
            tracing::warn!(peer = %self.node, last_contact = ?self.last_contact(), "lost a peer");
            // Fail the forwarded calls. Clients must not wait for this peer while its groups have new leaders.
            self.forward_lanes().iter().for_each(|lane| lane.cut());
        }
    }

    fn count_silence(&self) -> u32 {
        let mut contact = self.contact.lock();
        contact.silent_pings += 1;
        contact.silent_pings
    }
}

/// Checks every peer periodically until the transport stops.
pub(super) async fn run(shared: Arc<Shared>, task: Task) {
    let mut ticks = tokio::time::interval(shared.options.ping_interval);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    for tick in 0_u64.. {
        tokio::select! {
            () = shared.stop.cancelled() => return,
            _ = ticks.tick() => {}
        }
        shared.peers().iter().for_each(|peer| check_for_stall(&shared, peer));
        if tick.is_multiple_of(PINGS_PER_ACCESS_REPORT) {
            report_access(&shared);
        }
        // The times of a leader's entries are unconfirmed until its first measurement, so that one is due at once.
        let is_due = |peer: &Arc<Peer>| {
            tick.is_multiple_of(PINGS_PER_CLOCK_MEASUREMENT)
                || peer.recent_clock(shared.options.ping_interval).is_none()
        };
        shared.peers().into_iter().filter(is_due).for_each(|peer| clock_offset::measure(&shared, peer));
        clock_offset::update_cluster_time(&shared);
        refresh_lookups(&shared, tick.is_multiple_of(PINGS_PER_LOOKUP));
        task.succeeded();
    }
}

/// Refreshes the DNS lookups of peers. Open streams need no DNS, so a problem would otherwise show only at the next
/// restart, and a solved problem would still be reported.
fn refresh_lookups(shared: &Shared, are_all_due: bool) {
    let addresses = shared.peers().into_iter().filter_map(|peer| shared.book.peer_address(peer.node));
    for address in addresses.filter(|address| are_all_due || network::lookup_problem(address).is_some()) {
        network::refresh_lookup(&address);
    }
}

/// Repeats the access report of the hello, which may have changed. An empty report has been empty since the start, and
/// is not sent.
fn report_access(shared: &Shared) {
    let report = shared.options.entrance.peers.report();
    if report == pb::AccessReport::default() {
        return;
    }
    let message =
        pb::Message { body: Some(pb::message::Body::AccessReport(report)), ..pb::Message::default() };
    for peer in shared.peers() {
        if peer.control.is_connected() && peer.supports(Feature::AccessReports) {
            drop(peer.control.send(message.clone()));
        }
    }
}

fn check_for_stall(shared: &Arc<Shared>, peer: &Arc<Peer>) {
    let pings_max = shared.options.silent_pings_max;
    if peer.count_silence() > pings_max {
        peer.lose();
        peer.append.forget_stalls();
    }
    // The peer may still be heard on its own connections. Reconnecting shows what is wrong with ours.
    peer.control.check_for_stall(2 * pings_max);
    // Double the timeout of the append lane after each stall. Earlier releases send no receipts, and a leader whose
    // large packets are lost needs time to resign.
    let is_kept = planted::has(Mistake::SilentAppendLaneKept);
    peer.append.check_for_stall(if is_kept { u32::MAX } else { (2 * pings_max) << peer.append.stalls() });
    shared.check_forwarding(peer, pings_max);
}
