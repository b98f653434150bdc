//! Checks that the log of a replica that has gone back is a part of its leader's.
//!
//! Before it hears of its loss, such a replica may lead under an old configuration, and commit entries of its own. Raft
//! never looks at committed entries again, so it would keep them. It may even have used the same terms as the group.

use crate::group::Group;
use crate::group::consensus::types::log_id_to_pb;
use dtkv_node_base::failure::Failure;
use dtkv_node_base::ids::NodeId;
use dtkv_node_base::peer_v1::message::Body;
use dtkv_node_base::peer_v1::{self as pb, EntryMark};
use dtkv_node_net::transport::ReplySender;
use openraft::async_runtime::WatchReceiver;
use std::time::Duration;

/// How long the leader may take to say what its log has.
const ASK_TIMEOUT: Duration = Duration::from_secs(2);

impl Group {
    /// What is wrong with a replica whose log contradicts that of its leader, and what to do.
    pub(in crate::group) fn contradiction(&self) -> String {
        let (id, node) = (self.id(), self.node_id());
        format!(
            "the replica of {id} on {node} has committed entries that its group does not have, and must be replaced: \
             remove it with dtkv group change, then add it again with dtkv group add-learner"
        )
    }

    /// The last entry that this replica takes for committed.
    pub fn last_committed(&self) -> Option<pb::LogId> {
        let committed = self.0.raft.metrics().borrow_watched().local_committed;
        committed.max(self.0.replica.applied_state().0).as_ref().map(log_id_to_pb)
    }

    /// Whether this replica can continue with the log of a leader, which a quorum has confirmed after `committed` was
    /// read. None if that cannot be found out now.
    pub(in crate::group) async fn fits_log_of(
        &self,
        leader: NodeId,
        committed: Option<pb::LogId>,
    ) -> Option<bool> {
        let marks = async |index| {
            let question = self.message_of(Body::EntryQuery(index));
            let answer = self.0.transport.call_within(ASK_TIMEOUT, leader, pb::Lane::Control, question).await;
            let Body::EntryMark(theirs) = answer.ok()?.body? else { return None };
            Some((self.mark_at(index).await.ok()?, theirs))
        };
        if let Some(committed) = committed {
            let (own, theirs) = marks(committed.index).await?;
            if !continues(committed, &theirs) || is_id_reused(&own, &theirs) {
                return Some(false);
            }
        }
        // After a restart, the replica may not know how much it had committed.
        let (own, theirs) = marks(self.0.log.last_index()).await?;
        Some(!is_id_reused(&own, &theirs))
    }

    /// Reports to another replica what the log has at this index.
    pub(in crate::group) fn answer_entry(&self, index: u64, call: u64, reply: ReplySender) {
        let group = self.clone();
        tokio::spawn(async move {
            let mark = group.mark_at(index).await;
            let body = mark.map_or_else(|failure| Body::Refused(failure.message), Body::EntryMark);
            reply.send(pb::Message { call, ..group.message_of(body) });
        });
    }

    async fn mark_at(&self, index: u64) -> Result<EntryMark, Failure> {
        let log = self.0.log.clone();
        let mark = dtkv_host::thread::spawn_blocking(move || log.mark_at(index)).await;
        mark.map_err(|_| Failure::stopping(self.id()))?.map_err(|error| Failure::internal(error.to_string()))
    }
}

/// A leader that has purged more sends a snapshot, which replaces the whole state unless it is of an earlier term.
fn continues(committed: pb::LogId, theirs: &EntryMark) -> bool {
    theirs.log_id.is_some_and(|id| id == committed || id.index > committed.index && id.term >= committed.term)
}

fn is_id_reused(own: &EntryMark, theirs: &EntryMark) -> bool {
    own.log_id == theirs.log_id
        && own.checksum.zip(theirs.checksum).is_some_and(|(own, theirs)| own != theirs)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_leader_must_have_the_committed_entry_or_a_snapshot_that_replaces_it() {
        let committed = pb::LogId { term: 2, index: 5 };
        for (term, index, expected) in
            [(2, 5, true), (1, 5, false), (3, 5, false), (2, 9, true), (1, 9, false)]
        {
            let theirs = EntryMark { log_id: Some(pb::LogId { term, index }), checksum: None };
            assert_eq!(continues(committed, &theirs), expected, "term {term}, index {index}");
        }
        assert!(!continues(committed, &EntryMark::default()), "its log is shorter");
    }
}
