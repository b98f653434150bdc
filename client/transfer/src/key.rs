//! Helpers for dotted keys as paths in a tree, and for escaping names as segments.

use dtkv_text::names::{OWN_VALUE, escape, unescape};
use std::cmp::Ordering;

/// The digits of `%25`, the escape for `%`.
const PERCENT_DIGITS: &[u8] = b"25";

pub fn segments(key: &[u8]) -> impl Iterator<Item = &[u8]> {
    key.split(|byte| *byte == b'.')
}

/// The order of a recursive listing: a directory is directly followed by everything below it.
pub fn order(one: &[u8], other: &[u8]) -> Ordering {
    let rank = |byte: u8| if byte == b'.' { 0 } else { byte };
    match one.iter().zip(other).find(|(a, b)| a != b) {
        Some((a, b)) => rank(*a).cmp(&rank(*b)),
        None => one.len().cmp(&other.len()),
    }
}

/// The rest of a key below a directory, or `None` if the key is not below it.
pub fn relative<'a>(key: &'a [u8], dir: &[u8]) -> Option<&'a [u8]> {
    if dir.is_empty() { (!key.is_empty()).then_some(key) } else { key.strip_prefix(dir)?.strip_prefix(b".") }
}

pub fn is_below(key: &[u8], dir: &[u8]) -> bool {
    relative(key, dir).is_some()
}

pub fn join(dir: &[u8], rest: &[u8]) -> Vec<u8> {
    let dot: &[u8] = if dir.is_empty() || rest.is_empty() { b"" } else { b"." };
    [dir, dot, rest].concat()
}

/// The key and the directories above it, from the top down, without the root.
pub fn lineage(key: &[u8]) -> impl DoubleEndedIterator<Item = &[u8]> {
    (1..=key.len()).filter(|end| key.get(*end).is_none_or(|byte| *byte == b'.')).map(|end| &key[..end])
}

/// The key that holds the value of a directory.
pub fn own_value(dir: &[u8]) -> Vec<u8> {
    join(dir, OWN_VALUE.as_bytes())
}

/// Reverses [`own_value`], except for the root. Other keys are returned unchanged.
pub fn without_own_value(key: &[u8]) -> &[u8] {
    key.strip_suffix(OWN_VALUE.as_bytes()).and_then(|rest| rest.strip_suffix(b".")).unwrap_or(key)
}

fn is_forbidden(byte: u8) -> bool {
    matches!(byte, 0..=b' ' | 0x7f | b'.')
}

/// Escapes only what a segment cannot contain. Unlike with [`escape`], a valid segment stays as it is.
pub fn to_segment(name: &[u8]) -> Vec<u8> {
    if name.is_empty() {
        return escape(name).into_bytes();
    }
    let mut segment = Vec::with_capacity(name.len());
    for &byte in name {
        if is_forbidden(byte) { segment.extend(escape([byte]).bytes()) } else { segment.push(byte) }
    }
    segment
}

/// Like [`to_segment`], but also escapes a `%` that [`to_name`] would otherwise decode, as in `%20`.
pub fn from_name(name: &[u8], has_dots: bool) -> Vec<u8> {
    let mut protected = Vec::with_capacity(name.len());
    for (at, byte) in name.iter().enumerate() {
        protected.push(*byte);
        if is_like_an_escape(name, at, has_dots) {
            protected.extend(PERCENT_DIGITS);
        }
    }
    to_segment(&protected)
}

/// Reverses [`from_name`]. Dots stay escaped where they would be read as levels.
pub fn to_name(segment: &[u8], has_dots: bool) -> Vec<u8> {
    let mut name = Vec::with_capacity(segment.len());
    let mut at = 0;
    if segment == b"%" {
        return name;
    }
    while at < segment.len() {
        if is_like_an_escape(segment, at, has_dots) {
            name.extend(unescape(&segment[at..at + 3]));
            at += 3;
        } else {
            name.push(segment[at]);
            at += 1;
        }
    }
    name
}

/// Whether the text at this position looks like the escape of a forbidden byte, or is the `%` that stands for the empty
/// name. The `%` may itself be escaped any number of times, as in `%2520`, so that each name maps to exactly one
/// segment.
fn is_like_an_escape(text: &[u8], at: usize, has_dots: bool) -> bool {
    let Some(mut rest) = text[at..].strip_prefix(b"%") else { return false };
    while let Some(after) = rest.strip_prefix(PERCENT_DIGITS) {
        rest = after;
    }
    match *rest {
        [] => at == 0,
        [high, low, ..] => {
            matches!(unescape([b'%', high, low])[..], [byte] if is_forbidden(byte) && (has_dots || byte != b'.'))
        }
        _ => false,
    }
}

/// A key for a message.
pub fn show(key: &[u8]) -> String {
    const BYTES_MAX: usize = 200;
    let end = if key.len() > BYTES_MAX { "…" } else { "" };
    format!("{}{end}", String::from_utf8_lossy(&key[..key.len().min(BYTES_MAX)]))
}

/// Tracks which nodes of a listing can expire: temporary nodes, locks, and everything below them.
#[derive(Default)]
pub struct Expiring(Option<Vec<u8>>);

impl Expiring {
    /// Whether the key is below the last node that [`Expiring::begins_at`] has accepted.
    pub fn covers(&self, key: &[u8]) -> bool {
        self.0.as_ref().is_some_and(|top| is_below(key, top))
    }

    /// Whether this node is temporary or a lock. If so, it is remembered for [`Expiring::covers`].
    pub fn begins_at(&mut self, node: &dtkv_contract::Node) -> bool {
        let expires = node.temp || node.lock;
        if expires {
            self.0 = Some(node.key.to_vec());
        }
        expires
    }
}
