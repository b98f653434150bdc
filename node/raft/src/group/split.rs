//! A replica's part in an online shard split, a pre-copy migration. The parent's leader copies its state to the child
//! in pieces while it keeps serving, and freezes writes only for the final switch. The leaders of both groups commit
//! the steps to their logs. See `node/docs/design/splits.md`.

use super::Group;
use super::storage::replica::unpack_step;
use bytes::Bytes;
use dtkv_contract::first_index::beginning_at;
use dtkv_contract::keyspace::catalog::LAYOUT_PREFIX;
use dtkv_contract::keyspace::level_in;
use dtkv_contract::packed::{Kind, Op};
use dtkv_contract::v1::failure::Reason;
use dtkv_contract::v1::{Consistency, Shard};
use dtkv_node_base::clock;
use dtkv_node_base::failure::Failure;
use dtkv_node_base::peer_v1::split_step::Step;
use dtkv_node_base::peer_v1::{Attempt, Piece, ShardNote, SplitState, SplitStep};
use openraft::EntryPayload;
use prost::Message;
use std::io;
use std::time::{Duration, Instant};

const STEP_TIMEOUT: Duration = Duration::from_secs(10);
/// A link of 1 Mbit/s carries a byte five times in this time: to the leader of a child, and on to four followers.
const TIME_PER_BYTE: Duration = Duration::from_micros(40);
/// A child takes no piece while one of its voters lags by more entries than this. So no voter needs a snapshot, or is
/// empty at the switch.
pub const LAG_MAX: u64 = 4;
/// How long a piece waits for a lagging voter, and how often it polls.
const LAG_TIMEOUT: Duration = Duration::from_secs(2);
const LAG_INTERVAL: Duration = Duration::from_millis(10);
/// A voter that has been silent for this long is down, not behind a narrow link.
const SILENCE_MAX: Duration = Duration::from_secs(10);
/// The machine is locked for this much of a piece at a time.
const SLICE_BYTES: usize = 128 << 10;
const DRAIN_INTERVAL: Duration = Duration::from_millis(1);

/// The origin of a split's child. It is encoded in the layout hash, which leaders pass on to new replicas.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SplitOrigin {
    /// The index at which the parent began to copy.
    pub attempt: u64,
    /// The generation and the first index of its oldest ancestor.
    generation: u64,
    first_index: u64,
}

impl SplitOrigin {
    /// Parses a layout hash. Returns None for a group that no split has created.
    pub fn of(layout_hash: &str) -> Option<SplitOrigin> {
        let mut parts = layout_hash.strip_prefix(LAYOUT_PREFIX)?.strip_prefix("split/")?.split('/');
        let mut number = || parts.next()?.parse().ok();
        Some(SplitOrigin { attempt: number()?, generation: number()?, first_index: number()? })
    }
}

/// Copies the parent's state for one attempt. Dropping it ends the change tracking in the machine.
pub struct Copier {
    group: Group,
    child: Shard,
    attempt: u64,
    pieces: u64,
    events_through: u64,
}

impl Copier {
    /// Returns the next piece and, if that completes the copy, the index of the copied state. A piece is taken in
    /// slices, and other calls may run between them. Slices have the same effect in one piece as in several.
    ///
    /// # Errors
    /// When the attempt has ended, or the state may be wrong.
    pub async fn next_piece(&mut self, mut budget: usize) -> Result<(Piece, Option<u64>), Failure> {
        let mut nodes = Vec::new();
        let mut sessions = Vec::new();
        let mut journal = Vec::new();
        let (last_slice, index) = loop {
            let slice_bytes = budget.min(SLICE_BYTES);
            let mut unused = slice_bytes;
            let (mut slice, index) = self.take(&mut unused)?;
            // A slice ends with the record that exceeds its budget, and that record may be large.
            budget = budget.saturating_sub((slice_bytes - unused).max(slice.encoded_len()));
            nodes.append(&mut slice.nodes);
            sessions.append(&mut slice.sessions);
            journal.append(&mut slice.journal);
            if unused > 0 || budget == 0 {
                break (slice, (unused > 0).then_some(index));
            }
            tokio::task::yield_now().await;
        };
        debug_assert!(
            index.is_none_or(|index| index >= self.attempt),
            "a copy must be of a state since attempt {}, not of {index:?}",
            self.attempt
        );
        let mut piece = Piece { number: self.pieces, nodes, sessions, journal, ..last_slice };
        self.pieces += 1;
        let Some(index) = index else { return Ok((piece, None)) };
        let history = self.group.0.replica.hub().copy_out(&self.child, self.events_through, budget);
        debug_assert!(
            history.through >= self.events_through,
            "the copy of the events must not go back: {} after {}",
            history.through,
            self.events_through
        );
        self.events_through = piece.history.insert(history).through;
        Ok((piece, (self.events_through >= index).then_some(index)))
    }

    /// Takes records out of the machine, and returns them with the index of its state.
    fn take(&self, budget: &mut usize) -> Result<(Piece, u64), Failure> {
        let replica = &self.group.0.replica;
        let taken =
            replica.with_copy(|machine, index| Some((machine.next_piece(self.attempt, budget)?, index)));
        let Some((mut piece, index)) = taken else { return Err(self.group.cannot_copy()) };
        if replica.is_disputed() {
            return Err(self.group.cannot_copy());
        }
        // Include an outage that no check has seen yet: this may be the last piece, and the process may just have
        // resumed from a pause.
        let clock_ms = replica.clock_ms();
        piece.expiry_delay_ms = replica.outages().delay_with_open_outage(clock::now()).as_millis() as u64;
        piece.clock_ms = piece.clock_ms.max(clock_ms.saturating_sub(piece.expiry_delay_ms));
        Ok((piece, index))
    }

    /// Whether some nodes have yet to be sent for the first time.
    pub fn is_walking(&self) -> bool {
        self.group.0.replica.state().is_ok_and(|state| state.machine.tree.is_walking())
    }
}

impl Drop for Copier {
    fn drop(&mut self) {
        self.group
            .0
            .replica
            .with_copy(|machine, _| (machine.split().attempt == self.attempt).then(|| machine.end_copy()));
    }
}

/// Keeps the writes of a group in the queue of its leader, until it is dropped.
pub struct Freeze {
    group: Group,
    since: Instant,
}

impl Drop for Freeze {
    fn drop(&mut self) {
        self.group.record_backlog(self.since.elapsed());
        self.group.0.proposals.resume();
    }
}

/// What to add to the timeout of a step of this size. A piece contains at least one value, however narrow the link is.
pub fn time_to_carry(bytes: usize) -> Duration {
    TIME_PER_BYTE.saturating_mul(u32::try_from(bytes).unwrap_or(u32::MAX))
}

/// The operations of the entry for an encoded step. As a put, it counts against every limit of the log.
pub fn pack_step(step: &[u8]) -> Bytes {
    let mut ops = Vec::new();
    Op::new(Kind::Put, b"split", step).pack(&mut ops);
    ops.into()
}

impl Group {
    /// The generation that clients see. A child has that of its parent, because sequences and positions stay valid.
    #[inline]
    pub fn client_generation(&self) -> u64 {
        self.0.split_origin.map_or(self.generation(), |split_origin| split_origin.generation)
    }

    /// Whether an index is from the log of the shard that this one has split from.
    pub fn is_index_of_parent(&self, index: u64) -> bool {
        self.0.replica.state().is_ok_and(|state| state.machine.is_index_of_parent(index))
    }

    /// No key of this group has had an event up to this index.
    pub(super) fn first_client_index(&self) -> u64 {
        self.0.split_origin.map_or(self.0.first_index, |split_origin| split_origin.first_index)
    }

    /// The layout hash for a child that begins at this index.
    pub fn layout_of_child(&self, attempt: u64, first_index: u64) -> String {
        let split_origin = format!(
            "{LAYOUT_PREFIX}split/{attempt}/{}/{}",
            self.client_generation(),
            self.first_client_index()
        );
        beginning_at(split_origin, first_index)
    }

    /// The split state in the machine, or the default while the machine is not loaded.
    pub fn split_state(&self) -> SplitState {
        self.0.replica.state().map(|state| state.machine.split().clone()).unwrap_or_default()
    }

    /// The split attempt that created this child, unless the replica has seen the child open. A revived child knows the
    /// attempt only from its state.
    pub fn pending_attempt(&self) -> Option<u64> {
        if !self.is_of_keyspaces() || self.shard().is_some() {
            return None;
        }
        self.0
            .split_origin
            .map(|split_origin| split_origin.attempt)
            .or_else(|| Some(self.split_state().closed?.attempt))
    }

    /// Whether this group is a shard that has begun to serve. After a restart without a quorum, only the log of a child
    /// may show that: it has an entry for the shard that is not a piece. Nobody proposes such an entry before the
    /// switch, but a repeated piece may follow it.
    ///
    /// # Errors
    /// When the engine fails.
    pub async fn has_opened(&self) -> io::Result<bool> {
        if self.pending_attempt().is_none() {
            return Ok(self.shard().is_some());
        }
        let group = self.clone();
        let search = dtkv_host::thread::spawn_blocking(move || group.has_more_than_pieces());
        // The entry may have been applied and purged meanwhile.
        Ok(search.await.map_err(io::Error::other)?? || self.shard().is_some())
    }

    fn has_more_than_pieces(&self) -> io::Result<bool> {
        for index in (0..=self.last_index()).rev() {
            let Some(entry) = self.0.log.entry_at(index)? else { break };
            if let EntryPayload::Normal(commands) = entry.payload
                && commands.shard.is_some()
                && !(commands.is_split_step() && matches!(unpack_step(&commands.ops), Some(Step::Copy(_))))
            {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Whether this replica knows that an attempt can never switch.
    pub fn is_abandoned(&self, attempt: Attempt) -> bool {
        self.0.replica.state().is_ok_and(|state| state.machine.is_abandoned(attempt))
    }

    /// The index at which the shard has left the level of this stamp.
    pub fn switch_index(&self, stamp: u64) -> Option<u64> {
        let own = self.shard()?;
        let level = level_in(stamp, own.stamp).filter(|level| *level < own.shard.level)?;
        Some(self.0.replica.state().ok()?.machine.switch_from(level)?.index)
    }

    /// The size of its tree, even while that counts for no quota.
    pub fn tree_bytes(&self) -> u64 {
        self.0.replica.state().map_or(0, |state| state.machine.tree.bytes())
    }

    /// The number of changed keys that its copy has yet to send.
    pub fn unsent_changes(&self) -> usize {
        self.0.replica.state().map_or(0, |state| state.machine.tree.unsent_changes())
    }

    /// Commits a step. Returns its index, or None if its conditions did not hold there.
    ///
    /// # Errors
    /// Those of a write.
    pub async fn commit_step(&self, step: Step) -> Result<Option<u64>, Failure> {
        self.commit_packed_step(pack_step(&SplitStep { step: Some(step) }.encode_to_vec())).await
    }

    /// Like [`Group::commit_step`], for the result of [`pack_step`].
    ///
    /// # Errors
    /// Those of a write.
    pub async fn commit_packed_step(&self, ops: Bytes) -> Result<Option<u64>, Failure> {
        // Wait for a lease first. Unlike other writes, steps do not wait in the queue while the group wakes or a new
        // leader gets ready.
        let _awake = self.keep_awake();
        let deadline = clock::now() + STEP_TIMEOUT + time_to_carry(ops.len());
        self.read_tree(Consistency::Lease, deadline, |_, _| ()).await?;
        let answer = self
            .write_entry(ops, 1, Some(ShardNote { is_split_step: true, ..ShardNote::default() }), deadline)
            .await?;
        Ok((answer.results[..] == [u8::from(true)]).then_some(answer.index))
    }

    /// Waits a while until no voter of this leader lags. Waiting is cheaper than refusing, because a refused piece is
    /// sent again.
    ///
    /// # Errors
    /// NOT_LEADER, or GROUP_NOT_READY with the node that lags.
    pub async fn wait_for_voters(&self) -> Result<(), Failure> {
        let deadline = clock::now() + LAG_TIMEOUT;
        while self.is_leader() && self.check_voters_follow().is_err() && clock::now() < deadline {
            tokio::time::sleep(LAG_INTERVAL).await;
        }
        self.check_voters_follow()
    }

    /// The size of the entries that the slowest voter lacks, among those that this leader hears.
    pub fn lag_bytes(&self) -> u64 {
        let is_heard =
            |node| self.0.transport.last_contact(node).is_some_and(|silence| silence < SILENCE_MAX);
        let heard = self.member_nodes().into_iter().filter(|node| *node != self.node_id() && is_heard(*node));
        heard.map(|node| self.stored_by(node)).min().map_or(0, |index| self.0.log.bytes_after(index))
    }

    fn check_voters_follow(&self) -> Result<(), Failure> {
        if !self.is_leader() {
            return Err(Failure::not_leader(self.id(), self.leader()));
        }
        self.touch();
        let needed = self.last_index().saturating_sub(LAG_MAX);
        match self
            .member_nodes()
            .into_iter()
            .find(|node| *node != self.node_id() && self.stored_by(*node) < needed)
        {
            Some(node) => Err(Failure::new(
                Reason::GroupNotReady,
                format!("the new replica on {node} does not keep up"),
            )),
            None => Ok(()),
        }
    }

    /// Begins the copy for an attempt.
    ///
    /// # Errors
    /// When the attempt has ended, or the state is not loaded.
    pub fn copier(&self, attempt: u64) -> Result<Copier, Failure> {
        let child = self
            .0
            .replica
            .with_copy(|machine, _| machine.begin_copy(attempt))
            .ok_or_else(|| self.cannot_copy())?;
        Ok(Copier { group: self.clone(), child, attempt, pieces: 0, events_through: 0 })
    }

    fn cannot_copy(&self) -> Failure {
        Failure::precondition(format!(
            "the state of {} on {} was replaced, or is in doubt",
            self.id(),
            self.node_id()
        ))
    }

    /// Holds new writes back. Only liveness depends on this, not safety: a switch fails if any entry has come in
    /// between.
    pub fn freeze(&self) -> Freeze {
        self.0.proposals.pause();
        Freeze { group: self.clone(), since: clock::now() }
    }

    /// Waits until the writes from before a freeze are applied, or until this time.
    pub async fn drain_writes(&self, until: Instant) {
        while !self.0.proposals.is_drained() && clock::now() < until {
            tokio::time::sleep(DRAIN_INTERVAL).await;
        }
    }
}
