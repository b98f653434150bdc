//! Membership changes by joint consensus. New voters join as learners, and must catch up before they are promoted.

use crate::group::Group;
use crate::group::consensus::types::{LogId, Membership, TypeConfig};
use crate::group::requests::propose::failure_of;
use dtkv_contract::v1::failure::Reason;
use dtkv_node_base::clock;
use dtkv_node_base::failure::Failure;
use dtkv_node_base::ids::NodeId;
use dtkv_node_base::planted::{self, Mistake};
use openraft::async_runtime::WatchReceiver;
use openraft::errors::{ClientWriteError, RaftError};
use openraft::raft::{ClientWriteResponse, Precondition};
use openraft::{ChangeMembers, EmptyNode, EntryPayload};
use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

/// A learner may become a voter if it is at most this many entries behind.
pub(super) const PROMOTION_LAG_ENTRIES_MAX: u64 = 1000;
/// How long a change waits for its new voters to catch up.
const CATCH_UP_WITHIN: Duration = Duration::from_secs(3);
/// How often a change polls whether a new leader has committed its first entry.
const FIRST_COMMIT_INTERVAL: Duration = Duration::from_millis(5);

type Change = ChangeMembers<NodeId, EmptyNode>;
type ChangeResult =
    Result<ClientWriteResponse<TypeConfig>, RaftError<TypeConfig, ClientWriteError<TypeConfig>>>;

impl Group {
    /// Adds a learner, provided that the configuration is still `expected_config_index` (None: any). Adding
    /// an existing member changes nothing. Returns the index of the configuration.
    ///
    /// # Errors
    /// NOT_LEADER, PRECONDITION, or a timeout with an unknown outcome.
    pub async fn add_learner(
        &self,
        node: NodeId,
        expected_config_index: Option<u64>,
        wait: bool,
        timeout: Duration,
    ) -> Result<u64, Failure> {
        self.touch();
        self.check_quorum()?;
        let current = self.effective_config()?;
        if !current.members.contains(&node) {
            if let Some(expected) = expected_config_index {
                self.check_config_index(&current, expected)?;
            }
            let add = Change::AddNodes(BTreeMap::from([(node, EmptyNode::new())]));
            self.change(add, true, current.log_id, clock::now() + timeout).await?;
        }
        if wait {
            self.wait_caught_up(node, timeout).await?;
        }
        // The node is a member by now, whichever node leads.
        Ok(self.effective_config().map_err(Failure::unknown)?.log_id.index())
    }

    /// Checks whether this learner could be added now, so that nothing is prepared for a request that would
    /// be refused.
    ///
    /// # Errors
    /// NOT_LEADER, or PRECONDITION when the configuration has changed.
    pub fn check_before_learner(
        &self,
        node: NodeId,
        expected_config_index: Option<u64>,
    ) -> Result<(), Failure> {
        let current = self.effective_config()?;
        if current.members.contains(&node) {
            return Ok(());
        }
        expected_config_index.map_or(Ok(()), |expected| self.check_config_index(&current, expected))
    }

    /// Checks whether the configuration could be changed now, so that the leader does not move for a request that would
    /// be refused.
    ///
    /// # Errors
    /// NOT_LEADER, INVALID_ARGUMENT or PRECONDITION, as a change would return it.
    pub async fn check_before_change(
        &self,
        expected_config_index: u64,
        voters: &BTreeSet<NodeId>,
        learners: &BTreeSet<NodeId>,
    ) -> Result<(), Failure> {
        let current = self.effective_config()?;
        self.check_config_index(&current, expected_config_index)?;
        self.check_change(&current, voters, learners)?;
        self.wait_for_new_voters(&current, voters).await
    }

    /// Changes the configuration by joint consensus, provided that it is still `expected_config_index`.
    /// Returns the index of the new configuration, which is committed.
    ///
    /// # Errors
    /// NOT_LEADER, PRECONDITION (wrong index, unknown node, or a new voter that has not caught up), or a timeout
    /// with an unknown outcome.
    pub async fn change_membership(
        &self,
        expected_config_index: u64,
        voters: BTreeSet<NodeId>,
        learners: BTreeSet<NodeId>,
        timeout: Duration,
    ) -> Result<u64, Failure> {
        self.touch();
        self.check_quorum()?;
        let current = self.effective_config()?;
        if current.voters == voters && current.learners == learners && current.is_uniform {
            return Ok(current.log_id.index());
        }
        self.check_before_change(expected_config_index, &voters, &learners).await?;
        let changed = self.change_in_steps(&current, voters, learners, clock::now() + timeout).await;
        changed.map_err(|failure| {
            if self.config_log_id() == Some(current.log_id) {
                failure
            } else {
                // Some of the entries were committed, or the joint configuration without the final one.
                failure.unknown()
            }
        })
    }

    /// Waits until the new voters have caught up. A voter without the data must not replace one that has it. And if the
    /// new quorum depended on such a voter, the change could be neither committed nor undone.
    async fn wait_for_new_voters(&self, current: &Config, voters: &BTreeSet<NodeId>) -> Result<(), Failure> {
        let new: Vec<NodeId> = voters.difference(&current.voters).copied().collect();
        let deadline = clock::now() + CATCH_UP_WITHIN;
        let Some(node) = self.find_laggard(&new, PROMOTION_LAG_ENTRIES_MAX, deadline).await? else {
            return Ok(());
        };
        let id = self.id();
        let lag = self.describe_lag(node);
        Err(Failure::precondition(format!(
            "a new voter of {id} must have caught up, but {lag}; nothing was changed. Run `dtkv group add-learner {} {}`, \
             which creates its replica and waits for it, and retry",
            id.0, node.0
        )))
    }

    fn config_log_id(&self) -> Option<LogId> {
        let metrics = self.0.raft.metrics();
        *metrics.borrow_watched().membership_config.log_id()
    }

    async fn change_in_steps(
        &self,
        current: &Config,
        voters: BTreeSet<NodeId>,
        learners: BTreeSet<NodeId>,
        deadline: Instant,
    ) -> Result<u64, Failure> {
        let mut at = current.log_id;
        let wanted: BTreeSet<NodeId> = voters.union(&learners).copied().collect();
        let missing: BTreeMap<_, _> =
            wanted.difference(&current.members).map(|node| (*node, EmptyNode::new())).collect();
        if !missing.is_empty() {
            at = self.change(Change::AddNodes(missing), true, at, deadline).await?;
        }
        if current.voters != voters || !current.is_uniform {
            // A joint configuration also has outgoing voters.
            let demotes = current.members.difference(&current.learners).any(|node| learners.contains(node));
            at = self.begin_joint(&voters, at, deadline).await?;
            at = self.change(Change::ReplaceAllVoters(voters), demotes, at, deadline).await?;
        }
        let now = self.effective_config()?;
        let surplus: BTreeSet<NodeId> = now.learners.difference(&learners).copied().collect();
        if !surplus.is_empty() {
            at = self.change(Change::RemoveNodes(surplus), false, at, deadline).await?;
        }
        Ok(at.index())
    }

    /// Commits the joint configuration that leads to these voters, unless the group has it. openraft would skip it for a
    /// single voter, and would keep the former voters of an unfinished change in it.
    async fn begin_joint(
        &self,
        voters: &BTreeSet<NodeId>,
        at: LogId,
        deadline: Instant,
    ) -> Result<LogId, Failure> {
        let stored = self.0.raft.metrics().borrow_watched().membership_config.clone();
        let sets = stored.get_joint_config();
        let Some(last) = sets.last() else { return Ok(at) };
        if sets.contains(voters) {
            return Ok(at);
        }
        let nodes = stored.nodes().map(|(node, _)| *node);
        let joint = Membership::new_with_defaults(vec![last.clone(), voters.clone()], nodes);
        let raft = self.raft();
        self.commit(raft.append_membership(joint, EntryPayload::Blank, unchanged_since(at)), deadline).await
    }

    async fn change(
        &self,
        change: Change,
        retain: bool,
        at: LogId,
        deadline: Instant,
    ) -> Result<LogId, Failure> {
        if let Change::AddNodes(nodes) = &change {
            // Progress that an earlier replica on such a node has reported no longer holds.
            nodes.keys().for_each(|node| self.0.contact.forget_known_commit(*node));
        }
        // Naming the voters also ends a joint configuration that an earlier leader has left.
        let change = Change::Batch(vec![change, Change::AddVoterIds(BTreeSet::new())]);
        let raft = self.raft();
        self.commit(raft.change_membership_if(change, retain, unchanged_since(at)), deadline).await
    }

    async fn commit(
        &self,
        change: impl Future<Output = ChangeResult>,
        deadline: Instant,
    ) -> Result<LogId, Failure> {
        self.wait_for_first_commit(deadline).await?;
        let result = tokio::time::timeout_at(deadline.into(), change).await;
        match result {
            Ok(result) => {
                let at = self.change_outcome(result)?;
                self.wait_for_config(at, deadline).await;
                Ok(at)
            }
            Err(_) => {
                let message =
                    format!("{} did not commit the change in time; check the group's status", self.id());
                Err(Failure::new(Reason::Timeout, message).unknown())
            }
        }
    }

    /// openraft refuses a change until the leader has committed an entry of its own term.
    async fn wait_for_first_commit(&self, deadline: Instant) -> Result<(), Failure> {
        while self.is_leader() && self.0.replica.applied_term() != self.term() {
            if clock::now() >= deadline {
                let message =
                    format!("the new leader of {} has not committed an entry yet; try again", self.id());
                return Err(Failure::new(Reason::Timeout, message));
            }
            tokio::time::sleep(FIRST_COMMIT_INTERVAL).await;
        }
        Ok(())
    }

    /// openraft may report a new configuration a little later than it answers the change.
    async fn wait_for_config(&self, at: LogId, deadline: Instant) {
        let mut metrics = self.raft().metrics();
        while metrics
            .borrow_watched()
            .membership_config
            .log_id()
            .is_none_or(|known| known.index() < at.index())
        {
            if !matches!(tokio::time::timeout_at(deadline.into(), metrics.changed()).await, Ok(Ok(()))) {
                return;
            }
        }
    }

    fn change_outcome(&self, result: ChangeResult) -> Result<LogId, Failure> {
        match result {
            Ok(response) => Ok(*response.log_id()),
            Err(RaftError::APIError(error)) => Err(failure_of(self.id(), &error)),
            Err(RaftError::Fatal(_)) => Err(Failure::stopping(self.id()).unknown()),
        }
    }

    fn check_config_index(&self, current: &Config, expected: u64) -> Result<(), Failure> {
        let actual = current.log_id.index();
        if expected == actual || planted::has(Mistake::ConfigIndexIgnored) {
            return Ok(());
        }
        Err(Failure::precondition(format!(
            "the configuration of {} is at index {actual}, not {expected}: read the group's status and retry with the current index",
            self.id()
        )))
    }

    fn check_change(
        &self,
        current: &Config,
        voters: &BTreeSet<NodeId>,
        learners: &BTreeSet<NodeId>,
    ) -> Result<(), Failure> {
        if voters.is_empty() {
            return Err(Failure::invalid(format!("{} needs at least one voter", self.id())));
        }
        if let Some(node) = voters.intersection(learners).next() {
            return Err(Failure::invalid(format!(
                "{node} cannot be both voter and learner of {}",
                self.id()
            )));
        }
        match voters.difference(&current.members).next() {
            Some(node) => {
                Err(Failure::precondition(format!("{node} must be a learner of {} first", self.id())))
            }
            None => Ok(()),
        }
    }

    async fn wait_caught_up(&self, node: NodeId, timeout: Duration) -> Result<(), Failure> {
        let deadline = clock::now() + timeout;
        if node == self.node_id()
            || self.find_laggard(&[node], PROMOTION_LAG_ENTRIES_MAX / 10, deadline).await?.is_none()
        {
            return Ok(());
        }
        let id = self.id();
        let lag = self.describe_lag(node);
        let message = format!("{node} was added to {id}, but {lag}; add it again to keep waiting");
        Err(Failure::new(Reason::Timeout, message).unknown())
    }

    pub(super) fn effective_config(&self) -> Result<Config, Failure> {
        let metrics = self.0.raft.metrics();
        let metrics = metrics.borrow_watched();
        if !metrics.state.is_leader() {
            return Err(Failure::not_leader(self.id(), metrics.current_leader));
        }
        let stored = &metrics.membership_config;
        let log_id = (*stored.log_id()).ok_or_else(|| Failure::not_leader(self.id(), None))?;
        let voters: BTreeSet<NodeId> =
            stored.membership().get_joint_config().last().cloned().unwrap_or_default();
        Ok(Config {
            log_id,
            voters,
            learners: stored.membership().non_write_voter_ids().collect(),
            members: stored.membership().nodes().map(|(node, _)| *node).collect(),
            is_uniform: stored.membership().get_joint_config().len() == 1,
        })
    }
}

fn unchanged_since(config: LogId) -> [Precondition<TypeConfig>; 1] {
    [Precondition::LastMembershipLogId { last_membership_log_id: Some(config) }]
}

pub(super) struct Config {
    log_id: LogId,
    pub(super) voters: BTreeSet<NodeId>,
    learners: BTreeSet<NodeId>,
    members: BTreeSet<NodeId>,
    is_uniform: bool,
}
