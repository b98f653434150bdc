//! A map by key that finds the items of a key and of every directory above it in one pass over the key.
//!
//! The hash of a key is the hash of its directory, mixed with one more segment. Hashing each directory from
//! the start would take quadratic time for a deep key.

use dtkv_node_base::work;
use hashbrown::HashTable;
use std::hash::{BuildHasher, RandomState};
use std::sync::Arc;
use xxhash_rust::xxh3::xxh3_64_with_seed;

/// A map from keys to items.
pub(super) struct ByKey<T> {
    table: HashTable<Keyed<T>>,
    /// Hash of the root. It is random, so that clients cannot choose keys that collide.
    root: u64,
}

struct Keyed<T> {
    hash: u64,
    key: Arc<[u8]>,
    item: T,
}

/// The key and every directory above it, the root first, each with its hash.
fn path(key: &[u8], root: u64) -> impl Iterator<Item = (&[u8], u64)> {
    let mut hash = root;
    let mut next = 0;
    let segments = key.split(|byte| *byte == b'.').filter(|segment| !segment.is_empty());
    let below = segments.map(move |segment| {
        work::add(segment.len());
        let end = next + segment.len();
        next = end + 1;
        hash = xxh3_64_with_seed(segment, hash);
        (&key[..end], hash)
    });
    std::iter::once((&key[..0], root)).chain(below)
}

impl<T> Default for ByKey<T> {
    fn default() -> ByKey<T> {
        ByKey { table: HashTable::new(), root: RandomState::new().hash_one(()) }
    }
}

impl<T> ByKey<T> {
    fn hash(&self, key: &[u8]) -> u64 {
        path(key, self.root).last().map_or(self.root, |(_, hash)| hash)
    }

    /// The items of the key and of each directory above it.
    pub fn at_and_above(&self, key: &[u8]) -> impl Iterator<Item = &T> {
        let found = path(key, self.root)
            .filter_map(move |(above, hash)| self.table.find(hash, |keyed| *keyed.key == *above));
        found.map(|keyed| &keyed.item)
    }

    pub fn get_mut(&mut self, key: &[u8]) -> Option<&mut T> {
        let hash = self.hash(key);
        self.table.find_mut(hash, |keyed| *keyed.key == *key).map(|keyed| &mut keyed.item)
    }

    pub fn remove(&mut self, key: &[u8]) {
        let hash = self.hash(key);
        if let Ok(keyed) = self.table.find_entry(hash, |keyed| *keyed.key == *key) {
            keyed.remove();
        }
    }

    pub fn is_empty(&self) -> bool {
        self.table.is_empty()
    }

    pub fn values(&self) -> impl Iterator<Item = &T> {
        self.table.iter().map(|keyed| &keyed.item)
    }

    /// Keeps the items for which `holds` returns true.
    pub fn retain(&mut self, mut holds: impl FnMut(&mut T) -> bool) {
        self.table.retain(|keyed| holds(&mut keyed.item));
    }

    pub fn drain(&mut self) -> impl Iterator<Item = T> {
        self.table.drain().map(|keyed| keyed.item)
    }
}

impl<T: Default> ByKey<T> {
    /// The item of the key; created if it is missing.
    pub fn or_default(&mut self, key: &Arc<[u8]>) -> &mut T {
        let hash = self.hash(key);
        let entry = self.table.entry(hash, |keyed| keyed.key == *key, |keyed| keyed.hash);
        let new = || Keyed { hash, key: key.clone(), item: T::default() };
        &mut entry.or_insert_with(new).into_mut().item
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_key_finds_itself_and_what_is_above_it() {
        let mut all: ByKey<String> = ByKey::default();
        for key in ["", "a", "a.b", "a.b.c", "a.bc", "b", "ab"] {
            all.or_default(&Arc::from(key.as_bytes())).push_str(key);
        }
        let found = |all: &ByKey<String>, key: &str| -> Vec<String> {
            all.at_and_above(key.as_bytes()).cloned().collect()
        };
        assert_eq!(found(&all, "a.b.c.d"), ["", "a", "a.b", "a.b.c"]);
        assert_eq!(found(&all, "a.bc"), ["", "a", "a.bc"]);
        assert_eq!(found(&all, "c.a"), [""]);
        assert_eq!(found(&all, ""), [""]);
        all.remove(b"a");
        all.remove(b"none");
        assert_eq!(found(&all, "a.b"), ["", "a.b"]);
        assert!(all.get_mut(b"a").is_none() && all.get_mut(b"").is_some());
        assert_eq!(all.drain().count(), 6);
        assert!(all.is_empty());
    }
}
