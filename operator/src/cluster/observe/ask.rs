//! Asks every node of a cluster and the leader of every group for its state. A node that does not answer in time is
//! silent, which is distinct from absent.

use crate::store::Stores;
use dtkv_client::admin::NodeAdmin;
use dtkv_client::keyspace::CATALOG_GROUP;
use dtkv_client::v1::{ClientConnections, GroupStatus, IdentityResponse, Integrity, ListNodesResponse, Role};
use dtkv_contract::capacity;
use dtkv_operator_decide::footprint::Footprint;
use dtkv_operator_decide::keyspace::Catalog;
use dtkv_operator_decide::observed::{
    CONTACT_MS, Clients, Cluster, Config, Doubt, Group, GroupId, GroupRecord, Leader, Loaded, LogEnd, NodeId,
    Origin, Peer, Reach, Replica, Store,
};
use dtkv_operator_decide::ops::shards_to_confirm;
use futures::{StreamExt, stream};
use std::collections::{BTreeMap, BTreeSet};

/// Maximum number of concurrent requests for one cluster.
const CONCURRENCY_MAX: usize = 64;

/// The answers of the nodes.
#[derive(Debug, Default)]
pub struct Answers {
    /// State of each node.
    pub stores: BTreeMap<NodeId, Reach<Store>>,
    /// State of each group that has a replica on some node.
    pub groups: BTreeMap<GroupId, Group>,
    /// All replicas, as their nodes report them.
    pub replicas: Vec<GroupStatus>,
    /// The catalog of keyspaces.
    pub catalog: Catalog,
}

struct NodeAnswer {
    identity: IdentityResponse,
    groups: Vec<GroupStatus>,
    nodes: ListNodesResponse,
}

/// Queries all nodes, by id and address. With `confirm`, every leader contacts a quorum before it answers, which wakes
/// quiescent groups. Otherwise a leader counts as confirmed if it has heard from a quorum recently.
pub async fn ask(
    stores: &Stores,
    cluster: &str,
    addresses: &BTreeMap<NodeId, String>,
    confirm: bool,
) -> Answers {
    let nodes: Vec<(NodeId, NodeAdmin)> = addresses
        .iter()
        .filter_map(|(node, address)| Some((*node, stores.node(cluster, *node, address, None).ok()?)))
        .collect();
    // Collected first, because a stream over a lazy iterator of borrowing futures is not `Send`.
    let questions: Vec<_> =
        nodes.iter().map(|(node, admin)| async { (*node, ask_node(stores, *node, admin).await) }).collect();
    let heard: Vec<_> = stream::iter(questions).buffer_unordered(CONCURRENCY_MAX).collect().await;
    let mut answers = Answers::default();
    let mut starved: BTreeSet<(GroupId, NodeId)> = BTreeSet::new();
    let mut knows_catalog = None;
    for (node, answer) in heard {
        let Some(answer) = answer else {
            answers.stores.insert(node, Reach::Silent);
            continue;
        };
        for status in &answer.groups {
            let group = answers.groups.entry(status.group_id).or_default();
            group.replicas.insert(node, replica(status));
            starved.extend(status.starved.then_some((status.group_id, node)));
        }
        if answer.identity.knows_catalog || answer.groups.iter().any(|status| status.of_keyspaces) {
            knows_catalog.get_or_insert(node);
        }
        answers.stores.insert(node, Reach::Answered(store(&answer)));
        answers.replicas.extend(answer.groups);
    }
    answers.groups.values_mut().for_each(Group::set_replaced_apart);
    let nodes: BTreeMap<NodeId, NodeAdmin> = nodes.into_iter().collect();
    let mut leaders = leaders(stores, &nodes, claims(&answers), confirm).await;
    add_reported_commits(&mut leaders, &answers.replicas);
    for (group, status) in leaders {
        let mut leader = leader(&status);
        // The leader still hears from a starved voter's node, but cannot commit with that voter. Treat it as
        // unreachable.
        for (_, peer) in leader.peers.iter_mut().filter(|(node, _)| starved.contains(&(group, **node))) {
            peer.contact_ms = u64::MAX;
        }
        answers.groups.entry(group).or_default().leader = Some(leader);
    }
    if let Some(any) = knows_catalog {
        let leader =
            answers.groups.get(&CATALOG_GROUP).and_then(|group| nodes.get(&group.leader.as_ref()?.node));
        // Without a known leader, ask for a confirmed read, because a node's local copy may be arbitrarily stale.
        let call = leader.unwrap_or(&nodes[&any]).list_keyspaces(confirm || leader.is_none());
        answers.catalog = Catalog::new(true, stores.count("ListKeyspaces", call).await.ok());
    }
    answers
}

/// Adds the usage samples that split decisions need to an unconfirmed observation. Sampling wakes a quiescent shard, so
/// only keyspaces that need a split are asked. A shard whose leader does not answer gets no sample.
pub async fn add_samples(
    stores: &Stores,
    uid: &str,
    addresses: &BTreeMap<NodeId, String>,
    cluster: &mut Cluster,
) {
    let leader_of = |group: GroupId| {
        let node = cluster.groups.get(&group)?.leader.as_ref()?.node;
        Some((group, stores.node(uid, node, addresses.get(&node)?, None).ok()?))
    };
    let question = |(group, admin): (GroupId, NodeAdmin)| async move {
        (group, stores.count("GroupStatus", admin.group_status(group, true)).await.ok())
    };
    let questions: Vec<_> =
        shards_to_confirm(cluster).into_iter().filter_map(leader_of).map(question).collect();
    let answers: Vec<_> = stream::iter(questions).buffer_unordered(CONCURRENCY_MAX).collect().await;
    for (group, status) in answers {
        let leader = cluster.groups.get_mut(&group).and_then(|group| group.leader.as_mut());
        if let (Some(leader), Some(status)) = (leader, status.filter(|status| status.confirmed)) {
            leader.usage = (&status).into();
        }
    }
}

/// For each group, the replica that claims leadership in the highest term. Ignores replicas of a replaced generation,
/// whose terms may be higher.
fn claims(answers: &Answers) -> BTreeMap<GroupId, GroupStatus> {
    let mut claims: BTreeMap<GroupId, GroupStatus> = BTreeMap::new();
    for status in answers.replicas.iter().filter(|status| status.role() == Role::Leader) {
        let is_newer = claims.get(&status.group_id).is_none_or(|claim| claim.term < status.term);
        if is_newer && !answers.groups[&status.group_id].replaced.contains_key(&status.node_id) {
            claims.insert(status.group_id, status.clone());
        }
    }
    claims
}

async fn ask_node(stores: &Stores, id: NodeId, node: &NodeAdmin) -> Option<NodeAnswer> {
    let identity = stores.count("Identity", node.identity()).await.ok()?;
    if identity.node_id != id {
        // Another pod has the address by now, and its replicas say nothing about this node.
        return None;
    }
    if identity.cluster_id.is_empty() {
        // It has not joined a cluster yet, so it has no groups.
        return Some(NodeAnswer { identity, groups: Vec::new(), nodes: ListNodesResponse::default() });
    }
    let with_shards = node.clone().with_shards();
    let groups = stores.count("ListGroups", with_shards.list_groups());
    let nodes = stores.count("ListNodes", node.list_nodes());
    let (groups, nodes) = futures::future::try_join(groups, nodes).await.ok()?;
    // The replicas of a node that is shutting down look failed, and a recovery would then ignore their data. The
    // shutdown may have begun after the first request, so ask again.
    if groups.groups.iter().any(|status| !status.failure.is_empty()) {
        let health = stores.count("Identity", node.identity()).await.ok()?.health;
        if health.is_some_and(|health| health.stopping) {
            return None;
        }
    }
    Some(NodeAnswer { identity, groups: groups.groups, nodes })
}

async fn leaders(
    stores: &Stores,
    nodes: &BTreeMap<NodeId, NodeAdmin>,
    claims: BTreeMap<GroupId, GroupStatus>,
    confirm: bool,
) -> BTreeMap<GroupId, GroupStatus> {
    let question = |(group, claim): (GroupId, GroupStatus)| async move {
        if !confirm {
            return (claim.ready && claim.last_contact_ms < CONTACT_MS).then_some((group, claim));
        }
        let node = nodes.get(&claim.node_id)?;
        let status = stores.count("GroupStatus", node.group_status(group, true)).await.ok()?;
        (status.confirmed && status.role() == Role::Leader).then_some((group, status))
    };
    let questions: Vec<_> = claims.into_iter().map(question).collect();
    stream::iter(questions)
        .buffer_unordered(CONCURRENCY_MAX)
        .filter_map(|answer| async { answer })
        .collect()
        .await
}

/// Raises the leaders' `match_index` of each follower to the commit index that the follower reports. A leader of 0.24.0
/// or earlier that was just woken reports its followers as having no entries. This is safe because, in the same term, a
/// follower's committed log matches the leader's.
fn add_reported_commits(leaders: &mut BTreeMap<GroupId, GroupStatus>, replicas: &[GroupStatus]) {
    for replica in replicas.iter().filter(|replica| !replica.gone_back) {
        let Some(leader) = leaders.get_mut(&replica.group_id) else { continue };
        if (replica.generation, replica.term, replica.leader_id)
            != (leader.generation, leader.term, leader.node_id)
        {
            continue;
        }
        if let Some(peer) = leader.peers.iter_mut().find(|peer| peer.node_id == replica.node_id) {
            peer.match_index = peer.match_index.max(replica.commit_index.min(replica.last_index));
        }
    }
}

fn store(answer: &NodeAnswer) -> Store {
    let identity = &answer.identity;
    let known =
        answer.nodes.nodes.iter().filter_map(|status| Some((status, status.address.as_ref()?.node_id)));
    let (dead, others): (Vec<_>, Vec<_>) =
        known.filter(|(status, _)| !status.self_).partition(|(status, _)| status.tombstone);
    let ids = |nodes: Vec<(_, NodeId)>| nodes.into_iter().map(|(_, id)| id).collect::<BTreeSet<_>>();
    let listed = u32::try_from(answer.groups.len()).unwrap_or(u32::MAX);
    let loaded_bytes: u64 = answer.groups.iter().map(|group| group.tree_bytes).sum();
    let unloaded: u64 = answer.groups.iter().map(|group| group.unloaded_bytes).sum();
    let numbered = identity.known_groups.iter().filter(|it| it.group_id < CATALOG_GROUP);
    let records =
        numbered.map(|it| (it.group_id, GroupRecord { revision: it.revision, exists: !it.destroyed }));
    Store {
        cluster_id: Some(identity.cluster_id.clone()).filter(|id| !id.is_empty()),
        node_id: identity.node_id,
        incarnation: identity.incarnation.clone(),
        version: identity.version.clone(),
        data_format: identity.disk_format_version,
        usage: identity.into(),
        next_first_index: identity.next_first_index,
        enforces_rate_limits: identity.health.as_ref().is_some_and(|health| health.enforces_rate_limits),
        epoch: identity.operator_epoch,
        draining: identity.draining,
        evicting: identity.evicting_leaders,
        resigned: identity.resigned_recently,
        replicas: identity.groups.max(listed),
        leaders: identity.leaders,
        disk_free: identity.disk_free_bytes,
        disk_low: identity.disk_low,
        headroom: capacity::of_node(identity, loaded_bytes),
        footprint: Footprint {
            used: identity.memory_bytes + unloaded,
            data: loaded_bytes + unloaded,
            limit: Some(identity.memory_limit_bytes).filter(|limit| *limit > 0),
        },
        memory_low: identity.memory_low,
        states_set_aside: identity.states_set_aside,
        is_restored: identity.backups.as_ref().is_some_and(|backups| backups.restored_at_ms != 0),
        reaches: ids(others.iter().copied().filter(|(status, _)| status.connected).collect()),
        knows: ids(others),
        tombstones: ids(dead),
        records: records.collect(),
        loaded: Box::new(loaded(identity)),
    }
}

fn loaded(identity: &IdentityResponse) -> Loaded {
    let tls = identity.tls.clone().unwrap_or_default();
    let access = identity.access.clone().unwrap_or_default();
    let clients = |seen: ClientConnections| Clients { idle: seen.idle_ms / 1_000, addresses: seen.addresses };
    Loaded {
        certificate: tls.certificate,
        issuer: tls.issuer,
        authorities: tls.authorities,
        tls_problem: Some(tls.problem).filter(|problem| !problem.is_empty()),
        access_file: access.file_hash,
        access_problem: Some(access.problem).filter(|problem| !problem.is_empty()),
        supports_oidc: access.supports_oidc,
        plaintext: tls.plaintext.map(clients).unwrap_or_default(),
        encrypted: tls.encrypted.map(clients).unwrap_or_default(),
    }
}

fn config(status: &GroupStatus) -> Config {
    Config {
        index: status.config_index,
        committed: status.config_committed,
        voters: status.voters.iter().copied().collect(),
        learners: status.learners.iter().copied().collect(),
        outgoing: status.outgoing_voters.iter().copied().collect(),
    }
}

fn replica(status: &GroupStatus) -> Replica {
    Replica {
        config: config(status),
        leader: Some(status.leader_id).filter(|leader| *leader != 0),
        keyspace: status.shard.as_ref().map(|shard| shard.keyspace.clone()),
        ready: status.ready,
        failure: Some(status.failure.clone())
            .filter(|failure| !failure.is_empty())
            .or_else(|| status.gone_back.then(|| "its disk went back in time".to_owned())),
        is_unloaded: status.unloaded_bytes > 0 && !status.gone_back,
        end: LogEnd { generation: status.generation, term: status.last_term, index: status.last_index },
        applied: status.applied_index,
        origin: match &status.origin {
            Some(origin) if origin.replaced_generation != 0 => Origin::Revival(origin.replaced_generation),
            Some(origin) => origin
                .backup
                .rsplit_once('/')
                .map_or(Origin::Empty, |(id, _group)| Origin::Backup(id.to_owned())),
            None => Origin::Empty,
        },
        doubt: match status.integrity() {
            Integrity::Unspecified | Integrity::Sound => None,
            Integrity::Damaged => Some(Doubt::Damaged(status.integrity_detail.clone())),
            Integrity::Disputed => Some(Doubt::Disputed),
        },
        bytes: status.tree_bytes.saturating_add(status.log_bytes),
        tree_bytes: status.tree_bytes,
    }
}

fn leader(status: &GroupStatus) -> Leader {
    let peer = |peer: &dtkv_client::v1::PeerProgress| {
        (
            peer.node_id,
            Peer {
                matched: peer.match_index,
                contact_ms: peer.last_contact_ms,
                gets_snapshot: peer.snapshot_in_flight,
                snapshot_sent: peer.snapshot_sent_bytes,
            },
        )
    };
    Leader {
        node: status.node_id,
        term: status.term,
        config: config(status),
        commit: status.commit_index,
        is_pinned: status.pinned_ms > 0,
        tree_bytes: status.tree_bytes,
        usage: status.into(),
        keys: status.tree_nodes.saturating_sub(1),
        peers: status.peers.iter().map(peer).collect(),
        bytes: status.tree_bytes.saturating_add(status.log_bytes),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_follower_has_what_it_has_committed_although_its_woken_leader_does_not_know() {
        let follower = GroupStatus {
            node_id: 2,
            leader_id: 1,
            term: 7,
            commit_index: 5_000,
            last_index: 5_000,
            ..GroupStatus::default()
        };
        let matched = |replica: GroupStatus| {
            let peers = vec![dtkv_client::v1::PeerProgress { node_id: 2, ..Default::default() }];
            let mut leaders = [(0, GroupStatus { node_id: 1, peers, ..follower.clone() })].into();
            add_reported_commits(&mut leaders, &[replica]);
            leaders[&0].peers[0].match_index
        };
        assert_eq!(matched(follower.clone()), 5_000);
        assert_eq!(matched(GroupStatus { term: 6, ..follower.clone() }), 0);
        assert_eq!(matched(GroupStatus { generation: 1, ..follower.clone() }), 0);
        assert_eq!(matched(GroupStatus { gone_back: true, ..follower.clone() }), 0);
    }

    #[test]
    fn a_replica_whose_disk_went_back_has_failed_until_it_has_caught_up() {
        let has_failed =
            |gone_back| replica(&GroupStatus { gone_back, ..GroupStatus::default() }).failure.is_some();
        assert_eq!([true, false].map(has_failed), [true, false]);
    }
}
