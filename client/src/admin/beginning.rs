//! The index at which a numbered group begins. Its id may have been used before, unless the cluster is new.

use super::known::Census;
use crate::placement::{GroupPlacement, first_index};

/// How a group begins, or has begun. The default is for a new cluster.
#[derive(Clone, Copy, Default)]
pub(super) struct Beginning {
    pub first_index: u64,
    pub has_begun: bool,
    /// The member that must agree before the others get a replica: one that has the group, or else the one at which two
    /// callers with different first indexes meet.
    pub decider: Option<u64>,
}

impl Census {
    pub fn beginning(&self, group: &GroupPlacement) -> Beginning {
        let replicas = self.group(group.group_id).into_iter().flat_map(|found| &found.replicas);
        let of_members = replicas.filter(|replica| group.members.contains(&replica.node_id));
        if let Some(replica) = of_members.max_by_key(|replica| replica.first_index) {
            return Beginning {
                first_index: replica.first_index,
                has_begun: true,
                decider: Some(replica.node_id),
            };
        }
        let first_index = first_index::choose(self.nodes.iter().map(|node| node.next_first_index));
        let decider = group.members.first().copied().filter(|_| first_index > 0);
        Beginning { first_index, has_begun: false, decider }
    }
}
