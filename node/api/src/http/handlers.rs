//! The handlers that the rows of `routes` name, by subject.

pub(super) mod batch;
pub(super) mod cluster;
pub(super) mod events;
pub(super) mod history;
pub(super) mod keyspaces;
pub(super) mod locks;
pub(super) mod owners;
mod partitions;
pub(super) mod read;
mod removal;
pub(super) mod transfer;
pub(super) mod txn;
pub(super) mod write_key;
