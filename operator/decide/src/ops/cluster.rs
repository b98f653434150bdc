//! Operations on the cluster as a whole.

pub mod pause;
pub mod record_identity;
