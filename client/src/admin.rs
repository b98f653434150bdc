//! Administration of clusters, nodes, groups and keyspaces.
//!
//! [`Admin`] sends requests to the leader of a group, and offers larger steps: initialize a cluster, create or destroy
//! a group or keyspace, wait for leaders. They are safe to repeat, and complete the work of a failed attempt.
//! [`NodeAdmin`] sends requests to one node. [`health`] evaluates the reports of the nodes.
//!
//! # Errors
//! Every call can fail with [`ErrorKind::DidNotHappen`](crate::ErrorKind::DidNotHappen), and a change also with
//! [`ErrorKind::OutcomeUnknown`](crate::ErrorKind::OutcomeUnknown). [`Error::reason`] returns the cause. Each call
//! lists its own reasons.

mod backoff;
mod backup;
mod beginning;
mod generations;
mod grow;
pub mod health;
mod init;
mod joining;
mod keyspaces;
mod known;
mod losses;
#[doc(hidden)]
pub mod membership;
mod node;
#[doc(hidden)]
pub mod placing;
mod planner_input;
#[doc(hidden)]
pub mod rebalance;
pub mod revival;
mod round;
mod stall;
mod survey;

pub use backup::BackupStream;
#[doc(hidden)]
pub use dtkv_contract::history::DATA_FORMAT as HISTORY_DATA_FORMAT;
#[doc(inline)]
pub use dtkv_health::{
    BackupsView, Generation, GroupInfo, GroupView, GroupsReport, HistoryView, KeyspaceView, NodeInfo,
    NodeView, RateLimitsView, ReplicaView, ShardView, backup_history, restore_state,
};
#[doc(hidden)]
pub use dtkv_health::{can_hide, is_outdated_shard};
pub use generations::GivenUpGeneration;
pub use grow::Growth;
pub use init::{ClusterInit, InitProgress, InitReport};
#[doc(hidden)]
pub use keyspaces::Catalog;
pub use keyspaces::{NewKeyspace, RateLimitChange, ReplacedShard};
pub use losses::{Endangered, GiveUp};
pub use node::{NodeAdmin, Target};

use crate::channel::connection::Connection;
use crate::channel::{Address, call_error, no_answer};
use crate::dispatch::{Handle, Shared};
use crate::error::Error;
use crate::metadata::{SHARDS, SHARDS_ON};
use crate::route::Wanted;
use crate::v1::admin_client::AdminClient;
use crate::v1::failure::Reason;
use crate::v1::{self, GroupStatus, NodeAddress, Role};
use prost::Message;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;
use tonic::metadata::MetadataValue;
use tonic::{Request, Response, Status};

const TIMEOUT: Duration = Duration::from_secs(10);
const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// The deadline sent to the node is this much later than the client's own, so that the client times out first, with an
/// error that names the node.
const REQUEST_DELAY: Duration = Duration::from_millis(100);

/// Administration of a cluster. Created by [`Client::admin`](crate::Client::admin); cheap to clone.
#[derive(Clone)]
pub struct Admin {
    pub(crate) handle: Arc<Handle>,
    epoch: u64,
    timeout: Duration,
    change_timeout: Duration,
    pin: Option<Duration>,
    lists_shards: bool,
    has_default_count: bool,
    lost: Arc<[u64]>,
    given_up: Arc<[GiveUp]>,
}

impl Admin {
    pub(crate) fn new(handle: Arc<Handle>) -> Admin {
        Admin {
            handle,
            epoch: 0,
            timeout: TIMEOUT,
            change_timeout: TIMEOUT,
            pin: None,
            lists_shards: false,
            has_default_count: false,
            lost: Arc::new([]),
            given_up: Arc::new([]),
        }
    }

    /// Sends this operator epoch with every change. Nodes refuse epochs below the highest one that they have seen. The
    /// default, 0, is for clusters without an operator.
    #[must_use]
    pub fn with_epoch(mut self, epoch: u64) -> Admin {
        self.epoch = epoch;
        self
    }

    /// Sets the deadline of each call: 10 s by default.
    #[must_use]
    pub fn with_timeout(mut self, timeout: Duration) -> Admin {
        self.timeout = timeout;
        self.change_timeout = timeout;
        self
    }

    /// Sets another deadline for calls that change something. Steps that copy a group have no deadline, and wait this
    /// long for a stalled node.
    #[must_use]
    pub fn with_change_timeout(mut self, timeout: Duration) -> Admin {
        self.change_timeout = timeout;
        self
    }

    /// Sets how long a transfer pins the new leader, so that neither the nodes nor the operator move it for balance or
    /// priorities: an hour by default, and at most 365 days. Zero pins nothing, and ends an earlier pin.
    #[must_use]
    pub fn with_pin(mut self, pin: Duration) -> Admin {
        self.pin = Some(pin);
        self
    }

    /// Makes lists of groups include the shards of keyspaces and their catalog.
    #[must_use]
    pub fn with_shards(mut self) -> Admin {
        self.lists_shards = true;
        self
    }

    /// Marks the number of replicas of new numbered groups as a default, which is not recorded as a request.
    #[doc(hidden)]
    #[must_use]
    pub fn with_default_count(mut self, is_default: bool) -> Admin {
        self.has_default_count = is_default;
        self
    }

    /// Lets a [`Catalog`] be read without an answer from these nodes, which the caller is about to remove for good.
    #[doc(hidden)]
    #[must_use]
    pub fn with_lost(mut self, nodes: impl IntoIterator<Item = u64>) -> Admin {
        self.lost = nodes.into_iter().collect();
        self
    }

    /// Lets [`Admin::group_destroy`] delete what is left of these shards, or of the catalog, if no replica is intact.
    #[must_use]
    pub fn with_given_up(mut self, groups: &[GiveUp]) -> Admin {
        self.given_up = groups.into();
        self
    }

    /// Returns the administration of one node, given by its id or address.
    pub fn node(&self, target: impl Into<Target>) -> NodeAdmin {
        NodeAdmin::new(self.clone(), target.into())
    }

    pub(crate) fn shared(&self) -> &Arc<Shared> {
        self.handle.shared()
    }

    /// Returns the status of a group from its leader. With `confirm`, the leader first confirms its role with a quorum.
    ///
    /// # Errors
    /// `GroupNotReady` without a reachable leader, `GroupNotFound` if the group does not exist.
    pub async fn group_status(&self, group_id: u32, confirm: bool) -> Result<GroupStatus, Error> {
        let request = v1::GroupStatusRequest { group_id, confirm };
        let status = self.at_leader(group_id, true, request, async |mut admin, request| {
            let answer = admin.group_status(request).await?;
            if answer.get_ref().role() == Role::Leader {
                Ok(answer)
            } else {
                Err(not_leading(answer.get_ref()))
            }
        });
        status.await
    }

    /// Adds a learner to a group, and returns the index of the new configuration. With `wait`, it first waits until the
    /// learner has caught up.
    ///
    /// # Errors
    /// `Precondition` if the configuration index is not the expected one; `None` accepts any.
    pub async fn add_learner(
        &self,
        group_id: u32,
        node: NodeAddress,
        expected_config_index: Option<u64>,
        wait: bool,
    ) -> Result<u64, Error> {
        let request = v1::AddLearnerRequest {
            epoch: self.epoch,
            group_id,
            node: Some(node),
            expected_config_index,
            wait,
        };
        let answer = self
            .at_leader(group_id, false, request, async |mut admin, request| admin.add_learner(request).await);
        Ok(answer.await?.config_index)
    }

    /// Sets the voters and learners of a group, and returns the index of the new configuration.
    ///
    /// # Errors
    /// `Precondition` if the configuration index is not the expected one.
    pub async fn change_membership(
        &self,
        group_id: u32,
        expected_config_index: u64,
        voters: Vec<u64>,
        learners: Vec<u64>,
    ) -> Result<u64, Error> {
        let request = v1::ChangeMembershipRequest {
            epoch: self.epoch,
            group_id,
            expected_config_index,
            voters,
            learners,
        };
        let answer = self.at_leader(group_id, false, request, async |mut admin, request| {
            admin.change_membership(request).await
        });
        Ok(answer.await?.config_index)
    }

    /// Transfers the leadership of a group to a node; `None` selects a follower that is up to date. Succeeds if the node
    /// already leads. The new leader is [pinned](Admin::with_pin).
    ///
    /// # Errors
    /// `Timeout` or `Precondition` if the node does not take over. The previous leader then usually remains.
    pub async fn transfer_leader(
        &self,
        group_id: u32,
        to: Option<u64>,
    ) -> Result<v1::TransferLeaderResponse, Error> {
        let timeout_ms = u32::try_from(self.change_timeout.as_millis()).unwrap_or(u32::MAX);
        let request =
            v1::TransferLeaderRequest { epoch: self.epoch, group_id, to: to.unwrap_or(0), timeout_ms };
        let answer = self.at_leader(group_id, false, request, async |mut admin, request| {
            admin.transfer_leader(request).await
        });
        let answer = answer.await?;
        if let Some(leader) = self.shared().router.node(answer.leader_id) {
            let leader = NodeAddress {
                node_id: answer.leader_id,
                client_address: leader.to_string(),
                ..NodeAddress::default()
            };
            self.shared().router.redirect(group_id, &leader);
        }
        Ok(answer)
    }

    /// Waits until each of these groups has a leader that is ready. Calls `progress` with the number of ready groups,
    /// and of all.
    ///
    /// # Errors
    /// `GroupNotReady` after the timeout. The message names the groups, and the nodes that do not answer.
    pub async fn wait_ready(
        &self,
        groups: &[u32],
        timeout: Duration,
        mut progress: impl FnMut(usize, usize) + Send,
    ) -> Result<(), Error> {
        let deadline = Instant::now() + timeout;
        loop {
            let report = self.clone().with_shards().groups().await.unwrap_or_else(|error| GroupsReport {
                unreachable: vec![(String::new(), error)],
                ..GroupsReport::default()
            });
            let found = |id: &u32| report.groups.iter().find(|group| group.group_id == *id);
            let ready = |id: &u32| found(id).is_some_and(|group| is_ready(&group.replicas));
            let missing: Vec<u32> = groups.iter().copied().filter(|id| !ready(id)).collect();
            progress(groups.len() - missing.len(), groups.len());
            if missing.is_empty() {
                return Ok(());
            }
            if Instant::now() + POLL_INTERVAL >= deadline {
                return Err(not_ready(&missing, &report, timeout));
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }

    /// Calls the leader of a group. Follows redirects and waits for elections until the deadline.
    async fn at_leader<Q, T, C>(&self, group: u32, is_read: bool, request: Q, call: C) -> Result<T, Error>
    where
        Q: Clone,
        C: AsyncFn(AdminClient<Connection>, Request<Q>) -> Result<Response<T>, Status>,
    {
        let shared = self.shared();
        let deadline = Instant::now() + if is_read { self.timeout } else { self.change_timeout };
        let mut attempt = 0;
        loop {
            let hop = shared.find_hop(group, Wanted::Leader, deadline).await?;
            let outcome = tokio::select! {
                outcome = self.call_once(&hop.address, request.clone(), deadline, &call) => outcome,
                () = shared.served_elsewhere(group, Wanted::Leader, &hop), if is_read => continue,
            };
            let error = match outcome {
                Ok(answer) => return Ok(answer),
                Err(error) if is_read => error.of_read(),
                Err(error) => error,
            };
            attempt += 1;
            match shared.after_failure(group, &hop, &error, is_read, attempt) {
                Some(pause) if Instant::now() + pause < deadline => tokio::time::sleep(pause).await,
                _ => return Err(error),
            }
        }
    }

    /// Calls a node once.
    async fn call_once<Q, T, C>(
        &self,
        address: &Address,
        request: Q,
        deadline: Instant,
        call: &C,
    ) -> Result<T, Error>
    where
        C: AsyncFn(AdminClient<Connection>, Request<Q>) -> Result<Response<T>, Status>,
    {
        let admin = self.shared().channels.admin(address)?;
        let mut request = Request::new(request);
        let left = deadline.saturating_duration_since(Instant::now());
        request.set_timeout(left + REQUEST_DELAY);
        // Only `TransferLeader` reads this metadata.
        if let Some(pin) = self.pin {
            let ms = u64::try_from(pin.as_millis()).unwrap_or(u64::MAX);
            request.metadata_mut().insert(dtkv_contract::leaders::PIN_METADATA, ms.into());
        }
        if self.lists_shards {
            request.metadata_mut().insert(SHARDS, MetadataValue::from_static(SHARDS_ON));
        }
        match tokio::time::timeout_at(deadline, call(admin, request)).await {
            Ok(Ok(response)) => Ok(response.into_inner()),
            Ok(Err(status)) => Err(call_error(address, &status)),
            Err(_) => Err(Error::outcome_unknown(Reason::Timeout, no_answer(address, left))),
        }
    }
}

/// Turns a follower's status into a redirect to the leader. Every replica answers a request for its status, so the node
/// sends no redirect itself.
fn not_leading(status: &GroupStatus) -> Status {
    let leader = (status.leader_id != 0 && status.leader_id != status.node_id)
        .then(|| NodeAddress { node_id: status.leader_id, ..NodeAddress::default() });
    let message = format!("n{} does not lead group {}", status.node_id, status.group_id);
    let failure = v1::Failure {
        reason: Reason::NotLeader.into(),
        message: message.clone(),
        leader,
        ..v1::Failure::default()
    };
    Status::with_details(tonic::Code::FailedPrecondition, message, failure.encode_to_vec().into())
}

fn is_ready(replicas: &[GroupStatus]) -> bool {
    replicas.iter().any(|status| status.role() == Role::Leader && status.ready)
}

fn not_ready(missing: &[u32], report: &GroupsReport, timeout: Duration) -> Error {
    let named: Vec<String> = missing.iter().take(8).map(u32::to_string).collect();
    let more = if missing.len() > named.len() { " ..." } else { "" };
    let mut message = format!(
        "{} of the groups have no leader after {} ms: {}{more}",
        missing.len(),
        timeout.as_millis(),
        named.join(", ")
    );
    for (_, error) in &report.unreachable {
        message = format!("{message}; {}", error.message());
    }
    Error::did_not_happen(Reason::GroupNotReady, message)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn group_without_leader_is_not_ready_and_the_error_names_it() {
        let replica = |role: Role| GroupStatus { role: role.into(), ready: true, ..GroupStatus::default() };
        assert!(is_ready(&[replica(Role::Follower), replica(Role::Leader)]));
        assert!(!is_ready(&[replica(Role::Candidate)]));
        let error = not_ready(&[7], &GroupsReport::default(), Duration::from_secs(1));
        assert!(error.message().contains("7"), "{error}");
    }
}
