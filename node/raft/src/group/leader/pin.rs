//! Pins a leader that an administrator has chosen, so that balancing and priorities do not move it.
//!
//! A pin belongs to one term, and only the leader knows it. So whatever else moves the leadership also ends the pin, and
//! no pin can keep a group on a node that cannot lead.

use crate::group::Group;
use dtkv_contract::leaders::PIN_MAX;
use dtkv_node_base::clock;
use dtkv_node_base::ids::NodeId;
use dtkv_node_base::peer_v1 as pb;
use dtkv_node_base::peer_v1::message::Body;
use parking_lot::Mutex;
use std::time::{Duration, Instant};

/// How long the new leader may take to confirm its pin.
const CONFIRM_TIMEOUT: Duration = Duration::from_secs(1);

/// The term that is pinned, and until when.
#[derive(Debug, Default)]
pub struct Pin(Mutex<Option<(u64, Instant)>>);

impl Group {
    /// Pins the leader of this term, in place of any earlier pin. Returns whether it has confirmed that.
    pub async fn pin(&self, leader: NodeId, term: u64, duration: Duration) -> bool {
        let pin = pb::Pin { term, duration_ms: duration.as_millis() as u64 };
        if leader == self.node_id() {
            return self.accept_pin(pin);
        }
        let message = self.message_of(Body::Pin(pin));
        let answer = self.0.transport.call_within(CONFIRM_TIMEOUT, leader, pb::Lane::Control, message).await;
        answer.is_ok_and(|answer| answer.body == Some(Body::Accepted(true)))
    }

    /// Refuses a pin for a term that is over.
    pub(in crate::group) fn accept_pin(&self, pin: pb::Pin) -> bool {
        let is_current = pin.term >= self.term();
        if is_current {
            let until = clock::now() + Duration::from_millis(pin.duration_ms).min(PIN_MAX);
            *self.0.pin.0.lock() = Some((pin.term, until));
        }
        is_current
    }

    /// The remaining time of this leader's pin; zero without one.
    pub fn pinned_for(&self) -> Duration {
        let Some((term, until)) = *self.0.pin.0.lock() else { return Duration::ZERO };
        if self.leads() != Some(term) {
            return Duration::ZERO;
        }
        until.saturating_duration_since(clock::now())
    }
}
