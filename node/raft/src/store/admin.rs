//! The administrative API of a node. Every method is idempotent, and first checks the operator's epoch, a fencing
//! token.

use super::keyspaces::shards;
use crate::group::Group;
use crate::group::integrity::rollback_guard;
use crate::group::lifecycle;
use crate::store::{Store, first_index, identity, records};
use dtkv_contract::keyspace::CATALOG_GROUP;
use dtkv_contract::v1;
use dtkv_contract::v1::failure::Reason;
use dtkv_node_base::disk_format::{FORMAT_KEYSPACES, FORMAT_STATE_DATABASE};
use dtkv_node_base::failure::Failure;
use dtkv_node_base::ids::{GroupId, NodeId};
use dtkv_node_base::peer_v1 as peer;
use dtkv_node_base::storage_v1 as pb;
use dtkv_node_net::transport::{NodeAddress, ReplySender};
use std::collections::BTreeSet;
use std::time::Duration;

/// Timeout of a membership change.
const CHANGE_TIMEOUT: Duration = Duration::from_secs(30);
const TRANSFER_TIMEOUT: Duration = Duration::from_secs(5);
/// How long to wait for an answer from the node that is to take leadership.
const PROBE_TIMEOUT: Duration = Duration::from_secs(1);
const CREATE_TIMEOUT: Duration = Duration::from_secs(5);

pub(super) fn io_failure(error: std::io::Error) -> Failure {
    Failure::internal(format!("the engine failed: {error}"))
}

/// Refuses a change from a superseded operator, or from an administrator, whose requests have the epoch 0.
fn outdated_epoch(epoch: u64, known: u64) -> Failure {
    if epoch == 0 {
        return Failure::precondition(
            "an operator manages this cluster, and the request has no operator epoch; make the change with kubectl, or \
             with --despite-operator if the command has that option",
        );
    }
    Failure::precondition(format!(
        "operator epoch {epoch} is older than {known}, which this node has seen: another operator has taken over"
    ))
}

impl Store {
    /// Refuses an epoch below the highest one seen, and durably stores a higher one.
    pub(super) async fn check_epoch(&self, epoch: u64) -> Result<(), Failure> {
        if epoch == self.0.identity.read().operator_epoch {
            return Ok(());
        }
        let raise = |identity: &mut identity::NodeIdentity| {
            let known = identity.operator_epoch;
            if epoch < known {
                return Err(outdated_epoch(epoch, known));
            }
            identity.operator_epoch = epoch;
            Ok(())
        };
        self.update_identity(raise).await
    }

    /// Serializes changes of the identity, and publishes each only once it is durable. So nothing happens under an
    /// epoch that a crash would undo, and an older identity never overwrites a newer one on disk.
    pub(super) async fn update_identity(
        &self,
        change: impl FnOnce(&mut identity::NodeIdentity) -> Result<(), Failure>,
    ) -> Result<(), Failure> {
        let _saving = self.0.saving_identity.lock().await;
        let mut changed = self.0.identity.read().clone();
        change(&mut changed)?;
        identity::save(&self.0.engine, &changed).await.map_err(io_failure)?;
        *self.0.identity.write() = changed;
        Ok(())
    }

    /// Stores what the other nodes have reported about access, if it has changed.
    ///
    /// # Errors
    /// When the engine fails.
    pub async fn save_known_access(&self) -> Result<(), Failure> {
        let known = self.0.transport.options().entrance.peers.to_store();
        if self.0.identity.read().access == known {
            return Ok(());
        }
        self.update_identity(|identity| {
            identity.access = known;
            Ok(())
        })
        .await
    }

    /// Adds nodes to the address book.
    ///
    /// # Errors
    /// PRECONDITION for an old epoch or a tombstoned node, INVALID_ARGUMENT for id 0.
    pub async fn add_nodes(&self, request: v1::AddNodesRequest) -> Result<v1::AddNodesResponse, Failure> {
        self.check_epoch(request.epoch).await?;
        self.learn_nodes(&request.nodes).await?;
        Ok(v1::AddNodesResponse {})
    }

    async fn learn_nodes(&self, nodes: &[v1::NodeAddress]) -> Result<(), Failure> {
        for node in nodes {
            let id = NodeId(node.node_id);
            if id == self.node_id() {
                continue;
            }
            if node.node_id == 0 || node.peer_address.is_empty() {
                return Err(Failure::invalid("a node needs an id above 0 and a peer address"));
            }
            if self.0.transport.book().is_tombstone(id) {
                return Err(Failure::precondition(format!(
                    "{id} was permanently removed from the cluster: let the node join under a new id, with an empty disk"
                )));
            }
            self.0.transport.book().put(NodeAddress {
                node: id,
                peer_address: node.peer_address.clone(),
                client_address: node.client_address.clone(),
                incarnation: String::new(),
                tombstone: false,
            })?;
            self.save_node(id).await.map_err(io_failure)?;
        }
        Ok(())
    }

    /// Persists the address book entry of a node.
    pub(super) async fn save_node(&self, node: NodeId) -> std::io::Result<()> {
        match self.0.transport.book().get(node) {
            Some(entry) => self.0.engine.write(vec![records::address_op(entry)]).await,
            None => Ok(()),
        }
    }

    /// Makes this node a member of a cluster.
    ///
    /// # Errors
    /// PRECONDITION when it belongs to another cluster.
    pub async fn join_cluster(
        &self,
        request: v1::JoinClusterRequest,
    ) -> Result<v1::JoinClusterResponse, Failure> {
        self.check_epoch(request.epoch).await?;
        if request.cluster_id.is_empty() {
            return Err(Failure::invalid("the cluster id must not be empty"));
        }
        let _changing = self.0.changing.lock().await;
        let known = self.0.identity.read().cluster_id.clone();
        if !known.is_empty() && known != request.cluster_id {
            return Err(Failure::precondition(format!(
                "{} belongs to cluster {known}, not {}: a node cannot change its cluster",
                self.node_id(),
                request.cluster_id
            )));
        }
        if known.is_empty() {
            let join = |identity: &mut identity::NodeIdentity| {
                identity.cluster_id = request.cluster_id.clone();
                Ok(())
            };
            self.update_identity(join).await?;
            self.0.transport.set_cluster_id(&request.cluster_id);
        }
        self.learn_nodes(&request.nodes).await?;
        Ok(v1::JoinClusterResponse {})
    }

    pub(super) fn check_cluster(&self, cluster_id: &str) -> Result<(), Failure> {
        let known = self.0.identity.read().cluster_id.clone();
        match known {
            known if known.is_empty() => {
                Err(Failure::precondition(format!("{} has not joined a cluster yet", self.node_id())))
            }
            known if known == cluster_id => Ok(()),
            known => Err(Failure::precondition(format!(
                "{} belongs to cluster {known}, not {cluster_id}",
                self.node_id()
            ))),
        }
    }

    /// Creates this node's replica of a new group.
    ///
    /// # Errors
    /// PRECONDITION when the group exists with another layout, was destroyed with this layout, or the node is
    /// draining.
    pub async fn bootstrap(&self, request: v1::BootstrapRequest) -> Result<v1::BootstrapResponse, Failure> {
        self.check_epoch(request.epoch).await?;
        self.check_cluster(&request.cluster_id)?;
        let members: BTreeSet<NodeId> = request.members.iter().map(|id| NodeId(*id)).collect();
        if !members.contains(&self.node_id()) || members.len() != request.members.len() {
            let node = self.node_id();
            return Err(Failure::invalid(format!(
                "the members must be distinct and include {node}, which received this request"
            )));
        }
        if request.group_id == 0 {
            return Err(Failure::invalid("group ids start at 1"));
        }
        self.check_known(&members)?;
        self.leave_first_format().await?;
        let is_of_keyspaces = shards::is_of_keyspaces(request.group_id, &request.layout_hash);
        if is_of_keyspaces {
            self.reach_format_with_all(FORMAT_KEYSPACES).await?;
        }
        let _changing = self.0.changing.lock().await;
        let id = GroupId(request.group_id);
        let wanted = descriptor_of(&request, &members)?;
        let existing = records::descriptor(&self.0.engine, id).map_err(io_failure)?;
        let created = match &existing {
            Some(existing) if existing.generation != wanted.generation => {
                self.check_not_destroyed(&wanted)?;
                return Err(Failure::precondition(format!(
                    "{id} exists already, with another layout or other members"
                )));
            }
            Some(_) => false,
            None => {
                self.check_kind(id, is_of_keyspaces)?;
                self.check_not_ended(&wanted).await?;
                self.create(&wanted, 0, None, self.may_have_lost(&wanted).await?).await?;
                true
            }
        };
        if created && request.epoch == 0 && request.group_id < CATALOG_GROUP {
            self.queue_bootstrapped(request.group_id).await;
        }
        let leads = request.preferred_leader == 0 || request.preferred_leader == self.node_id().0;
        if leads {
            self.group(id)?.initialize(members).await?;
        }
        Ok(v1::BootstrapResponse { created })
    }

    fn check_not_destroyed(&self, descriptor: &pb::Descriptor) -> Result<(), Failure> {
        let id = GroupId(descriptor.group_id);
        match records::replica_tombstone(&self.0.engine, id).map_err(io_failure)? {
            Some(tombstone) => check_tombstone(&tombstone, descriptor, u64::MAX),
            None => Ok(()),
        }
    }

    /// Checks that the addresses of all members are known. A member without one could never vote.
    fn check_known(&self, members: &BTreeSet<NodeId>) -> Result<(), Failure> {
        match members.iter().find(|node| self.address(**node).is_none()) {
            Some(node) => Err(Failure::precondition(format!(
                "{} does not know {node}: add the node to the cluster first",
                self.node_id()
            ))),
            None => Ok(()),
        }
    }

    /// Whether this node takes a replica of the group now.
    pub(super) fn check_new_replica(&self, id: GroupId) -> Result<(), Failure> {
        let me = self.node_id();
        if self.0.identity.read().draining {
            return Err(Failure::precondition(format!("{me} is draining and accepts no new replicas")));
        }
        if self.0.restoring.lock().contains(&id) {
            return Err(Failure::new(
                Reason::GroupNotReady,
                format!("{me} is restoring {id}; wait until that has ended"),
            ));
        }
        self.check_space()
    }

    /// Writes the descriptor and starts an empty replica. If it replaces one that the disk may have lost, it counts
    /// in no quorum until it has caught up.
    pub(super) async fn create(
        &self,
        descriptor: &pb::Descriptor,
        config_index: u64,
        committed: Option<peer::LogId>,
        may_be_lost: bool,
    ) -> Result<Group, Failure> {
        let id = GroupId(descriptor.group_id);
        self.check_new_replica(id)?;
        if shards::is_of_keyspaces(id.0, &descriptor.layout_hash) {
            self.reach_format(FORMAT_KEYSPACES)?;
        }
        let mut descriptor = descriptor.clone();
        if let Some(tombstone) = records::replica_tombstone(&self.0.engine, id).map_err(io_failure)? {
            check_tombstone(&tombstone, &descriptor, config_index)?;
            descriptor.first_epoch = self.0.engine.sequence() << EPOCH_BITS;
        }
        if let Some(seed) = &mut descriptor.seed {
            self.reach_format(FORMAT_STATE_DATABASE)?;
            seed.epoch = seed.epoch.max(descriptor.first_epoch);
        }
        let era = if may_be_lost { 0 } else { self.0.transport.disks().era() };
        let ops = vec![records::descriptor_op(&descriptor), rollback_guard::counted_op(id, era, committed)];
        self.0.engine.write(ops).await.map_err(io_failure)?;
        self.start_group(&descriptor).await.map_err(io_failure)
    }

    /// Handles a leader's request to prepare an empty replica for a learner.
    pub(super) async fn create_replica(
        &self,
        group_id: u32,
        generation: u64,
        call: u64,
        create: peer::CreateReplica,
        reply: ReplySender,
    ) {
        let refused = match self.create_learner(group_id, generation, create).await {
            Ok(()) => String::new(),
            Err(failure) => failure.message,
        };
        let body = peer::message::Body::CreateReplicaReply(peer::CreateReplicaReply { refused });
        reply.send(peer::Message { group_id, generation, call, body: Some(body) });
    }

    async fn create_learner(
        &self,
        group_id: u32,
        generation: u64,
        create: peer::CreateReplica,
    ) -> Result<(), Failure> {
        let _changing = self.0.changing.lock().await;
        let id = GroupId(group_id);
        let nodes: Vec<_> = create
            .nodes
            .into_iter()
            .map(|node| v1::NodeAddress {
                node_id: node.node_id,
                client_address: node.client_address,
                peer_address: node.peer_address,
            })
            .collect();
        self.learn_nodes(&nodes).await?;
        self.learn_restore_state(&create.restore_state).await?;
        if create.restored_at_ms > 0 && self.backups().restored_at_ms == 0 {
            self.record_restore(v1::RecordRestoreRequest {
                at_ms: create.restored_at_ms,
                restored_from: create.restored_from,
            })
            .await?;
        }
        match records::descriptor(&self.0.engine, id).map_err(io_failure)? {
            Some(existing) if existing.generation == generation => Ok(()),
            Some(_) => Err(Failure::precondition(format!(
                "{} has a replica of another generation of {id}",
                self.node_id()
            ))),
            None => {
                let layout_hash = create.layout_hash;
                let descriptor = pb::Descriptor { group_id, generation, layout_hash, ..Default::default() };
                let is_member = nodes.iter().any(|member| member.node_id == self.node_id().0);
                self.create(&descriptor, create.config_index, create.committed, is_member).await.map(|_| ())
            }
        }
    }

    /// Adds a learner, after its node has prepared an empty replica.
    ///
    /// # Errors
    /// NOT_LEADER, PRECONDITION, or a timeout with an unknown outcome.
    pub async fn add_learner(
        &self,
        request: v1::AddLearnerRequest,
    ) -> Result<v1::MembershipResponse, Failure> {
        self.check_epoch(request.epoch).await?;
        let address = request.node.ok_or_else(|| Failure::invalid("the node is missing"))?;
        let node = NodeId(address.node_id);
        let group = self.group(GroupId(request.group_id))?;
        if !group.is_leader() {
            return Err(Failure::not_leader(group.id(), group.leader()));
        }
        group.check_before_learner(node, request.expected_config_index)?;
        self.learn_nodes(&[address]).await?;
        if node != self.node_id() {
            self.ask_for_replica(&group, node).await?;
        }
        let config_index =
            group.add_learner(node, request.expected_config_index, request.wait, CHANGE_TIMEOUT).await?;
        Ok(v1::MembershipResponse { config_index })
    }

    pub(super) async fn ask_for_replica(&self, group: &Group, node: NodeId) -> Result<(), Failure> {
        let of_own_term = || group.last_committed().filter(|id| Some(id.term) == group.leads());
        let not_leader = || Failure::not_leader(group.id(), group.leader());
        let is_member = |status: &v1::GroupStatus| {
            [&status.voters, &status.outgoing_voters, &status.learners]
                .iter()
                .any(|ids| ids.contains(&node.0))
        };
        let mut status = group.status_now();
        // Only a confirmed leader knows that the node is not a member, whose disk may have lost the replica. For a
        // member, skip the confirmation, because the quorum may need that very replica.
        if !is_member(&status) || of_own_term().is_none() {
            status = group.status(true).await?;
            if !status.confirmed {
                return Err(not_leader());
            }
        }
        let committed = of_own_term().ok_or_else(not_leader)?;
        let members = status.voters.iter().chain(&status.outgoing_voters).chain(&status.learners);
        let members = members.filter(|id| !self.0.transport.book().is_tombstone(NodeId(**id)));
        let nodes = members.filter_map(|id| self.address(NodeId(*id))).map(|address| peer::KnownNode {
            node_id: address.node_id,
            peer_address: address.peer_address,
            client_address: address.client_address,
        });
        let descriptor =
            records::descriptor(&self.0.engine, group.id()).map_err(io_failure)?.unwrap_or_default();
        let create = peer::CreateReplica {
            // Capped at the commit index, so that the node refuses a leader that has not committed the removal of an
            // earlier replica.
            config_index: status.config_index.min(committed.index),
            committed: Some(committed),
            nodes: nodes.collect(),
            layout_hash: descriptor.layout_hash,
            restored_from: self.restored_from(),
            restored_at_ms: self.backups().restored_at_ms,
            restore_state: prost::Message::encode_to_vec(&self.restore_state()).into(),
        };
        let message = peer::Message {
            group_id: group.id().0,
            generation: group.generation(),
            call: 0,
            body: Some(peer::message::Body::CreateReplica(create)),
        };
        let call = self.0.transport.call(node, peer::Lane::Control, message);
        let answer = tokio::time::timeout(CREATE_TIMEOUT, call).await;
        let answer = answer
            .map_err(|_| Failure::precondition(format!("{node} does not respond; nothing was changed")))?;
        match answer?.body {
            Some(peer::message::Body::CreateReplicaReply(reply)) if reply.refused.is_empty() => Ok(()),
            Some(peer::message::Body::CreateReplicaReply(reply)) => Err(Failure::precondition(reply.refused)),
            _ => Err(Failure::precondition(format!("{node} refused to create a replica of {}", group.id()))),
        }
    }

    /// Changes voters and learners.
    ///
    /// # Errors
    /// NOT_LEADER, PRECONDITION, or a timeout with an unknown outcome.
    pub async fn change_membership(
        &self,
        request: v1::ChangeMembershipRequest,
    ) -> Result<v1::MembershipResponse, Failure> {
        self.check_epoch(request.epoch).await?;
        let group = self.group(GroupId(request.group_id))?;
        let voters: BTreeSet<NodeId> = request.voters.iter().map(|id| NodeId(*id)).collect();
        let learners: BTreeSet<NodeId> = request.learners.iter().map(|id| NodeId(*id)).collect();
        self.check_quorum_alive(&group, &voters)?;
        if group.is_leader() && !voters.contains(&self.node_id()) {
            group.check_before_change(request.expected_config_index, &voters, &learners).await?;
            return self.leave_to_successor(&group, &voters).await;
        }
        let config_index =
            group.change_membership(request.expected_config_index, voters, learners, CHANGE_TIMEOUT).await?;
        Ok(v1::MembershipResponse { config_index })
    }

    /// A leader that is to be removed from the voters first transfers leadership to a voter that stays, and
    /// refers the caller to it. So a group is never led by a node that is not a member.
    async fn leave_to_successor(
        &self,
        group: &Group,
        voters: &BTreeSet<NodeId>,
    ) -> Result<v1::MembershipResponse, Failure> {
        let status = group.status_now();
        let stays = |node: &NodeId| voters.contains(node) && status.voters.contains(&node.0);
        let Some(successor) = group.successors().into_iter().find(stays) else {
            return Err(Failure::precondition(format!(
                "none of the responding voters would remain in {}; change the membership in two steps",
                group.id()
            )));
        };
        let (leader, _) = group.transfer_leader(Some(successor), TRANSFER_TIMEOUT).await?;
        Err(Failure::not_leader(group.id(), Some(leader)))
    }

    /// A voluntary change must not leave a group without a majority of responding voters.
    fn check_quorum_alive(&self, group: &Group, voters: &BTreeSet<NodeId>) -> Result<(), Failure> {
        let me = self.node_id();
        let silent: Vec<String> = voters
            .iter()
            .filter(|node| **node != me && !self.0.transport.is_connected(**node))
            .map(NodeId::to_string)
            .collect();
        if voters.len() - silent.len() > voters.len() / 2 {
            return Ok(());
        }
        Err(Failure::precondition(format!(
            "{}: the new configuration would have no majority, because {} do not respond",
            group.id(),
            silent.join(", ")
        )))
    }

    /// Transfers leadership.
    ///
    /// # Errors
    /// NOT_LEADER, PRECONDITION, or a timeout, after which the old leader may continue.
    pub async fn transfer_leader(
        &self,
        request: v1::TransferLeaderRequest,
    ) -> Result<v1::TransferLeaderResponse, Failure> {
        self.check_epoch(request.epoch).await?;
        let group = self.group(GroupId(request.group_id))?;
        let to = (request.to != 0).then_some(NodeId(request.to));
        let timeout = match request.timeout_ms {
            0 => TRANSFER_TIMEOUT,
            ms => Duration::from_millis(u64::from(ms)),
        };
        if let Some(node) = to.filter(|node| *node != self.node_id() && group.is_leader()) {
            self.check_answers(node, timeout.min(PROBE_TIMEOUT)).await?;
        }
        let (leader, term) = group.transfer_leader(to, timeout).await?;
        Ok(v1::TransferLeaderResponse { leader_id: leader.0, term, pinned_ms: 0 })
    }

    /// Transfers leadership, and pins the new leader for this long.
    ///
    /// # Errors
    /// As [`Store::transfer_leader`].
    pub async fn transfer_and_pin(
        &self,
        request: v1::TransferLeaderRequest,
        pin: Duration,
    ) -> Result<v1::TransferLeaderResponse, Failure> {
        let mut response = self.transfer_leader(request).await?;
        let leader = NodeId(response.leader_id);
        // A zero pin only ends an earlier one. That is needless after a transfer, which has begun a new term.
        if (!pin.is_zero() || leader == self.node_id())
            && let Ok(group) = self.group(GroupId(request.group_id))
            && group.pin(leader, response.term, pin).await
        {
            response.pinned_ms = pin.as_millis() as u64;
        }
        Ok(response)
    }

    /// A leader serves nothing while it hands over, so its successor must be responding.
    async fn check_answers(&self, node: NodeId, timeout: Duration) -> Result<(), Failure> {
        let answer = self.0.transport.probe(node, timeout).await;
        answer.map_err(|failure| {
            let message = format!("{node} does not respond and cannot take leadership now");
            Failure::precondition(format!("{message}: {}", failure.message))
        })
    }

    /// Makes this node hand over its leaderships for a while.
    ///
    /// # Errors
    /// PRECONDITION for an old epoch.
    pub async fn set_leader_eviction(
        &self,
        request: v1::SetLeaderEvictionRequest,
    ) -> Result<v1::SetLeaderEvictionResponse, Failure> {
        self.check_epoch(request.epoch).await?;
        let until = dtkv_node_base::clock::now() + Duration::from_millis(request.ttl_ms);
        *self.0.evicting_until.lock() = (request.ttl_ms > 0).then_some(until);
        let leaders = self.groups().iter().filter(|group| group.is_leader()).count() as u32;
        Ok(v1::SetLeaderEvictionResponse { leaders })
    }

    /// Starts or stops draining. A draining node accepts no new replicas.
    ///
    /// # Errors
    /// PRECONDITION for an old epoch.
    pub async fn set_draining(
        &self,
        request: v1::SetDrainingRequest,
    ) -> Result<v1::SetDrainingResponse, Failure> {
        self.check_epoch(request.epoch).await?;
        let drain = |identity: &mut identity::NodeIdentity| {
            identity.draining = request.draining;
            Ok(())
        };
        self.update_identity(drain).await?;
        Ok(v1::SetDrainingResponse { replicas: self.0.groups.read().len() as u32 })
    }

    /// Destroys this node's replica after a committed configuration has removed it from the group.
    ///
    /// # Errors
    /// PRECONDITION when, as far as this node knows, the configuration at that index still contains it, or when its
    /// state is in doubt and cannot be quarantined.
    pub async fn destroy_replica(
        &self,
        request: v1::DestroyReplicaRequest,
    ) -> Result<v1::DestroyReplicaResponse, Failure> {
        self.check_epoch(request.epoch).await?;
        let _changing = self.0.changing.lock().await;
        let id = GroupId(request.group_id);
        let Some(descriptor) = records::descriptor(&self.0.engine, id).map_err(io_failure)? else {
            return Ok(v1::DestroyReplicaResponse { destroyed: false });
        };
        if let Ok(group) = self.group(id) {
            self.check_removed(&group, request.removed_at_config_index)?;
            let kept = group.set_aside_if_doubted().await;
            kept.map_err(|failure| {
                Failure::precondition(format!("the replica of {id} stays: {}", failure.message))
            })?;
        }
        self.destroy(&descriptor, request.removed_at_config_index, false).await?;
        Ok(v1::DestroyReplicaResponse { destroyed: true })
    }

    /// Whether this replica may be destroyed. A replica that lags cannot know, and trusts the caller.
    fn check_removed(&self, group: &Group, removed_at: u64) -> Result<(), Failure> {
        let status = group.status_now();
        let me = self.node_id();
        let names_me =
            [&status.voters, &status.outgoing_voters, &status.learners].iter().any(|set| set.contains(&me.0));
        let stays = (names_me && status.config_index >= removed_at) || group.is_member_after(removed_at);
        // The indexes of a diverged replica are not those of its group.
        let stays = stays && !group.is_contradicted();
        // The first configuration has index 0. It cannot have removed a replica, but an attempt to add one may have failed.
        let is_blank = status.voters.is_empty() && status.last_index == 0 && status.term == 0;
        if (removed_at == 0 && !is_blank) || stays || group.is_leader() {
            return Err(Failure::precondition(format!(
                "the configuration of {} at index {} contains {me}: remove it from the group first, and pass the index of that change",
                group.id(),
                status.config_index
            )));
        }
        Ok(())
    }

    /// Destroys this node's replica of a group that is being destroyed on all nodes.
    ///
    /// # Errors
    /// PRECONDITION when the cluster id does not match.
    pub async fn destroy_group(
        &self,
        request: v1::DestroyGroupRequest,
    ) -> Result<v1::DestroyGroupResponse, Failure> {
        self.check_epoch(request.epoch).await?;
        self.check_cluster(&request.cluster_id)?;
        self.record_destroyed(request.group_id).await?;
        let _changing = self.0.changing.lock().await;
        let descriptor =
            records::descriptor(&self.0.engine, GroupId(request.group_id)).map_err(io_failure)?;
        let Some(descriptor) = descriptor else { return Ok(v1::DestroyGroupResponse { destroyed: false }) };
        self.end_generation(&descriptor).await?;
        Ok(v1::DestroyGroupResponse { destroyed: true })
    }

    /// Stops a replica and deletes everything that it stored, including its descriptor, in one write with the
    /// tombstone. So a crash leaves either the whole replica or none of it.
    pub(super) async fn destroy(
        &self,
        descriptor: &pb::Descriptor,
        removed_at: u64,
        is_gone: bool,
    ) -> Result<(), Failure> {
        let id = GroupId(descriptor.group_id);
        let destroying = self.0.destroying.write().await;
        self.stop_for_good(descriptor, removed_at, is_gone).await.inspect_err(|failure| {
            self.0.failed.write().insert(id, failure.message.clone());
        })?;
        drop(destroying);
        self.0.engine.destroy_state(id).await.map_err(io_failure)
    }

    async fn stop_for_good(
        &self,
        descriptor: &pb::Descriptor,
        removed_at: u64,
        is_gone: bool,
    ) -> Result<(), Failure> {
        let id = GroupId(descriptor.group_id);
        let group = self.0.groups.write().remove(&id);
        self.0.peers.record_role_change();
        self.0.failed.write().remove(&id);
        if let Some(group) = &group {
            group.shutdown().await;
        }
        let mut tombstone = self.tombstone_of(id)?;
        self.raise_destroyed_index(&mut tombstone, group.map_or(0, |group| group.last_index()));
        if is_gone {
            tombstone.destroyed_generations.push(descriptor.generation);
        } else {
            let earlier =
                if tombstone.generation == descriptor.generation { tombstone.config_index } else { 0 };
            tombstone.generation = descriptor.generation;
            tombstone.config_index = removed_at.max(earlier);
            tombstone.era = self.0.transport.disks().era();
        }
        let mut ops = lifecycle::delete_ops(id);
        ops.push(records::replica_tombstone_op(&tombstone));
        self.0.engine.write(ops).await.map_err(io_failure)
    }

    /// The replica tombstone of a group, or an empty one.
    pub(super) fn tombstone_of(&self, id: GroupId) -> Result<pb::ReplicaTombstone, Failure> {
        let known = records::replica_tombstone(&self.0.engine, id).map_err(io_failure)?;
        Ok(pb::ReplicaTombstone { group_id: id.0, ..known.unwrap_or_default() })
    }

    /// All nodes, as far as this one knows.
    pub fn list_nodes(&self) -> v1::ListNodesResponse {
        let me = v1::NodeStatus {
            address: Some(self.0.options.address.clone()),
            connected: true,
            tombstone: false,
            last_contact_ms: 0,
            self_: true,
        };
        let others = self.0.transport.book().list().into_iter().filter(|entry| entry.node != self.node_id());
        let others = others.map(|entry| v1::NodeStatus {
            connected: self.0.transport.is_connected(entry.node),
            tombstone: entry.tombstone,
            last_contact_ms: self
                .0
                .transport
                .last_contact(entry.node)
                .map_or(u64::MAX, |silence| silence.as_millis() as u64),
            self_: false,
            address: Some(public_address(entry)),
        });
        v1::ListNodesResponse { nodes: std::iter::once(me).chain(others).collect() }
    }
}

/// An entry of the address book in the form that clients get.
pub(super) fn public_address(entry: NodeAddress) -> v1::NodeAddress {
    v1::NodeAddress {
        node_id: entry.node.0,
        client_address: entry.client_address,
        peer_address: entry.peer_address,
    }
}

fn check_tombstone(
    tombstone: &pb::ReplicaTombstone,
    descriptor: &pb::Descriptor,
    config_index: u64,
) -> Result<(), Failure> {
    let id = GroupId(tombstone.group_id);
    if tombstone.destroyed_generations.contains(&descriptor.generation) {
        let message = format!("{id} was destroyed with this layout: create it with a new layout hash");
        return Err(Failure::new(Reason::GroupDestroyed, message));
    }
    if tombstone.generation == descriptor.generation && config_index < tombstone.config_index {
        return Err(Failure::precondition(format!(
            "the replica of {id} was removed by the configuration at index {}, which is newer than {config_index}",
            tombstone.config_index
        )));
    }
    Ok(())
}

/// The first epoch of a recreated replica is the engine's write sequence number shifted left by this many bits, so that
/// it uses no epoch of its predecessor.
pub(super) const EPOCH_BITS: u32 = 16;

/// Builds the descriptor deterministically, so that the same request leads to the same generation on every member.
fn descriptor_of(
    request: &v1::BootstrapRequest,
    members: &BTreeSet<NodeId>,
) -> Result<pb::Descriptor, Failure> {
    let members: Vec<u64> = members.iter().map(|node| node.0).collect();
    let text = format!("{}/{}/{}/{members:?}", request.cluster_id, request.group_id, request.layout_hash);
    let layout_hash = request.layout_hash.clone();
    let mut descriptor =
        pb::Descriptor { group_id: request.group_id, layout_hash, members, ..Default::default() };
    // A node of an earlier release would begin at 0, so it must not get the same generation.
    descriptor.generation = xxhash_rust::xxh3::xxh3_64(text.as_bytes()) ^ first_index::of(&descriptor);
    descriptor.seed = first_index::empty_seed(&descriptor)?;
    Ok(descriptor)
}
