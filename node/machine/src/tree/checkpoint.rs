//! What the tree gives to checkpoints and to the comparison of replicas.

pub(super) mod digest;
pub(super) mod dirty;
