//! Software prefetching: looks up the nodes of several operations before they are applied.
//!
//! Without this, each operation would stall on several cache misses, one operation after the other. Looking up several
//! operations together overlaps the misses and brings the nodes into the CPU caches.

use crate::tree::Tree;
use crate::tree::layout::node::{Body, Node};
use dtkv_contract::packed::{self, Ops};
use std::sync::Arc;

/// Number of operations whose nodes are looked up together.
pub(in crate::tree) const PREFETCH_BATCH: usize = 16;
/// Bytes to read of each key and value. When a longer value is written, the CPU prefetches the rest by itself.
const PREFETCHED_BYTES_MAX: usize = 512;
const CACHE_LINE_BYTES: usize = 64;

/// Looks up the nodes of one log entry's operations, a few operations ahead.
pub struct Lookahead<'a> {
    ops: Ops<'a>,
    /// Number of operations that have been looked up but not applied.
    left: usize,
}

impl<'a> Lookahead<'a> {
    /// Starts at the first of these operations.
    pub fn new(ops: &'a [u8]) -> Lookahead<'a> {
        Lookahead { ops: packed::ops(ops), left: 0 }
    }

    /// Call this before applying each operation.
    #[inline]
    pub fn step(&mut self, tree: &Tree) {
        if self.left == 0 {
            self.prefetch(tree);
            self.left = PREFETCH_BATCH;
        }
        self.left -= 1;
    }

    fn prefetch(&mut self, tree: &Tree) {
        tree.prefetch(self.ops.by_ref().take(PREFETCH_BATCH).flatten().map(|op| op.key));
    }
}

impl Tree {
    /// Looks up the nodes of these keys together. Each loop follows one pointer for all keys, and has no branch that
    /// depends on what it loads; otherwise the CPU could not run ahead.
    #[inline]
    pub(in crate::tree) fn prefetch<'a>(&self, keys: impl Iterator<Item = &'a [u8]>) {
        let mut hashes = [None; PREFETCH_BATCH];
        hashes.iter_mut().zip(keys).for_each(|(hash, key)| *hash = Some(self.index.hash(key)));
        let nodes = hashes.map(|hash| Some(&self.slab[self.index.guess(hash?)?]));
        let mut seen = nodes.iter().flatten().fold(0, |all, node| all ^ touch_fields(node));
        for node in nodes.into_iter().flatten() {
            seen ^= touch(&node.key);
            if let Body::Value(value) = &node.body {
                seen ^= touch(value);
            }
        }
        std::hint::black_box(seen);
    }
}

/// Reads fields from all parts of a node, which spans several cache lines.
#[inline]
fn touch_fields(node: &Node) -> u8 {
    let flags = u8::from(node.live) ^ u8::from(node.ttl.is_some());
    flags ^ node.meta.update_index as u8 ^ node.key.len() as u8
}

/// Reads a byte from each cache line of a buffer. A buffer is not aligned to the lines, so its reference count and its
/// end may each lie in one more.
#[inline]
fn touch(buffer: &Arc<[u8]>) -> u8 {
    let bytes = &buffer[..buffer.len().min(PREFETCHED_BYTES_MAX)];
    let ends = Arc::strong_count(buffer) as u8 ^ bytes.last().unwrap_or(&0);
    bytes.iter().step_by(CACHE_LINE_BYTES).fold(ends, |all, byte| all ^ byte)
}
