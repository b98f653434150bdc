//! Chooses the first log index of a numbered group. Unless the cluster is new, an earlier group may have had the same
//! id.

use super::known::ClusterSurvey;
use crate::placement::{GroupPlacement, first_index};

/// Once a node writes this data format, all nodes of its cluster know first indexes.
const FORMAT_OF_FIRST_INDEXES: u32 = 9;

/// The first index of a new or partly created group. The default is for a new cluster.
#[derive(Clone, Copy, Default)]
pub(super) struct FirstIndexPlan {
    pub first_index: u64,
    pub has_begun: bool,
    /// The member that must agree before the others get a replica. It is one that has the group already, or else the
    /// first member, so that concurrent callers with different first indexes conflict there.
    pub arbiter: Option<u64>,
}

impl ClusterSurvey {
    pub fn first_index_plan(&self, group: &GroupPlacement) -> FirstIndexPlan {
        let replicas = self.group(group.group_id).into_iter().flat_map(|found| &found.replicas);
        let of_members = replicas.filter(|replica| group.members.contains(&replica.node_id));
        if let Some(replica) = of_members.max_by_key(|replica| replica.first_index) {
            return FirstIndexPlan {
                first_index: replica.first_index,
                has_begun: true,
                arbiter: Some(replica.node_id),
            };
        }
        // A member of an earlier release would get a replica of another generation, which never catches up.
        let answers = |id: &u64| self.nodes.iter().any(|node| node.node_id == *id);
        let are_upgraded = self.nodes.iter().any(|node| node.disk_format_version >= FORMAT_OF_FIRST_INDEXES);
        if !are_upgraded && !group.members.iter().all(answers) {
            return FirstIndexPlan::default();
        }
        let first_index = first_index::choose(self.nodes.iter().map(|node| node.next_first_index));
        let arbiter = if first_index > 0 { group.members.first().copied() } else { None };
        FirstIndexPlan { first_index, has_begun: false, arbiter }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::admin::GroupsReport;
    use crate::admin::health::Reports;
    use crate::v1::IdentityResponse;
    use dtkv_health::KnownGroups;

    #[test]
    fn a_silent_member_may_be_of_an_earlier_release() {
        let first_index = |disk_format_version, members: &[u64]| {
            let node = IdentityResponse {
                node_id: 1,
                next_first_index: 7,
                disk_format_version,
                ..Default::default()
            };
            let report = GroupsReport::default();
            let known = KnownGroups::new(&Reports::new(&[], &report));
            let nodes = vec![node];
            let keyspaces = Vec::new();
            let survey = ClusterSurvey { nodes, silent: vec![2], empty: vec![], report, known, keyspaces };
            let group = GroupPlacement { group_id: 9, members: members.to_vec(), preferred_leader: 1 };
            survey.first_index_plan(&group).first_index
        };
        assert_eq!([first_index(8, &[1, 2]), first_index(8, &[1]), first_index(9, &[1, 2])], [0, 7, 7]);
    }
}
