//! Leader placement: the priorities of nodes, and the pinning of a leader after a manual transfer.

use std::time::Duration;

/// The leader priority of a node that sets none.
pub const PRIORITY_DEFAULT: u32 = 1;
/// The highest leader priority.
pub const PRIORITY_MAX: u32 = 100;

/// Metadata of `TransferLeader`: for how many milliseconds the new leader is pinned; 0 = not at all.
pub const PIN_METADATA: &str = "dtkv-pin-ms";
/// How long a transfer without [`PIN_METADATA`] pins the new leader.
pub const PIN_DEFAULT: Duration = Duration::from_secs(60 * 60);
/// The longest pin.
pub const PIN_MAX: Duration = Duration::from_secs(365 * 24 * 60 * 60);
