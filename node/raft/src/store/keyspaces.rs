//! What the store knows of keyspaces: the catalog, shards, and the children of splits.

pub mod catalog;
mod children;
pub(super) mod shards;
