//! What a replica stores: its log, its state in memory and on disk, and the snapshots that copy the state to other nodes.

pub mod catch_up;
mod export;
pub mod log_store;
pub mod oversized;
pub mod receive;
pub mod replica;
pub mod snapshot;
pub mod stored_state;
pub mod unreadable;
pub mod upkeep;
