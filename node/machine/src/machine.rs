//! The state machine to which a replica applies its log: the tree of keys with its journal, the group clock and the
//! client sessions. It is deterministic: it does no I/O, reads no clock, and is the same on every replica at the same
//! index.
//!
//! It is stored as one record for the machine itself, one for each session, marker and tree node, and those of the journal.
//! Checkpoints are incremental. The dirty records of all parts are frozen in the same instant, so a checkpoint or a
//! snapshot is consistent at exactly one index.

mod digest;
mod inheritance;
mod record;
mod split;
#[cfg(test)]
mod tests;

pub use digest::{SortedRecords, Walked, walk_records};
pub use inheritance::{Inheritance, is_foreign_record};
pub use record::BadState;

use crate::journal::Drained;
use crate::session::{Bounds, Changed, Moment, Sessions, Verdict};
use crate::tree::{ApplyContext, Dirty, Lookahead, Meta, Tree};
use bytes::Bytes;
use dtkv_contract::limits::{ANSWER_BYTES_MAX, SESSION_BYTES_MAX};
use dtkv_contract::packed::scope::Scope;
use dtkv_contract::packed::{self, Kind, Malformed, Op, Ops, pack_refusal};
use dtkv_contract::v1::Code;
use dtkv_node_base::disk_format::{self, StateKey};
use dtkv_node_base::peer_v1::{CopiedHistory, ExpiryDelay, JournalStep, ShardNote, SplitState, journal_step};
use dtkv_node_base::planted::{self, Mistake};
use dtkv_node_base::tally::Tally;
use record::MachineRecord;
use std::sync::Arc;

/// The result of applying an entry.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct EntryResult {
    /// Packed results, one for each operation that is not part of a repeat; scopes have none.
    pub results: Vec<u8>,
    /// The frames that had been applied before, in order.
    pub repeats: Vec<Repeat>,
    /// Whether the results were dropped because they were too large. That happens only to entries of earlier formats.
    pub is_cut: bool,
}

/// A frame that had been applied before.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Repeat {
    /// Where the frame begins in the operations of the entry.
    pub offset: usize,
    /// The index at which the frame was first applied.
    pub index: u64,
    /// The original results, shared with the session.
    pub results: Arc<[u8]>,
}

/// The most that the gets of an entry may return, plus ample space for the codes of its other operations.
const RESULTS_BYTES_MAX: usize = ANSWER_BYTES_MAX + (1 << 20);

/// Draining this many bytes of the journal takes about as long as draining one tree node.
const JOURNAL_BYTES_PER_NODE: usize = 2 << 10;

impl EntryResult {
    /// Truncates the results to `len` bytes once they have exceeded the limit.
    #[inline]
    fn cut_to(&mut self, len: usize) {
        if self.is_cut || self.results.len() > RESULTS_BYTES_MAX {
            self.is_cut = true;
            self.results.truncate(len);
        }
    }
}

/// The changes since the last checkpoint, to be written in one batch. They share keys and values with the
/// tree, so they can be encoded after the machine has been unlocked.
#[derive(Debug, Default)]
pub struct Changes {
    nodes: Dirty,
    sessions: Changed,
    journal: Drained,
    machine: Vec<u8>,
}

/// Key of a record: the part of a `disk_format` key after the epoch.
pub type Key = Arc<[u8]>;
/// A key and its record.
pub type Record = (Key, Bytes);

impl Changes {
    /// The records to write, and the keys of the records to delete.
    pub fn into_records(self) -> (impl Iterator<Item = Record>, impl Iterator<Item = Key>) {
        let session_key = |id: &_| Arc::from(disk_format::session_key(id).as_slice());
        let nodes = self.nodes.changed.into_iter().map(|(key, record)| {
            let mut bytes = Vec::with_capacity(record.encoded_len());
            record.encode(&mut bytes);
            (key, Bytes::from(bytes))
        });
        let sessions = self.sessions.changed.into_iter();
        let sessions = sessions.filter(|_| !planted::has(Mistake::SessionsNotSaved));
        let sessions = sessions.map(move |(id, record)| (session_key(&id), Bytes::from(record)));
        // Only the last piece of a checkpoint has the machine's record.
        let machine = Some(self.machine).filter(|record| !record.is_empty());
        let machine =
            machine.map(|record| (Arc::from(disk_format::MACHINE_KEY.as_slice()), Bytes::from(record)));
        let removed = self.sessions.removed.into_iter().map(move |id| session_key(&id));
        let journal = self.journal.changed.into_iter().map(|(key, record)| (key.into(), record.into()));
        let removed = removed.chain(self.journal.removed.into_iter().map(Arc::from));
        (nodes.chain(sessions).chain(journal).chain(machine), self.nodes.removed.into_iter().chain(removed))
    }
}

/// The state machine of one group.
pub struct Machine {
    pub tree: Tree,
    sessions: Sessions,
    /// The machine's own record when the changes were frozen, or as it was loaded.
    frozen: Vec<u8>,
    split: SplitState,
    expiry_delays: Vec<ExpiryDelay>,
    /// The level that the current entry assumes, if the shard has another one.
    wrong_level: Option<u32>,
    /// The events from the last piece that a parent has copied here, until the watch hub takes them.
    inherited: Option<CopiedHistory>,
}

impl Default for Machine {
    fn default() -> Machine {
        Machine::new(Bounds::default())
    }
}

impl Machine {
    /// An empty machine with these limits for its sessions.
    pub fn new(bounds: Bounds) -> Machine {
        Machine {
            tree: Tree::new(),
            sessions: Sessions::new(bounds),
            frozen: Vec::new(),
            split: SplitState::default(),
            expiry_delays: Vec::new(),
            wrong_level: None,
            inherited: None,
        }
    }

    /// Applies one log entry: packed operations, in order, in one step.
    ///
    /// # Errors
    /// When the operations are malformed, which the service prevents before replication. The operations
    /// before the malformed one stay applied, on every replica alike, and have results.
    pub fn apply(
        &mut self,
        at: ApplyContext,
        ops: &Bytes,
        outcome: &mut EntryResult,
    ) -> Result<(), Malformed> {
        let at = self.tree.begin_entry(at, ops);
        self.sessions.set_format(at.format);
        let applied = self.apply_ops(at, ops, outcome);
        if self.tree.journal.exists() {
            self.tree.journal.end_entry();
        }
        applied
    }

    fn apply_ops(
        &mut self,
        at: ApplyContext,
        entry: &[u8],
        outcome: &mut EntryResult,
    ) -> Result<(), Malformed> {
        let mut ahead = Lookahead::new(entry);
        let mut ops = packed::ops(entry);
        while let (offset, Some(op)) = (ops.offset(), ops.next()) {
            self.tree.journal.reach_offset(offset);
            ahead.step(&self.tree);
            let op = op?;
            if op.kind == Kind::Scope {
                self.apply_scope(at, &op, entry, &mut ops, &mut ahead, outcome)?;
            } else {
                // An expiry can request a trim of the sessions. The size limit is in the field for the expected index.
                if let (Kind::Expire, Some(memory_bytes_max)) = (op.kind, op.expect_index)
                    && at.format >= disk_format::FORMAT_TRIMMED_SESSIONS
                {
                    self.trim_sessions(at, memory_bytes_max);
                }
                self.tree.apply_op(at, &op, &mut outcome.results);
            }
            outcome.cut_to(0);
        }
        Ok(())
    }

    fn trim_sessions(&mut self, at: ApplyContext, bytes_max: u64) {
        // The leader's limit leaves out the sessions that a split has copied.
        let copied_bytes =
            if at.format >= disk_format::FORMAT_MARKERS { self.copied_session_bytes() } else { 0 };
        self.sessions.trim(at.clock_ms, bytes_max.saturating_add(copied_bytes));
    }

    /// Sets the shard definition, level and authors of the next entry. To be called before every [`Machine::apply`] of
    /// a shard.
    #[inline]
    pub fn set_shard_note(&mut self, note: Option<&ShardNote>) {
        let definition = note.map(|note| &note.definition[..]).filter(|bytes| !bytes.is_empty());
        if let Some(shard) = definition.and_then(record::read_shard) {
            self.tree.define(shard);
        }
        let own = self.tree.shard().map(|shard| shard.level);
        self.wrong_level = note.map(|note| note.level).filter(|level| Some(*level) != own);
        self.tree.set_level_wrong(self.wrong_level.is_some());
        self.tree.journal.set_authors(note.map_or(&[], |note| &note.authors));
    }

    /// Sets the term of the next entry. Within a term, the group clock loses no time.
    #[inline]
    pub fn set_term(&mut self, term: u64) {
        self.tree.journal.set_term(term);
    }

    /// Sets whether no other node has confirmed the time of the next entry.
    #[inline]
    pub fn set_time_unconfirmed(&mut self, is_unconfirmed: bool) {
        self.tree.journal.set_time_unconfirmed(is_unconfirmed);
    }

    /// Keeps the expiry delays that an entry names, for a replica that gets this entry only as part of a checkpoint or a
    /// snapshot. An entry names all delays of its leader, so they replace the earlier ones.
    #[inline]
    pub fn record_expiry_delays(&mut self, at: ApplyContext, delays: &[ExpiryDelay]) {
        if at.format < disk_format::FORMAT_STORED_DELAYS {
            return;
        }
        if delays.is_empty() {
            self.expiry_delays.retain(|delay| at.clock_ms < delay.until_ms);
        } else {
            delays.clone_into(&mut self.expiry_delays);
        }
    }

    /// The expiry delays that were in force at the last entry.
    pub fn expiry_delays(&self) -> &[ExpiryDelay] {
        &self.expiry_delays
    }

    /// Applies an entry's command for the journal. [`Machine::apply`] must follow, and trims the journal.
    pub fn apply_journal_step(&mut self, at: ApplyContext, JournalStep { step }: JournalStep) {
        match step {
            Some(journal_step::Step::Limits(limits)) => {
                self.tree.journal.set_limits(at.point(), at.format, limits)
            }
            Some(journal_step::Step::Forget(forget)) => self.tree.journal.forget(&forget),
            None => {}
        }
    }

    /// The bytes that the journal and the sessions have stored since the last call. They can far exceed the size of the
    /// entries.
    #[inline]
    pub fn take_recorded_bytes(&mut self) -> u64 {
        self.tree.journal.take_added_bytes() + self.sessions.take_added_bytes()
    }

    /// About how many bytes of the next checkpoint are a rewrite of existing data, for which no entry has reserved disk
    /// space.
    pub fn rewritten_bytes(&self) -> u64 {
        self.tree.rewritten_bytes() + self.sessions.large_changed_bytes()
    }

    fn apply_scope(
        &mut self,
        at: ApplyContext,
        op: &Op<'_>,
        entry: &[u8],
        ops: &mut Ops<'_>,
        ahead: &mut Lookahead<'_>,
        outcome: &mut EntryResult,
    ) -> Result<(), Malformed> {
        let scope = Scope::read(op).ok_or(Malformed { offset: ops.offset(), what: "a scope" })?;
        let moment = Moment { index: at.index, clock_ms: at.clock_ms };
        let offset = outcome.results.len();
        let switched_at =
            self.wrong_level.and_then(|level| self.switch_from(level)).map(|switch| switch.index);
        let verdict = match self.sessions.begin(moment, &scope) {
            // An answer from after the split covers only one half of what this frame asks for.
            Verdict::Repeated(index, _) if switched_at.is_some_and(|switch| index > switch) => Verdict::Fresh,
            verdict => verdict,
        };
        match verdict {
            Verdict::Fresh => {
                let session = Some((scope.client_id, scope.sequence));
                let first_op = ops.offset();
                for _ in 0..scope.operations {
                    ahead.step(&self.tree);
                    let mut op = next_covered(ops)?;
                    op.session = op.session.or(session);
                    self.tree.apply_op(at, &op, &mut outcome.results);
                    // The session must get all results, or see that they are too large to keep.
                    outcome.cut_to(offset + SESSION_BYTES_MAX + 1);
                }
                // Do not cache a refusal for the wrong level: the client retries with the same sequence at the right
                // one.
                if self.wrong_level.is_some() && !planted::has(Mistake::WrongShardRemembered) {
                    self.sessions.evict_over_limit();
                } else {
                    let covered = &entry[first_op..ops.offset()];
                    self.sessions.record(moment, &scope, covered, &outcome.results[offset..]);
                }
            }
            Verdict::Repeated(index, results) => {
                let offset = ops.offset() - Scope::PACKED_BYTES;
                outcome.repeats.push(Repeat { offset, index, results: results.clone() });
                for _ in 0..scope.operations {
                    ahead.step(&self.tree);
                    next_covered(ops)?;
                }
            }
            Verdict::Expired => {
                for _ in 0..scope.operations {
                    ahead.step(&self.tree);
                    pack_refusal(next_covered(ops)?.kind, Code::SessionExpired, &mut outcome.results);
                }
            }
        }
        Ok(())
    }

    #[inline]
    pub fn sessions(&self) -> &Sessions {
        &self.sessions
    }

    /// Whether the deduplication cache knows that this frame was applied, so that it will not be applied again.
    pub fn remembers(&self, scope: &Scope) -> bool {
        self.sessions.remembers(scope, self.tree.counters().clock_ms)
    }

    /// Approximate heap bytes. A split copies all sessions, so the size of the child must not understate them.
    #[inline]
    pub fn bytes(&self) -> u64 {
        self.tree.bytes() + self.sessions.memory_bytes() + self.tree.journal.bytes()
    }

    /// Every record that a checkpoint of the present state has, with its key. It reads the whole state.
    pub fn records(&self) -> impl Iterator<Item = (Vec<u8>, Vec<u8>)> {
        // The root has no record until something below it changes.
        let is_new = self.tree.nearest(b"").meta() == Meta::default();
        let nodes = self.tree.records().skip(is_new.into()).map(|(key, record)| (key.to_vec(), record));
        let sessions =
            self.sessions.records().map(|(id, record)| (disk_format::session_key(&id).to_vec(), record));
        let own = (disk_format::MACHINE_KEY.to_vec(), self.record().encode());
        nodes.chain(sessions).chain(self.tree.journal.records()).chain([own])
    }

    /// Begins a checkpoint. Freezes, in their current state, all records that changed since the last call or have not
    /// been drained yet. [`Machine::drain_frozen`] returns them.
    pub fn freeze_dirty(&mut self) {
        self.tree.freeze_dirty();
        self.sessions.freeze_dirty();
        self.tree.journal.freeze_dirty();
        self.frozen = self.record().encode();
    }

    /// Moves about `limit` frozen nodes, and some sessions and journal blocks, into `into`. Returns true if none are
    /// left.
    pub fn drain_frozen(&mut self, limit: usize, into: &mut Changes) -> bool {
        let nodes_drained = self.tree.drain_frozen(limit, &mut into.nodes);
        // A session is encoded here, and may be a thousand times as large as a node.
        let sessions_drained = self.sessions.drain_frozen(limit.div_ceil(16), &mut into.sessions);
        let journal_bytes = limit.saturating_mul(JOURNAL_BYTES_PER_NODE);
        let journal_drained = self.tree.journal.drain_frozen(journal_bytes, &mut into.journal);
        let is_drained = nodes_drained && sessions_drained && journal_drained;
        if is_drained {
            into.machine.clone_from(&self.frozen);
            self.tree.journal.drain_head(&mut into.journal);
        }
        is_drained
    }

    /// The tally of all records on disk. Valid after loading, and whenever [`Machine::drain_frozen`] has returned true.
    pub fn tally(&self) -> Tally {
        let mut tally = self.tree.tally() + self.sessions.tally() + self.tree.journal.tally();
        if !self.frozen.is_empty() {
            tally.add(&disk_format::MACHINE_KEY, &self.frozen);
        }
        tally
    }

    /// Restores one record. Keys arrive in byte order.
    ///
    /// # Errors
    /// When the record is damaged or its key is unknown.
    pub fn load(&mut self, key: &[u8], record: &[u8]) -> Result<(), BadState> {
        match disk_format::state_key_of(key).ok_or(BadState::Key(Box::from(key)))? {
            StateKey::Node(key) => Ok(self.tree.load(key, record)?),
            StateKey::Session(id) => Ok(self.sessions.load(id, record)?),
            StateKey::JournalHead => self.tree.journal.load_head(record).ok_or(BadState::Journal),
            StateKey::JournalBlock(number) => {
                self.tree.journal.load_block(number, record).ok_or(BadState::Journal)
            }
            StateKey::Machine => {
                self.frozen = record.to_vec();
                let record = MachineRecord::decode(record).ok_or(BadState::Machine)?;
                self.tree.restore_counters(record.counters);
                if let Some(shard) = record.shard {
                    self.tree.define(shard);
                }
                self.sessions.set_suspect_until_ms(record.suspect_until_ms);
                if record.split.shedding.is_some() {
                    self.tree.hide_foreign();
                }
                self.split = record.split;
                self.expiry_delays = record.expiry_delays;
                Ok(())
            }
        }
    }

    fn record(&self) -> MachineRecord {
        MachineRecord {
            counters: self.tree.counters(),
            suspect_until_ms: self.sessions.suspect_until_ms(),
            shard: self.tree.shard().cloned(),
            split: self.split.clone(),
            expiry_delays: self.expiry_delays.clone(),
        }
    }
}

/// The next operation of a scope.
#[inline]
fn next_covered<'a>(ops: &mut Ops<'a>) -> Result<Op<'a>, Malformed> {
    let offset = ops.offset();
    let missing = Malformed { offset, what: "an operation of a scope" };
    ops.next().ok_or(missing)?.and_then(|op| if op.kind == Kind::Scope { Err(missing) } else { Ok(op) })
}
