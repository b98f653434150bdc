//! The history of a keyspace: its limits, and the reasons that callers give for their writes.

use crate::key::shown;
use crate::limits::TTL_MS_MAX;
use crate::owner_label::printable;
use crate::v1::key_state::{Gap, Kind};
use crate::v1::{HistoryLimits, HistoryStatus, KeyState, Keyspace};
use bytes::Bytes;
use std::collections::BTreeMap;

/// All nodes must know this data format before a keyspace keeps a history.
pub const DATA_FORMAT: u32 = 9;
/// Since this data format, a history can refuse the recursive removes that it cannot hold.
pub const UNRECOVERABLE_DATA_FORMAT: u32 = 11;
/// Shortest age, in ms.
pub const AGE_MS_MIN: u64 = 1_000;
/// Clocks that differ by at most this many ms count as equal, so a read by time is right within that.
pub const CLOCK_TOLERANCE_MS: u64 = 2_000;
/// Size of a history, unless the keyspace sets one.
pub const SIZE_BYTES_DEFAULT: u64 = 64 << 20;
/// Smallest size that can be set.
pub const SIZE_BYTES_MIN: u64 = 64 << 10;
/// Largest size. The history of a directory is found by reading all of it.
pub const SIZE_BYTES_MAX: u64 = 1 << 30;
/// Divisor: a history takes at most the keyspace's quota divided by this.
pub const QUOTA_PART: u64 = 4;
/// The history keeps the contents of removed directories for up to this many nodes per call.
pub const REMOVED_NODES_MAX: usize = 25_000;
/// Divisor: the earlier values of one call may take a shard's history size divided by this. More would evict all other
/// changes.
pub const CALL_PART: u64 = 2;
/// Approximate size of a change in the history, besides its key and value.
pub const CHANGE_BYTES: usize = 8;
/// Maximum number of changes, nodes or edits in a page.
pub const PAGE_ITEMS_MAX: usize = 10_000;
/// Longest reason, in bytes.
pub const REASON_BYTES_MAX: usize = 512;

impl HistoryLimits {
    /// Whether a history is kept.
    pub fn is_on(&self) -> bool {
        self.age_ms > 0
    }

    /// Checks limits that are about to be set.
    ///
    /// # Errors
    /// The rule that they break.
    pub fn check(&self) -> Result<(), String> {
        let HistoryLimits { age_ms, size_bytes } = *self;
        if age_ms != 0 && !(AGE_MS_MIN..=TTL_MS_MAX).contains(&age_ms) {
            return Err(format!("a history is kept for 1 second to 36,500 days, not for {age_ms} ms"));
        }
        if size_bytes != 0 && !(SIZE_BYTES_MIN..=SIZE_BYTES_MAX).contains(&size_bytes) {
            return Err(format!("the size of a history is 64 KiB to 1 GiB, not {size_bytes} bytes"));
        }
        Ok(())
    }
}

impl Keyspace {
    /// Whether the keyspace is configured to keep a history.
    pub fn keeps_history(&self) -> bool {
        self.history.is_some_and(|limits| limits.is_on())
    }

    /// The history limits for the shards to apply, with the default size and the quota taken into account. `None` means
    /// that the shards keep their current limits.
    pub fn history_in_effect(&self) -> Option<HistoryLimits> {
        let HistoryLimits { age_ms, size_bytes } = self.history?;
        let wanted = if size_bytes == 0 { SIZE_BYTES_DEFAULT } else { size_bytes.min(SIZE_BYTES_MAX) };
        let allowed = if self.quota_bytes == 0 { u64::MAX } else { self.quota_bytes / QUOTA_PART };
        Some(HistoryLimits { age_ms, size_bytes: if age_ms == 0 { 0 } else { wanted.min(allowed) } })
    }

    /// Whether a shard that reports this status has yet to apply the settings of the history.
    pub fn is_history_pending(&self, applied: Option<HistoryStatus>) -> bool {
        let Some(limits) = self.history_in_effect() else { return false };
        let Some(applied) = applied else { return limits.is_on() };
        applied.limits != Some(limits)
            || self.refuses_unrecoverable.is_some_and(|wanted| wanted != applied.refuses_unrecoverable)
    }

    /// Checks changes, each a key with the length of its earlier value, against what the history records for one call.
    /// If they exceed that in a shard, returns the bytes that they need there, and the bytes that a call gets.
    pub fn history_shortfall<K: AsRef<[u8]>>(
        &self,
        changes: impl IntoIterator<Item = (K, usize)>,
    ) -> Option<(u64, u64)> {
        let size_bytes = self.history_in_effect().filter(HistoryLimits::is_on)?.size_bytes;
        let mut by_shard = BTreeMap::<u32, usize>::new();
        for (key, value_bytes) in changes {
            let key = key.as_ref();
            let shard = self.shard_of(key).unwrap_or_default();
            *by_shard.entry(shard).or_default() += CHANGE_BYTES + key.len() + value_bytes;
        }
        by_shard.into_iter().find_map(|(shard, bytes)| {
            let allowed_bytes = (size_bytes >> self.level(shard)) / CALL_PART;
            (bytes as u64 > allowed_bytes).then_some((bytes as u64, allowed_bytes))
        })
    }
}

impl KeyState {
    /// Whether the key is a permanent value or directory, as far as that is known.
    pub fn exists(&self) -> bool {
        matches!(self.kind(), Kind::Value | Kind::Directory)
    }

    /// Explains why the history has incomplete data for this key. Returns `None` if nothing is missing.
    pub fn explain_gap(&self, key: &[u8]) -> Option<String> {
        let key = shown(key);
        Some(match (self.gap(), self.kind()) {
            (Gap::None, _) => return None,
            (Gap::Forgotten, _) => {
                format!("the value of {key} at that moment was erased by dtkv history forget")
            }
            (Gap::TooLarge, Kind::Value) => {
                format!("the value of {key} at that moment was too large for the history")
            }
            (Gap::TooLarge, Kind::Directory) => {
                format!(
                    "{key} was removed since that moment, and its contents were too large for the history"
                )
            }
            (Gap::TooLarge, _) => format!(
                "a directory above {key} was removed since that moment, and its contents were too large for the history"
            ),
        })
    }
}

/// The continuation with which a list of changes begins at this time. It is the position of a change: the time and the
/// index, both inverted so that the newest sorts first, and an empty key.
pub fn continuation_until(time_ms: u64) -> Bytes {
    [(!time_ms).to_be_bytes(), (!u64::MAX).to_be_bytes()].concat().into()
}

/// Checks the length of a reason.
///
/// # Errors
/// The limit.
pub fn check_reason(reason: &str) -> Result<(), String> {
    match reason.len() {
        ..=REASON_BYTES_MAX => Ok(()),
        bytes => Err(format!("the reason has {bytes} bytes, the limit is {REASON_BYTES_MAX}; shorten it")),
    }
}

/// A reason as it is stored: one line, without characters that could disturb a terminal. It is never longer than the
/// original.
pub fn plain_reason(reason: &str) -> String {
    printable(&Vec::from_iter(reason.split_whitespace()).join(" "))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_size_in_effect_follows_the_default_and_the_quota() {
        let size = |age_ms, size_bytes, quota_bytes| {
            let history = Some(HistoryLimits { age_ms, size_bytes });
            Keyspace { history, quota_bytes, ..Keyspace::default() }
                .history_in_effect()
                .map(|it| it.size_bytes)
        };
        assert_eq!(size(1, 0, 0), Some(SIZE_BYTES_DEFAULT));
        assert_eq!(size(1, 0, 40 << 20), Some(10 << 20));
        assert_eq!(size(1, 1 << 20, 40 << 20), Some(1 << 20));
        assert_eq!(size(0, 1 << 20, 0), Some(0));
        assert_eq!(Keyspace::default().history_in_effect(), None);
    }

    #[test]
    fn a_reason_becomes_one_harmless_line() {
        assert_eq!(plain_reason(" Move\r\n\r\nthe \x1b[2Jdb\u{202e}\n"), "Move the ?[2Jdb?");
    }
}
