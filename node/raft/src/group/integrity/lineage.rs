//! Detects whether the log of a rolled-back replica has diverged from its leader's.
//!
//! Before it learns of the rollback, such a replica may lead under an old configuration, and commit entries of its own.
//! Raft never checks committed entries again, so the replica would keep them. It may even have used the same terms as
//! the group.

use crate::group::Group;
use crate::group::consensus::types::log_id_to_pb;
use dtkv_node_base::failure::Failure;
use dtkv_node_base::ids::NodeId;
use dtkv_node_base::peer_v1::message::Body;
use dtkv_node_base::peer_v1::{self as pb, EntryMark};
use dtkv_node_net::transport::ReplySender;
use openraft::async_runtime::WatchReceiver;
use std::ops::RangeInclusive;
use std::time::Duration;

/// How long the leader may take to say what its log has.
const ASK_TIMEOUT: Duration = Duration::from_secs(2);

impl Group {
    /// What is wrong with a replica whose log contradicts that of its leader, and what to do.
    pub(crate) fn contradiction(&self) -> String {
        let id = self.id();
        let node = self.node_id();
        format!(
            "the replica of {id} on {node} has committed entries that its group does not have, and must be replaced: \
             remove it with dtkv group change, then add it again with dtkv group add-learner"
        )
    }

    /// The last entry that this replica considers committed.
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
        let unchecked = committed.map_or(0, |id| id.index + 1)..=self.0.log.last_index();
        Some(!has_reused_id(unchecked, marks).await?)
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

/// Whether the leader's log continues from the `committed` entry. A leader that has purged past that entry sends a
/// snapshot, which replaces the whole state unless it is of an earlier term.
fn continues(committed: pb::LogId, theirs: &EntryMark) -> bool {
    theirs.log_id.is_some_and(|id| id == committed || id.index > committed.index && id.term >= committed.term)
}

/// Whether two logs have different entries with one id, which Raft would take for a match. None if `marks` fails.
///
/// Raft keeps a log up to the last id that the leader has too. A binary search finds that entry, and begins at the end,
/// where it usually is.
async fn has_reused_id<Marks>(indexes: RangeInclusive<u64>, marks: impl Fn(u64) -> Marks) -> Option<bool>
where
    Marks: Future<Output = Option<(EntryMark, EntryMark)>>,
{
    let mut open = *indexes.start()..indexes.end() + 1;
    let mut index = *indexes.end();
    while !open.is_empty() {
        let (own, theirs) = marks(index).await?;
        if is_id_reused(&own, &theirs) {
            return Some(true);
        }
        if own.log_id == theirs.log_id || is_purged(&own) || is_purged(&theirs) {
            open.start = index + 1;
        } else {
            open.end = index;
        }
        index = open.start.midpoint(open.end);
    }
    Some(false)
}

fn is_purged(mark: &EntryMark) -> bool {
    mark.log_id.is_some() && mark.checksum.is_none()
}

fn is_id_reused(own: &EntryMark, theirs: &EntryMark) -> bool {
    own.log_id == theirs.log_id
        && own.checksum.zip(theirs.checksum).is_some_and(|(own, theirs)| own != theirs)
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::future::ready;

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

    /// A log from index 0, with the term and the checksum of each entry. The first `purged` entries are gone.
    fn mark_of(log: &[(u64, u64)], purged: u64, index: u64) -> EntryMark {
        let id_at = |index: u64| log.get(index as usize).map(|(term, _)| pb::LogId { term: *term, index });
        if index < purged {
            return EntryMark { log_id: id_at(purged - 1), checksum: None };
        }
        EntryMark { log_id: id_at(index), checksum: log.get(index as usize).map(|(_, checksum)| *checksum) }
    }

    #[tokio::test]
    async fn a_reused_id_is_found_wherever_the_logs_end() {
        let shared = [(1, 0); 5];
        for [reused, own_rest, their_rest, purged] in (0..81).map(|n| [n % 3, n / 3 % 3, n / 9 % 3, n / 27]) {
            // After the entries of term 2, which differ, each log goes on in a term of its own.
            let own = [&shared[..], &vec![(2, 1); reused], &vec![(3, 1); 7 * own_rest]].concat();
            let theirs = [&shared[..], &vec![(2, 2); reused], &vec![(4, 2); 7 * their_rest]].concat();
            let marks =
                |index| ready(Some((mark_of(&own, 0, index), mark_of(&theirs, 2 * purged as u64, index))));
            let found = has_reused_id(0..=own.len() as u64 - 1, marks).await;
            assert_eq!(found, Some(reused > 0), "{own:?} and {theirs:?}");
        }
    }
}
