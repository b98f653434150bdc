//! Decides when a parent that has lost the log entry of a switch may drop the keys of its child. No I/O.
//!
//! The parent may have the last copy of those keys. The child may have split again, so every shard that comes from it must
//! be open, and none may be an empty replacement.

use dtkv_contract::keyspace::SHARDS_MAX;
use dtkv_node_base::peer_v1::OpenShards;

/// A child and the shards that have split from it, in a keyspace with `shards` shards.
pub(super) fn with_descendants(child: u32, shards: u32) -> impl Iterator<Item = u32> {
    (child..shards.max(child + 1)).step_by(2_usize << child.ilog2())
}

/// A bitmap of the children whose keys a revived parent drops. `shards` is the count in its node's copy of the catalog.
pub(super) fn droppable(found: OpenShards, shards: u32) -> u64 {
    let has = |bits: u64, shard: u32| bits & (1 << shard) != 0;
    let is_droppable = |child: &u32| {
        if *child < shards {
            return with_descendants(*child, shards).all(|shard| has(found.open, shard));
        }
        // The catalog lacks this child, so nothing else would keep the parent from serving the same keys.
        has(found.open | found.given_up, *child)
    };
    (1..SHARDS_MAX).filter(is_droppable).map(|child| 1_u64 << child).sum()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_parent_keeps_a_half_of_which_a_part_is_lost_or_was_given_up() {
        let of = |open, given_up, shards| droppable(OpenShards { open, given_up }, shards);
        assert_eq!(of(0b1110, 0, 4), 0b1110);
        assert_eq!(of(0b0110, 0, 4), 0b0100, "shard 3 has split from shard 1");
        assert_eq!(of(0, 0b10, 2), 0);
        assert_eq!(of(0b10, 0, 1), 0b10, "the catalog has lost the split");
    }
}
