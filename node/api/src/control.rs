//! The background work of a node for its keyspaces.

pub(crate) mod catalog;
mod journals;
pub(crate) mod quota;
pub(crate) mod split;
