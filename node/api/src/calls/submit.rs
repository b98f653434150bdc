//! Admits packed operations and passes them to their group. Every read and write of keys comes through here.

use super::owner::EmptyKeepAlive;
use crate::access::{AuthContext, FrameOps, Writes};
use crate::admission::annotate::{annotate, check_without_annotations};
use crate::admission::{self, Access, BudgetPermit, Checked, Partly, cost, scope};
use crate::quota::Reservation;
use crate::service::{REQUEST_OVERHEAD_BYTES, Service};
use bytes::Bytes;
use dtkv_contract::history::check_reason;
use dtkv_contract::keyspace::CATALOG_GROUP;
use dtkv_contract::metadata::REASON;
use dtkv_contract::packed::scope::Scope;
use dtkv_contract::packed::{Kind, single_ops};
use dtkv_contract::v1::{Code, Consistency};
use dtkv_node_base::disk_format::FORMAT_ANNOTATIONS;
use dtkv_node_base::failure::{Failure, Limit};
use dtkv_node_base::ids::GroupId;
use dtkv_node_base::peer_v1::{Authorship, ShardNote};
use dtkv_node_raft::group::Group;
use dtkv_node_raft::group::propose::WriteFrame;
use dtkv_node_raft::group::read::ReadFrame;
use dtkv_node_raft::group::reply::{FrameResult, Reply};
use std::time::Instant;

/// A keyspace with at most this many bytes in flight is not refused because of the bytes that others have in flight.
const MODEST_BYTES_MAX: usize = 64 << 10;
/// Enough for the largest entry of a keyspace, before and after.
const CATALOG_CHANGE_BYTES_MAX: usize = 8 << 10;

/// Packed operations for one group, as received.
pub(crate) struct Submission {
    pub group: GroupId,
    pub ops: Bytes,
    pub count: u32,
    pub access: Access,
    pub consistency: Consistency,
    pub deadline: Instant,
    /// Generation of the group for which the scope's sequence was issued; 0: not known.
    pub generation: u64,
    /// The shard stamp that the caller assumes; 0 if it has sent none.
    pub stamp: u64,
    /// The only operation names another client than its scope, which frames must not do; see `caller::Once`.
    pub has_other_owner: bool,
    /// An earlier frame of writes from the same stream to this group was unanswered when it arrived.
    pub follows_write: bool,
    /// Whether validation is skipped, because this node has built the operations itself.
    pub is_checked: bool,
    /// The reason in a frame. Unless it is empty, it replaces the one in the caller's metadata.
    pub reason: String,
    pub checked_by: CheckedBy,
}

/// Where the rights of the caller are checked, and its writes audited.
pub(crate) enum CheckedBy {
    /// `submit` checks and audits: for a frame from a client.
    Here,
    /// `dispatch` checks and audits: for a unary call.
    AsCall,
    /// The node where a forwarded frame entered audits it, and has forbidden the operations at these positions. The
    /// rules here apply too.
    AtEntry(Vec<usize>),
}

/// A submission that may go to its group.
struct Admitted {
    checked: Checked,
    group: Group,
    note: Option<ShardNote>,
    permit: BudgetPermit,
    reservation: Option<Reservation>,
    /// The positions of the operations that are forbidden.
    forbidden: Vec<usize>,
}

impl Service {
    /// Passes operations to their group. `reply` is called exactly once, with the memory reserved for the answer.
    pub(crate) fn submit<F>(&self, mut submission: Submission, auth: &AuthContext, reply: F)
    where
        F: FnOnce(Result<FrameResult, Failure>, Option<BudgetPermit>) + Send + 'static,
    {
        let explained = (!submission.reason.is_empty()).then(|| auth.clone().with_reason(&submission.reason));
        let auth = explained.as_ref().unwrap_or(auth);
        match self.admit(&mut submission, auth) {
            Ok(Admitted { group, .. }) if has_invalid_sequence(&submission, &group) => {
                let results = admission::refuse_all(&submission.ops, Code::SessionExpired);
                reply(Ok(FrameResult { results, ..FrameResult::default() }), None);
            }
            Ok(Admitted { checked, group, .. })
                if submission.access == Access::Write
                    && let Err(failure) = group.check_inherited_tokens(proceeding(&submission, &checked)) =>
            {
                reply(Err(failure), None);
            }
            Ok(Admitted { checked, group, note, permit, mut reservation, forbidden }) => {
                let until_queued = reservation.take_if(|reservation| reservation.ends_when_queued());
                let is_audited =
                    submission.access == Access::Write && matches!(submission.checked_by, CheckedBy::Here);
                let ops = || FrameOps { ops: submission.ops.clone(), forbidden };
                let writes = Writes::new(is_audited.then_some(auth), submission.group.0, ops);
                pass_to_group(submission, checked, &group, note, permit, move |answer, permit| {
                    drop(reservation);
                    writes.record(answer.as_ref());
                    reply(answer, permit);
                });
                drop(until_queued);
            }
            Err(failure) => reply(Err(failure), None),
        }
    }

    fn admit(&self, submission: &mut Submission, auth: &AuthContext) -> Result<Admitted, Failure> {
        let Submission { ref ops, count, access, .. } = *submission;
        let group = self.0.store.group(submission.group)?;
        let mut note = group.check_stamp(submission.stamp, access == Access::Write)?;
        let from = if submission.has_other_owner { Scope::PACKED_BYTES } else { 0 };
        let mut checked =
            if submission.is_checked { Checked::All } else { admission::check(&ops[from..], count, access)? };
        let mut forbidden = Vec::new();
        // Check rights first: a refusal because of cost reveals something about the values that the request names.
        if !matches!(submission.checked_by, CheckedBy::AsCall) {
            let (scope, covered) = scope::take(ops, count)?;
            forbidden =
                auth.check_frame(submission.group.0, scope, covered, count, access == Access::Read)?;
            if let CheckedBy::AtEntry(at_entry) = &submission.checked_by {
                forbidden.extend(at_entry);
            }
            if !forbidden.is_empty() {
                checked = Checked::Partly(admission::split(covered, scope, access, &forbidden));
            }
        }
        if access == Access::Write && self.0.engine.format() >= FORMAT_ANNOTATIONS {
            let proceeding = match &mut checked {
                Checked::All => &mut submission.ops,
                Checked::Partly(partly) => &mut partly.ops,
            };
            let is_grpc_call = matches!(submission.checked_by, CheckedBy::AsCall) && !auth.is_http();
            annotate(proceeding, auth, group.id().0, is_grpc_call, self.0.options.request_bytes_max)?;
        } else if access == Access::Write {
            check_without_annotations(&submission.ops)?;
        }
        if access == Access::Write {
            check_reason(auth.reason()).map_err(|limit| Failure::invalid(limit).in_field(REASON))?;
            if let Some(note) = note.as_mut()
                && group.needs_authors()
            {
                note.authors = vec![Authorship { offset: 0, author: auth.author() }];
            }
        }
        let (permit, reservation) =
            self.reserve(submission, &checked, &group, group.is_past(note.as_ref()))?;
        Ok(Admitted { checked, group, note, permit, reservation, forbidden })
    }

    /// Checks that there is capacity to cache an answer. The values that a transaction with a sequence reads stay in
    /// the deduplication cache, in memory and on the disks of all replicas.
    fn check_headroom_for_answer(&self, group: &Group, ops: &[u8], read_bytes: usize) -> Result<(), Failure> {
        if read_bytes > scope::SMALL_ANSWER_BYTES_MAX {
            self.0.store.check_own_memory().map_err(|failure| group.refuse_write(failure))?;
        }
        // Removes and renewals must pass on a full disk, and all other writes are checked for their own data.
        if single_ops(ops).all(|op| matches!(op.kind, Kind::Scope | Kind::Get)) {
            self.0.store.check_disks_for_answer(group)?;
        }
        Ok(())
    }

    /// Reserves memory for a request, and for what its writes will probably create and read.
    fn reserve(
        &self,
        submission: &Submission,
        checked: &Checked,
        group: &Group,
        is_outdated: bool,
    ) -> Result<(BudgetPermit, Option<Reservation>), Failure> {
        let bytes = submission.ops.len() + REQUEST_OVERHEAD_BYTES;
        if submission.access == Access::Read {
            return Ok((self.0.budget.take(group.id(), bytes)?, None));
        }
        let proceeding = proceeding(submission, checked);
        self.0.store.check_format(proceeding).map_err(|failure| group.refuse_write(failure))?;
        // Neither a keep-alive that becomes a read nor a frame from before a split adds to the deduplication cache.
        let becomes_read = !submission.follows_write && EmptyKeepAlive::find(group, proceeding).is_some();
        let reservation =
            if becomes_read || is_outdated { None } else { self.0.quotas.check(group, proceeding)? };
        let expected = cost::check(proceeding, group, self.0.engine.format())?;
        if expected.read_bytes > 0 && scope::first(proceeding).is_some_and(|scope| !group.remembers(&scope)) {
            self.check_headroom_for_answer(group, proceeding, expected.read_bytes)?;
        }
        let permit =
            self.0.budget.take_expecting(group.id(), bytes, expected.created_bytes + expected.read_bytes)?;
        cost::check_memory(expected.created_bytes, &permit, self.0.store.memory())?;
        let of_modest_keyspace = permit.of_keyspace().filter(|bytes| *bytes <= MODEST_BYTES_MAX);
        let in_flight = of_modest_keyspace.unwrap_or(permit.of_others() + expected.created_bytes) as u64;
        // Small changes of the catalog skip the check, because destroying a keyspace to free space begins with one.
        let is_catalog = group.id().0 == CATALOG_GROUP && group.is_of_keyspaces();
        if !is_catalog || proceeding.len() > CATALOG_CHANGE_BYTES_MAX {
            self.0.store.check_headroom(group, proceeding, in_flight)?;
        }
        self.check_disk_queue().map_err(|failure| group.refuse_write(failure))?;
        Ok((permit, reservation))
    }

    /// Refuses writes while too much data waits for the disk.
    pub(crate) fn check_disk_queue(&self) -> Result<(), Failure> {
        let waiting = self.0.engine.queue_bytes();
        let limit = self.0.options.queue_bytes_max;
        if waiting <= limit {
            return Ok(());
        }
        let message = format!("{waiting} bytes wait for the disk of this node, the limit is {limit}");
        Err(Failure::overloaded(Limit::DiskQueue, message, admission::RETRY_AFTER_MS))
    }

    /// Like `submit`, for callers that wait.
    pub(super) async fn ask(
        &self,
        submission: Submission,
        auth: &AuthContext,
    ) -> Result<(FrameResult, Option<BudgetPermit>), Failure> {
        let (send, receive) = tokio::sync::oneshot::channel();
        self.submit(submission, auth, move |answer, permit| {
            // The caller may be gone.
            let _ = send.send(answer.map(|answer| (answer, permit)));
        });
        let dropped = || Failure::internal("the request was dropped without an answer").unknown();
        receive.await.unwrap_or_else(|_| Err(dropped()))
    }
}

/// The failure for a client that is newer than this node and asks for an unknown consistency.
pub(crate) fn unknown_consistency(number: i32) -> Failure {
    Failure::invalid(format!(
        "unknown consistency {number}; this node supports 0 (linearizable) to 2 (stale)"
    ))
    .in_field("consistency")
}

/// The operations that have passed the checks.
fn proceeding<'a>(submission: &'a Submission, checked: &'a Checked) -> &'a Bytes {
    match checked {
        Checked::All => &submission.ops,
        Checked::Partly(partly) => &partly.ops,
    }
}

/// Whether the sequence belongs to a destroyed group. The outcome is then unknown.
fn has_invalid_sequence(submission: &Submission, group: &Group) -> bool {
    submission.generation != 0
        && submission.generation != group.client_generation()
        && scope::first(&submission.ops).is_some()
}

fn pass_to_group<F>(
    submission: Submission,
    checked: Checked,
    group: &Group,
    note: Option<ShardNote>,
    permit: BudgetPermit,
    reply: F,
) where
    F: FnOnce(Result<FrameResult, Failure>, Option<BudgetPermit>) + Send + 'static,
{
    let Submission { ops, count, access, consistency, deadline, follows_write, stamp, .. } = submission;
    let read_shard = (access == Access::Read && stamp != 0).then(|| group.clone());
    let give = move |answer: Result<FrameResult, Failure>| {
        let mut permit = permit;
        let answer = answer.and_then(|answer| {
            read_shard.map_or(Ok(()), |shard| shard.check_after_read(stamp))?;
            permit.check_headroom(answer.results.len(), access)?;
            permit.grow(answer.results.len());
            Ok(answer)
        });
        reply(answer, Some(permit));
    };
    let (ops, count, reply): (Bytes, u32, Reply) = match checked {
        Checked::All => (ops, count, Box::new(give)),
        Checked::Partly(partly) if partly.count == 0 => {
            return give(spliced(&partly, FrameResult::default()));
        }
        Checked::Partly(partly) => {
            let ops = partly.ops.clone();
            let count = partly.count;
            (ops, count, Box::new(move |answer| give(answer.and_then(|answer| spliced(&partly, answer)))))
        }
    };
    match access {
        Access::Write => write(group, WriteFrame { ops, count, deadline, reply }, note, follows_write),
        Access::Read => group.read(ReadFrame { ops, count, consistency, deadline, reply }),
    }
}

fn write(group: &Group, frame: WriteFrame, note: Option<ShardNote>, follows_write: bool) {
    let keep_alive = EmptyKeepAlive::find(group, &frame.ops);
    let Some(keep_alive) = keep_alive else { return group.propose_with_note(frame, note) };
    // As a read, the frame could overtake the earlier writes of its stream.
    if follows_write && group.has_open_writes() {
        return group.propose_with_note(frame, note);
    }
    let group = group.clone();
    tokio::spawn(async move {
        match keep_alive.answer(&group, frame.deadline).await.transpose() {
            // After a split, the child shard may have the owner's temporary nodes.
            Some(answer) if !group.is_past(note.as_ref()) => (frame.reply)(answer),
            _ => group.propose_with_note(frame, note),
        }
    });
}

fn spliced(partly: &Partly, answer: FrameResult) -> Result<FrameResult, Failure> {
    match partly.splice(&answer.results) {
        Ok(results) => Ok(FrameResult { results, ..answer }),
        Err(malformed) => Err(Failure::internal(malformed.to_string()).unknown()),
    }
}
