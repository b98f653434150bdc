//! Reports the health of the connections that this node opens. Hearing from a peer does not prove that they work,
//! because the peer has connections of its own. A lane in a tunnel works, but the fault that the tunnel bypasses is
//! still reported.

use super::peer_stream::Link;
use super::{Peer, Transport};
use dtkv_contract::v1;
use dtkv_host::network;
use dtkv_node_base::planted::{self, Mistake};
use std::sync::Arc;
use std::time::Duration;

impl Transport {
    /// The links to all peers that this node has communicated with, except tombstoned ones.
    pub fn links(&self) -> Vec<v1::PeerLink> {
        let peers = self.0.peers().into_iter().filter(|peer| !self.0.book.is_tombstone(peer.node));
        let report =
            |peer: Arc<Peer>| peer.report(self.0.book.peer_address(peer.node), self.0.options.ping_interval);
        peers.map(report).collect()
    }
}

impl Peer {
    fn report(&self, address: Option<String>, ping_interval: Duration) -> v1::PeerLink {
        let lanes = || [&self.control, &self.append].into_iter().chain(self.failed_link(&self.forward));
        let silence_of = |link: &Arc<Link>| link.undialled().map_or_else(|| link.silence(), |(time, _)| time);
        let silence = if planted::has(Mistake::LinkJudgedByContact) {
            self.last_contact().unwrap_or_default()
        } else {
            lanes().map(silence_of).max().unwrap_or_default()
        };
        let millis = |time: Duration| time.as_millis() as u64;
        v1::PeerLink {
            node_id: self.node.0,
            connected: lanes().all(|link| link.is_connected() && !link.is_tunnelled()),
            // Between two pings, no answer is due.
            unanswered_ms: millis(silence.saturating_sub(ping_interval)),
            failure: lanes()
                .find_map(|link| link.failure().or_else(|| Some(link.undialled()?.1)))
                .unwrap_or_default(),
            last_contact_ms: self.last_contact().map_or(u64::MAX, millis),
            lookup_problem: address.as_deref().and_then(network::lookup_problem).unwrap_or_default(),
            clock_offset_ms: self.clock_offset_ms(ping_interval),
        }
    }
}
