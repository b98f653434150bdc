//! Fences a replica out of all quorums after its disk was rolled back to an older copy, until it has caught up.
//!
//! Such a replica may have forgotten entries that it acknowledged and votes that it gave. So it refuses every message,
//! and asks the leader for the end of its log. The leader answers once a quorum without this replica has confirmed it,
//! which proves that it is the newest leader and has all committed entries. The replica accepts the log of this leader
//! alone, and counts in quorums again when it has applied all that the leader had then. If its own log has diverged
//! from the leader's (`lineage`), it never counts again.
//!
//! If the other voters are no majority, no leader is ever confirmed. A person may then accept the loss, which revives the
//! group as a new generation (`store/recovery/revive`).
//!
//! Each rollback of a disk begins a new *era*, and each replica stores the era in which it last caught up.
//!
//! A single replica takes the same steps if a damaged table has cost it entries (`storage/unreadable`).
//!
//! A replica that was removed and added again has the same amnesia, and members that have missed the removal still
//! count it. So a new replica ignores every peer that lacks what was committed when the replica was created.

use crate::group::Group;
use crate::group::consensus::types::{LogId, log_id_from_pb, vote_from_pb};
use crate::group::lifecycle::vote_timeout;
use dtkv_host::backoff::Backoff;
use dtkv_node_base::clock;
use dtkv_node_base::disk_format::{self, Family, GroupKind, MetaKey};
use dtkv_node_base::ids::{FlowId, GroupId, NodeId};
use dtkv_node_base::peer_v1 as pb;
use dtkv_node_base::peer_v1::message::Body;
use dtkv_node_base::planted::{self, Mistake};
use dtkv_node_base::storage_v1::Counted;
use dtkv_node_engine::{Engine, Write, WriteOp};
use dtkv_node_net::transport::Disks;
use futures::future::join_all;
use openraft::async_runtime::WatchReceiver;
use openraft::raft::VoteRequest;
use parking_lot::Mutex;
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::{Duration, Instant};

/// The delays between attempts to catch up.
const BACKOFF: Backoff = Backoff::new(Duration::from_millis(50), Duration::from_secs(2));
/// A replica that has lost entries awaits this index in the term of its vote, since its log may have had any of them.
/// So even an older release, which knows nothing else of the loss, gives no vote to a candidate that may lack them.
const ANY_INDEX: u64 = u64::MAX;

/// Whether a replica counts in quorums.
#[derive(Debug, Default)]
pub struct RollbackGuard {
    disks: Arc<Disks>,
    /// The replica counts while its disk is in this era.
    counted_in: AtomicU64,
    has_lost_entries: AtomicBool,
    recovery: Mutex<Option<Recovery>>,
    /// The replica neither campaigns nor votes for a candidate whose log ends before this entry. It is the commit point
    /// when the replica was created.
    leads_from: Mutex<Option<pb::LogId>>,
    /// Whether the log has diverged from the leader's. Not stored: after a restart, the replica asks its leader again.
    is_contradicted: AtomicBool,
    /// The last term whose leader has sent other entries than those committed here; 0 if none has.
    contradicting_term: AtomicU64,
    /// Whether the leader last reported that this replica is not a voter.
    is_left_out: AtomicBool,
}

/// The progress of catching up, in one era.
#[derive(Debug)]
struct Recovery {
    era: u64,
    /// When the next attempt begins; None while one runs.
    due: Option<Instant>,
    backoff: Backoff,
    source: Option<Source>,
}

/// A leader, and the index up to which this replica needs its log.
#[derive(Clone, Copy, Debug)]
struct Source {
    vote: pb::Vote,
    index: u64,
}

/// The write that makes a replica count while its disk is in this era.
pub fn counted_op(id: GroupId, era: u64, leads_from: Option<pb::LogId>) -> WriteOp {
    record_op(id, &Counted { era, leads_from, contradicting_term: 0 })
}

fn record_op(id: GroupId, record: &Counted) -> WriteOp {
    let key = MetaKey::Group(id, GroupKind::Counted).encode();
    WriteOp::put(Family::Meta, key, disk_format::encode_record(record))
}

/// The write that keeps a replica out of all quorums until it has caught up.
///
/// # Errors
/// When the engine fails or the vote is damaged.
pub fn lost_entries_op(engine: &Engine, id: GroupId) -> io::Result<WriteOp> {
    let record = engine.get(Family::Meta, &MetaKey::Group(id, GroupKind::Vote).encode())?;
    let vote: Option<pb::Vote> = record.map(|bytes| disk_format::decode_record(&bytes)).transpose()?;
    Ok(counted_op(id, 0, Some(pb::LogId { term: vote.map_or(0, |vote| vote.term), index: ANY_INDEX })))
}

impl RollbackGuard {
    /// Loads the guard of a replica.
    ///
    /// # Errors
    /// When the engine fails or the record is damaged.
    pub fn load(engine: &Engine, id: GroupId, disks: Arc<Disks>) -> io::Result<RollbackGuard> {
        let record = engine.get(Family::Meta, &MetaKey::Group(id, GroupKind::Counted).encode())?;
        let counted: Option<Counted> = record.map(|bytes| disk_format::decode_record(&bytes)).transpose()?;
        let Counted { era, leads_from, contradicting_term } = counted.unwrap_or_default();
        Ok(RollbackGuard {
            disks,
            counted_in: era.into(),
            has_lost_entries: leads_from.is_some_and(|id| id.index == ANY_INDEX).into(),
            leads_from: leads_from.into(),
            contradicting_term: contradicting_term.into(),
            ..RollbackGuard::default()
        })
    }

    /// Whether the disk was rolled back, or the log has lost entries, since the replica last caught up.
    pub fn is_rolled_back(&self) -> bool {
        let is_of_earlier_era = self.counted_in.load(Ordering::SeqCst) < self.disks.era();
        (is_of_earlier_era || self.has_lost_entries.load(Ordering::SeqCst))
            && !planted::has(Mistake::GoneBackCounts)
    }

    #[cfg(test)]
    pub(in crate::group) fn set_rolled_back(&self) {
        self.has_lost_entries.store(true, Ordering::SeqCst);
    }

    /// Calls `change` unless another era has begun.
    fn in_era<T>(&self, era: u64, change: impl FnOnce(&mut Recovery) -> T) -> Option<T> {
        self.recovery.lock().as_mut().filter(|recovery| recovery.era == era).map(change)
    }

    fn source(&self, era: u64) -> Option<Source> {
        self.in_era(era, |recovery| recovery.source).flatten()
    }
}

impl Group {
    /// Whether the disk was rolled back, and the replica has not caught up since.
    pub fn is_rolled_back(&self) -> bool {
        self.0.rollback_guard.is_rolled_back()
    }

    /// Whether a damaged table has cost the replica entries, and it knows no leader that has them.
    pub(in crate::group) fn lacks_source_of_entries(&self) -> bool {
        self.0.rollback_guard.has_lost_entries.load(Ordering::SeqCst) && !self.has_leader()
    }

    pub(crate) fn set_left_out(&self, is_left_out: bool) {
        self.0.rollback_guard.is_left_out.store(is_left_out, Ordering::SeqCst);
    }

    /// Whether the replica is rolled back, and may be a voter as far as it knows.
    pub(in crate::group) fn may_replace_voter(&self) -> bool {
        self.is_rolled_back() && !self.0.rollback_guard.is_left_out.load(Ordering::SeqCst)
    }

    /// Whether the replica has committed different entries than its leader, because a disk was rolled back. A later
    /// leader may agree with the replica, which shows when the replica applies one of its entries. Otherwise the replica
    /// must be replaced.
    pub fn is_contradicted(&self) -> bool {
        let term = self.0.rollback_guard.contradicting_term.load(Ordering::SeqCst);
        self.0.rollback_guard.is_contradicted.load(Ordering::SeqCst)
            || (term != 0 && term >= self.0.replica.applied_term())
    }

    /// Whether the sender of this request has contradicted a committed entry during its term. Its heartbeats must then
    /// fail too, or the replica would appear healthy. No data is discarded, because the sender may be the one that is
    /// wrong.
    pub(in crate::group) fn check_contradiction(&self, append: &pb::AppendRequest) -> bool {
        let term = append.vote.map_or(0, |vote| vote.term);
        let known = &self.0.rollback_guard.contradicting_term;
        if self.0.log.contradicts(append) {
            if known.fetch_max(term, Ordering::SeqCst) < term {
                self.save_contradiction(term);
                // Only a replica that is awake ends its watches.
                self.touch();
            }
            return true;
        }
        term != 0 && term == known.load(Ordering::SeqCst)
    }

    /// Stores a contradiction, so that the replica answers no read between a restart and the next message of its leader.
    fn save_contradiction(&self, contradicting_term: u64) {
        let era = self.0.rollback_guard.counted_in.load(Ordering::SeqCst);
        let leads_from = *self.0.rollback_guard.leads_from.lock();
        let ops = vec![record_op(self.id(), &Counted { era, leads_from, contradicting_term })];
        self.0.log.engine().submit_in(FlowId::of(self.id().0), Write { ops, done: None });
    }

    /// The entry that the group is known to have reached, while this replica's log ends before it.
    fn awaited_entry(&self) -> Option<LogId> {
        let leads_from = self.0.rollback_guard.leads_from.lock().filter(|id| id.index != ANY_INDEX)?;
        let leads_from = log_id_from_pb(&leads_from);
        (self.0.raft.data_metrics().borrow_watched().last_log < Some(leads_from)).then_some(leads_from)
    }

    /// Whether the replica may try to lead. Before the awaited entry, its configuration may be so old that it would
    /// need no vote from the replicas that have more of the log.
    pub(in crate::group) fn may_campaign(&self) -> bool {
        !self.is_rolled_back() && self.awaited_entry().is_none()
    }

    /// Why the replica refuses a message of a candidate that lacks the awaited entry.
    pub(in crate::group) fn refusal_of_candidate(&self, message: &pb::Message) -> Option<String> {
        let Some(Body::Vote(request) | Body::PreVote(request)) = &message.body else { return None };
        self.refusal_if(|awaited| request.last_log_id.as_ref().map(log_id_from_pb) < Some(awaited))
    }

    fn refusal_if(&self, is_outdated: impl FnOnce(LogId) -> bool) -> Option<String> {
        let awaited = self.awaited_entry()?;
        if !is_outdated(awaited) || planted::has(Mistake::RemovalForgotten) {
            return None;
        }
        Some(format!(
            "the sender lacks entry {awaited} of {}; it may have been removed from the group",
            self.id()
        ))
    }

    /// Handles a rollback of the disk of `node`. A leader sends heartbeats until the replica there counts again. They
    /// also recreate that replica if it is missing.
    pub fn on_node_rolled_back(&self, node: NodeId) {
        self.0.contact.forget_known_commit(node);
        self.node_returned(node);
    }

    /// Why the replica refuses a message. `leader` is the sender's vote if it sends entries or a snapshot.
    pub fn refusal(&self, leader: Option<&pb::Vote>) -> Option<String> {
        let rollback_guard = &self.0.rollback_guard;
        let is_source =
            || rollback_guard.source(rollback_guard.disks.era()).is_some_and(|s| Some(&s.vote) == leader);
        if self.is_rolled_back() && !is_source() {
            let id = self.id();
            return Some(format!(
                "its disk went back in time, and {id} needs a leader that is confirmed without it"
            ));
        }
        leader.and_then(|leader| self.refusal_if(|awaited| leader.term < awaited.committed_leader_id().term))
    }

    /// Begins the next attempt to catch up if it is due.
    pub(in crate::group) fn recover_if_needed(&self, now: Instant) {
        if !self.is_rolled_back() || self.is_contradicted() {
            return;
        }
        let era = self.0.rollback_guard.disks.era();
        let mut recovery = self.0.rollback_guard.recovery.lock();
        recovery.take_if(|recovery| recovery.era != era);
        let recovery = recovery.get_or_insert_with(|| {
            // Until then, a candidate may still count a vote that this replica has forgotten.
            let due = Some(now + vote_timeout(&self.0.options));
            Recovery { era, due, backoff: BACKOFF, source: None }
        });
        if self.is_leader() {
            // The replica was elected before it could reach a peer that knows of the rollback.
            let group = self.clone();
            self.spawn("skip-terms", async move { _ = group.skip_terms(1).await });
        } else if recovery.due.take_if(|due| *due <= now).is_some() {
            self.spawn("rollback-recovery", self.clone().attempt(era));
        }
    }

    async fn attempt(self, era: u64) {
        let source = self.confirmed_source(era).await;
        let has_caught_up = source.is_some_and(|Source { vote, index }| {
            let follows_source = self.follows() == Some((NodeId(vote.node_id), vote.term));
            let has_stored_term = self.term() == vote.term;
            follows_source && has_stored_term && self.applied_index() >= index
        });
        if has_caught_up && self.count_again(era).await.is_ok() {
            tracing::info!(group = %self.id(), "the replica has caught up and votes again");
        }
        self.0.rollback_guard.in_era(era, |recovery| {
            recovery.due = Some(clock::now() + recovery.backoff.next_delay());
        });
    }

    /// The current leader, once a quorum has confirmed it without this replica.
    async fn confirmed_source(&self, era: u64) -> Option<Source> {
        let mut found = self.leader_among(self.member_nodes()).await;
        if found.is_none() {
            // The members may have changed since the copy was made.
            let known = self.0.transport.book().list().into_iter().filter(|entry| !entry.tombstone);
            found = self.leader_among(known.map(|entry| entry.node)).await;
        }
        let found = found?;
        let rollback_guard = &self.0.rollback_guard;
        if let Some(source) = rollback_guard.source(era).filter(|source| source.vote == found.vote) {
            return Some(source);
        }
        let leader = NodeId(found.vote.node_id);
        let own = self.last_committed();
        let confirmed = self.ask_index(leader, Body::CommittedQuery(false)).await.ok()?.index;
        if !self.fits_log_of(leader, own).await? {
            // Checkpoint first, so that the quarantine file includes the replica's own last writes.
            self.0.replica.checkpoint_if_space().await.ok()?;
            rollback_guard.is_contradicted.store(true, Ordering::SeqCst);
            rollback_guard.in_era(era, |recovery| recovery.source = None);
            // Marking it as damaged also stops its stale reads and watches, even after a restart.
            self.mark_damaged_durably(self.contradiction(), None).await.ok()?;
            return None;
        }
        // Not only what is committed: the leader may still count what this replica acknowledged and lost.
        let source = Source { index: found.index.max(confirmed), ..found };
        rollback_guard.in_era(era, |recovery| {
            recovery.source = Some(source);
            recovery.backoff.reset();
        })?;
        Some(source)
    }

    /// The newest leader on these nodes, and the end of its log. A leader that is asked for its vote also sends a
    /// heartbeat, which shows it what this replica lacks.
    async fn leader_among(&self, nodes: impl IntoIterator<Item = NodeId>) -> Option<Source> {
        let ask = async |node: NodeId| {
            let reply = self.ask_for_vote(node, self.term()).await?;
            let vote = reply.vote.filter(|vote| vote.committed && vote.node_id == node.0)?;
            Some(Source { vote, index: reply.last_log_id?.index })
        };
        let others: Vec<_> = nodes.into_iter().filter(|node| *node != self.node_id()).map(ask).collect();
        join_all(others).await.into_iter().flatten().max_by_key(|source| source.vote.term)
    }

    /// Lets the replica count in quorums again. The write follows the entries in the engine's queue, so it never
    /// reaches the disk without them.
    async fn count_again(&self, era: u64) -> io::Result<()> {
        self.0.log.engine().write(vec![counted_op(self.id(), era, None)]).await?;
        *self.0.rollback_guard.leads_from.lock() = None;
        self.0.rollback_guard.counted_in.fetch_max(era, Ordering::SeqCst);
        self.0.rollback_guard.has_lost_entries.store(false, Ordering::SeqCst);
        self.want_comparison();
        Ok(())
    }

    /// Votes for nobody in a later term, which also ends this replica's leadership.
    pub(in crate::group) async fn skip_terms(&self, terms: u64) -> io::Result<()> {
        let request = VoteRequest {
            vote: vote_from_pb(&pb::Vote { term: self.term() + terms, node_id: 0, committed: false }),
            last_log_id: Some(log_id_from_pb(&pb::LogId { term: u64::MAX, index: 0 })),
            leadership_transfer_from: None,
        };
        self.touch();
        self.0.raft.vote_at_once(request).await.map(drop).map_err(io::Error::other)
    }
}

/// The vote of the leader that sends this message, if it is an append request.
pub(in crate::group) fn appender(message: &pb::Message) -> Option<&pb::Vote> {
    if let Some(Body::Append(append)) = &message.body { append.vote.as_ref() } else { None }
}
