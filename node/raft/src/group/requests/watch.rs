//! Connects a replica to its watches, and ends watches for an index that the group has not reached.

use crate::group::Group;
use dtkv_contract::v1::{Consistency, WatchMode};
use dtkv_node_base::clock;
use dtkv_node_base::failure::Failure;
use dtkv_node_base::ids::NodeId;
use dtkv_node_base::peer_v1 as pb;
use dtkv_node_base::peer_v1::message::Body;
use dtkv_node_base::planted::{self, Mistake};
use dtkv_node_machine::watch::{KeyState, Outbox, Source, WatchRequest};
use dtkv_node_net::transport::ReplySender;
use std::sync::Arc;
use std::time::Duration;

/// How long the leader may take to report the index of the group ...
const ANSWER_TIMEOUT: Duration = Duration::from_secs(2);
/// ... and the pause before it is asked again.
const ASKED_AGAIN_AFTER: Duration = Duration::from_secs(1);

impl Group {
    /// Adds a watch of this stream. Any replica accepts it and reports the index that it has applied.
    ///
    /// # Errors
    /// When the replica is gone, the id is in use, or the stream has too many watches.
    pub fn watch(&self, mut request: WatchRequest, outbox: &Arc<Outbox>) -> Result<(), Failure> {
        // No event has ever had index 1, so it is no position in an earlier group, and asks for all events of this one.
        let asks_for_all = request.mode == WatchMode::WatchEvents && matches!(request.index, Some(0 | 1));
        if asks_for_all && self.0.first_index > 0 {
            request.index = Some(self.0.first_index + 1);
        }
        let hub = self.0.replica.hub();
        if outbox.watch(request, hub, Arc::new(self.clone()))? {
            tokio::spawn(hub.clone().run());
        }
        if hub.has_ahead() {
            // Only replicas that are awake check such watches.
            self.touch();
        }
        Ok(())
    }

    /// Ends watches for an index that the group has not reached. This replica may just be behind, so the
    /// leader decides.
    pub(in crate::group) fn judge_watches(&self) {
        let hub = self.0.replica.hub();
        let ahead = hub.take_ahead();
        if ahead.is_empty() {
            return;
        }
        let (group, hub) = (self.clone(), hub.clone());
        tokio::spawn(async move {
            let committed = group.committed_index().await;
            // The pause below must not keep a stopped replica alive.
            drop(group);
            match committed {
                Ok(index) => ahead.iter().for_each(|watch| watch.judge(index)),
                Err(failure) => {
                    tracing::debug!(group = %hub.group(), %failure, "cannot find out the index of the group");
                    tokio::time::sleep(ASKED_AGAIN_AFTER).await;
                    hub.put_back(ahead);
                }
            }
        });
    }

    /// A committed index, at least as high as any that was committed before this call.
    pub(in crate::group) async fn committed_index(&self) -> Result<u64, Failure> {
        if planted::has(Mistake::AheadJudgedByFollower) {
            return Ok(self.0.replica.applied_index());
        }
        let leader = match self.leader() {
            Some(leader) if leader == self.node_id() => return self.confirm_committed().await,
            leader => leader.ok_or_else(|| Failure::not_leader(self.id(), None))?,
        };
        self.ask_committed(leader).await
    }

    /// Asks the leader on that node for such an index.
    pub(in crate::group) async fn ask_committed(&self, leader: NodeId) -> Result<u64, Failure> {
        let question = self.message_of(Body::CommittedQuery(true));
        let call = self.0.transport.call_within(ANSWER_TIMEOUT, leader, pb::Lane::Control, question);
        match call.await?.body {
            Some(Body::Committed(index)) => Ok(index),
            _ => Err(Failure::internal(format!("{leader} did not report the index of {}", self.id()))),
        }
    }

    /// Returns such an index on the leader, after a quorum has confirmed it.
    pub(super) async fn confirm_committed(&self) -> Result<u64, Failure> {
        self.touch();
        self.check_quorum()?;
        self.0.reads.permit(Consistency::Linearizable, clock::now() + ANSWER_TIMEOUT).await?;
        Ok(self.0.replica.applied_index())
    }

    /// Answers a follower that asks for the index of the group.
    pub(in crate::group) fn answer_committed(&self, call: u64, reply: ReplySender) {
        let group = self.clone();
        tokio::spawn(async move {
            let answer = group.confirm_committed().await;
            let body = answer.map_or_else(|failure| Body::Refused(failure.message), Body::Committed);
            reply.send(pb::Message { call, ..group.message_of(body) });
        });
    }
}

impl Source for Group {
    fn state(&self, key: &[u8]) -> Option<KeyState> {
        self.0.replica.state().ok().map(|state| KeyState::of(&state.machine.tree, key))
    }

    fn lag(&self) -> Duration {
        // That the leader's node answers says nothing about a replica that gets no entries from it.
        let lag =
            if self.no_entries().is_some() { self.0.contact.data_age() } else { self.0.contact.silence() };
        lag.unwrap_or(Duration::MAX)
    }

    fn generation(&self) -> u64 {
        Group::generation(self)
    }
}
