//! The replicas of a store node: one Raft [`group`], and the [`store`] that hosts many. The only crate with openraft.

pub mod group;
pub mod store;
