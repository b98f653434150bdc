//! Administration of a cluster of three nodes that nobody else uses.

use dtkv_client::admin::{
    Admin, ClusterInit, GroupView, GroupsReport, InitProgress, InitReport, NodeAdmin, NodeInfo, NodeView,
    ReplicaView, Target,
};
use dtkv_client::placement::{GroupPlacement, layout_hash};
use dtkv_client::v1::{ExternalAddress, NodeAddress, Role};
use dtkv_client::{Client, Error};
use std::time::Duration;

const TIMEOUT: Duration = Duration::from_secs(30);

/// Makes a cluster of the endpoints, or completes one, and returns its id.
pub async fn init(client: Client, endpoints: Vec<String>) -> Result<String, Error> {
    let nodes = endpoints.len();
    let init = ClusterInit { endpoints, groups: 2, replicas: 3, cluster_id: None, ready_timeout: TIMEOUT };
    let mut joined = 0;
    let mut ready = 0;
    let progress = |step: InitProgress| match step {
        InitProgress::Identified { node_id, address } => assert!(node_id > 0 && !address.is_empty()),
        InitProgress::ClusterId { cluster_id, is_new: _ } => assert!(!cluster_id.is_empty()),
        InitProgress::Joined { node_id: _ } => joined += 1,
        InitProgress::Bootstrapped { group_id, created: _ } => assert!(group_id <= 2),
        InitProgress::Ready { ready: now, total } => {
            ready = now;
            assert_eq!(total, 2);
        }
    };
    let InitReport { cluster_id, layout, created: _ } = client.admin().cluster_init(init, progress).await?;
    assert_eq!((joined, ready, layout.groups.len()), (nodes, 2, 2));
    let again = client.admin().cluster_init(ClusterInit::new(2, 3), |_| {}).await?;
    assert_eq!((again.cluster_id.as_str(), again.created), (cluster_id.as_str(), false));
    Ok(cluster_id)
}

/// Looks at nodes and groups.
pub async fn look(client: Client) -> Result<(), Error> {
    let admin: Admin = client.admin().with_timeout(TIMEOUT);
    let nodes: Vec<NodeInfo> = admin.nodes().await?;
    assert_eq!(nodes.len(), 3);
    for node in nodes {
        let NodeInfo { address, tombstone, identity } = node.clone();
        let identity = identity?;
        assert_eq!((identity.node_id, tombstone), (address.node_id, false));
        assert_eq!(NodeView::from(node).state, "up");
        for target in [Target::Id(address.node_id), Target::Address(address.client_address)] {
            look_at(&admin.node(target)).await?;
        }
    }
    let GroupsReport { groups, unreachable, is_partial } = admin.groups().await?;
    assert_eq!((groups.len(), unreachable.len(), is_partial), (2, 0, false));
    for group in groups {
        let leader = group.leader;
        let view = GroupView::from(group);
        let leads = |replica: &&ReplicaView| replica.role == "leader";
        assert_eq!(view.replicas.iter().find(leads).map(|replica| replica.node_id), leader);
    }
    Ok(())
}

async fn look_at(node: &NodeAdmin) -> Result<(), Error> {
    let identity = node.identity().await?;
    assert_eq!(node.limits().await?.key_bytes_max, 8192);
    assert_eq!(node.list_groups().await?.groups.len(), 2);
    assert_eq!(node.list_nodes().await?.nodes.len(), 3);
    assert_eq!(node.group_status(1, false).await?.node_id, identity.node_id);
    assert_eq!(node.tree_digest(1).await?.digest.len(), 32);
    assert!(node.list_external_addresses().await?.addresses.is_empty());
    Ok(())
}

/// Creates a group with one replica, moves it to the other two nodes, and destroys it.
pub async fn change_a_group(client: Client, cluster_id: String) -> Result<(), Error> {
    const GROUP: u32 = 7;
    let admin = client.admin().with_change_timeout(TIMEOUT).with_epoch(0);
    let placement: GroupPlacement = admin.group_create(GROUP, 1).await?;
    assert!(!admin.bootstrap_group(&cluster_id, &placement).await?);
    admin.wait_ready(&[GROUP], TIMEOUT, |ready: usize, total: usize| assert!(ready <= total)).await?;

    let addresses: Vec<NodeAddress> = admin.nodes().await?.into_iter().map(|node| node.address).collect();
    let first = placement.members[0];
    let others: Vec<NodeAddress> = addresses.into_iter().filter(|address| address.node_id != first).collect();
    let status = admin.group_status(GROUP, true).await?;
    assert_eq!((status.role(), status.node_id), (Role::Leader, first));
    let index: u64 = admin.add_learner(GROUP, others[0].clone(), Some(status.config_index), true).await?;
    // The same change by way of the leader itself.
    let leader: NodeAdmin = admin.node(first);
    let index: u64 = leader.add_learner(GROUP, others[1].clone(), index).await?;
    let all = vec![first, others[0].node_id, others[1].node_id];
    let index: u64 = leader.change_membership(GROUP, index, all, vec![]).await?;
    admin.wait_ready(&[GROUP], TIMEOUT, |_, _| {}).await?;
    assert_eq!(leader.transfer_leader(GROUP, others[0].node_id).await?.leader_id, others[0].node_id);
    assert_eq!(admin.transfer_leader(GROUP, Some(others[1].node_id)).await?.leader_id, others[1].node_id);
    assert!(admin.transfer_leader(GROUP, None).await?.leader_id > 0);
    admin.transfer_leader(GROUP, Some(others[1].node_id)).await?;

    let rest = others.iter().map(|address| address.node_id).collect();
    let index = admin.change_membership(GROUP, index, rest, vec![]).await?;
    // Refused until the change has reached the node that left.
    while leader.destroy_replica(GROUP, index).await.is_err() {
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
    assert!(!leader.destroy_replica(GROUP, index).await?);
    assert_eq!(admin.group_destroy(GROUP).await?, 2);
    assert!(!admin.node(others[0].node_id).destroy_group(GROUP, &cluster_id).await?);
    Ok(())
}

/// Changes what nodes do and know.
pub async fn change_nodes(client: Client, cluster_id: String) -> Result<(), Error> {
    let admin = client.admin().with_timeout(TIMEOUT);
    let addresses: Vec<NodeAddress> = admin.nodes().await?.into_iter().map(|node| node.address).collect();
    let node = admin.node(addresses[0].client_address.as_str());
    node.join_cluster(&cluster_id, addresses.clone()).await?;
    node.add_nodes(addresses.clone()).await?;
    let external = ExternalAddress { node_id: addresses[0].node_id, address: "node.example:9332".to_owned() };
    assert!(node.set_external_addresses(vec![external]).await?);
    assert!(node.set_external_addresses(vec![]).await?);

    let leaders: u32 = node.set_leader_eviction(Duration::from_secs(60)).await?;
    assert!(leaders <= 2 && node.set_leader_eviction(Duration::ZERO).await? <= 2);
    let replicas: u32 = node.set_draining(true).await?;
    assert_eq!((replicas, node.set_draining(false).await?), (2, 2));

    // A group by hand, as one's own placement has it.
    let group = GroupPlacement { group_id: 8, members: vec![addresses[0].node_id], preferred_leader: 0 };
    let hash = layout_hash(&cluster_id, &group, 0);
    let leader = Some(addresses[0].node_id);
    assert!(node.bootstrap(&cluster_id, group.group_id, group.members, &hash, leader).await?);
    assert!(node.destroy_group(group.group_id, &cluster_id).await?);
    // The last step of the removal of a node: its id is never used again.
    node.tombstone(99).await?;
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use dtkv_client::admin::GroupInfo;

    #[test]
    fn targets_are_ids_and_addresses() {
        assert_eq!(Target::from(7), Target::Id(7));
        assert_eq!(Target::from("a:1"), Target::Address("a:1".to_owned()));
        assert_eq!(Target::from(String::from("a:1")), Target::Address("a:1".to_owned()));
        let name = |target| match target {
            Target::Id(id) => id.to_string(),
            Target::Address(address) => address,
        };
        assert_eq!([7.into(), "a:1".into()].map(name), ["7", "a:1"]);
    }

    #[test]
    fn a_group_without_a_leader_has_warnings() {
        let info = GroupInfo {
            group_id: 7_u32,
            leader: None::<u64>,
            term: 3_u64,
            voters: vec![1_u64],
            learners: vec![2_u64],
            replicas: vec![],
            missing: vec![2_u64],
        };
        let view = GroupView::from(info);
        assert_eq!((view.has_quorum, view.replicas.len(), view.warnings.is_empty()), (false, 2, false));
    }
}
