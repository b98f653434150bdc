//! Consistency checks: detects replicas whose state has silently diverged, and repairs them.
//!
//! A check (a *comparison*) is an entry of the log. At its index every replica writes a checkpoint, which yields the
//! *tally* of its state: the number of records and the sum of their checksums. It asks the others for their tallies
//! (`compare`), and reaches a verdict only on itself (`verdict`). A replica that differs from a majority is damaged: it
//! quarantines its records in a file (`set_aside`) and copies the state of another one (`repair`). Without a majority,
//! the group serves only stale reads (`refusals`).
//!
//! The work is level-triggered, so no single event can be missed. The store polls every replica for work, and each step
//! is derived from the state and from the last verdict on disk.

mod compare;
mod lineage;
mod refusals;
mod repair;
pub mod rollback_guard;
pub mod set_aside;
mod verdict;

use crate::group::Group;
use crate::group::consensus::offer;
use crate::group::storage::replica::{Remedy, Replica};
use dtkv_contract::v1;
use dtkv_node_base::clock;
use dtkv_node_base::disk_format::{self, Family, GroupKind, MetaKey};
use dtkv_node_base::failure::Failure;
use dtkv_node_base::ids::{FlowId, GroupId, NodeId};
use dtkv_node_base::peer_v1 as pb;
use dtkv_node_base::peer_v1::message::Body;
use dtkv_node_base::storage_v1::Verdict;
use dtkv_node_base::storage_v1::verdict::Finding;
use dtkv_node_base::tally::Tally;
use dtkv_node_engine::{Engine, Write, WriteOp};
use dtkv_node_machine::machine::Walked;
use dtkv_node_net::transport::ReplySender;
use parking_lot::Mutex;
use set_aside::SetAside;
use std::io;
use std::sync::Arc;
use std::time::{Duration, Instant};

const RELEASE: &str = env!("CARGO_PKG_VERSION");
/// Failed work is retried after half an election timeout. The delay then doubles, at most this many times.
const DOUBLINGS_MAX: u32 = 4;
/// How long another replica may take to answer.
const ASK_TIMEOUT: Duration = Duration::from_secs(1);

/// What a replica knows about the integrity of its state, and the checks and repairs that are pending.
pub struct Integrity {
    engine: Engine,
    set_aside: Arc<SetAside>,
    /// The epoch of a damaged state whose tables were already preserved at node start, so that it needs no quarantine
    /// file.
    kept_epoch: Option<u64>,
    known: Mutex<Known>,
}

struct Known {
    /// The last verdict, as stored on disk.
    verdict: Verdict,
    /// The index of the last comparison that the replica has applied, and when this was noticed.
    latest: (u64, Instant),
    /// The comparisons up to this index need no more work.
    closed_index: u64,
    /// The last comparison in which a majority was seen, and its tally.
    majority: Option<(u64, Tally)>,
    /// The last comparison has ended without a finding, because replicas have missed it.
    is_inconclusive: bool,
    /// When a dispute halts the group. Until then, voters that are late may still decide it.
    halts_at: Instant,
    is_read_back_due: bool,
    /// When this replica last proposed a comparison.
    proposed_at: Option<Instant>,
    /// Why the last repair has not worked.
    repair_failure: Option<String>,
    /// The replica that last agreed to send its state.
    source: Option<NodeId>,
    /// The epoch of the damaged state, if a replica agreed to send a copy at the last request.
    replaceable_epoch: Option<u64>,
    /// The work that was begun last, how often in a row, and when it may be repeated.
    attempts: Option<(Work, u32, Instant)>,
    is_working: bool,
    /// The first missing index when the replica last refused entries because its log was full.
    refused_index: u64,
}

/// What a replica has to do next, the most urgent first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Work {
    /// The replica is a damaged leader.
    HandOver,
    /// The replica is damaged.
    Repair,
    /// The replica leads in this term, in which a dispute has halted the group, and that dispute is over.
    EndHalt(u64),
    /// The replica has applied the comparison at this index, and has to evaluate it.
    Evaluate(u64),
    /// The replica needs a comparison after the one at this index.
    Request(u64),
}

impl Integrity {
    /// Reads the last verdict, and marks the replica as damaged if the verdict says so. To be called before the replica
    /// applies anything.
    ///
    /// # Errors
    /// When the engine fails or the record is damaged.
    pub fn open(
        engine: Engine,
        set_aside: Arc<SetAside>,
        replica: &Replica,
        is_new: bool,
    ) -> io::Result<Integrity> {
        let id = replica.id();
        let epoch = replica.epoch();
        let stored = engine.get(Family::Meta, &MetaKey::Group(id, GroupKind::Verdict).encode())?;
        let mut verdict: Verdict =
            stored.map(|bytes| disk_format::decode_record(&bytes)).transpose()?.unwrap_or_default();
        if is_new && (verdict.epoch, &*verdict.release) != (epoch, RELEASE) {
            // An empty state needs no comparison.
            verdict = Verdict { epoch, release: RELEASE.to_owned(), ..Verdict::default() };
            engine.submit_in(FlowId::of(id.0), Write { ops: vec![verdict_op(id, &verdict)], done: None });
        }
        if verdict.finding() == Finding::Damaged {
            let remedy = match verdict.chosen_node_id {
                0 => Remedy::Peers(Vec::new()),
                node => Remedy::Chosen(NodeId(node)),
            };
            replica.mark_damaged(verdict.epoch, remedy, &verdict.detail);
        }
        replica.set_disputed(verdict.epoch, verdict.finding() == Finding::Disputed);
        let known = Known {
            latest: (verdict.agreed_index, clock::now()),
            closed_index: verdict.agreed_index,
            majority: None,
            // The tallies of an open dispute do not survive a restart.
            is_inconclusive: verdict.finding() == Finding::Disputed,
            halts_at: clock::now(),
            is_read_back_due: false,
            proposed_at: None,
            repair_failure: None,
            source: None,
            replaceable_epoch: None,
            attempts: None,
            is_working: false,
            refused_index: 0,
            verdict,
        };
        let kept_epoch = (replica.is_damaged() && replica.has_kept_tables()).then(|| replica.epoch());
        Ok(Integrity { engine, set_aside, kept_epoch, known: Mutex::new(known) })
    }
}

fn verdict_op(id: GroupId, verdict: &Verdict) -> WriteOp {
    WriteOp::put(
        Family::Meta,
        MetaKey::Group(id, GroupKind::Verdict).encode(),
        disk_format::encode_record(verdict),
    )
}

impl Group {
    /// Whether the state of this replica cannot be trusted.
    pub fn is_damaged(&self) -> bool {
        self.0.replica.is_damaged()
    }

    /// Like [`Group::is_damaged`], but not for an unloaded replica, which can still send its records as a snapshot.
    fn has_damaged_records(&self) -> bool {
        self.is_damaged() && self.unloaded_bytes().is_none()
    }

    /// Whether the replica keeps the log before its damaged state, which may be the only way to complete a sound one.
    /// That log is purged only if another replica offers a copy and the disk lacks space for it.
    pub(super) fn keeps_whole_log(&self) -> bool {
        let replaceable_epoch = self.0.integrity.known.lock().replaceable_epoch;
        let is_in_the_way =
            replaceable_epoch == Some(self.0.replica.epoch()) && self.0.log.engine().is_disk_low();
        self.has_damaged_records() && !is_in_the_way
    }

    /// Refuses entries while the replica is damaged and its log is full. A damaged replica purges no new entries, and
    /// must not fill the disk that all groups share while it waits for a repair. It falls behind instead, and asks for
    /// a snapshot.
    pub(super) fn check_log_space(&self, append: &pb::AppendRequest) -> Result<(), Failure> {
        let Err(failure) = self.0.replica.check_sound() else { return Ok(()) };
        if !self.is_log_full() {
            return Ok(());
        }
        let next = self.0.log.last_index() + 1;
        let is_repeated = std::mem::replace(&mut self.0.integrity.known.lock().refused_index, next) == next;
        // If entries that were refused before are still uncommitted, the quorum needs this replica, and no snapshot has
        // them.
        let is_needed = is_repeated && append.leader_commit.is_none_or(|id| id.index < next);
        // Removals may use half of the space that is reserved for a checkpoint of this log. The snapshot that replaces
        // the log gets the rest.
        let fits = || {
            self.0.log.engine().has_headroom_for_snapshot(offer::bytes(append), self.unsaved_log_bytes() / 2)
        };
        if is_needed && fits() { Ok(()) } else { Err(failure) }
    }

    pub(super) fn is_log_full(&self) -> bool {
        self.0.log.has_outgrown(self.0.options.log_bytes_max) && !self.0.log.has_disk_space()
    }

    /// The first entry that the replica has refused, as long as it still lacks the entry and its log is full.
    fn refused_index(&self) -> Option<u64> {
        let index = self.0.integrity.known.lock().refused_index;
        (index > self.0.log.last_index() && self.is_log_full()).then_some(index)
    }

    /// What the replica should do now, if anything. Wakes nothing.
    pub fn integrity_work(&self, now: Instant) -> Option<Work> {
        if self.is_contradicted() {
            // A new state would not repair its log.
            return None;
        }
        let work = if self.is_damaged() {
            if self.is_leader() && self.has_successor() { Work::HandOver } else { Work::Repair }
        } else {
            self.comparison_work(now)?
        };
        let known = self.0.integrity.known.lock();
        let must_wait = known.attempts.is_some_and(|(last, _, again)| last == work && now < again);
        (!known.is_working && !must_wait && self.fatal_error().is_none()).then_some(work)
    }

    /// Does the work on a task of its own.
    pub fn begin_integrity_work(&self, work: Work) {
        self.0.integrity.known.lock().is_working = true;
        let group = self.clone();
        self.spawn("integrity", async move {
            match work {
                Work::HandOver => group.hand_over_then_repair().await,
                Work::Repair => group.repair().await,
                Work::EndHalt(term) => {
                    group.touch();
                    group.end_term(term, "a dispute is over, and its time must not count against TTLs");
                }
                Work::Evaluate(index) => group.evaluate_comparison(index).await,
                Work::Request(_) => group.request_comparison().await,
            }
            let mut known = group.0.integrity.known.lock();
            let repeats = match known.attempts {
                Some((last, count, _)) if last == work => count + 1,
                _ => 0,
            };
            let pause =
                Duration::from_millis(group.0.options.election_timeout_min_ms << repeats.min(DOUBLINGS_MAX));
            known.attempts = Some((work, repeats, clock::now() + pause / 2));
            known.is_working = false;
        });
    }

    /// Answers a request of another replica about the state.
    pub(super) fn answer_on_integrity(&self, from: NodeId, request: Body, call: u64, reply: ReplySender) {
        let group = self.clone();
        tokio::spawn(async move {
            let answer = match request {
                Body::TallyQuery(index) => Ok(Body::TallyReport(group.tally_report(index))),
                // A replica that was removed may not know it.
                _ if !group.member_nodes().contains(&from) => {
                    Err(Failure::precondition(format!("{from} is not a member of {}", group.id())))
                }
                Body::CopyRequest(request) => {
                    group.send_copy(from, request).await.map(|()| Body::Accepted(true))
                }
                Body::CompareRequest(after) => {
                    group.propose_comparison(after).await.map(|()| Body::Accepted(true))
                }
                _ => Err(Failure::invalid("a replica does not answer this kind of message")),
            };
            let body = answer.unwrap_or_else(|failure| Body::Refused(failure.message));
            reply.send(pb::Message { call, ..group.message_of(body) });
        });
    }

    async fn ask(&self, node: NodeId, request: Body, timeout: Duration) -> Result<Option<Body>, Failure> {
        let call = self.0.transport.call_within(timeout, node, pb::Lane::Control, self.message_of(request));
        call.await.map(|answer| answer.body)
    }

    /// Stores a verdict durably, unless it is unchanged or outdated.
    async fn save_verdict(&self, verdict: Verdict) -> Result<(), Failure> {
        let verdict = Verdict { release: RELEASE.to_owned(), ..verdict };
        let (done, written) = tokio::sync::oneshot::channel();
        {
            let mut known = self.0.integrity.known.lock();
            // A replica stays damaged until its epoch ends.
            let stays = known.verdict.epoch == verdict.epoch
                && known.verdict.finding() == Finding::Damaged
                && verdict.finding() != Finding::Damaged;
            if known.verdict == verdict
                || stays
                || known.verdict.epoch > verdict.epoch
                || self.0.replica.is_closed()
            {
                return Ok(());
            }
            // Queued under the lock, so that the disk gets the verdicts in the same order.
            let done = Box::new(move |result| drop(done.send(result)));
            let write = Write { ops: vec![verdict_op(self.id(), &verdict)], done: Some(done) };
            self.0.integrity.engine.submit_in(FlowId::of(self.id().0), write);
            self.0.replica.set_disputed(verdict.epoch, verdict.finding() == Finding::Disputed);
            known.verdict = verdict;
        }
        written.await.map_err(|_| Failure::stopping(self.id()))?.map_err(internal)
    }

    /// The last verdict, if it is about the present state.
    fn verdict(&self) -> Option<Verdict> {
        let epoch = self.0.replica.epoch();
        let verdict = self.0.integrity.known.lock().verdict.clone();
        (verdict.epoch == epoch).then_some(verdict)
    }

    /// The integrity status of the state, its explanation, and the index at which the state last agreed with a
    /// majority.
    pub fn integrity(&self) -> (v1::Integrity, String, u64) {
        // An unloaded replica has no state in memory, but nothing is wrong with its records.
        let damage = self.0.replica.damage().filter(|damage| damage.remedy != Remedy::Reload);
        let verdict = self.verdict();
        let known = self.0.integrity.known.lock();
        let (integrity, detail) = match (damage, verdict) {
            (Some(damage), _) => match &known.repair_failure {
                Some(failure) => {
                    (v1::Integrity::Damaged, format!("{}; no repair so far: {failure}", damage.detail))
                }
                None => (v1::Integrity::Damaged, damage.detail),
            },
            (None, Some(verdict)) if verdict.finding() == Finding::Disputed => {
                (v1::Integrity::Disputed, verdict.detail)
            }
            (None, Some(verdict)) if verdict.release == RELEASE => (v1::Integrity::Sound, String::new()),
            (None, _) => (v1::Integrity::Unspecified, String::new()),
        };
        (integrity, detail, known.verdict.agreed_index)
    }

    /// Whether the replica has been compared since its records were last scrubbed. Clears the flag.
    pub fn take_read_back_due(&self) -> bool {
        std::mem::take(&mut self.0.integrity.known.lock().is_read_back_due) && !self.is_damaged()
    }

    /// Scrubs the stored state: reads the records from disk, throttled, and marks the replica as damaged if they are
    /// not those that it wrote.
    pub async fn read_back(&self) {
        let replica = self.0.replica.clone();
        let read = self.0.replica.tasks.run_blocking("read-back", move || replica.read_back());
        if let Err(error) = read.await.flatten() {
            tracing::warn!(group = %self.id(), %error, "reading the records back has failed");
        }
    }

    /// Writes a checkpoint, and returns its index and the digest of its records. The group goes on meanwhile.
    ///
    /// # Errors
    /// GROUP_NOT_READY when the replica is damaged, INTERNAL when the disk fails or turns out to be wrong.
    pub async fn digest_of_disk(&self) -> Result<(u64, Walked), Failure> {
        // The caller polls all replicas until they are at the same index, which delayed commit notices would prevent.
        self.0.leader_view.record_reader();
        let replica = self.0.replica.clone();
        replica.checkpoint_now().await.map_err(internal)?;
        replica.check_sound()?;
        // The digest only reads, so a panic fails only this request.
        let digest = dtkv_host::thread::spawn_blocking(move || replica.digest_of_stored_state());
        digest.await.map_err(io::Error::other).flatten().map_err(internal)
    }

    async fn run_repair_step<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> io::Result<T> + Send + 'static,
    ) -> Result<T, Failure> {
        self.0.replica.tasks.run_blocking("repair", work).await.flatten().map_err(internal)
    }
}

fn internal(error: io::Error) -> Failure {
    Failure::internal(error.to_string())
}
