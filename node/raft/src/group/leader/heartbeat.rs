//! Heartbeats of a leader, for the few cases that need them. Normally, followers hear their leader by the entries that
//! it sends, and one failure detector for each node covers all groups.

use crate::group::Group;
use dtkv_node_base::ids::NodeId;
use dtkv_node_net::transport::Feature;
use futures::FutureExt;
use openraft::async_runtime::WatchReceiver;
use parking_lot::Mutex;
use std::time::{Duration, Instant};

/// How long a follower may lack the commit index before it gets a heartbeat. Normally, the next append request carries
/// it.
const COMMIT_SENT_WITHIN: Duration = Duration::from_secs(1);

/// What a leader remembers between its checks whether a heartbeat is needed.
#[derive(Debug, Default)]
pub struct Heartbeat(Mutex<State>);

#[derive(Debug, Default)]
struct State {
    checked_at: Option<Instant>,
    /// A commit index that a follower did not know, and since when. It is kept until all followers know it, because in
    /// a busy group some follower always lacks the newest one.
    unsent_commit: Option<(u64, Instant)>,
}

impl Group {
    /// Sends a heartbeat if a follower has missed a commit, or runs an earlier release that needs periodic heartbeats.
    pub(in crate::group) fn send_heartbeat_if_needed(&self, now: Instant) {
        let interval = Duration::from_millis(self.0.options.heartbeat_interval_ms);
        let mut state = self.0.heartbeat.0.lock();
        if !self.is_leader() || state.checked_at.is_some_and(|last| now < last + interval) {
            return;
        }
        state.checked_at = Some(now);
        let contact = &self.0.contact;
        let mut commits = state.unsent_commit.into_iter().chain([(contact.committed_index(), now)]);
        state.unsent_commit = commits.find(|(index, _)| !contact.all_know_commit_up_to(*index));
        let is_overdue = state.unsent_commit.is_some_and(|(_, since)| now >= since + COMMIT_SENT_WITHIN);
        if self.has_earlier_members() || is_overdue {
            let raft = self.raft();
            let trigger = raft.trigger();
            // If openraft is too busy to take the request, the next check tries again.
            let _ = tokio::task::unconstrained(trigger.heartbeat()).now_or_never();
        }
    }

    /// Sends heartbeats until the replica on this node has accepted one. If it has another leader, its answer ends this
    /// replica's term.
    pub fn force_heartbeat(&self, node: NodeId) {
        self.0.contact.forget_known_commit(node);
        self.wake();
    }

    /// Whether a member runs on a node of an earlier release, whose replicas start elections without heartbeats.
    pub(in crate::group) fn has_earlier_members(&self) -> bool {
        let metrics = self.0.raft.server_metrics();
        let metrics = metrics.borrow_watched();
        let mut members = metrics.membership_config.membership().nodes().map(|(node, _)| *node);
        members.any(|node| !self.0.transport.supports(node, Feature::RollCalls))
    }
}
