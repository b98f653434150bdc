//! Carries out the steps that change the store.

use super::Executor;
use crate::cluster::identity::PermanentRecord;
use crate::failure::Failure;
use dtkv_client::admin::NodeAdmin;
use dtkv_client::v1::{NodeAddress, ReviveGroupRequest};
use dtkv_crds::{DtKvCluster, names};
use dtkv_operator_decide::observed::NodeId;
use dtkv_operator_decide::step::Step;
use kube::ResourceExt;
use std::time::Duration;

impl Executor<'_> {
    pub(super) async fn store(&self, step: &Step, cluster: &DtKvCluster) -> Result<(), Failure> {
        let called =
            called(step).ok_or_else(|| Failure::Outdated(format!("{step} does not change the store")))?;
        let node = self.admin(called)?;
        if let Step::ChangeCatalog { change, .. } = step {
            let call = node.swap_keyspace(change.before.as_ref(), change.after.as_ref());
            return match self.context.stores.count("ChangeCatalog", call).await {
                Ok(true) => Ok(()),
                Ok(false) => Err(Failure::Outdated("the catalog has changed".to_owned())),
                Err(error) => Err(Failure::store(step, error)),
            };
        }
        let outcome = self.call(step, &node, cluster);
        outcome.await.map_err(|error| Failure::store(step, error))
    }

    async fn call(
        &self,
        step: &Step,
        node: &NodeAdmin,
        cluster: &DtKvCluster,
    ) -> Result<(), dtkv_client::Error> {
        let stores = &self.context.stores;
        let id = || PermanentRecord::of(cluster).cluster_id.unwrap_or_default();
        let ids = |set: &std::collections::BTreeSet<NodeId>| set.iter().copied().collect::<Vec<_>>();
        match step {
            Step::Join { node: own } => {
                // The node learns of the others only after they have joined. Otherwise it would conclude that a known
                // node without a cluster has lost its disk.
                let call = async { node.join_cluster(&id(), addresses(cluster, &[*own])).await };
                stores.count("JoinCluster", call).await
            }
            Step::AddNodes { others, .. } => {
                stores.count("AddNodes", node.add_nodes(addresses(cluster, &ids(others)))).await
            }
            Step::Bootstrap { group, members, preferred_leader, layout_hash, .. } => {
                let cluster_id = id();
                let members = ids(members);
                let call = node.bootstrap(&cluster_id, *group, members, layout_hash, Some(*preferred_leader));
                stores.count("Bootstrap", call).await.map(drop)
            }
            Step::SetRateLimits { name, limits, .. } => {
                stores.count("ChangeCatalog", node.put_rate_limits(name, *limits)).await
            }
            Step::DefineShard { group, shard, .. } => {
                stores.count("DefineShard", node.define_shard(*group, shard.clone())).await
            }
            Step::DestroyShard { group, .. } => {
                stores.count("DestroyGroup", node.destroy_group(*group, &id())).await.map(drop)
            }
            Step::AddLearner { group, node: learner, config_index, .. } => {
                let call = node.add_learner(*group, address(cluster, *learner), *config_index);
                stores.count("AddLearner", call).await.map(drop)
            }
            Step::ChangeMembership { group, config_index, voters, learners, .. } => {
                let call = node.change_membership(*group, *config_index, ids(voters), ids(learners));
                stores.count("ChangeMembership", call).await.map(drop)
            }
            Step::TransferLeader { group, to, .. } => {
                stores.count("TransferLeader", node.transfer_leader(*group, *to)).await.map(drop)
            }
            Step::EvictLeaders { ttl_ms, .. } => {
                let call = node.set_leader_eviction(Duration::from_millis(*ttl_ms));
                stores.count("SetLeaderEviction", call).await.map(drop)
            }
            Step::SetDraining { draining, .. } => {
                stores.count("SetDraining", node.set_draining(*draining)).await.map(drop)
            }
            Step::DestroyReplica { group, removed_at, .. } => {
                stores.count("DestroyReplica", node.destroy_replica(*group, *removed_at)).await.map(drop)
            }
            Step::ReviveGroup { source, lost, proposal } => {
                let request = ReviveGroupRequest {
                    group_id: source.group,
                    cluster_id: id(),
                    lost_nodes: lost.clone(),
                    generation: source.end.generation,
                    last_term: source.end.term,
                    last_index: source.end.index,
                    proposal: proposal.clone(),
                    ..ReviveGroupRequest::default()
                };
                stores.count("ReviveGroup", node.revive_group(request)).await.map(drop)
            }
            Step::DestroyGeneration { group, generation, .. } => stores
                .count("DestroyGeneration", node.destroy_generation(&id(), *group, *generation))
                .await
                .map(drop),
            Step::TombstoneLost { dead, .. } => {
                stores.count("TombstoneLost", node.tombstone_lost(*dead)).await
            }
            Step::Tombstone { dead, .. } => stores.count("Tombstone", node.tombstone(*dead)).await,
            _ => Ok(()),
        }
    }

    fn admin(&self, node: NodeId) -> Result<NodeAdmin, Failure> {
        let epoch = self.epoch()?;
        let address = self.addresses.get(&node);
        let address = address.ok_or_else(|| Failure::Waiting(format!("node {node} has no address")))?;
        let admin = self.context.stores.node(&self.uid, node, address, Some(epoch));
        admin.map_err(|error| Failure::store(format!("node {node}"), error))
    }
}

/// The node that a step calls; `None` if it does not change the store.
fn called(step: &Step) -> Option<NodeId> {
    match step {
        Step::Join { node }
        | Step::AddNodes { node, .. }
        | Step::Bootstrap { node, .. }
        | Step::EvictLeaders { node, .. }
        | Step::SetDraining { node, .. }
        | Step::DestroyReplica { node, .. }
        | Step::DestroyGeneration { node, .. }
        | Step::DestroyShard { node, .. }
        | Step::ChangeCatalog { node, .. }
        | Step::SetRateLimits { node, .. }
        | Step::TombstoneLost { node, .. }
        | Step::Tombstone { node, .. } => Some(*node),
        Step::ReviveGroup { source, .. } => Some(source.node),
        Step::AddLearner { leader, .. }
        | Step::ChangeMembership { leader, .. }
        | Step::DefineShard { leader, .. }
        | Step::TransferLeader { leader, .. } => Some(*leader),
        _ => None,
    }
}

fn address(cluster: &DtKvCluster, node: NodeId) -> NodeAddress {
    let name = cluster.name_any();
    let namespace = cluster.namespace().unwrap_or_default();
    NodeAddress {
        node_id: node,
        peer_address: names::peer_address(&name, &namespace, node),
        client_address: names::client_address(&name, &namespace, node),
    }
}

fn addresses(cluster: &DtKvCluster, nodes: &[NodeId]) -> Vec<NodeAddress> {
    nodes.iter().map(|node| address(cluster, *node)).collect()
}
