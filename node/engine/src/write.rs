//! Writes to the disk: commits, flushes, and the return of free space.

pub(crate) mod commit;
pub(crate) mod flush;
pub(crate) mod queue;
pub(crate) mod reclaim;
pub(crate) mod settle;
