//! The lane for forwarded calls of clients. Like every lane it has its own connection and queue, so large requests and
//! answers neither delay Raft nor close its streams. It is opened on first use.

use super::call::unreachable;
use super::peer_stream::Link;
use super::{Peer, ReplySender, Shared, Transport};
use dtkv_node_base::clock;
use dtkv_node_base::failure::Failure;
use dtkv_node_base::ids::NodeId;
use dtkv_node_base::peer_v1 as pb;
use parking_lot::Mutex;
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};

/// How often a call checks whether a new peer has sent its hello.
const HELLO_INTERVAL: Duration = Duration::from_millis(5);

/// Receives the messages of the lane. It must not block.
pub type ForwardHandler = Arc<dyn Fn(pb::Message, ReplySender) + Send + Sync>;

/// The lane to one peer.
#[derive(Debug, Default)]
pub(super) struct ForwardLane {
    /// Whether the peer offered it in its last hello. None before the first one.
    is_offered: Mutex<Option<bool>>,
    link: OnceLock<Arc<Link>>,
}

impl ForwardLane {
    pub fn meet(&self, theirs: &pb::Hello) {
        *self.is_offered.lock() = Some(theirs.answers_forwarded);
        if let Some(link) = self.link.get() {
            link.retry();
        }
    }

    pub fn cut(&self) {
        if let Some(link) = self.link.get() {
            link.cut();
        }
    }

    /// The link, if it cannot be opened. An open one gets no pings, so its silence means nothing.
    pub fn failed_link(&self) -> Option<&Arc<Link>> {
        self.link.get().filter(|link| self.is_offered() == Some(true) && link.failure().is_some())
    }

    fn is_offered(&self) -> Option<bool> {
        *self.is_offered.lock()
    }
}

impl Transport {
    /// Sets the receiver of forwarded calls. Until then, peers get the answer that the node is starting.
    pub fn set_forward_handler(&self, handler: ForwardHandler) {
        *self.0.forward_handler.write() = Some(handler);
    }

    /// Whether the peer is known to run a release that answers no forwarded calls.
    pub fn predates_forwarding(&self, peer: NodeId) -> bool {
        self.0.predates_forwarding(peer)
    }

    /// Sends a request on the lane for forwarded calls, and waits for the answer.
    ///
    /// # Errors
    /// As [`Transport::call_within`]. The failure is definite only if the peer has not acted on the request.
    pub async fn forward(
        &self,
        to: NodeId,
        message: pb::Message,
        deadline: Instant,
    ) -> Result<pb::Message, Failure> {
        // Nodes that share no group may never have connected.
        let peer = self.0.watch(to);
        while peer.forward.is_offered().is_none() && !peer.contact.is_lost() && clock::now() < deadline {
            tokio::time::sleep(HELLO_INTERVAL).await;
        }
        self.call_within(deadline.saturating_duration_since(clock::now()), to, pb::Lane::Forward, message)
            .await
    }
}

impl Shared {
    pub(super) fn predates_forwarding(&self, peer: NodeId) -> bool {
        self.peer(peer).is_some_and(|peer| peer.forward.is_offered() == Some(false))
    }

    pub(super) fn forward_link(self: &Arc<Self>, peer: &Peer) -> Result<Arc<Link>, Failure> {
        match peer.forward.is_offered() {
            Some(false) => return Err(unreachable(peer.node, "its release answers no forwarded calls")),
            Some(true) if !peer.contact.is_lost() => {}
            // A write that is not sent can go to the next leader.
            _ => return Err(unreachable(peer.node, "it does not respond")),
        }
        let open = || {
            let link = Link::new(peer.node, pb::Lane::Forward, self);
            self.spawn(link.clone().run(self.clone()));
            link
        };
        Ok(peer.forward.link.get_or_init(open).clone())
    }
}
