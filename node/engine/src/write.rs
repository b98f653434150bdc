//! The write path: group commit, flushes, and the reclamation of disk space.

pub(crate) mod commit;
pub(crate) mod flush;
pub(crate) mod flush_state;
pub(crate) mod queue;
pub(crate) mod reclaim;
