//! Newtypes for ids, so that they are never mixed up.

use dtkv_contract::keyspace::numbers_of;
use std::fmt;
use std::str::FromStr;

/// A store node: one process and one identity. The id is positive and never reused after the node has been
/// removed.
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, serde::Serialize, serde::Deserialize,
)]
#[serde(transparent)]
pub struct NodeId(pub u64);

/// A group: one Raft log and one tree. Every request names its group.
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, serde::Serialize, serde::Deserialize,
)]
#[serde(transparent)]
pub struct GroupId(pub u32);

/// A flow in a fair queue: a keyspace, the catalog or a numbered group.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct FlowId(Option<u32>);

impl FlowId {
    /// The flow of the node's own writes.
    pub const NODE: FlowId = FlowId(None);

    /// The flow of a group. All shards of a keyspace share one.
    pub fn of(group_id: u32) -> FlowId {
        FlowId(Some(numbers_of(group_id).map_or(group_id, |(_, shard)| group_id - shard)))
    }
}

impl fmt::Display for NodeId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "n{}", self.0)
    }
}

impl fmt::Display for GroupId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "g{}", self.0)
    }
}

impl From<u64> for NodeId {
    #[inline]
    fn from(id: u64) -> NodeId {
        NodeId(id)
    }
}

impl From<u32> for GroupId {
    #[inline]
    fn from(id: u32) -> GroupId {
        GroupId(id)
    }
}

impl FromStr for NodeId {
    type Err = std::num::ParseIntError;
    fn from_str(text: &str) -> Result<NodeId, Self::Err> {
        text.strip_prefix('n').unwrap_or(text).parse().map(NodeId)
    }
}
