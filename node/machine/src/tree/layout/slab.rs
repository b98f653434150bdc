//! A slab allocator for the nodes, and the hash index from full keys to nodes.

use crate::tree::layout::node::Node;
use dtkv_node_base::work;
use hashbrown::HashTable;
use std::collections::BTreeSet;
use std::hash::{BuildHasher, RandomState};
use std::ops::{Index, IndexMut};
use xxhash_rust::xxh3::{xxh3_64, xxh3_64_with_seed};

/// Position of a node in the slab. It is never visible outside the tree and never affects a result.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(in crate::tree) struct Slot(pub(in crate::tree) u32);

impl Slot {
    /// The number of the slot's chunk, and its offset there.
    #[inline]
    fn parts(self) -> (usize, usize) {
        (self.0 as usize / CHUNK, self.0 as usize % CHUNK)
    }
}

/// Nodes in a chunk. The small trees of tests must free chunks too.
const CHUNK: usize = if cfg!(test) { 2 } else { 1024 };
/// A compaction begins when new holes make up this fraction of all slots, and more than a chunk.
const HOLES_DIVISOR: usize = 8;

/// Nodes in fixed-size chunks. A growing slab never moves a full chunk, so it causes no pause and no doubled peak of
/// memory. A chunk is freed with its last node.
#[derive(Default)]
pub(in crate::tree) struct Slab {
    chunks: Vec<Chunk>,
    /// The chunks with free slots. New nodes go to the first, so that the later ones can become empty.
    open: BTreeSet<usize>,
    /// The running compaction has yet to visit the slots below this one; 0 if none is running.
    unvisited: usize,
    /// The holes that the last compaction could not fill: the lowest number of holes since it ended.
    lasting_holes: usize,
}

#[derive(Default)]
struct Chunk {
    nodes: Vec<Node>,
    free: Vec<u16>,
}

impl Chunk {
    fn is_full(&self) -> bool {
        self.nodes.len() == CHUNK && self.free.is_empty()
    }

    /// Returns the offset of the node in the chunk.
    fn insert(&mut self, node: Node) -> usize {
        let Some(at) = self.free.pop().map(usize::from) else {
            self.nodes.push(node);
            return self.nodes.len() - 1;
        };
        self.nodes[at] = node;
        at
    }
}

impl Slab {
    pub(in crate::tree) fn insert(&mut self, node: Node) -> Slot {
        let number = self.open.first().copied().unwrap_or(self.chunks.len());
        if number == self.chunks.len() {
            self.chunks.push(Chunk::default());
            self.open.insert(number);
        }
        let chunk = &mut self.chunks[number];
        // The first chunk grows as needed, because a dtkv node may host thousands of small groups.
        if number > 0 && chunk.nodes.is_empty() {
            chunk.nodes.reserve_exact(CHUNK);
        }
        let at = chunk.insert(node);
        if chunk.is_full() {
            self.open.remove(&number);
        }
        // 2^32 nodes would take more than 500 GB in one group, so the number fits.
        Slot((number * CHUNK + at) as u32)
    }

    /// Frees the slot. Code that still refers to it must use [`Slab::get`].
    pub(in crate::tree) fn release(&mut self, slot: Slot) {
        let (number, at) = slot.parts();
        let chunk = &mut self.chunks[number];
        if chunk.is_full() {
            self.open.insert(number);
        }
        chunk.free.push(at as u16);
        if chunk.free.len() == chunk.nodes.len() {
            *chunk = Chunk::default();
        }
    }

    /// The slots that take memory.
    fn slots(&self) -> usize {
        self.chunks.iter().map(|chunk| chunk.nodes.len()).sum()
    }

    /// The free slots that take memory.
    pub(in crate::tree) fn holes(&self) -> usize {
        self.chunks.iter().map(|chunk| chunk.free.len()).sum()
    }

    /// The next slot that a compaction should move, going backwards from the end. Returns `None` if no compaction is
    /// needed, or if it has reached the first chunk with a free slot.
    pub(in crate::tree) fn next_to_move(&mut self) -> Option<Slot> {
        if self.unvisited == 0 {
            let holes = self.holes();
            let slots = self.slots();
            self.lasting_holes = self.lasting_holes.min(holes);
            if holes - self.lasting_holes <= CHUNK.max(slots / HOLES_DIVISOR) {
                return None;
            }
            self.unvisited = CHUNK * (self.chunks.iter().rposition(|chunk| !chunk.nodes.is_empty())? + 1);
        }
        self.unvisited -= 1;
        if self.open.first().is_some_and(|first| *first < self.unvisited / CHUNK) {
            return Some(Slot(self.unvisited as u32));
        }
        (self.unvisited, self.lasting_holes) = (0, self.holes());
        None
    }

    /// Moves a node to the first chunk with a free slot, and returns its new slot.
    pub(in crate::tree) fn move_forward(&mut self, from: Slot) -> Slot {
        let node = self[from].take();
        let to = self.insert(node);
        self.release(from);
        to
    }

    /// A stratified sample of up to `count` nodes, one from each of `count` equal ranges of slots. It is deterministic.
    pub(in crate::tree) fn sample(&self, count: usize) -> impl Iterator<Item = &Node> {
        let range_len = self.slots().div_ceil(count).max(1);
        let mut nodes = self.chunks.iter().flat_map(|chunk| &chunk.nodes);
        let mut passed = 0;
        let picked = (0..count).map_while(move |range| {
            // A fixed offset would follow the pattern of the writes, and could find only one of several writers.
            let offset = xxh3_64(&(range as u64).to_le_bytes()) as usize % range_len;
            let at = range * range_len + offset;
            let skipped = at - std::mem::replace(&mut passed, at + 1);
            nodes.nth(skipped)
        });
        picked.filter(|node| node.live)
    }

    /// Reads a slot that may have been released. Such a slot has no node, a removed node, or a different node.
    #[inline]
    pub(in crate::tree) fn get(&self, slot: Slot) -> Option<&Node> {
        let (number, at) = slot.parts();
        self.chunks[number].nodes.get(at)
    }
}

impl Index<Slot> for Slab {
    type Output = Node;

    #[inline]
    fn index(&self, slot: Slot) -> &Node {
        let (number, at) = slot.parts();
        &self.chunks[number].nodes[at]
    }
}

impl IndexMut<Slot> for Slab {
    #[inline]
    fn index_mut(&mut self, slot: Slot) -> &mut Node {
        let (number, at) = slot.parts();
        &mut self.chunks[number].nodes[at]
    }
}

/// Hash of a key. The table stores these 32 bits beside each slot, so it grows without reading nodes.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(in crate::tree) struct KeyHash(u32);

impl KeyHash {
    fn shard(self) -> usize {
        (self.0 >> (32 - SHARD_BITS)) as usize
    }

    /// Spreads the hash over 64 bits: the table takes a bucket from the low bits, a tag from the high ones.
    fn spread(self) -> u64 {
        u64::from(self.0).wrapping_mul(0x9E37_79B9_7F4A_7C15)
    }
}

const SHARD_BITS: u32 = 6;
/// A table shrinks when it has this much memory for each key, which is about ten times what it needs.
const SPARSE_BYTES_PER_KEY: usize = 128;

/// Maps full keys to slots; never iterated. The seed is random, so that clients cannot choose keys that
/// collide. The index is split into shards because a growing table moves all its entries at once: a
/// single table of 8 million keys would stop the group for a tenth of a second.
pub(in crate::tree) struct KeyIndex {
    shards: Vec<HashTable<(KeyHash, Slot)>>,
    seed: u64,
}

impl KeyIndex {
    pub(in crate::tree) fn new() -> KeyIndex {
        let shards = (0..1 << SHARD_BITS).map(|_| HashTable::new()).collect();
        KeyIndex { shards, seed: RandomState::new().hash_one(0u8) }
    }

    #[inline]
    pub(in crate::tree) fn hash(&self, key: &[u8]) -> KeyHash {
        work::add(key.len());
        KeyHash(xxh3_64_with_seed(key, self.seed) as u32)
    }

    #[inline]
    pub(in crate::tree) fn find(&self, slab: &Slab, hash: KeyHash, key: &[u8]) -> Option<Slot> {
        let same = |(h, slot): &(KeyHash, Slot)| *h == hash && is_same_key(&slab[*slot].key, key);
        self.shards[hash.shard()].find(hash.spread(), same).map(|(_, slot)| *slot)
    }

    /// The slot that probably has the key with this hash. It reads no node.
    #[inline]
    pub(in crate::tree) fn guess(&self, hash: KeyHash) -> Option<Slot> {
        self.shards[hash.shard()].find(hash.spread(), |(h, _)| *h == hash).map(|(_, slot)| *slot)
    }

    /// Adds a key that is not in the index yet.
    pub(in crate::tree) fn insert(&mut self, hash: KeyHash, slot: Slot) {
        self.shards[hash.shard()].insert_unique(hash.spread(), (hash, slot), |(h, _)| h.spread());
    }

    pub(in crate::tree) fn remove(&mut self, key: &[u8], slot: Slot) {
        let hash = self.hash(key);
        let table = &mut self.shards[hash.shard()];
        if let Ok(entry) = table.find_entry(hash.spread(), |(_, s)| *s == slot) {
            entry.remove();
        }
        if table.allocation_size() > SPARSE_BYTES_PER_KEY * (table.len() + 1) {
            table.shrink_to(2 * table.len(), |(h, _)| h.spread());
        }
    }
}

/// Compares two keys. Short ones are compared in place, eight bytes at a time, because a call of `memcmp` would cost a
/// tenth of a get.
#[inline]
fn is_same_key(one: &[u8], other: &[u8]) -> bool {
    const SHORT_BYTES_MAX: usize = 64;
    if one.len() != other.len() {
        return false;
    }
    if !(8..=SHORT_BYTES_MAX).contains(&one.len()) {
        return one == other;
    }
    let (words, _) = one.as_chunks::<8>();
    let (other_words, _) = other.as_chunks::<8>();
    // The last eight bytes cover those after the last whole word.
    one.last_chunk::<8>() == other.last_chunk::<8>()
        && words.iter().zip(other_words).all(|(word, other_word)| word == other_word)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tree::{ApplyContext, Tree};
    use dtkv_contract::packed::{Kind, Op};

    #[test]
    fn keys_differ_by_any_byte_and_by_their_length() {
        for length in 0..80 {
            let key = vec![b'k'; length];
            assert!(is_same_key(&key, &key.clone()));
            assert!(!is_same_key(&key, &vec![b'k'; length + 1]));
            for at in 0..length {
                let mut other = key.clone();
                other[at] = b'x';
                assert!(!is_same_key(&key, &other), "byte {at} of {length}");
            }
        }
    }

    #[test]
    fn an_emptied_tree_gives_its_memory_back() {
        let mut tree = Tree::new();
        let mut sizes = Vec::new();
        for (index, kind, value) in [(1, Kind::Put, &b"v"[..]), (2, Kind::Remove, b"")] {
            let mut ops = Vec::new();
            (0..10_000).for_each(|key| Op::new(kind, key.to_string().as_bytes(), value).pack(&mut ops));
            let at = ApplyContext { index, time_ms: 1, clock_ms: 1, format: 0 };
            tree.apply(at, &ops, &mut Vec::new()).unwrap();
            tree.take_dirty();
            let slots: usize = tree.slab.chunks.iter().map(|chunk| chunk.nodes.capacity()).sum();
            let index_bytes: usize = tree.index.shards.iter().map(HashTable::allocation_size).sum();
            sizes.push((slots, index_bytes));
        }
        let full = sizes[0];
        let emptied = sizes[1];
        assert!(emptied.0 < full.0 / 100 && emptied.1 < full.1 / 10, "{sizes:?}");
    }
}
