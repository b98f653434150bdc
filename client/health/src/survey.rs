//! The nodes and groups of a cluster, merged from the answers of all nodes.

use crate::generations::current_replicas;
use dtkv_contract::keyspace::CATALOG_GROUP;
use dtkv_contract::v1::{GroupStatus, IdentityResponse, Integrity, NodeAddress, Role, Shard};
use dtkv_text::error::Error;
use std::collections::{BTreeMap, BTreeSet};

/// A node of the cluster.
#[derive(Clone, Debug)]
pub struct NodeInfo {
    /// Id and advertised addresses.
    pub address: NodeAddress,
    /// Whether the node was removed permanently.
    pub tombstone: bool,
    /// Its identity and state, or the error if it did not answer.
    pub identity: Result<IdentityResponse, Error>,
}

/// A group of the cluster, merged from the answers of its replicas. If these are of several generations, the leader, the
/// term and the members are those of one; see [`GroupInfo::generations`].
#[derive(Clone, Debug)]
pub struct GroupInfo {
    /// Id of the group.
    pub group_id: u32,
    /// The node that leads, by the highest term.
    pub leader: Option<u64>,
    /// Highest term of a replica.
    pub term: u64,
    /// Voters in the newest configuration.
    pub voters: Vec<u64>,
    /// Learners in the newest configuration.
    pub learners: Vec<u64>,
    /// Status of each replica that answered, by node id.
    pub replicas: Vec<GroupStatus>,
    /// Members whose nodes answered, but have no replica.
    pub missing: Vec<u64>,
}

impl GroupInfo {
    /// Whether it is neither a shard nor the catalog of keyspaces.
    pub fn is_numbered(&self) -> bool {
        !self.replicas.iter().any(|replica| replica.of_keyspaces)
    }

    /// Which shard it is, if a replica knows that.
    pub fn shard(&self) -> Option<&Shard> {
        self.replicas.iter().find_map(|replica| replica.shard.as_ref())
    }

    /// Whether the replicas that answer were rolled back to before the group's first leader, so that nothing is left to
    /// continue from. Such replicas know no voters, or only the initial ones.
    pub fn has_lost_all_data(&self) -> bool {
        let is_empty = |replica: &GroupStatus| {
            // A restored or revived group has keys before its first entry.
            let has_seed = replica.origin.is_some() && !replica.voters.is_empty() && !is_damaged(replica);
            replica.last_term == 0 && replica.failure.is_empty() && !has_seed
        };
        self.replicas.iter().any(|replica| replica.gone_back) && self.replicas.iter().all(is_empty)
    }

    /// Whether every replica that answers is damaged or has lost writes, so that a backup may have more than all of them.
    pub fn has_no_intact_replica(&self) -> bool {
        let is_intact = |replica: &GroupStatus| !replica.gone_back && !is_damaged(replica);
        self.has_lost_all_data() || !self.replicas.is_empty() && !self.replicas.iter().any(is_intact)
    }

    /// For people: `g7`, `shard 3 of carts (g1000001003)` or `the catalog (g1000000000)`.
    pub fn name(&self) -> String {
        match (self.group_id, self.shard()) {
            (id, Some(shard)) => format!("shard {} of {} (g{id})", shard.number, shard.keyspace),
            (id @ CATALOG_GROUP, _) if !self.is_numbered() => format!("the catalog (g{id})"),
            (id, _) => format!("g{id}"),
        }
    }
}

fn is_damaged(replica: &GroupStatus) -> bool {
    replica.integrity() == Integrity::Damaged
}

/// All groups of the cluster, and the nodes that did not answer.
#[derive(Clone, Debug, Default)]
pub struct GroupsReport {
    /// The groups, by id.
    pub groups: Vec<GroupInfo>,
    /// Address and error of each node that did not answer.
    pub unreachable: Vec<(String, Error)>,
    /// Whether groups may be missing, because all their voters can be on the nodes that did not answer.
    pub is_partial: bool,
}

/// Merges replicas into groups, sorted by id. `hosts` are the nodes that have reported their replicas.
#[doc(hidden)]
pub fn merge_groups(
    replicas: impl IntoIterator<Item = GroupStatus>,
    hosts: &BTreeSet<u64>,
) -> Vec<GroupInfo> {
    let mut by_id: BTreeMap<u32, Vec<GroupStatus>> = BTreeMap::new();
    for status in replicas {
        by_id.entry(status.group_id).or_default().push(status);
    }
    by_id.into_iter().map(|(group_id, replicas)| merge_replicas(group_id, replicas, hosts)).collect()
}

fn merge_replicas(group_id: u32, mut replicas: Vec<GroupStatus>, hosts: &BTreeSet<u64>) -> GroupInfo {
    replicas.sort_by_key(|status| status.node_id);
    // A node can answer at two addresses.
    replicas.dedup_by_key(|status| status.node_id);
    describe(group_id, replicas, hosts)
}

/// The group of these replicas, which are sorted by node.
pub(super) fn describe(group_id: u32, replicas: Vec<GroupStatus>, hosts: &BTreeSet<u64>) -> GroupInfo {
    let current = current_replicas(&replicas);
    let leader =
        current.iter().filter(|status| status.role() == Role::Leader).max_by_key(|status| status.term);
    let config = newest_config(&replicas).cloned().unwrap_or_default();
    let members = config.voters.iter().chain(&config.outgoing_voters).chain(&config.learners);
    let has_none = |id: &u64| hosts.contains(id) && !replicas.iter().any(|status| status.node_id == *id);
    let missing: BTreeSet<u64> = members.copied().filter(has_none).collect();
    GroupInfo {
        group_id,
        leader: leader.map(|status| status.node_id),
        term: current.iter().map(|status| status.term).max().unwrap_or(0),
        missing: missing.into_iter().collect(),
        voters: config.voters,
        learners: config.learners,
        replicas,
    }
}

/// Whether all replicas of some group could be on `unreachable` nodes, so that no report mentions the group.
#[doc(hidden)]
pub fn can_hide(groups: &[GroupInfo], unreachable: usize) -> bool {
    let fewest = groups.iter().map(|group| group.voters.len()).min().unwrap_or(0);
    unreachable >= fewest.max(1)
}

/// The replica with the newest configuration. A new replica has no configuration but reports index 0, which is also the
/// index of the initial configuration, so replicas that know voters take precedence.
pub(super) fn newest_config(replicas: &[GroupStatus]) -> Option<&GroupStatus> {
    let current = current_replicas(replicas).into_iter();
    current.max_by_key(|status| (!status.voters.is_empty(), status.config_index, status.term))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn status(node_id: u64, role: Role, term: u64, config_index: u64, voters: &[u64]) -> GroupStatus {
        let role = role.into();
        let voters = voters.to_vec();
        GroupStatus { node_id, role, term, config_index, voters, ..GroupStatus::default() }
    }

    fn merged(replicas: &[GroupStatus]) -> GroupInfo {
        merge_replicas(7, replicas.to_vec(), &BTreeSet::from([1, 2, 4]))
    }

    #[test]
    fn group_is_described_by_its_newest_leader_and_configuration() {
        let info = merged(&[
            status(3, Role::Follower, 5, 9, &[2, 3, 4]),
            status(1, Role::Leader, 4, 2, &[1, 2, 3]),
            status(2, Role::Leader, 5, 9, &[2, 3, 4]),
        ]);
        assert_eq!((info.leader, info.term), (Some(2), 5));
        assert_eq!(info.voters, [2, 3, 4]);
        assert_eq!(info.missing, [4]);
    }

    #[test]
    fn a_replica_without_a_configuration_is_ignored() {
        let [leader, new] = [(1, Role::Leader, &[1, 2][..]), (2, Role::Learner, &[])]
            .map(|(node, role, voters)| status(node, role, 1, 0, voters));
        assert_eq!(merged(&[leader, new]).voters, [1, 2]);
    }

    #[test]
    fn a_group_is_only_given_up_if_no_replica_has_anything_better() {
        let intact = GroupStatus { last_term: 2, ..status(2, Role::Follower, 2, 0, &[1, 2]) };
        let shorter = GroupStatus { gone_back: true, ..intact.clone() };
        let damaged = GroupStatus { integrity: Integrity::Damaged.into(), ..intact.clone() };
        let unopened = GroupStatus { node_id: 2, failure: "why".into(), ..GroupStatus::default() };
        let empty = GroupStatus { node_id: 1, gone_back: true, ..GroupStatus::default() };
        let restored = GroupStatus { origin: Some(Default::default()), voters: vec![1], ..empty.clone() };
        let without_seed = GroupStatus { integrity: Integrity::Damaged.into(), ..restored.clone() };
        let new = status(2, Role::Learner, 0, 0, &[]);
        for (replicas, expected) in [
            (vec![empty.clone()], (true, true)),
            (vec![empty.clone(), new.clone()], (true, true)),
            (vec![without_seed], (true, true)),
            (vec![restored], (false, true)),
            (vec![empty.clone(), shorter], (false, true)),
            (vec![damaged], (false, true)),
            (vec![empty.clone(), intact], (false, false)),
            (vec![empty, unopened], (false, false)),
            (vec![new], (false, false)),
        ] {
            let group = merged(&replicas);
            assert_eq!((group.has_lost_all_data(), group.has_no_intact_replica()), expected, "{replicas:?}");
        }
    }

    #[test]
    fn a_node_with_two_addresses_has_one_replica() {
        let replica = status(1, Role::Leader, 1, 0, &[1]);
        assert_eq!(merged(&[replica.clone(), replica]).replicas.len(), 1);
    }

    #[test]
    fn groups_can_hide_on_as_many_unreachable_nodes_as_they_have_voters() {
        let groups = |voters: &[u64]| [merged(&[status(1, Role::Leader, 1, 0, voters)])];
        assert!(!can_hide(&groups(&[1, 2, 3]), 2) && can_hide(&groups(&[1, 2, 3]), 3));
        assert!(!can_hide(&groups(&[1]), 0) && can_hide(&groups(&[1]), 1));
        assert!(!can_hide(&[], 0) && can_hide(&[], 1));
    }
}
