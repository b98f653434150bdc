//! The log entries of an online shard split, in the parent and in its child.
//!
//! The parent *begins* an attempt and copies half of its keys to the child in *pieces*. The child is *closed*, and
//! serves nothing. The parent's *switch* is the commit point: it raises the parent's level, which gives up that half.
//! Then the child *opens*, and the parent *sheds* the keys that it no longer owns.
//!
//! No step has an effect outside its own machine, and only the parent's log decides whether a split happens.

use super::{Machine, record};
use crate::session::MARKER_BYTES;
use crate::tree::{ApplyContext, Counters};
use bytes::Bytes;
use dtkv_contract::v1::Shard;
use dtkv_node_base::disk_format::FORMAT_MARKERS;
use dtkv_node_base::peer_v1::split_step::Step;
use dtkv_node_base::peer_v1::{
    Attempt, Closed, CopiedHistory, Opened, Piece, Shedding, SplitState, Switch, Switched,
};
use dtkv_node_base::planted::{self, Mistake};
use prost::Message;

impl Machine {
    pub fn split(&self) -> &SplitState {
        &self.split
    }

    /// Whether this is a child that serves nothing yet.
    #[inline]
    pub fn is_closed(&self) -> bool {
        self.split.closed.is_some()
    }

    /// The earliest deadline of the TTLs that run here. Those of a closed child still run in its parent.
    #[inline]
    pub fn next_deadline(&self) -> Option<u64> {
        let deadline = self.tree.next_deadline();
        if self.is_closed() { None } else { deadline }
    }

    /// The bytes of keys that count against a quota. During a split, each key counts in one shard only.
    #[inline]
    pub fn used_bytes(&self) -> u64 {
        match &self.split.shedding {
            _ if self.is_closed() => 0,
            Some(Shedding { kept_bytes: kept @ 1.., .. }) => self.tree.bytes().min(*kept),
            _ => self.tree.bytes(),
        }
    }

    /// The bytes of sessions and markers that count against a limit. Copies from the parent count there.
    #[inline]
    pub fn answers_bytes(&self) -> u64 {
        let session_bytes = self.sessions.session_bytes().saturating_sub(self.copied_session_bytes());
        if self.is_closed() { 0 } else { session_bytes + self.marker_bytes() }
    }

    /// The part of [`Machine::answers_bytes`] that markers take.
    #[inline]
    pub fn marker_bytes(&self) -> u64 {
        let copied =
            |opened: Opened| opened.marker_bytes.min(self.sessions.marker_bytes_until(opened.clock_ms));
        if self.is_closed() { 0 } else { self.sessions.marker_bytes() - self.split.opened.map_or(0, copied) }
    }

    /// The memory that the parent's sessions had, until the last of them is used again or dropped.
    #[inline]
    pub(super) fn copied_session_bytes(&self) -> u64 {
        let copies = self.split.opened.filter(|opened| self.sessions.has_unused_since(opened.index));
        copies.map_or(0, |opened| opened.answers_bytes)
    }

    /// Records what this child has got from its parent.
    fn opened(&self, at: ApplyContext) -> Opened {
        let mut opened =
            Opened { index: at.index, answers_bytes: self.sessions.session_bytes(), ..Opened::default() };
        if at.format >= FORMAT_MARKERS {
            opened.marker_bytes = self.sessions.marker_bytes() + self.sessions.len() as u64 * MARKER_BYTES;
            opened.clock_ms = self.tree.counters().clock_ms;
        }
        opened
    }

    /// The memory of the sessions and markers that [`Machine::answers_bytes`] leaves out, because they are copies.
    pub fn copied_answers_bytes(&self) -> u64 {
        self.sessions.memory_bytes() - self.answers_bytes()
    }

    /// Catches up with splits whose switch this shard has missed: gives up the half of each child whose bit is set in
    /// `open_shards`.
    pub fn yield_to(&mut self, open_shards: u64) {
        let next_child = |machine: &Machine| machine.child_at(machine.tree.shard()?.level);
        while next_child(self).is_some_and(|child| open_shards & (1 << child.number) != 0) {
            self.raise_level(0);
        }
    }

    /// Whether an index is from the log of the shard that this one has split from.
    pub fn is_index_of_parent(&self, index: u64) -> bool {
        self.split.opened.is_some_and(|opened| index < opened.index)
    }

    /// The switch by which this shard left a level.
    pub fn switch_from(&self, level: u32) -> Option<Switched> {
        self.split.switched.iter().find(|switch| switch.level == level).copied()
    }

    /// Whether an attempt is known not to have switched, and never to switch.
    pub fn is_abandoned(&self, Attempt { level, attempt }: Attempt) -> bool {
        match self.switch_from(level) {
            Some(switch) => switch.attempt != attempt,
            None => {
                self.child_at(level).is_some()
                    && attempt <= self.split.attempt
                    && self.child_of(attempt).is_none()
            }
        }
    }

    /// The child of the next split, if this shard has this level and can split.
    fn child_at(&self, level: u32) -> Option<Shard> {
        let [_, child] = self.tree.shard().filter(|own| own.level == level && !self.is_closed())?.halves();
        Some(child).filter(Shard::is_valid)
    }

    /// The child of an attempt that may still switch.
    fn child_of(&self, attempt: u64) -> Option<Shard> {
        let child = self.child_at(self.tree.shard()?.level)?;
        let is_running = self.split.is_copying && self.split.attempt == attempt;
        is_running.then_some(child)
    }

    /// Applies an entry of a split. Returns `None` if its preconditions do not hold.
    pub fn apply_step(&mut self, at: ApplyContext, step: Step) -> Option<()> {
        match step {
            Step::Begin(level) => {
                if self.child_at(level).is_none() || self.split.shedding.is_some() {
                    return None;
                }
                self.end_copy();
                debug_assert!(
                    at.index > self.split.attempt,
                    "attempts must increase: {} after {}",
                    at.index,
                    self.split.attempt
                );
                self.split.attempt = at.index;
                self.split.is_copying = true;
            }
            Step::Abort(_) => {
                self.split.is_copying = false;
                self.end_copy();
            }
            Step::Switch(Switch { attempt, copied_through, kept_bytes }) => {
                let child = self.child_of(attempt)?;
                // Any entry between the last piece and the switch may have changed the child's keys.
                if at.index != copied_through + 1 {
                    return None;
                }
                self.split.switched.push(Switched { level: child.level - 1, attempt, index: at.index });
                self.raise_level(kept_bytes);
            }
            Step::Narrow(level) => {
                self.child_at(level)?;
                self.raise_level(0);
            }
            Step::Shed(_) => {
                let shedding = self.split.shedding.take()?;
                self.split.shedding = self.shed(at, shedding);
            }
            Step::Copy(piece) => self.apply_piece(at, piece)?,
            Step::Open(attempt) => {
                if self.split.closed.take_if(|closed| closed.attempt == attempt).is_some() {
                    self.split.opened = Some(self.opened(at));
                }
                if self.tree.shard().is_none() || self.is_closed() {
                    return None;
                }
            }
        }
        self.debug_assert_split();
        Some(())
    }

    /// Checks that the stages of a split exclude each other, and that each level is left only once.
    fn debug_assert_split(&self) {
        let split = &self.split;
        debug_assert!(
            !split.is_copying || split.shedding.is_none(),
            "a parent must finish shedding before it copies again: {split:?}"
        );
        debug_assert!(
            !self.is_closed() || *split == SplitState { closed: split.closed, ..SplitState::default() },
            "a closed child must take no step but pieces: {split:?}"
        );
        let left_levels = split.switched.iter().map(|switch| switch.level);
        let level = self.tree.shard().map(|shard| shard.level);
        debug_assert!(
            left_levels.chain(level).is_sorted_by(|earlier, later| earlier < later),
            "each switch must raise the level, which is {level:?}: {split:?}"
        );
    }

    /// Sheds a part of the journal or, once that is done, of the tree. Returns where to continue, or `None` at the end.
    fn shed(&mut self, at: ApplyContext, shedding: Shedding) -> Option<Shedding> {
        let shard = self.tree.shard()?.clone();
        if let journal_block @ Some(_) = self.tree.journal.shed(&shard, shedding.journal_block) {
            return Some(Shedding { journal_block, ..shedding });
        }
        // Blocks that are begun from now on have nothing to shed.
        let shedding = Shedding { journal_block: self.tree.journal.exists().then_some(0), ..shedding };
        let after = Bytes::from_owner(self.tree.shed(at, &shedding.after)?);
        Some(Shedding { after, ..shedding })
    }

    fn raise_level(&mut self, kept_bytes: u64) {
        self.split.is_copying = false;
        self.end_copy();
        self.tree.raise_level();
        self.split.shedding = Some(Shedding { kept_bytes, ..Shedding::default() });
    }

    fn apply_piece(&mut self, at: ApplyContext, piece: Piece) -> Option<()> {
        let Piece { attempt, number, clock_ms, last_token, last_ticket, expiry_delay_ms, .. } = piece;
        if self.tree.shard().is_none() && number == 0 {
            self.tree.define(record::read_shard(&piece.definition)?);
            self.split.closed = Some(Closed { attempt, pieces: 0, expiry_delay_ms });
        }
        let closed =
            self.split.closed.filter(|closed| closed.attempt == attempt && number <= closed.pieces)?;
        if number < closed.pieces {
            return Some(());
        }
        debug_assert!(
            last_token >= self.tree.counters().last_token,
            "a piece must not lower the fencing token to {last_token}: {:?}",
            self.tree.counters()
        );
        self.tree.copy_in(at, &piece.nodes)?;
        if !planted::has(Mistake::SessionsNotCopied) {
            self.sessions.copy_in(&piece.sessions)?;
        }
        self.tree.journal.copy_in(&piece.journal)?;
        self.tree.restore_counters(Counters { clock_ms, last_token, last_ticket });
        self.sessions.set_suspect_until_ms(piece.suspect_until_ms);
        self.split.closed = Some(Closed { attempt, pieces: number + 1, expiry_delay_ms });
        self.inherited = piece.history;
        Some(())
    }

    /// The events that the last entry has brought from the parent.
    pub fn take_inherited(&mut self) -> Option<CopiedHistory> {
        self.inherited.take()
    }

    /// Starts to track the records that the child of an attempt lacks, and returns that child. Returns `None` if the
    /// attempt has ended.
    pub fn begin_copy(&mut self, attempt: u64) -> Option<Shard> {
        let child = self.child_of(attempt)?;
        self.tree.copy_to(Some(child.clone()));
        self.sessions.set_copying(true);
        self.tree.journal.set_copying(true);
        Some(child)
    }

    /// Stops the tracking that [`Machine::begin_copy`] started.
    pub fn end_copy(&mut self) {
        self.tree.copy_to(None);
        self.sessions.set_copying(false);
        self.tree.journal.set_copying(false);
    }

    /// Takes the next piece, still without a number or events, and deducts its size from the byte budget `budget`. If
    /// some budget is left, the child is complete after this piece. Returns `None` if the copy has ended.
    pub fn next_piece(&mut self, attempt: u64, budget: &mut usize) -> Option<Piece> {
        let Counters { clock_ms, last_token, last_ticket } = self.tree.counters();
        let child = self.child_of(attempt)?;
        Some(Piece {
            attempt,
            definition: child.encode_to_vec().into(),
            nodes: self.tree.copy_out(budget)?,
            sessions: self.sessions.copy_out(budget),
            journal: self.tree.journal.copy_out(&child, budget),
            clock_ms,
            last_token,
            last_ticket,
            suspect_until_ms: self.sessions.suspect_until_ms(),
            ..Piece::default()
        })
    }
}
