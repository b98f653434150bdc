//! Watches the disk for lack of space and for stalls.

pub(crate) mod space;
pub(crate) mod stall;
