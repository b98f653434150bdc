//! Watches the disk for lack of space, slow syncs and stalls.

pub(crate) mod space;
pub(crate) mod stall;
pub(crate) mod sync_time;
