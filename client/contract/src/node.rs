//! A node of the tree, as the client library, import and export use it.

use crate::packed::PackedNode;
use crate::v1;
use bytes::Bytes;

/// A node of the tree: a value, a directory or a lock.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Node {
    /// Full dotted key; empty for the root directory.
    pub key: Bytes,
    /// The value; `None` for directories and in keys-only listings. It keeps the whole response in memory, which can
    /// contain many nodes: copy a value that you store for a long time.
    pub value: Option<Bytes>,
    /// Raft index of the operation that created the node; 0 for the root.
    pub create_index: u64,
    /// Leader's wall clock at that operation, in ms since the Unix epoch.
    pub create_time_ms: u64,
    /// Raft index of the last change of the value or, for a directory, of anything below it.
    pub update_index: u64,
    /// Leader's wall clock at that change, in ms since the Unix epoch.
    pub update_time_ms: u64,
    /// Whether the node is a directory.
    pub dir: bool,
    /// Whether the node is temporary: it has an owner and a TTL.
    pub temp: bool,
    /// Whether the node is a lock.
    pub lock: bool,
    /// Number of direct children; 0 for values.
    pub child_count: u32,
    /// Temporary nodes: remaining TTL, in ms.
    pub ttl_remaining_ms: Option<u64>,
    /// Temporary nodes: client id of the owner.
    pub owner: Option<[u8; 16]>,
}

impl Node {
    /// Converts a packed node. The value remains a slice of `reply`.
    #[doc(hidden)]
    #[inline]
    pub fn from_packed(key: Bytes, packed: &PackedNode<'_>, reply: &Bytes) -> Node {
        Node {
            key,
            value: (!packed.dir).then(|| reply.slice_ref(packed.value)),
            create_index: packed.create_index,
            create_time_ms: packed.create_time_ms,
            update_index: packed.update_index,
            update_time_ms: packed.update_time_ms,
            dir: packed.dir,
            temp: packed.temp,
            lock: packed.lock,
            child_count: packed.child_count,
            ttl_remaining_ms: packed.lease.map(|(ttl, _)| ttl),
            owner: packed.lease.map(|(_, owner)| owner),
        }
    }
}

impl From<v1::Node> for Node {
    fn from(node: v1::Node) -> Node {
        Node {
            key: node.key,
            value: node.value,
            create_index: node.create_index,
            create_time_ms: node.create_time_ms,
            update_index: node.update_index,
            update_time_ms: node.update_time_ms,
            dir: node.dir,
            temp: node.temp,
            lock: node.lock,
            child_count: node.child_count,
            ttl_remaining_ms: node.ttl_remaining_ms,
            owner: node.owner.and_then(|owner| owner.as_ref().try_into().ok()),
        }
    }
}
