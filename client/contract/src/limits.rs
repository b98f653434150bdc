//! Limits of keys, values and requests. Clients check them before sending, nodes again before replication.

use crate::v1::Code;

/// Longest key, in bytes.
pub const KEY_BYTES_MAX: usize = 8192;
/// Longest key of a lock, in bytes. The entries in its queue have keys that are 33 bytes longer.
pub const LOCK_KEY_BYTES_MAX: usize = KEY_BYTES_MAX - 33;
/// Longest value, in bytes.
pub const VALUE_BYTES_MAX: usize = 1 << 20;
/// Maximum number of items in a batch.
pub const BATCH_ITEMS_MAX: usize = 1024;
/// Maximum size of all keys and values in a batch, in bytes.
pub const BATCH_BYTES_MAX: usize = 4 << 20;
/// Maximum size of one page of a listing, in bytes.
pub const LIST_BYTES_MAX: usize = 1 << 20;
/// Maximum number of operations in a frame.
pub const FRAME_OPS_MAX: usize = 256;
/// Size at which a client closes a frame, in bytes. A single operation may be larger.
pub const FRAME_BYTES_TARGET: usize = 64 << 10;
/// Largest gRPC message that a node accepts, in bytes: a full batch and its envelope.
pub const REQUEST_BYTES_MAX: usize = BATCH_BYTES_MAX + (1 << 20);
/// Maximum total size of the results of the gets in one frame or batch, including those in transactions, in bytes. The
/// answer to a single get always fits.
pub const ANSWER_BYTES_MAX: usize = 16 << 20;
/// Maximum size of the nodes that one request can create, in bytes. Each counts [`CREATED_NODE_BYTES`], and a parent
/// directory also its full key. The parents of a single key always fit.
pub const CREATED_BYTES_MAX: usize = 20 << 20;
/// The bytes that each created node counts towards [`CREATED_BYTES_MAX`].
pub const CREATED_NODE_BYTES: usize = 256;
/// After this many recursive removes of large directories in one frame or batch have failed, the others remove only
/// small ones: those with at most 256 nodes below them.
pub const FAILED_REMOVES_MAX: usize = 16;
/// Maximum size of the answer to `BatchGetPage`, in bytes. Most gRPC clients accept 4 MiB by default.
pub const GET_PAGE_BYTES_MAX: usize = 3 << 20;
/// Maximum number of keys in a call of `WatchState` or `WatchEvents`.
pub const WATCH_KEYS_MAX: usize = 1024;
/// Maximum size of these keys together, in bytes.
pub const WATCH_KEYS_BYTES_MAX: usize = 256 << 10;
/// Maximum number of sessions in a group, that is, of clients whose answers it keeps. Of further clients, it keeps
/// only a marker, by which it refuses their retries.
pub const SESSIONS_MAX: usize = 65_536;
/// Maximum number of answers in one session.
pub const SESSION_ANSWERS_MAX: usize = 1024;
/// Maximum size of the answers in one session, in bytes.
pub const SESSION_BYTES_MAX: usize = 256 << 10;
/// Maximum size of all sessions of a group, in bytes.
pub const SESSIONS_BYTES_MAX: usize = 64 << 20;
/// A group forgets a session after this time without a write, in ms.
pub const SESSION_IDLE_MS: u64 = 3_600_000;
/// The limit for the markers of a group, in bytes, unless it is a shard of a keyspace with a quota. It is enough for
/// 1,000 new clients or idempotency keys a second.
pub const MARKERS_BYTES_MAX: u64 = 256 << 20;
/// The deduplication cache of a keyspace may be as large as its quota, and at least this many bytes.
pub const DEDUPLICATION_BYTES_MIN: u64 = 16 << 20;
/// Longest TTL, in ms: 36,500 days.
pub const TTL_MS_MAX: u64 = 3_153_600_000_000;

/// Checks the syntax of a key other than the root's.
///
/// # Errors
/// - `INVALID_KEY`: the key is empty, has a leading, trailing or doubled dot, or contains 0x7F or a byte below 0x21.
/// - `KEY_TOO_LONG`: the key has more than [`KEY_BYTES_MAX`] bytes.
pub fn check_key(key: &[u8]) -> Result<(), Code> {
    if key.is_empty() {
        return Err(Code::InvalidKey);
    }
    if key.len() > KEY_BYTES_MAX {
        return Err(Code::KeyTooLong);
    }
    // Checks eight bytes at a time (SWAR).
    let mut found = 0;
    let mut dot_before = DOT_IN_FRONT;
    let (words, rest) = key.as_chunks::<8>();
    for word in words {
        let word = u64::from_le_bytes(*word);
        found |= invalid_bytes(word, dot_before);
        dot_before = bytes_equal(word, b'.') >> 56;
    }
    if !rest.is_empty() {
        let mut word = [b'-'; 8];
        for (place, byte) in word.iter_mut().zip(rest) {
            *place = *byte;
        }
        found |= invalid_bytes(u64::from_le_bytes(word), dot_before);
    }
    if found != 0 || key.ends_with(b".") { Err(Code::InvalidKey) } else { Ok(()) }
}

/// A leading dot is invalid, as if another dot came before it.
const DOT_IN_FRONT: u64 = 0x80;
/// The highest, or lowest, bit of every byte.
const HIGH_BITS: u64 = u64::from_le_bytes([0x80; 8]);
const LOW_BITS: u64 = u64::from_le_bytes([1; 8]);

/// Sets the high bit of each byte of `word` that equals `byte`.
#[inline]
fn bytes_equal(word: u64, byte: u8) -> u64 {
    let differing = word ^ (LOW_BITS * u64::from(byte));
    !(((differing & !HIGH_BITS) + !HIGH_BITS) | differing) & HIGH_BITS
}

/// Nonzero if any of the eight bytes is invalid: a control character, a blank, or a dot after a dot.
#[inline]
fn invalid_bytes(word: u64, dot_before: u64) -> u64 {
    let below_0x21 = word.wrapping_sub(LOW_BITS * 0x21) & !word & HIGH_BITS;
    let dots = bytes_equal(word, b'.');
    below_0x21 | bytes_equal(word, 0x7F) | (dots & (dots << 8 | dot_before))
}

/// Like [`check_key`], but also accepts the empty key, which names the root.
///
/// # Errors
/// See [`check_key`].
#[inline]
pub fn check_key_or_root(key: &[u8]) -> Result<(), Code> {
    if key.is_empty() { Ok(()) } else { check_key(key) }
}

/// Checks the key of a lock.
///
/// # Errors
/// See [`check_key`]; `KEY_TOO_LONG` applies above [`LOCK_KEY_BYTES_MAX`].
pub fn check_lock_key(key: &[u8]) -> Result<(), Code> {
    check_key(key)?;
    if key.len() > LOCK_KEY_BYTES_MAX { Err(Code::KeyTooLong) } else { Ok(()) }
}

/// Checks a TTL, or the hold of a lock, in ms.
///
/// # Errors
/// `INVALID_TTL` outside 1 to [`TTL_MS_MAX`].
#[inline]
pub fn check_ttl(ttl_ms: u64) -> Result<(), Code> {
    if (1..=TTL_MS_MAX).contains(&ttl_ms) { Ok(()) } else { Err(Code::InvalidTtl) }
}

/// Checks the hold of a lock, and how long a request waits for it, in ms.
///
/// # Errors
/// `INVALID_TTL` if [`check_ttl`] refuses the hold, or if the wait is longer than the hold.
pub fn check_lock_times(hold_ms: u64, wait_ms: u64) -> Result<(), Code> {
    check_ttl(hold_ms)?;
    if wait_ms > hold_ms { Err(Code::InvalidTtl) } else { Ok(()) }
}

/// Checks the size of a value.
///
/// # Errors
/// `INVALID_VALUE` for an empty value, `VALUE_TOO_LONG` above [`VALUE_BYTES_MAX`].
#[inline]
pub fn check_value(value: &[u8]) -> Result<(), Code> {
    match value.len() {
        0 => Err(Code::InvalidValue),
        n if n > VALUE_BYTES_MAX => Err(Code::ValueTooLong),
        _ => Ok(()),
    }
}

/// Like [`check_value`], for a write that may allow an empty value.
///
/// # Errors
/// See [`check_value`].
#[inline]
pub fn check_value_with(value: &[u8], allow_empty: bool) -> Result<(), Code> {
    if allow_empty && value.is_empty() { Ok(()) } else { check_value(value) }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    /// The same rules, in the simplest form.
    fn expected(key: &[u8]) -> Result<(), Code> {
        let is_wrong = |segment: &[u8]| segment.is_empty() || segment.iter().any(|b| *b < 0x21 || *b == 0x7F);
        match key.len() {
            1..=KEY_BYTES_MAX if key.split(|byte| *byte == b'.').any(is_wrong) => Err(Code::InvalidKey),
            1..=KEY_BYTES_MAX => Ok(()),
            0 => Err(Code::InvalidKey),
            _ => Err(Code::KeyTooLong),
        }
    }

    #[test]
    fn every_byte_is_checked_at_every_position() {
        for len in 1..=25 {
            for (place, byte) in (0..len).flat_map(|place| (0..=255).map(move |byte| (place, byte))) {
                let mut key = vec![b'k'; len];
                key[place] = byte;
                assert_eq!(check_key(&key), expected(&key), "{key:?}");
            }
        }
    }

    #[test]
    fn dots_are_single_and_inside() {
        for (len, pattern) in (1..=17_u32).flat_map(|len| (0..1_u32 << len).map(move |dots| (len, dots))) {
            let is_dot = |at: u32| pattern >> at & 1 == 1;
            let key: Vec<u8> = (0..len).map(|at| if is_dot(at) { b'.' } else { b'a' }).collect();
            assert_eq!(check_key(&key), expected(&key), "{key:?}");
        }
        assert_eq!(check_key(&[b'k'; KEY_BYTES_MAX]), Ok(()));
        assert_eq!(check_key(&[b'k'; KEY_BYTES_MAX + 1]), Err(Code::KeyTooLong));
        assert_eq!(check_key(b""), Err(Code::InvalidKey));
    }

    proptest! {
        #[test]
        fn keys_are_checked_by_segment(key in "[a-b.\\x1f-\\x22\\x7f\u{e9}]{0,40}") {
            prop_assert_eq!(check_key(key.as_bytes()), expected(key.as_bytes()));
        }
    }
}
