//! Leadership: detects the loss of a leader, elects the next one, and protects its read lease.

pub mod candidacy;
pub mod contact;
pub mod election;
pub(super) mod heartbeat;
pub mod leader_view;
mod pace;
pub mod peer_liveness;
pub(super) mod pin;
pub mod progress;
pub mod quorum_clock;
pub mod vote_hold;
