//! Fences this process once a peer has refused it as a duplicate; see `admission`.
//!
//! Without fencing, the process could work with the peers that cannot reach the original, or form a second quorum with
//! other clones. A fenced process closes its streams and accepts none. It dials only the peers that have refused it,
//! until all of them accept it. Its hello says that it is fenced, so that a peer still knows after a restart.

use crate::transport::hello::Refusal;
use crate::transport::{Shared, Transport};
use dtkv_contract::v1::failure::Reason;
use dtkv_node_base::failure::Failure;
use dtkv_node_base::ids::NodeId;
use std::sync::atomic::Ordering;
use tonic::{Code, Status};

impl Transport {
    /// Whether a peer refuses this process because another one has the same identity.
    pub fn is_fenced(&self) -> bool {
        self.0.check_fence().is_err()
    }

    /// Fails while this process is fenced. The only voter of a group must check this, because it needs no peer to
    /// commit.
    ///
    /// # Errors
    /// GROUP_NOT_READY while this process is fenced.
    pub fn check_fence(&self) -> Result<(), Failure> {
        self.0.check_fence().map_err(|refusal| Failure::new(Reason::GroupNotReady, refusal.message))
    }
}

impl Shared {
    /// Fails while this process is fenced.
    pub(in crate::transport) fn check_fence(&self) -> Result<(), Refusal> {
        if !self.has_refusals.load(Ordering::Relaxed) {
            return Ok(());
        }
        let refusals = self.fenced_by.lock();
        match refusals.iter().find(|(peer, _)| !self.book.is_tombstone(**peer)) {
            Some((peer, why)) => {
                Err(Refusal { reason: "fenced", message: format!("{peer} reports that {why}") })
            }
            None => Ok(()),
        }
    }

    /// Fails if the fence forbids a hello to this peer. A peer of an earlier release would store the address from that
    /// hello.
    pub(in crate::transport) fn check_may_dial(&self, peer: NodeId) -> Result<(), Refusal> {
        let has_refused = self.fenced_by.lock().contains_key(&peer);
        if has_refused { Ok(()) } else { self.check_fence() }
    }

    /// Records how a peer has answered the hello of this process.
    pub(in crate::transport) fn update_fence(&self, peer: NodeId, refusal: Option<&Status>) {
        let mut refusals = self.fenced_by.lock();
        let was_fenced = !refusals.is_empty();
        match refusal {
            None => drop(refusals.remove(&peer)),
            Some(status) if status.code() == Code::AlreadyExists => {
                refusals.insert(peer, status.message().to_owned());
            }
            Some(_) => {}
        }
        if was_fenced != refusals.is_empty() {
            return;
        }
        self.has_refusals.store(!was_fenced, Ordering::Relaxed);
        match refusal {
            Some(status) => {
                tracing::error!(%peer, "this process takes no part in the cluster: {}", status.message())
            }
            None => tracing::info!("the peers accept this process now"),
        }
        self.book.touch();
    }
}
