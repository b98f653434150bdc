//! The state machine of a group: its tree of keys, the sessions of its clients, and the watches on it. No disk, no network.

pub mod machine;
pub mod session;
pub mod tree;
pub mod watch;
