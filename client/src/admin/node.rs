//! Requests to one node.

use super::Admin;
use crate::channel::connection::Connection;
use crate::channel::{Address, parse_address};
use crate::error::Error;
use crate::v1::admin_client::AdminClient;
use crate::v1::failure::Reason;
use crate::v1::{self, NodeAddress};
use bytes::Bytes;
use std::time::Duration;
use tokio::time::{Instant, timeout_at};
use tonic::{Request, Response, Status};

/// Identifies a node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Target {
    /// By its id. The client looks up the address, and asks who answers there before each request.
    Id(u64),
    /// By its address, `host:port`.
    Address(String),
}

impl From<u64> for Target {
    fn from(id: u64) -> Target {
        Target::Id(id)
    }
}

impl From<&str> for Target {
    fn from(address: &str) -> Target {
        Target::Address(address.to_string())
    }
}

impl From<String> for Target {
    fn from(address: String) -> Target {
        Target::Address(address)
    }
}

/// Administration of one node. Created by [`Admin::node`].
///
/// The client sends each request once, without retries. All requests are safe to repeat.
#[derive(Clone)]
pub struct NodeAdmin {
    pub(super) admin: Admin,
    target: Target,
    /// The node that must answer. Another one may have taken its address.
    expected: Option<u64>,
}

impl NodeAdmin {
    pub(super) fn new(admin: Admin, target: Target) -> NodeAdmin {
        let expected = if let Target::Id(id) = target { Some(id) } else { None };
        NodeAdmin { admin, target, expected }
    }

    /// Sends requests only if the node at the address has this id. A node that is given by its id is always checked.
    #[must_use]
    pub fn expecting(self, node_id: u64) -> NodeAdmin {
        NodeAdmin { expected: Some(node_id), ..self }
    }

    /// Makes [`NodeAdmin::list_groups`] include the shards of keyspaces and their catalog.
    #[must_use]
    pub fn with_shards(self) -> NodeAdmin {
        NodeAdmin { admin: self.admin.with_shards(), ..self }
    }

    /// Returns the identity and state of the node.
    ///
    /// # Errors
    /// See [`admin`](crate::admin#errors).
    pub async fn identity(&self) -> Result<v1::IdentityResponse, Error> {
        self.read(v1::IdentityRequest {}, async |mut admin, request| admin.identity(request).await).await
    }

    /// Returns the identity under which the node has authenticated this client, and its rights.
    ///
    /// # Errors
    /// See [`admin`](crate::admin#errors).
    pub async fn who_am_i(&self) -> Result<v1::WhoAmIResponse, Error> {
        self.read(v1::WhoAmIRequest {}, async |mut admin, request| admin.who_am_i(request).await).await
    }

    /// Returns the limits of requests.
    ///
    /// # Errors
    /// See [`admin`](crate::admin#errors).
    pub async fn limits(&self) -> Result<v1::LimitsResponse, Error> {
        self.read(v1::LimitsRequest {}, async |mut admin, request| admin.limits(request).await).await
    }

    /// Returns the status of the node's replicas of numbered groups; see [`NodeAdmin::with_shards`].
    ///
    /// # Errors
    /// See [`admin`](crate::admin#errors).
    pub async fn list_groups(&self) -> Result<v1::ListGroupsResponse, Error> {
        self.read(v1::ListGroupsRequest {}, async |mut admin, request| admin.list_groups(request).await).await
    }

    /// Returns the status of one replica.
    ///
    /// # Errors
    /// `GroupNotFound` if the node has no replica of the group.
    pub async fn group_status(&self, group_id: u32, confirm: bool) -> Result<v1::GroupStatus, Error> {
        let request = v1::GroupStatusRequest { group_id, confirm };
        self.read(request, async |mut admin, request| admin.group_status(request).await).await
    }

    /// Returns the nodes of the cluster that this node knows.
    ///
    /// # Errors
    /// See [`admin`](crate::admin#errors).
    pub async fn list_nodes(&self) -> Result<v1::ListNodesResponse, Error> {
        self.read(v1::ListNodesRequest {}, async |mut admin, request| admin.list_nodes(request).await).await
    }

    /// Returns a digest of the tree in the node's replica, to compare replicas at the same index.
    ///
    /// # Errors
    /// `GroupNotFound` if the node has no replica of the group.
    pub async fn tree_digest(&self, group_id: u32) -> Result<v1::TreeDigestResponse, Error> {
        let request = v1::TreeDigestRequest { group_id };
        self.read(request, async |mut admin, request| admin.tree_digest(request).await).await
    }

    /// Declares the state of `source` to be the correct one. Call it on the source first, and then on every other
    /// member, which quarantines its own state and copies the source's. It returns before the copy is done; each
    /// repetition copies again.
    ///
    /// # Errors
    /// `GroupNotFound`, or `Precondition` if the source is no member or cannot load its own records.
    pub async fn repair_replica(&self, group_id: u32, source: u64) -> Result<(), Error> {
        let request = v1::RepairReplicaRequest { group_id, source_node_id: source };
        self.change(request, async |mut admin, request| admin.repair_replica(request).await).await.map(drop)
    }

    /// Returns the states that the node has quarantined before it replaced them.
    ///
    /// # Errors
    /// Nodes before version 0.10.0 do not support this request.
    pub async fn list_set_aside(&self) -> Result<Vec<v1::SetAside>, Error> {
        let request = v1::ListSetAsideRequest {};
        Ok(self.read(request, async |mut admin, request| admin.list_set_aside(request).await).await?.states)
    }

    /// Returns up to 1 MiB of a quarantined state, from a byte offset. The result is empty at the end of the state.
    ///
    /// # Errors
    /// `Precondition` if there is none of this name, `Forbidden` without the right to read all keys of its group.
    pub async fn read_set_aside(&self, name: &str, offset: u64) -> Result<Bytes, Error> {
        let request = v1::ReadSetAsideRequest { name: name.to_string(), offset };
        Ok(self.read(request, async |mut admin, request| admin.read_set_aside(request).await).await?.data)
    }

    /// Deletes a quarantined state. Returns false if there is none of this name.
    ///
    /// # Errors
    /// See [`admin`](crate::admin#errors).
    pub async fn remove_set_aside(&self, name: &str) -> Result<bool, Error> {
        let request = v1::RemoveSetAsideRequest { name: name.to_string() };
        let answer =
            self.change(request, async |mut admin, request| admin.remove_set_aside(request).await).await?;
        Ok(answer.removed)
    }

    /// Adds the addresses of other nodes.
    ///
    /// # Errors
    /// `Precondition` if one of them has a tombstone, or the operator epoch is outdated.
    pub async fn add_nodes(&self, nodes: Vec<NodeAddress>) -> Result<(), Error> {
        let request = v1::AddNodesRequest { epoch: self.admin.epoch, nodes };
        self.change(request, async |mut admin, request| admin.add_nodes(request).await).await.map(drop)
    }

    /// Returns the addresses that the node advertises to external clients.
    ///
    /// # Errors
    /// Nodes before version 0.4.0 do not support this request.
    pub async fn list_external_addresses(&self) -> Result<v1::ListExternalAddressesResponse, Error> {
        let request = v1::ListExternalAddressesRequest {};
        self.read(request, async |mut admin, request| admin.list_external_addresses(request).await).await
    }

    /// Replaces the addresses that the node advertises to external clients. Returns whether they have changed. Send the
    /// same addresses to every node.
    ///
    /// # Errors
    /// `InvalidArgument` for an invalid address, `Precondition` if the operator epoch is outdated.
    pub async fn set_external_addresses(&self, addresses: Vec<v1::ExternalAddress>) -> Result<bool, Error> {
        let request = v1::SetExternalAddressesRequest { epoch: self.admin.epoch, addresses };
        let answer = self
            .change(request, async |mut admin, request| admin.set_external_addresses(request).await)
            .await?;
        Ok(answer.changed)
    }

    /// Adds an empty node to a cluster.
    ///
    /// # Errors
    /// `Precondition` if the node belongs to another cluster.
    pub async fn join_cluster(&self, cluster_id: &str, nodes: Vec<NodeAddress>) -> Result<(), Error> {
        let request =
            v1::JoinClusterRequest { epoch: self.admin.epoch, cluster_id: cluster_id.to_string(), nodes };
        self.change(request, async |mut admin, request| admin.join_cluster(request).await).await.map(drop)
    }

    /// Creates the node's replica of a new group. Returns false if it exists. Send the same request to every member,
    /// with the hash from [`layout_hash`](crate::placement::layout_hash).
    ///
    /// This asks no other node. [`Admin::bootstrap_group`] also checks that the group exists nowhere else, and that a
    /// majority of the nodes will know of it.
    ///
    /// # Errors
    /// `Precondition` if the replica exists with other members or another hash, `GroupDestroyed` if the group was
    /// destroyed with this hash.
    pub async fn bootstrap(
        &self,
        cluster_id: &str,
        group_id: u32,
        members: Vec<u64>,
        layout_hash: &str,
        preferred_leader: Option<u64>,
    ) -> Result<bool, Error> {
        let request = v1::BootstrapRequest {
            epoch: self.admin.epoch,
            cluster_id: cluster_id.to_string(),
            group_id,
            members,
            layout_hash: layout_hash.to_string(),
            preferred_leader: preferred_leader.unwrap_or(0),
        };
        let answer = self.change(request, async |mut admin, request| admin.bootstrap(request).await).await?;
        Ok(answer.created)
    }

    /// Makes the node transfer its leaderships and accept none for the given time; zero ends this. Returns the number
    /// of groups that it still leads.
    ///
    /// # Errors
    /// `Precondition` if the operator epoch is outdated.
    pub async fn set_leader_eviction(&self, ttl: Duration) -> Result<u32, Error> {
        let ttl_ms = u64::try_from(ttl.as_millis()).unwrap_or(u64::MAX);
        let request = v1::SetLeaderEvictionRequest { epoch: self.admin.epoch, ttl_ms };
        let answer =
            self.change(request, async |mut admin, request| admin.set_leader_eviction(request).await).await?;
        Ok(answer.leaders)
    }

    /// Sets whether the node refuses new replicas. Returns the number of replicas that it still has.
    ///
    /// # Errors
    /// `Precondition` if the operator epoch is outdated.
    pub async fn set_draining(&self, draining: bool) -> Result<u32, Error> {
        let request = v1::SetDrainingRequest { epoch: self.admin.epoch, draining };
        let answer =
            self.change(request, async |mut admin, request| admin.set_draining(request).await).await?;
        Ok(answer.replicas)
    }

    /// Removes the node's replica of a group of which it is no longer a member. Returns false if there is none.
    ///
    /// # Errors
    /// `Precondition` if the configuration with this index contains the node or is not committed.
    pub async fn destroy_replica(&self, group_id: u32, removed_at_config_index: u64) -> Result<bool, Error> {
        let request =
            v1::DestroyReplicaRequest { epoch: self.admin.epoch, group_id, removed_at_config_index };
        let answer =
            self.change(request, async |mut admin, request| admin.destroy_replica(request).await).await?;
        Ok(answer.destroyed)
    }

    /// Removes the node's replica of a group that is being destroyed. Returns false if there is none.
    ///
    /// # Errors
    /// `Precondition` if the node belongs to another cluster.
    pub async fn destroy_group(&self, group_id: u32, cluster_id: &str) -> Result<bool, Error> {
        let request =
            v1::DestroyGroupRequest { epoch: self.admin.epoch, group_id, cluster_id: cluster_id.to_string() };
        let answer =
            self.change(request, async |mut admin, request| admin.destroy_group(request).await).await?;
        Ok(answer.destroyed)
    }

    /// Tombstones another node, which this node then never accepts again. It knows only its own replicas, so ask
    /// [`Admin::endangered_by`] first.
    ///
    /// # Errors
    /// `Precondition` if the other node is still a member of a group on this node.
    pub async fn tombstone(&self, node_id: u64) -> Result<(), Error> {
        let request = v1::TombstoneRequest { epoch: self.admin.epoch, node_id };
        self.change(request, async |mut admin, request| admin.tombstone(request).await).await.map(drop)
    }

    /// Adds a learner to a group that the node leads. [`Admin::add_learner`] also finds the leader.
    ///
    /// # Errors
    /// `NotLeader`, or `Precondition` if the configuration index is not the expected one.
    pub async fn add_learner(
        &self,
        group_id: u32,
        node: NodeAddress,
        expected_config_index: u64,
    ) -> Result<u64, Error> {
        let request = v1::AddLearnerRequest {
            epoch: self.admin.epoch,
            group_id,
            node: Some(node),
            expected_config_index: Some(expected_config_index),
            wait: false,
        };
        let answer =
            self.change(request, async |mut admin, request| admin.add_learner(request).await).await?;
        Ok(answer.config_index)
    }

    /// Sets the members of a group that the node leads. [`Admin::change_membership`] also finds the leader.
    ///
    /// # Errors
    /// `NotLeader`, or `Precondition` if the configuration index is not the expected one.
    pub async fn change_membership(
        &self,
        group_id: u32,
        expected_config_index: u64,
        voters: Vec<u64>,
        learners: Vec<u64>,
    ) -> Result<u64, Error> {
        let request = v1::ChangeMembershipRequest {
            epoch: self.admin.epoch,
            group_id,
            expected_config_index,
            voters,
            learners,
        };
        let answer =
            self.change(request, async |mut admin, request| admin.change_membership(request).await).await?;
        Ok(answer.config_index)
    }

    /// Transfers the leadership of a group from this node to another. [`Admin::transfer_leader`] also finds the leader.
    ///
    /// # Errors
    /// `NotLeader`, or `Timeout` or `Precondition` if the other node does not take over.
    pub async fn transfer_leader(&self, group_id: u32, to: u64) -> Result<v1::TransferLeaderResponse, Error> {
        // The node answers before this call times out.
        let timeout_ms = u32::try_from(self.admin.change_timeout.as_millis() / 2).unwrap_or(u32::MAX);
        let request = v1::TransferLeaderRequest { epoch: self.admin.epoch, group_id, to, timeout_ms };
        self.change(request, async |mut admin, request| admin.transfer_leader(request).await).await
    }

    pub(super) async fn read<Q, T, C>(&self, request: Q, call: C) -> Result<T, Error>
    where
        C: AsyncFn(AdminClient<Connection>, Request<Q>) -> Result<Response<T>, Status>,
    {
        self.call(request, call, self.admin.timeout).await.map_err(Error::of_read)
    }

    pub(super) async fn change<Q, T, C>(&self, request: Q, call: C) -> Result<T, Error>
    where
        C: AsyncFn(AdminClient<Connection>, Request<Q>) -> Result<Response<T>, Status>,
    {
        self.call(request, call, self.admin.change_timeout).await
    }

    async fn call<Q, T, C>(&self, request: Q, call: C, timeout: Duration) -> Result<T, Error>
    where
        C: AsyncFn(AdminClient<Connection>, Request<Q>) -> Result<Response<T>, Status>,
    {
        let deadline = Instant::now() + timeout;
        let address = self.address(deadline).await?;
        self.admin.call_once(&address, request, deadline, &call).await
    }

    pub(super) async fn address(&self, deadline: Instant) -> Result<Address, Error> {
        let address = self.look_up(deadline).await?;
        let Some(expected) = self.expected else { return Ok(address) };
        let list = async |mut admin: AdminClient<Connection>, request: Request<v1::ListNodesRequest>| {
            admin.list_nodes(request).await
        };
        let known = self.admin.call_once(&address, v1::ListNodesRequest {}, deadline, &list).await;
        let own = known.map_err(Error::of_read)?.nodes.into_iter().find(|status| status.self_);
        match own.and_then(|status| status.address).filter(|own| own.node_id != expected) {
            Some(other) => {
                let message = format!("n{} answers at {address} instead of n{expected}", other.node_id);
                Err(Error::did_not_happen(Reason::Unspecified, message))
            }
            None => Ok(address),
        }
    }

    /// Whether a slow transfer is making progress on the connection to the node.
    pub(super) fn is_transferring(&self) -> bool {
        let shared = self.admin.shared();
        let address = match &self.target {
            Target::Address(address) => parse_address(address).ok(),
            Target::Id(id) => shared.router.node(*id),
        };
        address.is_some_and(|address| shared.channels.is_transferring(&address))
    }

    async fn look_up(&self, deadline: Instant) -> Result<Address, Error> {
        let id = match &self.target {
            Target::Address(address) => return parse_address(address),
            Target::Id(id) => *id,
        };
        let shared = self.admin.shared();
        if let Some(address) = shared.router.node(id) {
            return Ok(address);
        }
        // After a timeout, the address can still be known.
        let _ = timeout_at(deadline, shared.router.discover(&shared.channels, &[])).await;
        shared.router.node(id).ok_or_else(|| {
            let known: Vec<String> = shared.router.nodes().keys().map(|id| format!("n{id}")).collect();
            let message = format!("n{id} is not a node of this cluster; its nodes are {}", known.join(", "));
            Error::did_not_happen(Reason::Precondition, message)
        })
    }
}
