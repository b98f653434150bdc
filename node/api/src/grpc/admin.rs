//! The Admin service. Most calls are authorized, audited and passed to the store.

use super::{CallResult, unbuffered};
use crate::access::{AuthContext, Need};
use crate::caller::Caller;
use crate::calls::rights::Requirement;
use crate::errors;
use crate::monitoring::statuses;
use crate::service::Service;
use dtkv_contract::leaders::{PIN_DEFAULT, PIN_MAX, PIN_METADATA};
use dtkv_contract::metadata::{DISCOVERY, DISCOVERY_ON, SHARDS, SHARDS_ON};
use dtkv_contract::v1::admin_server::Admin;
use dtkv_contract::v1::{self};
use dtkv_credentials::names::cluster_label;
use dtkv_node_base::failure::Failure;
use dtkv_node_base::ids::GroupId;
use dtkv_node_base::planted::{self, Mistake};
use dtkv_node_net::audit::{Line, shortened};

use dtkv_node_raft::store::Store;
use futures::stream::BoxStream;
use futures::{FutureExt, TryFutureExt};
use std::fmt::Debug;
use std::future::Future;
use std::sync::Arc;
use std::time::Duration;
use tonic::metadata::MetadataMap;
use tonic::{Request, Response, Status, Streaming};

#[tonic::async_trait]
impl Admin for Service {
    async fn identity(&self, request: Request<v1::IdentityRequest>) -> CallResult<v1::IdentityResponse> {
        let identity = self.own_state();
        let address = identity.address.map(|address| self.as_reached(address));
        let entrance = &self.0.access.entrance;
        let may_operate = AuthContext::of(&request).may_operate();
        let [plaintext, encrypted] =
            [false, true].map(|is_tls| Some(entrance.tracker.clients(is_tls, may_operate)));
        let tls = identity.tls.map(|tls| v1::TlsState { plaintext, encrypted, ..tls });
        Ok(Response::new(v1::IdentityResponse { address, tls, ..identity }))
    }

    async fn who_am_i(&self, request: Request<v1::WhoAmIRequest>) -> CallResult<v1::WhoAmIResponse> {
        Ok(Response::new(AuthContext::of(&request).describe()))
    }

    async fn limits(&self, _: Request<v1::LimitsRequest>) -> CallResult<v1::LimitsResponse> {
        Ok(Response::new(self.limits_response()))
    }

    async fn list_groups(
        &self,
        request: Request<v1::ListGroupsRequest>,
    ) -> CallResult<v1::ListGroupsResponse> {
        let has_shards = request.metadata().get(SHARDS).is_some_and(|value| value == SHARDS_ON);
        let is_discovery = is_discovery(&request);
        self.ask_store("ListGroups", request, |store, _| async move {
            let mut groups =
                if is_discovery { statuses(&store) } else { store.after_pending_deletes(statuses).await };
            groups.retain(|status| has_shards || !status.of_keyspaces);
            groups.retain(|status| !is_missed_child(&store, status.group_id));
            Ok(v1::ListGroupsResponse { groups })
        })
        .await
    }

    async fn group_status(&self, request: Request<v1::GroupStatusRequest>) -> CallResult<v1::GroupStatus> {
        let may_operate = AuthContext::of(&request).may_operate();
        self.ask_store("GroupStatus", request, |store, request| async move {
            let group = store.group(GroupId(request.group_id))?;
            let mut status = group.status(request.confirm).await?;
            if status.confirmed {
                let grows = store.catalog().of_group(request.group_id).is_some_and(|it| it.max_shards > 0);
                group.describe_partitions(&mut status, may_operate && grows);
            }
            Ok(status)
        })
        .await
    }

    async fn list_nodes(&self, request: Request<v1::ListNodesRequest>) -> CallResult<v1::ListNodesResponse> {
        let is_discovery = is_discovery(&request);
        let mut answer = self
            .ask_store("ListNodes", request, |store, _| async move {
                Ok(if is_discovery {
                    store.list_nodes()
                } else {
                    store.list_nodes_after_pending_removals().await
                })
            })
            .await?;
        for node in &mut answer.get_mut().nodes {
            node.address = node.address.take().map(|address| self.as_reached(address));
        }
        Ok(answer)
    }

    async fn list_external_addresses(
        &self,
        request: Request<v1::ListExternalAddressesRequest>,
    ) -> CallResult<v1::ListExternalAddressesResponse> {
        let list = |store: Store, _| async move { Ok(store.list_external_addresses()) };
        self.ask_store("ListExternalAddresses", request, list).await
    }

    async fn set_external_addresses(
        &self,
        request: Request<v1::SetExternalAddressesRequest>,
    ) -> CallResult<v1::SetExternalAddressesResponse> {
        self.ask_store("SetExternalAddresses", request, |store, request| async move {
            store.set_external_addresses(request).await
        })
        .await
    }

    async fn add_nodes(&self, mut request: Request<v1::AddNodesRequest>) -> CallResult<v1::AddNodesResponse> {
        self.keep_inner_addresses(&mut request.get_mut().nodes);
        self.ask_store("AddNodes", request, |store, request| async move { store.add_nodes(request).await })
            .await
    }

    async fn join_cluster(
        &self,
        mut request: Request<v1::JoinClusterRequest>,
    ) -> CallResult<v1::JoinClusterResponse> {
        self.keep_inner_addresses(&mut request.get_mut().nodes);
        let certified = self.check_certified(&request.get_ref().cluster_id);
        self.ask_store("JoinCluster", request, |store, request| async move {
            certified?;
            store.join_cluster(request).await
        })
        .await
    }

    async fn bootstrap(&self, request: Request<v1::BootstrapRequest>) -> CallResult<v1::BootstrapResponse> {
        self.ask_store("Bootstrap", request, |store, request| async move { store.bootstrap(request).await })
            .await
    }

    async fn add_learner(
        &self,
        mut request: Request<v1::AddLearnerRequest>,
    ) -> CallResult<v1::MembershipResponse> {
        self.keep_inner_addresses(request.get_mut().node.as_mut_slice());
        self.ask_leader("AddLearner", request.get_ref().group_id, request, |store, request| async move {
            store.add_learner(request).await
        })
        .await
    }

    async fn change_membership(
        &self,
        request: Request<v1::ChangeMembershipRequest>,
    ) -> CallResult<v1::MembershipResponse> {
        self.ask_leader(
            "ChangeMembership",
            request.get_ref().group_id,
            request,
            |store, request| async move { store.change_membership(request).await },
        )
        .await
    }

    async fn transfer_leader(
        &self,
        request: Request<v1::TransferLeaderRequest>,
    ) -> CallResult<v1::TransferLeaderResponse> {
        let pin = pin_of(request.metadata());
        self.ask_leader("TransferLeader", request.get_ref().group_id, request, |store, request| async move {
            store.transfer_and_pin(request, pin?).await
        })
        .await
    }

    async fn set_leader_eviction(
        &self,
        request: Request<v1::SetLeaderEvictionRequest>,
    ) -> CallResult<v1::SetLeaderEvictionResponse> {
        self.ask_store("SetLeaderEviction", request, |store, request| async move {
            store.set_leader_eviction(request).await
        })
        .await
    }

    async fn set_draining(
        &self,
        request: Request<v1::SetDrainingRequest>,
    ) -> CallResult<v1::SetDrainingResponse> {
        self.ask_store(
            "SetDraining",
            request,
            |store, request| async move { store.set_draining(request).await },
        )
        .await
    }

    async fn destroy_replica(
        &self,
        request: Request<v1::DestroyReplicaRequest>,
    ) -> CallResult<v1::DestroyReplicaResponse> {
        self.ask_store("DestroyReplica", request, |store, request| async move {
            store.destroy_replica(request).await
        })
        .await
    }

    async fn destroy_group(
        &self,
        request: Request<v1::DestroyGroupRequest>,
    ) -> CallResult<v1::DestroyGroupResponse> {
        self.ask_store("DestroyGroup", request, |store, request| async move {
            if is_missed_child(&store, request.group_id) {
                return Ok(v1::DestroyGroupResponse::default());
            }
            store.destroy_group(request).await
        })
        .await
    }

    async fn tombstone(&self, request: Request<v1::TombstoneRequest>) -> CallResult<v1::TombstoneResponse> {
        self.ask_store("Tombstone", request, |store, request| async move { store.tombstone(request).await })
            .await
    }

    async fn record_groups(
        &self,
        request: Request<v1::RecordGroupsRequest>,
    ) -> CallResult<v1::RecordGroupsResponse> {
        self.ask_store(
            "RecordGroups",
            request,
            |store, request| async move { store.record_groups(request).await },
        )
        .await
    }

    async fn accept_loss(
        &self,
        request: Request<v1::AcceptLossRequest>,
    ) -> CallResult<v1::AcceptLossResponse> {
        let refusal = Failure::precondition(
            "AcceptLoss would issue indexes and fencing tokens again; nothing was changed. Run dtkv cluster accept-loss \
             of release 0.27.0 or later, which calls ReviveGroup",
        );
        self.ask_store("AcceptLoss", request, |_, _| async move { Err(refusal) }).await
    }

    async fn tree_digest(
        &self,
        request: Request<v1::TreeDigestRequest>,
    ) -> CallResult<v1::TreeDigestResponse> {
        let allowed = AuthContext::of(&request).require(request.get_ref().group_id, Need::Read(b""));
        self.ask_store("TreeDigest", request, |store, request| async move {
            allowed?;
            store.tree_digest(request).await
        })
        .await
    }

    async fn repair_replica(
        &self,
        request: Request<v1::RepairReplicaRequest>,
    ) -> CallResult<v1::RepairReplicaResponse> {
        self.ask_store("RepairReplica", request, |store, request| async move {
            store.repair_replica(request).await
        })
        .await
    }

    async fn list_set_aside(
        &self,
        request: Request<v1::ListSetAsideRequest>,
    ) -> CallResult<v1::ListSetAsideResponse> {
        self.ask_store("ListSetAside", request, |store, _| async move { store.list_set_aside().await }).await
    }

    async fn read_set_aside(
        &self,
        request: Request<v1::ReadSetAsideRequest>,
    ) -> CallResult<v1::ReadSetAsideResponse> {
        // Take the group from the name, because the replica may no longer exist.
        let allowed = match Store::set_aside_group(&request.get_ref().name) {
            Some(group) => AuthContext::of(&request).require(group.0, Need::Read(b"")),
            None => {
                Err(Failure::precondition("no state of this name was set aside; dtkv set-aside ls lists all"))
            }
        };
        self.ask_store("ReadSetAside", request, |store, request| async move {
            allowed?;
            store.read_set_aside(request).await
        })
        .await
    }

    async fn remove_set_aside(
        &self,
        request: Request<v1::RemoveSetAsideRequest>,
    ) -> CallResult<v1::RemoveSetAsideResponse> {
        self.ask_store("RemoveSetAside", request, |store, request| async move {
            store.remove_set_aside(request).await
        })
        .await
    }

    async fn backup_group(
        &self,
        request: Request<v1::BackupGroupRequest>,
    ) -> CallResult<BoxStream<'static, Result<v1::BackupChunk, Status>>> {
        Ok(unbuffered::respond(self.stream_backup(request)))
    }

    async fn restore_group(
        &self,
        request: Request<Streaming<v1::RestoreGroupRequest>>,
    ) -> CallResult<v1::RestoreGroupResponse> {
        let caller = Caller::of(&request);
        let (metadata, extensions, messages) = request.into_parts();
        let (header, records) =
            self.receive_restore(messages).await.map_err(|failure| self.status(caller, failure))?;
        let request = Request::from_parts(metadata, extensions, header);
        self.ask_store("RestoreGroup", request, |store, header| async move {
            store.restore_group(header, records).await
        })
        .await
    }

    async fn tombstone_lost(
        &self,
        request: Request<v1::TombstoneRequest>,
    ) -> CallResult<v1::TombstoneResponse> {
        self.ask_store("TombstoneLost", request, |store, request| async move {
            store.tombstone_lost(request).await
        })
        .await
    }

    async fn revive_group(
        &self,
        request: Request<v1::ReviveGroupRequest>,
    ) -> CallResult<v1::ReviveGroupResponse> {
        let service = self.clone();
        self.ask_store("ReviveGroup", request, |store, request| async move {
            let open_shards = service
                .0
                .control
                .splits
                .open_children(GroupId(request.group_id), &request.lost_nodes)
                .await?;
            store.revive_group(request, open_shards).await
        })
        .await
    }

    async fn set_aside_replica(
        &self,
        request: Request<v1::SetAsideReplicaRequest>,
    ) -> CallResult<v1::SetAsideReplicaResponse> {
        self.ask_store("SetAsideReplica", request, |store, request| async move {
            store.set_aside_replica(request).await
        })
        .await
    }

    async fn destroy_generation(
        &self,
        request: Request<v1::DestroyGenerationRequest>,
    ) -> CallResult<v1::DestroyGroupResponse> {
        self.ask_store("DestroyGeneration", request, |store, request| async move {
            store.destroy_generation(request).await
        })
        .await
    }

    async fn list_destroyed(
        &self,
        request: Request<v1::ListDestroyedRequest>,
    ) -> CallResult<v1::ListDestroyedResponse> {
        self.ask_store(
            "ListDestroyed",
            request,
            |store, request| async move { store.list_destroyed(&request) },
        )
        .await
    }

    async fn record_backup(
        &self,
        request: Request<v1::RecordBackupRequest>,
    ) -> CallResult<v1::BackupHistory> {
        let auth = AuthContext::of(&request);
        let mut groups = self.0.store.groups();
        groups.retain(|group| !group.is_of_keyspaces());
        // No group has the id 0, so on a node without replicas this requires a rule that covers all groups.
        let mut ids = groups.iter().map(|group| group.id().0).chain(groups.is_empty().then_some(0));
        // Programs before 0.22.0 leave keyspaces out, and their backups must not count as complete.
        let sees_shards = request.metadata().get(SHARDS).is_some_and(|value| value == SHARDS_ON);
        let covers = |keyspace: &Arc<v1::Keyspace>| {
            if sees_shards {
                auth.check_keyspace(&keyspace.name, |need| need(Need::Read(b"")))
            } else {
                Err(Failure::precondition(
                    "this backup lacks the keyspaces; take it with dtkv 0.22.0 or later",
                ))
            }
        };
        let allowed = ids
            .try_for_each(|id| auth.require(id, Need::Read(b"")))
            .and_then(|()| self.0.store.catalog().all().try_for_each(covers));
        self.ask_store("RecordBackup", request, |store, request| async move {
            allowed?;
            store.record_backup(request).await
        })
        .await
    }

    async fn get_keyspace(&self, request: Request<v1::GetKeyspaceRequest>) -> CallResult<v1::Keyspace> {
        let service = self.clone();
        let caller = Caller::of(&request);
        let auth = AuthContext::of(&request);
        self.ask_store("GetKeyspace", request, |_, request| async move {
            let map = service.show_keyspace(caller, &auth, &request.name, request.fresh).await?;
            // Omit the progress of splits, because clients keep every shard map that differs from the one before.
            Ok(v1::Keyspace { growth: None, ..Arc::unwrap_or_clone(map) })
        })
        .await
    }

    async fn list_keyspaces(
        &self,
        request: Request<v1::ListKeyspacesRequest>,
    ) -> CallResult<v1::ListKeyspacesResponse> {
        let service = self.clone();
        let deadline = self.deadline_of(Caller::of(&request));
        let auth = AuthContext::of(&request);
        self.ask_store("ListKeyspaces", request, |_, request| async move {
            if request.fresh {
                service.0.control.catalog.refresh(deadline).await?;
            }
            Ok(service.visible_keyspaces(&auth))
        })
        .await
    }

    async fn define_shard(
        &self,
        request: Request<v1::DefineShardRequest>,
    ) -> CallResult<v1::DefineShardResponse> {
        self.ask_leader("DefineShard", request.get_ref().group_id, request, |store, request| async move {
            store.define_shard(request).await
        })
        .await
    }

    async fn set_restore_state(&self, request: Request<v1::RestoreState>) -> CallResult<v1::RestoreState> {
        self.ask_store("SetRestoreState", request, |store, state| async move {
            store.set_restore_state(state).await
        })
        .await
    }

    async fn record_restore(
        &self,
        request: Request<v1::RecordRestoreRequest>,
    ) -> CallResult<v1::BackupHistory> {
        self.ask_store("RecordRestore", request, |store, request| async move {
            store.record_restore(request).await
        })
        .await
    }
}

impl Service {
    /// Runs an administrative step on a task of its own, so that a caller that disconnects does not leave it
    /// half done, or out of the audit.
    async fn ask_store<Q: Debug, A, F>(
        &self,
        method: &'static str,
        request: Request<Q>,
        work: impl FnOnce(Store, Q) -> F,
    ) -> CallResult<A>
    where
        A: Send + 'static,
        F: Future<Output = Result<A, Failure>> + Send + 'static,
    {
        let mut call = self.0.metrics.call(method);
        let caller = Caller::of(&request);
        let change = (request.extensions().get() == Some(&Requirement::Operate)).then(|| {
            let detail = Some(shortened(format!("{:?}", request.get_ref()).as_bytes()));
            Line { detail, ..AuthContext::of(&request).line("operate") }
        });
        let entrance = self.0.access.entrance.clone();
        let step = work(self.0.store.clone(), request.into_inner()).inspect(move |result| {
            change
                .into_iter()
                .for_each(|line| entrance.audit.write(Line { outcome: errors::outcome(result), ..line }));
        });
        let result = tokio::spawn(self.0.store.supervisor().contain(step)).await;
        let result =
            result.unwrap_or_else(|error| Err(Failure::internal(error.to_string()).unknown())).flatten();
        call.ended(&result);
        result.map(Response::new).map_err(|failure| self.status(caller, failure))
    }

    /// Like `ask_store`, for a step that only the leader of a group takes. Other nodes name the leader and do not
    /// forward the call, because each node fences operators by its own epoch.
    async fn ask_leader<Q: Debug, A, F>(
        &self,
        method: &'static str,
        group_id: u32,
        request: Request<Q>,
        work: impl FnOnce(Store, Q) -> F,
    ) -> CallResult<A>
    where
        A: Send + 'static,
        F: Future<Output = Result<A, Failure>> + Send + 'static,
    {
        let service = self.clone();
        let caller = Caller::of(&request);
        self.ask_store(method, request, |store, request| {
            work(store, request).or_else(move |failure| async move {
                Err(service.0.peers.refer(caller, GroupId(group_id), failure).await)
            })
        })
        .await
    }

    /// Checks that the node's certificate is for this cluster. With that of another one, it could not reach any peer.
    fn check_certified(&self, cluster_id: &str) -> Result<(), Failure> {
        match self.0.access.entrance.tls.loaded() {
            Some(loaded) if !cluster_id.is_empty() && loaded.cluster != cluster_label(cluster_id) => {
                let own = &loaded.cluster;
                Err(Failure::precondition(format!(
                    "by its certificate this node belongs to cluster {own}, not {cluster_id}; use that id, or another \
                     certificate"
                )))
            }
            _ => Ok(()),
        }
    }
}

/// How long a transfer pins the new leader.
fn pin_of(metadata: &MetadataMap) -> Result<Duration, Failure> {
    let Some(value) = metadata.get(PIN_METADATA) else { return Ok(PIN_DEFAULT) };
    let pin = value.to_str().ok().and_then(|ms| ms.parse().ok()).map(Duration::from_millis);
    pin.filter(|pin| *pin <= PIN_MAX).ok_or_else(|| {
        let most = PIN_MAX.as_millis();
        Failure::invalid(format!(
            "a pin ({PIN_METADATA}) must be a number of ms from 0 to {most}, which is 365 days"
        ))
    })
}

/// A planted mistake: a child of a keyspace that is being destroyed is neither listed nor destroyed.
fn is_missed_child(store: &Store, id: u32) -> bool {
    planted::has(Mistake::DestroyMissesChild)
        && store.group(GroupId(id)).is_ok_and(|group| group.client_generation() != group.generation())
        && store.catalog().of_group(id).is_none_or(|entry| entry.state() != v1::keyspace::State::Ready)
}

/// Whether a client only searches for nodes and groups. It needs no durable answer, and must not wait for a stalled disk.
fn is_discovery<T>(request: &Request<T>) -> bool {
    request.metadata().get(DISCOVERY).is_some_and(|value| value == DISCOVERY_ON)
}
