//! How keys relate to each other in the tree.

use std::cmp::Ordering;

/// The order of a tree: by segment, so `a.b` comes before `a-b`.
pub fn by_segment(a: &[u8], b: &[u8]) -> Ordering {
    let same = a.iter().zip(b).take_while(|(a, b)| a == b).count();
    let rank = |key: &[u8]| key.get(same).map(|byte| if *byte == b'.' { 0 } else { *byte });
    rank(a).cmp(&rank(b))
}

/// Whether the key is `dir`, or is below it.
#[inline]
pub fn covers(dir: &[u8], key: &[u8]) -> bool {
    dir.is_empty() || matches!(key.strip_prefix(dir), Some([] | [b'.', ..]))
}

/// Whether the key is below `dir`.
#[inline]
pub fn is_below(key: &[u8], dir: &[u8]) -> bool {
    key.len() > dir.len() && covers(dir, key)
}

/// The key of the parent directory; empty for the root.
pub fn parent(key: &[u8]) -> &[u8] {
    &key[..key.iter().rposition(|byte| *byte == b'.').unwrap_or(0)]
}

/// The keys of the directories above this one, from its parent upwards, without the root.
pub fn ancestors(key: &[u8]) -> impl Iterator<Item = &[u8]> {
    std::iter::successors(Some(parent(key)), |dir| Some(parent(dir))).take_while(|dir| !dir.is_empty())
}

/// A key for a message: in quotes, and cut to 100 bytes.
pub fn shown(key: &[u8]) -> String {
    match key {
        [] => "the root".to_owned(),
        _ => format!("{:?}", String::from_utf8_lossy(&key[..key.len().min(100)])),
    }
}
