//! Leadership: detects the loss of a leader, elects the next one, and protects its read lease.

pub mod candidacy;
pub mod contact;
pub mod election;
pub(super) mod heartbeat;
pub mod leader_view;
pub mod peer_liveness;
pub(super) mod pin;
pub mod progress;
pub mod quorum_clock;
mod timers;
pub mod vote_hold;
