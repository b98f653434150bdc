//! Runs openraft: its types and runtime, its connections to the network and the state machine, membership changes and
//! transfers of leadership.

mod catch_up;
pub mod fatal;
pub mod inbound;
pub mod membership;
pub mod network;
pub mod offer;
pub mod raft_handle;
pub mod runtime;
pub mod state_machine;
mod transfer;
pub mod types;
