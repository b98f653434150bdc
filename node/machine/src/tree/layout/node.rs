//! A node of the tree, and the views of it for readers.

use crate::tree::checkpoint::dirty::Mark;
use crate::tree::layout::segment::Children;
use crate::tree::layout::slab::Slot;
use crate::tree::ttl::Ttl;
use crate::tree::{Meta, NodeRecord};
use bytes::Bytes;
use dtkv_contract::packed::PackedNode;
use dtkv_contract::v1;
use dtkv_node_base::tally::Checksum;
use std::sync::Arc;

pub(in crate::tree) enum Body {
    Value(Arc<[u8]>),
    Dir(Box<Children>),
}

impl Body {
    pub(in crate::tree) fn value(value: &[u8]) -> Body {
        Body::Value(Arc::from(value))
    }

    pub(in crate::tree) fn dir() -> Body {
        Body::Dir(Box::default())
    }

    pub(in crate::tree) fn value_len(&self) -> usize {
        match self {
            Body::Value(value) => value.len(),
            Body::Dir(_) => 0,
        }
    }
}

/// A node that is about to be created.
pub(in crate::tree) struct NewNode<'a> {
    /// None for a directory.
    pub(in crate::tree) value: Option<&'a [u8]>,
    pub(in crate::tree) lock: bool,
    pub(in crate::tree) ttl: Option<Box<Ttl>>,
}

impl<'a> NewNode<'a> {
    #[inline]
    pub(in crate::tree) fn permanent(value: Option<&'a [u8]>) -> NewNode<'a> {
        NewNode { value, lock: false, ttl: None }
    }

    pub(in crate::tree) fn temporary(value: Option<&'a [u8]>, ttl: Ttl) -> NewNode<'a> {
        NewNode { value, lock: false, ttl: Some(Box::new(ttl)) }
    }

    /// A lock directory, or an entry of a lock, which has a TTL.
    pub(in crate::tree) fn lock(value: Option<&'a [u8]>, ttl: Option<Ttl>) -> NewNode<'a> {
        NewNode { value, lock: true, ttl: ttl.map(Box::new) }
    }

    #[inline]
    pub(in crate::tree) fn body(&self) -> Body {
        self.value.map_or_else(Body::dir, Body::value)
    }
}

pub(in crate::tree) struct Node {
    pub(in crate::tree) key: Arc<[u8]>,
    pub(in crate::tree) parent: Slot,
    /// Whether the node is waiting to be drained, and in which set.
    pub(in crate::tree) mark: Mark,
    /// A record of this key was drained or loaded, so its removal must be drained too.
    pub(in crate::tree) stored: bool,
    /// The checksum of the record that was last drained or loaded. The tree's tally contains it.
    pub(in crate::tree) checksum: Option<Checksum>,
    /// False for a removed node, which is kept only until its removal is drained.
    pub(in crate::tree) live: bool,
    /// True for a lock directory and for an entry in one.
    pub(in crate::tree) lock: bool,
    pub(in crate::tree) meta: Meta,
    pub(in crate::tree) body: Body,
    pub(in crate::tree) ttl: Option<Box<Ttl>>,
}

/// Memory of a node besides its key and value: the struct, the headers of its two allocations, and its
/// entries in the key index and in its parent's child map.
pub(in crate::tree) const NODE_BYTES: u64 = (size_of::<Node>() + 2 * 16 + 16 + 40) as u64;

/// Memory of a TTL: the struct, and its entries in the TTL indexes.
pub(in crate::tree) const TTL_BYTES: u64 = (size_of::<Ttl>() + 16 + 2 * 32 + 24) as u64;

/// About what the record of a node with a TTL takes on the disk besides its key and value.
const TTL_RECORD_BYTES: u64 = 128;

impl Node {
    #[inline]
    pub(in crate::tree) fn is_dir(&self) -> bool {
        matches!(self.body, Body::Dir(_))
    }

    pub(in crate::tree) fn children(&self) -> Option<&Children> {
        match &self.body {
            Body::Dir(children) => Some(children),
            Body::Value(_) => None,
        }
    }

    pub(in crate::tree) fn child_count(&self) -> usize {
        self.children().map_or(0, Children::len)
    }

    /// True when the node has an owner other than the caller.
    pub(in crate::tree) fn is_foreign(&self, caller: Option<[u8; 16]>) -> bool {
        self.ttl.as_ref().is_some_and(|ttl| Some(ttl.owner) != caller)
    }

    /// Moves the node out, and leaves in its place a removed node that needs no draining.
    pub(in crate::tree) fn take(&mut self) -> Node {
        let key = Arc::default();
        let body = Body::Value(Arc::default());
        let removed = Node {
            key,
            body,
            mark: Mark::CLEAN,
            checksum: None,
            live: false,
            lock: false,
            ttl: None,
            ..*self
        };
        std::mem::replace(self, removed)
    }

    /// Approximate heap usage, in bytes.
    pub(in crate::tree) fn heap_bytes(&self) -> u64 {
        let ttl = self.ttl.as_ref().map_or(0, |ttl| TTL_BYTES + ttl.label_len() as u64);
        NODE_BYTES + ttl + (self.key.len() + self.body.value_len()) as u64
    }

    /// About how much a checkpoint writes after a renewal, which rewrites the value too. 0 without a TTL.
    #[inline]
    pub(in crate::tree) fn renewal_bytes(&self) -> u64 {
        self.ttl.as_ref().map_or(0, |_| TTL_RECORD_BYTES + (self.key.len() + self.body.value_len()) as u64)
    }

    /// Replaces the value, in place if the length is the same and no other reference to the old value exists.
    #[inline]
    pub(in crate::tree) fn set_value(&mut self, value: &[u8]) {
        if let Body::Value(current) = &mut self.body {
            match Arc::get_mut(current) {
                Some(bytes) if bytes.len() == value.len() => bytes.copy_from_slice(value),
                _ => *current = Arc::from(value),
            }
        }
    }

    pub(in crate::tree) fn record(&self) -> NodeRecord {
        let value = match &self.body {
            Body::Value(value) => Some(Arc::clone(value)),
            Body::Dir(_) => None,
        };
        NodeRecord { meta: self.meta, lock: self.lock, ttl: self.ttl.clone(), value }
    }
}

/// A read-only view of a node, borrowed from the tree.
#[derive(Clone, Copy)]
pub struct NodeView<'a>(pub(in crate::tree) &'a Node);

impl<'a> NodeView<'a> {
    /// The full key; empty for the root.
    #[inline]
    pub fn key(&self) -> &'a Arc<[u8]> {
        &self.0.key
    }

    /// Indexes and times of creation and last change.
    #[inline]
    pub fn meta(&self) -> Meta {
        self.0.meta
    }

    /// The value, or `None` for a directory.
    #[inline]
    pub fn value(&self) -> Option<&'a Arc<[u8]>> {
        match &self.0.body {
            Body::Value(value) => Some(value),
            Body::Dir(_) => None,
        }
    }

    #[inline]
    pub fn is_dir(&self) -> bool {
        self.0.is_dir()
    }

    /// True for a lock directory and for an entry in one.
    #[inline]
    pub fn is_lock(&self) -> bool {
        self.0.lock
    }

    /// Owner and TTL; only for temporary nodes and lock entries.
    #[inline]
    pub fn ttl(&self) -> Option<&'a Ttl> {
        self.0.ttl.as_deref()
    }

    /// Number of direct children; 0 for values.
    #[inline]
    pub fn child_count(&self) -> u32 {
        u32::try_from(self.0.child_count()).unwrap_or(u32::MAX)
    }

    /// Appends the packed result of a get. The remaining TTL is relative to `clock_ms`.
    #[inline]
    pub fn pack(&self, clock_ms: u64, out: &mut Vec<u8>) {
        self.to_packed(clock_ms).pack(out);
    }

    /// Length of the packed result of a get.
    pub(in crate::tree) fn packed_len(&self) -> usize {
        self.to_packed(0).packed_len()
    }

    #[inline]
    fn to_packed(self, clock_ms: u64) -> PackedNode<'a> {
        let meta = self.meta();
        PackedNode {
            dir: self.is_dir(),
            temp: self.ttl().is_some(),
            lock: self.is_lock(),
            create_index: meta.create_index,
            create_time_ms: meta.create_time_ms,
            update_index: meta.update_index,
            update_time_ms: meta.update_time_ms,
            child_count: self.child_count(),
            value: self.value().map_or(&[], |value| value),
            lease: self.ttl().map(|ttl| (ttl.remaining_ms(clock_ms), ttl.owner)),
        }
    }

    /// Returns a copy that stays valid after the tree is unlocked. It shares key and value with the tree.
    pub fn to_listed(&self, keys_only: bool) -> ListedNode {
        ListedNode {
            key: Arc::clone(&self.0.key),
            meta: self.0.meta,
            dir: self.is_dir(),
            lock: self.is_lock(),
            ttl: self.ttl().cloned(),
            child_count: self.child_count(),
            value: if keys_only { None } else { self.value().cloned() },
        }
    }
}

/// A node in a page of a listing.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ListedNode {
    /// The full key.
    pub key: Arc<[u8]>,
    /// Indexes and times of creation and last change.
    pub meta: Meta,
    pub dir: bool,
    /// True for a lock directory and for an entry in one.
    pub lock: bool,
    /// Owner and TTL; only for temporary nodes and lock entries.
    pub ttl: Option<Ttl>,
    /// Number of direct children; 0 for values.
    pub child_count: u32,
    /// The value. Directories and keys-only listings have none.
    pub value: Option<Arc<[u8]>>,
}

impl ListedNode {
    /// Converts the node to a message. The remaining TTL is relative to `clock_ms`.
    pub fn into_message(self, clock_ms: u64) -> v1::Node {
        let node = self;
        v1::Node {
            key: Bytes::from_owner(node.key),
            value: node.value.map(Bytes::from_owner),
            create_index: node.meta.create_index,
            create_time_ms: node.meta.create_time_ms,
            update_index: node.meta.update_index,
            update_time_ms: node.meta.update_time_ms,
            dir: node.dir,
            temp: node.ttl.is_some(),
            lock: node.lock,
            child_count: node.child_count,
            ttl_remaining_ms: node.ttl.as_ref().map(|ttl| ttl.remaining_ms(clock_ms)),
            owner_label: node.ttl.as_ref().and_then(Ttl::owner_label),
            owner: node.ttl.map(|ttl| Bytes::copy_from_slice(&ttl.owner)),
        }
    }
}
