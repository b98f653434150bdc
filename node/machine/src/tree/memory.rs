//! Frees, defragments and reuses the memory of the tree, in steps that do not stall the group.

pub(super) mod compact;
pub(super) mod detached;
pub(super) mod spare;
