//! A registry of the open connections of all ports, for metrics and for the limit of connections per identity.

use super::Origin;
use crate::tls::PortKind;
use dtkv_contract::v1;
use dtkv_node_base::clock;
use dtkv_node_base::telemetry::registered;
use parking_lot::Mutex;
use prometheus::{IntGauge, IntGaugeVec, Opts, Registry};
use rustc_hash::FxHashMap;
use std::collections::{BTreeSet, HashMap};
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Instant;

const ADDRESSES_SHOWN: usize = 8;

#[derive(Debug)]
pub struct ConnectionTracker {
    state: Mutex<State>,
    gauges: IntGaugeVec,
}

#[derive(Debug)]
struct State {
    open: FxHashMap<u64, Arc<Origin>>,
    by_identity: HashMap<String, u32>,
    /// When the last client disconnected, and its address: for plaintext, and for TLS.
    left: [(Instant, Option<IpAddr>); 2],
}

/// Keeps a connection in the registry until it is dropped.
pub(super) struct Registration {
    tracker: Arc<ConnectionTracker>,
    pub origin: Arc<Origin>,
}

impl ConnectionTracker {
    pub(super) fn new(registry: &Registry) -> ConnectionTracker {
        let gauges = IntGaugeVec::new(
            Opts::new("dtkv_connections", "Open connections after their handshake."),
            &["port", "tls"],
        );
        let state = State {
            open: FxHashMap::default(),
            by_identity: HashMap::new(),
            left: [(clock::now(), None); 2],
        };
        let tracker = ConnectionTracker { state: Mutex::new(state), gauges: registered(registry, gauges) };
        for port in [PortKind::Peer, PortKind::Client, PortKind::Http] {
            [false, true].into_iter().for_each(|is_tls| tracker.gauge(port, is_tls).set(0));
        }
        tracker
    }

    fn gauge(&self, port: PortKind, is_tls: bool) -> IntGauge {
        self.gauges.with_label_values(&[port.name(), if is_tls { "true" } else { "false" }])
    }

    pub(super) fn enter(self: &Arc<ConnectionTracker>, origin: Origin) -> Registration {
        let origin = Arc::new(origin);
        self.gauge(origin.port, origin.is_tls).inc();
        self.state.lock().open.insert(origin.id, origin.clone());
        Registration { tracker: self.clone(), origin }
    }

    pub(super) fn all(&self) -> Vec<Arc<Origin>> {
        self.state.lock().open.values().cloned().collect()
    }

    /// The open connections of all ports of this kind.
    pub fn on_port(&self, port: PortKind) -> Vec<Arc<Origin>> {
        self.state.lock().open.values().filter(|origin| origin.port == port).cloned().collect()
    }

    /// Counts a connection against this identity instead of its previous one. Returns false if the identity already has
    /// `limit` other connections.
    pub fn count_for(&self, origin: &Origin, identity: &str, limit: u32) -> bool {
        let mut counted = origin.counted.lock();
        if counted.as_deref() == Some(identity) {
            return true;
        }
        let mut state = self.state.lock();
        if state.by_identity.get(identity).is_some_and(|count| *count >= limit) {
            return false;
        }
        // A call may outlive its connection.
        if state.open.contains_key(&origin.id) {
            state.uncount(counted.replace(identity.to_owned()));
            *state.by_identity.entry(identity.to_owned()).or_default() += 1;
        }
        true
    }

    /// The clients that would be affected if the node stopped accepting TLS, or plaintext.
    pub fn clients(&self, is_tls: bool, with_addresses: bool) -> v1::ClientConnections {
        let state = self.state.lock();
        let open = || state.open.values().filter(|origin| origin.is_tls == is_tls && is_client(origin));
        let count = open().count() as u32;
        let (left, last) = state.left[usize::from(is_tls)];
        let mut addresses = BTreeSet::new();
        if with_addresses {
            addresses.extend(open().map(|origin| origin.address));
            if count == 0 {
                addresses.extend(last);
            }
        }
        v1::ClientConnections {
            open: count,
            idle_ms: if count == 0 { left.elapsed().as_millis() as u64 } else { 0 },
            addresses: addresses.iter().take(ADDRESSES_SHOWN).map(IpAddr::to_string).collect(),
        }
    }
}

fn is_client(origin: &Origin) -> bool {
    let is_insider = origin.certificate.as_ref().is_some_and(|shown| shown.is_insider);
    origin.port == PortKind::Client && !origin.is_local() && !is_insider
}

impl State {
    fn uncount(&mut self, identity: Option<String>) {
        if let Some((identity, count @ 2..)) =
            identity.and_then(|identity| self.by_identity.remove_entry(&identity))
        {
            self.by_identity.insert(identity, count - 1);
        }
    }
}

impl Drop for Registration {
    fn drop(&mut self) {
        let Registration { tracker, origin } = self;
        let mut counted = origin.counted.lock();
        let mut state = tracker.state.lock();
        state.open.remove(&origin.id);
        state.uncount(counted.take());
        debug_assert!(
            !state.open.is_empty() || state.by_identity.is_empty(),
            "only open connections may count for an identity: {:?}",
            state.by_identity
        );
        if is_client(origin) {
            state.left[usize::from(origin.is_tls)] = (clock::now(), Some(origin.address));
        }
        tracker.gauge(origin.port, origin.is_tls).dec();
    }
}
