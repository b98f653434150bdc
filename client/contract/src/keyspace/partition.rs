//! Partitions: the keys that stay together on one shard.

use crate::key::shown;
use crate::v1::Keyspace;

/// The first `depth` segments of a key; None if it has fewer.
#[inline]
pub fn of(key: &[u8], depth: u32) -> Option<&[u8]> {
    let Some(mut dots) = depth.checked_sub(1) else { return Some(b"") };
    for (at, byte) in key.iter().enumerate() {
        if *byte == b'.' {
            if dots == 0 {
                return Some(&key[..at]);
            }
            dots -= 1;
        }
    }
    (dots == 0 && !key.is_empty()).then_some(key)
}

/// Explains why a key cannot be written, locked or watched as a state.
pub fn explain_above(keyspace: &Keyspace, key: &[u8]) -> String {
    format!(
        "{} is above the partitions: {}. Shorter keys are directories that exist while something is below them; they can \
         only be listed, and watched for events. Use a longer key",
        shown(key),
        rule(keyspace)
    )
}

/// Explains why two partitions cannot be used in one call. `what` is like "a transaction".
pub fn explain_across(keyspace: &Keyspace, what: &str, one: &[u8], other: &[u8]) -> String {
    format!(
        "{what} must stay within one partition, but this one uses {} and {}: {}, and partitions may be on different \
         nodes. Make one call for each, or give the keys the same beginning",
        shown(one),
        shown(other),
        rule(keyspace)
    )
}

fn rule(Keyspace { name, partition_depth, .. }: &Keyspace) -> String {
    match partition_depth {
        1 => format!("in keyspace {name}, the first segment of a key is its partition"),
        depth => format!("in keyspace {name}, the first {depth} segments of a key are its partition"),
    }
}
