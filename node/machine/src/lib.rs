//! The replicated state machine of a group: its tree of keys and their journal, the sessions of its clients, and its
//! watches. This crate does no disk or network I/O.

pub mod journal;
pub mod machine;
pub mod session;
pub mod tree;
pub mod watch;
