//! Serves clients: writes, reads and watches.

pub(super) mod cost;
pub mod fair_share;
mod fencing;
mod pipelining;
pub mod propose;
pub mod read;
pub mod read_index;
pub mod reply;
mod sessions;
pub mod watch;
