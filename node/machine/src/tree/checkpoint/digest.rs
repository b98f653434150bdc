//! A digest of all nodes, for comparing replicas.

use crate::tree::layout::walk::Walk;
use crate::tree::{ROOT, Tree};
use std::fmt;
use xxhash_rust::xxh3::Xxh3;

/// XXH3-128 of all keys and records in key order. Replicas that run the same release have the same digest
/// at the same applied index.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Digest(pub [u8; 16]);

impl fmt::Display for Digest {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:032x}", u128::from_be_bytes(self.0))
    }
}

/// Hashes the records of all nodes: first the root, then each directory before its children, which are sorted by
/// segment.
#[derive(Default)]
pub struct TreeHasher(Xxh3);

impl TreeHasher {
    pub fn add(&mut self, key: &[u8], record: &[u8]) {
        for bytes in [key, record] {
            self.0.update(&(bytes.len() as u32).to_le_bytes());
            self.0.update(bytes);
        }
    }

    pub fn finish(&self) -> Digest {
        Digest(self.0.digest128().to_be_bytes())
    }
}

impl Tree {
    /// Digest of all nodes, equal on all replicas at the same index. Reads the whole tree.
    pub fn digest(&self) -> Digest {
        let mut hasher = TreeHasher::default();
        self.records().for_each(|(key, record)| hasher.add(key, &record));
        hasher.finish()
    }

    /// Every node with its record, in the order of the digest.
    pub fn records(&self) -> impl Iterator<Item = (&[u8], Vec<u8>)> {
        std::iter::once(&self.slab[ROOT]).chain(Walk::new(self, ROOT, true)).map(|node| {
            let mut record = Vec::new();
            node.record().encode(&mut record);
            (&node.key[..], record)
        })
    }
}
