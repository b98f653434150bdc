//! Leadership transfer: the leader *offers* its leadership to a voter, which then starts an election at once (Raft's
//! TimeoutNow).
//!
//! An offer cannot be taken back: the leader stops its writes, and its term ends, which aborts all snapshots that it is
//! sending. So leadership is only offered to a replica that is up to date. Lag in entries cannot show that, because
//! every follower of a busy group lacks some, and a single missing entry may require a snapshot. Instead the leader
//! records the end of its log, and keeps serving while it watches whether the replica gets there soon.

use super::membership::PROMOTION_LAG_ENTRIES_MAX;
use crate::group::Group;
use crate::group::leader::election::precedence;
use dtkv_contract::v1::failure::Reason;
use dtkv_node_base::clock;
use dtkv_node_base::failure::Failure;
use dtkv_node_base::ids::NodeId;
use dtkv_node_base::planted::{self, Mistake};
use openraft::async_runtime::WatchReceiver;
use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::time::{Duration, Instant};

/// Minimum time that a voter gets to take over leadership before another voter is asked.
const SLICE_MIN: Duration = Duration::from_millis(100);
/// Longest wait for a voter to be up to date. It also gets no more than half the time of the transfer.
const CATCH_UP_MAX: Duration = Duration::from_secs(5);
/// How much later than another voter the preferred one may be up to date.
const PREFERRED_DELAY: Duration = Duration::from_millis(50);
/// How often the leader polls the progress of the voters while it waits.
const PROGRESS_INTERVAL: Duration = Duration::from_millis(2);

impl Group {
    /// Transfers leadership to `to`, or offers it to one voter after another until one takes over. Returns
    /// the new leader and its term.
    ///
    /// # Errors
    /// NOT_LEADER; PRECONDITION if `to` is not a voter, or no candidate is sound and up to date; or a timeout, after
    /// which an election decides who leads.
    pub async fn transfer_leader(
        &self,
        to: Option<NodeId>,
        timeout: Duration,
    ) -> Result<(NodeId, u64), Failure> {
        let deadline = clock::now() + timeout;
        self.touch();
        self.check_quorum()?;
        let current = self.effective_config()?;
        self.write_clock().await;
        match to {
            Some(node) if node == self.node_id() => Ok((node, self.term())),
            Some(node) if current.voters.contains(&node) => {
                self.choose_successor(vec![node], deadline).await?;
                match self.offer_leadership(node, deadline).await? {
                    (leader, _) if leader != node => Err(Failure::not_leader(self.id(), Some(leader))),
                    taken => Ok(taken),
                }
            }
            Some(node) => Err(Failure::precondition(format!("{node} is not a voter of {}", self.id()))),
            None => self.offer_leadership_around(|_| true, deadline).await,
        }
    }

    /// Like [`Group::transfer_leader`], for the balancer: also refused if the leader is pinned while it waits, or if
    /// syncs are so slow that writes would stop for longer than `timeout`.
    ///
    /// # Errors
    /// Those of [`Group::transfer_leader`].
    pub async fn transfer_unless_pinned(&self, to: NodeId, timeout: Duration) -> Result<(), Failure> {
        // An election takes two syncs in a row: the successor stores its vote, and then another voter does.
        if 2 * self.peer_sync_time() > timeout {
            let me = self.node_id();
            let id = self.id();
            return Err(Failure::precondition(format!("{me} keeps leading {id} while its syncs are slow")));
        }
        let deadline = clock::now() + timeout;
        self.touch();
        self.check_quorum()?;
        self.write_clock().await;
        self.choose_successor(vec![to], deadline).await?;
        if !self.pinned_for().is_zero() || !self.effective_config()?.voters.contains(&to) {
            return Err(Failure::precondition(format!(
                "{} is pinned, or its voters have changed",
                self.id()
            )));
        }
        self.offer_leadership(to, deadline).await.map(drop)
    }

    /// Hands leadership over to a voter on a node that accepts leaders. If there is none, the leader stays and a parked
    /// group is not woken: nodes that evict their own leaders would pass the group around without end.
    pub async fn hand_over_to_taker(&self, timeout: Duration) {
        let takes = |node: &NodeId| self.0.peers.takes_leaders(*node);
        if !self.is_leader() || !self.successors().iter().any(takes) {
            return;
        }
        let deadline = clock::now() + timeout;
        self.touch();
        let transfer = async {
            self.check_quorum()?;
            self.write_clock().await;
            self.offer_leadership_around(takes, deadline).await
        };
        if let Err(failure) = transfer.await {
            tracing::warn!(group = %self.id(), %failure, "cannot hand over leadership");
        }
    }

    /// Offers leadership round-robin to the voters that `may_lead`, each for a slice of the time. A leader that hands
    /// over takes no writes and sends no heartbeats, so it must not wait long for a node that has just been started.
    async fn offer_leadership_around(
        &self,
        may_lead: impl Fn(&NodeId) -> bool,
        deadline: Instant,
    ) -> Result<(NodeId, u64), Failure> {
        let mut offered: Vec<NodeId> = Vec::new();
        loop {
            let mut candidates = self.successors();
            candidates.retain(&may_lead);
            candidates.sort_by_key(|node| offered.iter().rposition(|earlier| earlier == node));
            let count = candidates.len() as u32;
            let target = match (self.choose_successor(candidates, deadline).await, offered.last()) {
                (Ok(target), _) => target,
                (Err(failure), None) => return Err(failure),
                (Err(_), Some(last)) => return self.wait_for_successor(*last, deadline).await,
            };
            offered.push(target);
            let left = deadline.saturating_duration_since(clock::now());
            let slice = (left / count)
                .min(Duration::from_millis(self.0.options.election_timeout_min_ms))
                .max(left.min(SLICE_MIN));
            // A second offer would split the vote while the first successor is storing its own.
            let slice = (slice + self.peer_sync_time()).min(left);
            match self.offer_leadership(target, clock::now() + slice).await {
                Err(failure) if failure.reason == Reason::Timeout && clock::now() < deadline => {}
                outcome => return outcome,
            }
        }
    }

    /// Waits until one of the candidates can take over at once, and prefers the first ones. Changes nothing.
    async fn choose_successor(
        &self,
        mut candidates: Vec<NodeId>,
        deadline: Instant,
    ) -> Result<NodeId, Failure> {
        let give_up = clock::now() + (deadline.saturating_duration_since(clock::now()) / 2).min(CATCH_UP_MAX);
        let mut why = "no other voter is connected".to_owned();
        while let Some(first) = candidates.first().copied() {
            let Some(node) = self.first_up_to_date(&candidates, give_up).await? else {
                why = self.describe_lag(first);
                if clock::now() < give_up {
                    continue;
                }
                break;
            };
            let report = self.probe_replica(node).await;
            if report.is_damaged {
                why = format!(
                    "the replica on {node} is damaged, or has gone back in time, or does not fit into memory"
                );
                candidates.retain(|other| *other != node);
            } else if report.is_applying {
                why = format!("{node} is still applying its log");
                if clock::now() >= give_up {
                    break;
                }
                candidates.sort_by_key(|other| *other == node);
                tokio::time::sleep(PREFERRED_DELAY).await;
            } else {
                return Ok(node);
            }
        }
        let me = self.node_id();
        let id = self.id();
        Err(Failure::precondition(format!(
            "{me} still leads {id}: {why}; try again when the replica has caught up, or choose another voter"
        )))
    }

    /// Returns the first candidate that catches up with the current end of the log. It gets half as long as a successor
    /// would wait for missing entries.
    async fn first_up_to_date(
        &self,
        candidates: &[NodeId],
        give_up: Instant,
    ) -> Result<Option<NodeId>, Failure> {
        if planted::has(Mistake::LaggardOffered) {
            return Ok(candidates.first().copied());
        }
        let began = clock::now();
        let until = give_up.min(began + Duration::from_millis(self.0.options.election_timeout_min_ms / 2));
        let end = Some(self.0.log.last_index());
        loop {
            if !self.is_leader() {
                return Err(Failure::not_leader(self.id(), self.leader()));
            }
            let metrics = self.0.raft.metrics();
            let has_log = |node: &NodeId| {
                let metrics = metrics.borrow_watched();
                let matched = metrics.replication.as_ref().and_then(|all| all.get(node).copied().flatten());
                matched.map(|id| id.index()) >= end && !self.0.transport.is_sending_snapshot(*node, self.id())
            };
            let found = candidates.iter().copied().find(has_log);
            let now = clock::now();
            let is_good =
                found.is_some() && (found.as_ref() == candidates.first() || now >= began + PREFERRED_DELAY);
            if is_good || now >= until {
                return Ok(found);
            }
            tokio::time::sleep(PROGRESS_INTERVAL).await;
        }
    }

    pub(crate) async fn offer_leadership(
        &self,
        target: NodeId,
        deadline: Instant,
    ) -> Result<(NodeId, u64), Failure> {
        let term = self.term();
        if !planted::has(Mistake::OfferWithoutHeartbeat) {
            // A follower that was suspended takes over only after an append request has confirmed its log.
            self.raft().trigger().heartbeat().await.map_err(|_| Failure::stopping(self.id()))?;
        }
        self.raft().trigger().transfer_leader(target).await.map_err(|_| Failure::stopping(self.id()))?;
        // From now on, this replica no longer leads, whatever becomes of the offer. Record that here too: if it has
        // become the only member meanwhile, openraft sends no offer, so the network layer does not record it.
        self.0.quorum.record_offer(term);
        self.0.peers.record_role_change();
        self.wait_for_successor(target, deadline).await
    }

    /// Any other leader ends the wait: a voter that was asked earlier may just have been slow.
    async fn wait_for_successor(&self, target: NodeId, deadline: Instant) -> Result<(NodeId, u64), Failure> {
        let mut metrics = self.raft().server_metrics();
        loop {
            let (leader, term) = {
                let metrics = metrics.borrow_watched();
                (metrics.current_leader, metrics.vote.leader_id.term)
            };
            if let Some(leader) = leader.filter(|leader| *leader != self.node_id()) {
                return Ok((leader, term));
            }
            if !matches!(tokio::time::timeout_at(deadline.into(), metrics.changed()).await, Ok(Ok(()))) {
                let message = format!(
                    "{target} did not become leader of {} in time; check the group's status",
                    self.id()
                );
                return Err(Failure::new(Reason::Timeout, message).unknown());
            }
        }
    }

    /// The other connected voters, the best successor first: not far behind, on a node that accepts leaders, and with a
    /// high priority. Ties are broken differently for each group, so that the groups of a node choose different
    /// successors.
    pub fn successors(&self) -> Vec<NodeId> {
        let mut others: Vec<NodeId> = {
            let metrics = self.0.raft.metrics();
            let metrics = metrics.borrow_watched();
            let voters: BTreeSet<NodeId> = metrics.membership_config.voter_ids().collect();
            let followers = metrics.replication.iter().flatten().map(|(node, _)| *node);
            followers.filter(|node| *node != self.node_id() && voters.contains(node)).collect()
        };
        others.retain(|node| self.0.transport.is_connected(*node));
        others.sort_by_cached_key(|node| {
            (self.is_far_behind(*node), Reverse(self.0.peers.rank(*node)), precedence(self.id(), *node))
        });
        others
    }

    /// On a leader: whether a member receives a snapshot or lacks much of the log. Does not wake a parked group.
    pub fn is_far_behind(&self, node: NodeId) -> bool {
        self.entries_behind(node) > PROMOTION_LAG_ENTRIES_MAX
            || self.0.transport.is_sending_snapshot(node, self.id())
    }

    /// Whether the replica on `node` reports that it is damaged, unloaded or rolled back.
    pub async fn is_damaged_on(&self, node: NodeId) -> bool {
        self.probe_replica(node).await.is_damaged
    }

    /// Whether another voter has enough of the log to take over.
    pub fn has_successor(&self) -> bool {
        self.successors().into_iter().any(|node| !self.is_far_behind(node))
    }

    /// Whether this replica has so much of its log to apply that it could not serve as the leader soon.
    pub(in crate::group) fn is_applying(&self) -> bool {
        let committed = self.0.raft.metrics().borrow_watched().local_committed.map_or(0, |id| id.index());
        committed.saturating_sub(self.applied_index()) > PROMOTION_LAG_ENTRIES_MAX
    }
}
