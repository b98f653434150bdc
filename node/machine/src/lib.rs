//! The state machine of a group: its tree of keys and their journal, the sessions of its clients, and the watches on it. No
//! disk, no network.

pub mod journal;
pub mod machine;
pub mod session;
pub mod tree;
pub mod watch;
