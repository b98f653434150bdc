//! Measures TTLs and removes what has expired.

pub(super) mod expiry;
pub(super) mod expiry_batch;
pub mod group_clock;
pub(super) mod halt;
pub mod outage;
