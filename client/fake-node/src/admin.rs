//! The `Admin` service. It creates and destroys groups, transfers leadership and promotes learners; other changes are
//! only recorded.

use crate::node::{Node, Service};
use crate::{Rpc, failure, status};
use dtkv_contract::limits;
use dtkv_contract::metadata::{DISCOVERY, SHARDS};
use dtkv_contract::v1::admin_server::Admin;
use dtkv_contract::v1::failure::Reason;
use dtkv_contract::v1::*;
use std::sync::atomic::Ordering;
use tonic::metadata::MetadataMap;
use tonic::{Request, Response, Status};

impl Node {
    fn record_call(&self, call: String) {
        self.calls.lock().push(call);
    }

    async fn await_change(&self) {
        let delay = self.settings.lock().change_delay;
        tokio::time::sleep(delay).await;
    }

    async fn await_disk(&self, metadata: &MetadataMap) {
        let is_stalled = self.settings.lock().stalls_in_destroy;
        if is_stalled && !metadata.contains_key(DISCOVERY) {
            std::future::pending::<()>().await;
        }
    }

    fn group_status(&self, group_id: u32, voters: Vec<u64>, leader: Option<u64>) -> GroupStatus {
        let (index, tree_nodes) = self.world.with_tree(group_id, |tree| (tree.index, tree.node_count()));
        let of_group = (group_id, 0)..=(group_id, u64::MAX);
        let learners = Vec::from_iter(self.world.learners.lock().range(of_group).map(|(_, node)| *node));
        let caught_up = |&node_id| PeerProgress { node_id, match_index: index, ..PeerProgress::default() };
        GroupStatus {
            group_id,
            node_id: self.id,
            role: if leader == Some(self.id) { Role::Leader } else { Role::Follower }.into(),
            term: self.world.term(),
            leader_id: leader.unwrap_or(0),
            voters,
            peers: learners.iter().map(caught_up).collect(),
            learners,
            config_index: 1,
            commit_index: index,
            applied_index: index,
            tree_nodes,
            config_committed: true,
            ready: leader.is_some(),
            integrity: self.settings.lock().integrity.into(),
            ..GroupStatus::default()
        }
    }

    /// The replicas on this node.
    fn groups(&self) -> Vec<GroupStatus> {
        let members = self.world.members.lock().clone();
        let describe = |(group, voters)| {
            let leader = self.world.leaders.lock().get(&group).copied();
            let named = self.world.reported_leaders.lock().get(&group).copied().or(leader);
            self.group_status(group, voters, named)
        };
        let leftovers = self.settings.lock().leftovers.clone();
        let own = members.into_iter().filter(|(_, voters)| voters.contains(&self.id));
        own.map(describe).chain(leftovers).collect()
    }
}

#[tonic::async_trait]
impl Admin for Service {
    async fn identity(&self, _: Request<IdentityRequest>) -> Rpc<IdentityResponse> {
        let groups = self.0.groups();
        let settings = self.0.settings.lock();
        Ok(Response::new(IdentityResponse {
            cluster_id: self.0.cluster_id(),
            node_id: self.0.id,
            version: "0.1.0".into(),
            durability: "fsync".into(),
            address: self.0.world.address(self.0.id),
            uptime_ms: 61_000,
            groups: groups.len() as u32,
            leaders: groups.iter().filter(|group| group.role() == Role::Leader).count() as u32,
            states_set_aside: settings.set_aside.len() as u32,
            ..settings.identity.clone()
        }))
    }

    async fn get_keyspace(&self, request: Request<GetKeyspaceRequest>) -> Rpc<Keyspace> {
        self.0.block_if_hung().await;
        self.0.world.lookups.fetch_add(1, Ordering::SeqCst);
        let found =
            self.0.world.keyspaces.lock().iter().find(|it| it.name == request.get_ref().name).cloned();
        found.map(Response::new).ok_or_else(|| status(failure(Reason::KeyspaceNotFound)))
    }

    async fn list_keyspaces(&self, _: Request<ListKeyspacesRequest>) -> Rpc<ListKeyspacesResponse> {
        let catalog = self.0.settings.lock().catalog.clone();
        catalog.ok_or_else(|| Status::unimplemented("no catalog"))?.map(Response::new).map_err(status)
    }

    async fn limits(&self, _: Request<LimitsRequest>) -> Rpc<LimitsResponse> {
        Ok(Response::new(LimitsResponse {
            key_bytes_max: limits::KEY_BYTES_MAX as u32,
            value_bytes_max: limits::VALUE_BYTES_MAX as u32,
            request_timeout_ms: 5000,
            ..LimitsResponse::default()
        }))
    }

    async fn list_groups(&self, request: Request<ListGroupsRequest>) -> Rpc<ListGroupsResponse> {
        self.0.block_if_hung().await;
        self.0.await_disk(request.metadata()).await;
        self.0.questions.fetch_add(1, Ordering::SeqCst);
        if self.0.settings.lock().fails_list_groups {
            return Err(status(failure(Reason::Timeout)));
        }
        let mut groups = self.0.groups();
        groups.retain(|group| !group.of_keyspaces || request.metadata().contains_key(SHARDS));
        Ok(Response::new(ListGroupsResponse { groups }))
    }

    async fn group_status(&self, request: Request<GroupStatusRequest>) -> Rpc<GroupStatus> {
        let GroupStatusRequest { group_id, confirm } = request.into_inner();
        let voters = self.0.members(group_id).map_err(status)?;
        let replica = (group_id, self.0.id);
        let is_learner = self.0.world.learners.lock().contains(&replica);
        if is_learner && !self.0.world.bootstrapped.lock().contains(&replica) {
            return Err(status(failure(Reason::GroupNotFound)));
        }
        if confirm {
            self.0.leads(group_id).map_err(status)?;
        }
        let leader = self.0.world.leaders.lock().get(&group_id).copied();
        Ok(Response::new(GroupStatus { confirmed: confirm, ..self.0.group_status(group_id, voters, leader) }))
    }

    async fn list_nodes(&self, request: Request<ListNodesRequest>) -> Rpc<ListNodesResponse> {
        self.0.await_disk(request.metadata()).await;
        if self.0.settings.lock().fails_list_nodes {
            return Err(status(failure(Reason::Timeout)));
        }
        let world = &self.0.world;
        let ids: Vec<u64> = world.addresses.lock().keys().copied().collect();
        let has_joined = |id: u64| world.cluster_ids.lock().contains_key(&id);
        let describe = |id: u64| NodeStatus {
            address: world.address(id),
            self_: id == self.0.id,
            connected: true,
            last_contact_ms: if has_joined(self.0.id) && !has_joined(id) { u64::MAX } else { 0 },
            tombstone: world.tombstones.lock().contains(&id),
        };
        Ok(Response::new(ListNodesResponse { nodes: ids.into_iter().map(describe).collect() }))
    }

    async fn add_nodes(&self, request: Request<AddNodesRequest>) -> Rpc<AddNodesResponse> {
        self.0.record_call(format!("add_nodes {}", request.into_inner().nodes.len()));
        Ok(Response::new(AddNodesResponse {}))
    }

    async fn list_external_addresses(
        &self,
        _: Request<ListExternalAddressesRequest>,
    ) -> Rpc<ListExternalAddressesResponse> {
        let addresses = self.0.settings.lock().external.clone();
        Ok(Response::new(ListExternalAddressesResponse { addresses }))
    }

    async fn set_external_addresses(
        &self,
        request: Request<SetExternalAddressesRequest>,
    ) -> Rpc<SetExternalAddressesResponse> {
        let wanted = request.into_inner().addresses;
        let before = std::mem::replace(&mut self.0.settings.lock().external, wanted.clone());
        Ok(Response::new(SetExternalAddressesResponse { changed: before != wanted }))
    }

    async fn join_cluster(&self, request: Request<JoinClusterRequest>) -> Rpc<JoinClusterResponse> {
        self.0.world.cluster_ids.lock().insert(self.0.id, request.into_inner().cluster_id);
        Ok(Response::new(JoinClusterResponse {}))
    }

    async fn bootstrap(&self, request: Request<BootstrapRequest>) -> Rpc<BootstrapResponse> {
        let request = request.into_inner();
        self.0.record_call(format!("bootstrap {} on {:?}", request.group_id, request.members));
        let world = &self.0.world;
        if *world.members.lock().entry(request.group_id).or_insert(request.members.clone()) != request.members
        {
            return Err(status(failure(Reason::Precondition)));
        }
        let created = world.bootstrapped.lock().insert((request.group_id, self.0.id));
        let leader = Some(request.preferred_leader).filter(|id| *id != 0).unwrap_or(self.0.id);
        world.leaders.lock().entry(request.group_id).or_insert(leader);
        Ok(Response::new(BootstrapResponse { created }))
    }

    async fn add_learner(&self, request: Request<AddLearnerRequest>) -> Rpc<MembershipResponse> {
        self.0.await_change().await;
        let request = request.into_inner();
        let node_id = request.node.unwrap_or_default().node_id;
        self.0.record_call(format!("add_learner {} n{node_id} wait {}", request.group_id, request.wait));
        let replica = (request.group_id, node_id);
        if self.0.world.learners.lock().contains(&replica) {
            self.0.world.bootstrapped.lock().insert(replica);
        }
        if self.0.settings.lock().add_learner_times_out {
            return Err(status(failure(Reason::Timeout)));
        }
        Ok(Response::new(MembershipResponse { config_index: 2 }))
    }

    async fn change_membership(&self, request: Request<ChangeMembershipRequest>) -> Rpc<MembershipResponse> {
        let ChangeMembershipRequest { group_id, expected_config_index, voters, learners, .. } =
            request.into_inner();
        self.0.record_call(format!(
            "change_membership {group_id} at {expected_config_index} to {voters:?} {learners:?}"
        ));
        let promotes = voters.iter().any(|node| self.0.world.learners.lock().remove(&(group_id, *node)));
        if promotes {
            self.0.world.members.lock().insert(group_id, voters);
        }
        Ok(Response::new(MembershipResponse { config_index: 3 }))
    }

    async fn transfer_leader(&self, request: Request<TransferLeaderRequest>) -> Rpc<TransferLeaderResponse> {
        let pin = request.metadata().get(dtkv_contract::leaders::PIN_METADATA);
        let pinned_ms = pin.and_then(|ms| ms.to_str().ok()?.parse().ok()).unwrap_or(0);
        let TransferLeaderRequest { group_id, to, .. } = request.into_inner();
        self.0.leads(group_id).map_err(status)?;
        self.0.record_call(format!("transfer_leader {group_id} to {to}"));
        let leader_id = if to == 0 { self.0.id } else { to };
        let next_leader = self.0.settings.lock().next_leader;
        self.0.world.lead(group_id, next_leader.unwrap_or(leader_id));
        Ok(Response::new(TransferLeaderResponse { leader_id, term: self.0.world.term(), pinned_ms }))
    }

    async fn set_leader_eviction(
        &self,
        request: Request<SetLeaderEvictionRequest>,
    ) -> Rpc<SetLeaderEvictionResponse> {
        self.0.record_call(format!("set_leader_eviction {}", request.into_inner().ttl_ms));
        Ok(Response::new(SetLeaderEvictionResponse { leaders: 2 }))
    }

    async fn set_draining(&self, request: Request<SetDrainingRequest>) -> Rpc<SetDrainingResponse> {
        self.0.record_call(format!("set_draining {}", request.into_inner().draining));
        Ok(Response::new(SetDrainingResponse { replicas: 2 }))
    }

    async fn destroy_replica(&self, request: Request<DestroyReplicaRequest>) -> Rpc<DestroyReplicaResponse> {
        let request = request.into_inner();
        self.0.record_call(format!(
            "destroy_replica {} at {}",
            request.group_id, request.removed_at_config_index
        ));
        Ok(Response::new(DestroyReplicaResponse { destroyed: true }))
    }

    async fn destroy_group(&self, request: Request<DestroyGroupRequest>) -> Rpc<DestroyGroupResponse> {
        self.0.await_change().await;
        let group = request.into_inner().group_id;
        self.0.settings.lock().identity.known_groups.retain(|known| known.group_id != group);
        let destroyed = self.0.world.bootstrapped.lock().remove(&(group, self.0.id));
        self.0.world.members.lock().remove(&group);
        Ok(Response::new(DestroyGroupResponse { destroyed }))
    }

    async fn tombstone(&self, request: Request<TombstoneRequest>) -> Rpc<TombstoneResponse> {
        self.0.record_call(format!("tombstone {}", request.into_inner().node_id));
        Ok(Response::new(TombstoneResponse {}))
    }

    async fn record_groups(&self, request: Request<RecordGroupsRequest>) -> Rpc<RecordGroupsResponse> {
        self.0.settings.lock().identity.known_groups.extend(request.into_inner().groups);
        Ok(Response::new(RecordGroupsResponse {}))
    }

    async fn repair_replica(&self, request: Request<RepairReplicaRequest>) -> Rpc<RepairReplicaResponse> {
        let RepairReplicaRequest { group_id, source_node_id } = request.into_inner();
        self.0.record_call(format!("repair_replica {group_id} from n{source_node_id}"));
        let integrity = &mut self.0.settings.lock().integrity;
        if *integrity == Integrity::Disputed {
            *integrity = Integrity::Sound;
        }
        Ok(Response::new(RepairReplicaResponse {}))
    }

    async fn list_set_aside(&self, _: Request<ListSetAsideRequest>) -> Rpc<ListSetAsideResponse> {
        let state = |name: &String| SetAside {
            name: name.clone(),
            reason: "it differs".into(),
            ..SetAside::default()
        };
        Ok(Response::new(ListSetAsideResponse {
            states: self.0.settings.lock().set_aside.keys().map(state).collect(),
        }))
    }

    /// Returns three bytes at a time.
    async fn read_set_aside(&self, request: Request<ReadSetAsideRequest>) -> Rpc<ReadSetAsideResponse> {
        let ReadSetAsideRequest { name, offset } = request.into_inner();
        let data = self.0.settings.lock().set_aside[&name].bytes().skip(offset as usize).take(3).collect();
        Ok(Response::new(ReadSetAsideResponse { data }))
    }

    async fn remove_set_aside(&self, request: Request<RemoveSetAsideRequest>) -> Rpc<RemoveSetAsideResponse> {
        let removed = self.0.settings.lock().set_aside.remove(&request.into_inner().name).is_some();
        Ok(Response::new(RemoveSetAsideResponse { removed }))
    }

    async fn tree_digest(&self, request: Request<TreeDigestRequest>) -> Rpc<TreeDigestResponse> {
        let group = request.into_inner().group_id;
        self.0.members(group).map_err(status)?;
        let (index, nodes) = self.0.world.with_tree(group, |tree| (tree.index, tree.node_count()));
        let lone = &mut self.0.settings.lock().lone_digests;
        let applied_index = index + u64::from(*lone > 0);
        *lone = lone.saturating_sub(1);
        Ok(Response::new(TreeDigestResponse {
            applied_index,
            digest: "00112233445566778899aabbccddeeff".into(),
            nodes,
        }))
    }
}
