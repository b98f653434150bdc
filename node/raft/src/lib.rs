//! The replicas of a store node: one Raft [`group`], and the [`store`] that hosts many. The only crate with openraft.

// The futures of the simulated clusters nest deeply.
#![cfg_attr(test, recursion_limit = "256")]

pub mod group;
pub mod store;
