//! How the tree is laid out in memory: nodes in a slab, an index by key, and the sorted children of each directory.

pub(super) mod node;
pub(super) mod segment;
pub(super) mod slab;
pub(super) mod walk;
