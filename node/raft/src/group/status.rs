//! The status of a replica.

use crate::group::Group;
use crate::group::consensus::types::TypeConfig;
use crate::group::leader::peer_liveness::NoEntries;
use dtkv_contract::v1::{self, Consistency, Role};
use dtkv_node_base::clock;
use dtkv_node_base::failure::Failure;
use dtkv_node_base::ids::NodeId;
use openraft::async_runtime::WatchReceiver;
use openraft::{RaftMetrics, ServerState};
use std::sync::atomic::Ordering;
use std::time::Duration;

/// Timeout for the confirmation by a quorum.
const CONFIRM_TIMEOUT: Duration = Duration::from_secs(2);

impl Group {
    /// The state of this replica. With `confirm`, a leader first asks a quorum whether it still leads; other
    /// replicas answer without confirmation.
    ///
    /// # Errors
    /// When the quorum did not answer the leader.
    pub async fn status(&self, confirm: bool) -> Result<v1::GroupStatus, Failure> {
        let mut confirmed = false;
        if confirm && self.is_leader() {
            self.wake();
            self.check_quorum()?;
            self.0.reads.permit(Consistency::Linearizable, clock::now() + CONFIRM_TIMEOUT).await?;
            confirmed = true;
        }
        Ok(v1::GroupStatus { confirmed, ..self.status_now() })
    }

    /// Whether this replica has applied the log up to `index` and is still a member, so that no entry up to
    /// there has removed it.
    pub fn is_member_after(&self, index: u64) -> bool {
        let (applied, members) = self.0.replica.applied_state();
        applied.is_some_and(|id| id.index() >= index)
            && members.membership().get_node(&self.node_id()).is_some()
    }

    /// The state of this replica as far as it knows, without asking other nodes.
    pub fn status_now(&self) -> v1::GroupStatus {
        let metrics = self.0.raft.metrics();
        let metrics = metrics.borrow_watched().clone();
        let config = metrics.membership_config.membership();
        let mut joint = config.get_joint_config().iter().rev();
        let ids = |set: Option<&std::collections::BTreeSet<NodeId>>| {
            set.map(|set| set.iter().map(|node| node.0).collect()).unwrap_or_default()
        };
        let size = self.0.replica.state().map(|state| {
            let tree = &state.machine.tree;
            (state.machine.bytes(), tree.node_count(), tree.nearest(b"").meta().update_time_ms)
        });
        let (tree_bytes, tree_nodes, changed_at_ms) = size.unwrap_or_default();
        let copied_answers_bytes = self.copied_answers_bytes();
        let last_log = self.0.raft.data_metrics().borrow_watched().last_log;
        let stopped = metrics.running_state.as_ref().err().map(ToString::to_string);
        // Hide the stop during a revival. Otherwise a second revival proposal would choose another survivor meanwhile.
        let is_reviving = || self.0.is_reviving.load(Ordering::SeqCst);
        let stopped = if stopped.is_some() && is_reviving() { None } else { stopped };
        let broken = self.fatal_error().map(|fatal_error| fatal_error.cause.clone());
        let contradiction = self.is_contradicted().then(|| self.contradiction());
        let (state, leader) = if self.0.contact.has_resigned() {
            (ServerState::Follower, None)
        } else {
            (metrics.state, metrics.current_leader)
        };
        let state = if broken.is_some() { ServerState::Shutdown } else { state };
        let runs = broken.is_none() && contradiction.is_none() && stopped.is_none();
        let (integrity, integrity_detail, compared_index) = self.integrity();
        // Only the status reports slow commits. They may be mere overload, which must not take nodes out of service.
        let latency = self.commit_time().max(self.0.reads.unconfirmed_for());
        let too_slow = (latency > self.0.options.silence_max()).then_some(latency);
        v1::GroupStatus {
            group_id: self.id().0,
            node_id: self.node_id().0,
            role: role(state).into(),
            term: metrics.vote.leader_id.term,
            leader_id: leader.map_or(0, |node| node.0),
            voters: ids(joint.next()),
            outgoing_voters: ids(joint.next()),
            learners: config.non_write_voter_ids().map(|node| node.0).collect(),
            config_index: metrics.membership_config.log_id().map_or(0, |id| id.index()),
            config_committed: metrics.committed_membership_config.log_id()
                == metrics.membership_config.log_id(),
            last_index: metrics.last_log_index.unwrap_or(0),
            commit_index: metrics.local_committed.map_or(0, |id| id.index()),
            applied_index: self.0.replica.applied_index(),
            purged_index: metrics.purged.map_or(0, |id| id.index()),
            log_bytes: self.0.log.log_bytes(),
            tree_bytes,
            tree_nodes,
            of_keyspaces: self.is_of_keyspaces(),
            shard: self.shard().map(|defined| defined.shard.clone()),
            used_bytes: self.used_bytes(),
            answers_bytes: self.answers_bytes() + copied_answers_bytes,
            copied_answers_bytes,
            marker_bytes: self.marker_bytes(),
            history: self
                .with_tree(|tree| tree.journal().status(clock::wall_ms()))
                .ok()
                .and_then(|(status, _)| status),
            // A replica that has restarted without a quorum has not applied its log.
            changed_at_ms: changed_at_ms.max(self.0.log.written_at_ms()),
            generation: self.generation(),
            first_index: self.0.first_index,
            origin: self.0.origin.as_deref().cloned(),
            history_bytes: self.0.replica.hub().history_bytes(),
            peers: leader.map(|_| self.peers(&metrics)).unwrap_or_default(),
            commit_wait_ms: millis(self.commit_wait().max(too_slow.unwrap_or_default())),
            confirmed: false,
            largest_partition: bytes::Bytes::new(),
            busiest_partition: bytes::Bytes::new(),
            bytes_by_hash: Vec::new(),
            large_partitions: Vec::new(),
            parked: self.is_parked(),
            last_contact_ms: self.0.contact.silence().map_or(u64::MAX, millis),
            ready: self.is_ready() && !self.is_too_long(self.commit_time()),
            gone_back: self.is_rolled_back(),
            last_term: last_log.map_or(0, |id| id.committed_leader_id().term),
            failure: broken
                .or(contradiction)
                .or_else(|| self.unloaded_reason())
                .or(stopped)
                .unwrap_or_default(),
            integrity: integrity.into(),
            integrity_detail,
            compared_index,
            pinned_ms: millis(self.pinned_for()),
            starved: self.no_entries() == Some(NoEntries::Starved),
            unloaded_bytes: if runs { self.unloaded_bytes().unwrap_or(0) } else { 0 },
        }
    }

    /// Number of temporary nodes and lock entries.
    pub fn temporary_count(&self) -> u64 {
        self.0.replica.state().map_or(0, |state| state.machine.tree.ttl_count())
    }

    fn peers(&self, metrics: &RaftMetrics<TypeConfig>) -> Vec<v1::PeerProgress> {
        let Some(replication) = &metrics.replication else { return Vec::new() };
        let others = replication.keys().filter(|node| **node != self.node_id());
        others
            .map(|node| {
                let snapshot_sent_bytes = self.0.transport.snapshot_sent_bytes(*node, self.id());
                v1::PeerProgress {
                    node_id: node.0,
                    match_index: self.stored_by(*node),
                    last_contact_ms: self.0.transport.last_contact(*node).map_or(u64::MAX, millis),
                    snapshot_in_flight: snapshot_sent_bytes.is_some(),
                    snapshot_sent_bytes,
                }
            })
            .collect()
    }
}

fn millis(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}

fn role(state: ServerState) -> Role {
    match state {
        ServerState::Leader => Role::Leader,
        ServerState::Follower => Role::Follower,
        ServerState::Candidate => Role::Candidate,
        ServerState::Learner => Role::Learner,
        ServerState::Shutdown => Role::Shutdown,
    }
}
