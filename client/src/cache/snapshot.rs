//! The contents of a cache at one moment. A persistent map shares its unchanged parts between snapshots.

use bytes::Bytes;
use rpds::RedBlackTreeMapSync;

/// The values of a [`Cache`](crate::Cache) at one moment, by their full keys. Locks are left out. Cheap to clone.
#[derive(Clone, PartialEq, Eq)]
pub struct Snapshot {
    /// The cached key.
    pub(super) root: Bytes,
    /// A directory has no value. It is kept because an empty one stands for an empty list.
    pub(super) nodes: RedBlackTreeMapSync<Bytes, Option<Bytes>>,
}

impl Snapshot {
    pub(super) fn empty(root: Bytes) -> Snapshot {
        Snapshot { root, nodes: RedBlackTreeMapSync::new_sync() }
    }

    /// Returns the value of a key; `None` if the key does not exist or is a directory.
    pub fn get(&self, key: impl AsRef<[u8]>) -> Option<&Bytes> {
        self.nodes.get(key.as_ref())?.as_ref()
    }

    /// Like [`Snapshot::get`], as text; also `None` if the value is not UTF-8.
    pub fn text(&self, key: impl AsRef<[u8]>) -> Option<&str> {
        str::from_utf8(self.get(key)?).ok()
    }

    /// Returns the keys and values, sorted by key.
    pub fn iter(&self) -> impl Iterator<Item = (&Bytes, &Bytes)> {
        self.nodes.iter().filter_map(|(key, value)| Some((key, value.as_ref()?)))
    }
}

/// Shows no values, which may be secrets.
impl std::fmt::Debug for Snapshot {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "Snapshot({:?}, {} nodes)", String::from_utf8_lossy(&self.root), self.nodes.size())
    }
}
