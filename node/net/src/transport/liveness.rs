//! Watches at every ping interval which peers are alive, and which lanes are stuck.

use super::Shared;
use super::peer_stream::ping;
use dtkv_node_base::clock;
use dtkv_node_base::disk_format::FORMAT_ANNOTATIONS;
use dtkv_node_base::ids::NodeId;
use dtkv_node_base::peer_v1 as pb;
use dtkv_node_base::planted::{self, Mistake};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::{Duration, Instant};
use tokio::time::MissedTickBehavior;

const PINGS_PER_ACCESS_REPORT: u64 = 4;

/// When a peer was last heard.
#[derive(Debug)]
pub(super) struct Contact {
    start: Instant,
    /// Milliseconds since `start`.
    heard_ms: AtomicU64,
    ever: AtomicBool,
    lost: AtomicBool,
}

impl Contact {
    /// The silence of a new peer is counted from now.
    pub fn new() -> Contact {
        Contact {
            start: clock::now(),
            heard_ms: AtomicU64::new(0),
            ever: AtomicBool::new(false),
            lost: AtomicBool::new(false),
        }
    }

    /// Notes that the peer was heard. Returns true if it had been lost.
    pub fn heard(&self) -> bool {
        self.excuse();
        self.ever.store(true, Ordering::Relaxed);
        self.lost.load(Ordering::Relaxed) && self.lost.swap(false, Ordering::AcqRel)
    }

    /// Counts the silence from now on, although the peer was not heard.
    fn excuse(&self) {
        self.heard_ms.store(self.start.elapsed().as_millis() as u64, Ordering::Relaxed);
    }

    fn silence(&self) -> Duration {
        let heard = Duration::from_millis(self.heard_ms.load(Ordering::Relaxed));
        self.start.elapsed().saturating_sub(heard)
    }

    /// Time since the peer was heard; None if it never was.
    pub fn last(&self) -> Option<Duration> {
        self.ever.load(Ordering::Relaxed).then(|| self.silence())
    }

    pub fn is_lost(&self) -> bool {
        self.lost.load(Ordering::Relaxed)
    }

    /// Marks the peer as lost. Returns true if it was not lost before.
    fn lose(&self) -> bool {
        !self.lost.swap(true, Ordering::AcqRel)
    }
}

/// Pings every watched peer and reports peers that have fallen silent.
pub(super) async fn run(shared: Arc<Shared>) {
    let interval = shared.options.ping_interval;
    let mut ticks = tokio::time::interval(interval);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let mut before = clock::now();
    for tick in 0_u64.. {
        tokio::select! {
            () = shared.stop.cancelled() => return,
            _ = ticks.tick() => {}
        }
        let stalled = before.elapsed() > interval * 3;
        before = clock::now();
        look(&shared, stalled);
        if tick.is_multiple_of(PINGS_PER_ACCESS_REPORT) {
            report_access(&shared);
        }
    }
}

/// Repeats the report of the hello, which may have changed. An empty one has been empty since the start.
fn report_access(shared: &Shared) {
    let report = shared.options.entrance.peers.report();
    if report == pb::AccessReport::default() {
        return;
    }
    let message =
        pb::Message { body: Some(pb::message::Body::AccessReport(report)), ..pb::Message::default() };
    for peer in shared.peers() {
        if peer.control.is_connected() && peer.data_format.load(Ordering::Relaxed) >= FORMAT_ANNOTATIONS {
            drop(peer.control.send(message.clone()));
        }
    }
}

/// Checks all peers once. If this process itself was paused, their silence says nothing about them.
fn look(shared: &Arc<Shared>, stalled: bool) {
    let silence_max = shared.options.ping_interval * shared.options.silent_pings_max;
    let pings_max = shared.options.silent_pings_max;
    for peer in shared.peers() {
        if peer.control.is_connected() {
            // A full queue or a closing stream does not matter here.
            drop(peer.control.send(ping()));
        }
        if stalled {
            peer.contact.excuse();
        }
        if peer.contact.is_lost() {
            peer.append.forget_stalls();
        }
        // The peer may still be heard on its own connections. A new attempt shows what is wrong with this one.
        peer.control.look(2 * pings_max);
        // If a new connection has not helped the entries, the next one gets twice as long: earlier releases send no
        // receipts, and a leader whose large packets are lost must find the time to resign.
        let is_kept = planted::has(Mistake::SilentAppendLaneKept);
        peer.append.look(if is_kept { u32::MAX } else { (2 * pings_max) << peer.append.stalls() });
        shared.look_at_forwarding(&peer, pings_max);
        let silence = peer.contact.silence();
        if silence > silence_max {
            shared.lose(peer.node);
        }
    }
}

impl Shared {
    /// The peer is silent, or its process has ended.
    pub(super) fn lose(&self, node: NodeId) {
        let Some(peer) = self.peer(node) else { return };
        if peer.contact.lose() {
            tracing::warn!(peer = %node, "lost a peer that was last heard {:?} ago", peer.contact.silence());
            // Clients must not wait for it while its groups have new leaders.
            peer.forward.cut();
            if let Some(inbound) = self.inbound() {
                inbound.peer_lost(node);
            }
        }
    }
}
