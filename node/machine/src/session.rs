//! Exactly-once writes through client sessions: a replicated deduplication
//! cache.
//!
//! Clients number their frames. For each client, the table keeps the answers that the client has not acknowledged yet.
//! A repeated frame gets its first answer and is not applied again. If the table no longer knows whether a frame was
//! applied, the frame is refused: it is never applied twice.
//!
//! The table is limited in clients, answers and bytes. Its decisions depend only on its input: indexes, the group clock
//! and the scopes (the client id and sequence in front of a frame). So it is the same on every replica.
//!
//! | the frame's sequence | answer |
//! |---|---|
//! | acknowledged | expired |
//! | cached | its first answer |
//! | below an evicted answer | expired |
//! | a retry that an evicted session of the client may have applied | expired |
//! | any other | the frame is applied |
//!
//! Eviction is LRU. When bytes are short, sessions that take more than an equal share lose answers. Whole sessions are
//! evicted if there are too many. A session also expires when its client has written nothing for [`Bounds::idle_ms`].
//! Clients must not repeat a frame after that time, so an idle client needs no trace.
//!
//! If a retry is applied, its first attempt may still be in flight, and nothing in that attempt shows its age. So the
//! session is *pinned* for the idle time, which exempts it from eviction. While too many sessions are pinned, such a
//! retry of another client is refused.

mod changes;
mod client;
mod copy;
mod lru;
mod record;
#[cfg(test)]
mod tests;

pub use changes::Changed;
pub use record::BadSession;

use changes::SessionChanges;
use client::Client;
use dtkv_contract::limits;
use dtkv_contract::packed::scope::Scope;
use dtkv_node_base::disk_format::{FORMAT_PINNED_SESSIONS, FORMAT_RULES_IN_ENTRY, FORMAT_VERSION};
use dtkv_node_base::planted::{self, Mistake};
use lru::LruOrder;
use std::collections::{BTreeSet, HashMap};
use std::hash::{BuildHasher, Hasher, RandomState};
use std::sync::Arc;
use xxhash_rust::xxh3::xxh3_64_with_seed;

pub type ClientId = [u8; 16];

/// Limits of the table.
#[derive(Clone, Copy, Debug)]
pub struct Bounds {
    /// Maximum clients whose sessions are not pinned.
    pub clients: usize,
    /// Maximum answers of one client.
    pub answers: usize,
    /// Maximum bytes of one client's answers.
    pub client_bytes: usize,
    /// Maximum bytes of the whole table.
    pub bytes: usize,
    /// A client that writes nothing for this long is dropped, in ms of the group clock.
    pub idle_ms: u64,
}

impl Bounds {
    /// The bytes that every session can have at the same time.
    fn share(&self) -> usize {
        self.bytes / self.clients
    }

    /// Maximum pinned sessions. Their shares leave bytes for new clients.
    fn pinned(&self) -> usize {
        self.clients * 3 / 4
    }
}

impl Default for Bounds {
    fn default() -> Bounds {
        Bounds {
            clients: planted::sessions_max().unwrap_or(limits::SESSIONS_MAX),
            answers: planted::sessions_max().unwrap_or(limits::SESSION_ANSWERS_MAX),
            client_bytes: limits::SESSION_BYTES_MAX,
            bytes: limits::SESSIONS_BYTES_MAX,
            idle_ms: limits::SESSION_IDLE_MS,
        }
    }
}

/// The index of an entry, and the group clock at this entry in ms. Neither ever decreases.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Moment {
    pub index: u64,
    pub clock_ms: u64,
}

/// What to do with the operations of a scope.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Verdict<'a> {
    /// The operations have not been applied. Apply them, then call [`Sessions::record`].
    Fresh,
    /// The operations were applied at this index, with these results.
    Repeated(u64, &'a Arc<[u8]>),
    /// It is no longer known whether the operations were applied. Refuse them.
    Expired,
}

/// What remains known of an evicted session.
#[derive(Clone, Copy, Debug)]
pub struct EvictedSession {
    /// The client is done with all lower sequences.
    pub acknowledged_below: u64,
    /// The group clock at which the session would have expired as idle.
    pub idle_at_ms: u64,
}

/// Hashes client ids with a random seed, against hash flooding: clients choose their ids.
struct IdHashes(u64);

struct IdHasher(u64);

impl BuildHasher for IdHashes {
    type Hasher = IdHasher;

    #[inline]
    fn build_hasher(&self) -> IdHasher {
        IdHasher(self.0)
    }
}

impl Hasher for IdHasher {
    #[inline]
    fn write(&mut self, bytes: &[u8]) {
        self.0 = xxh3_64_with_seed(bytes, self.0);
    }

    #[inline]
    fn finish(&self) -> u64 {
        self.0
    }
}

/// The most idle sessions that one scope drops, so that a mass expiry does not block the group.
const FORGOTTEN_AT_ONCE: usize = 16;
/// The most idle sessions that one trim drops.
const TRIMMED_AT_ONCE: usize = 4_096;
/// Memory of a session that [`Bounds::bytes`] does not count: slack in its containers, and its checksum.
const UNCOUNTED_BYTES: u64 = 512;

/// The sessions of one group.
pub struct Sessions {
    bounds: Bounds,
    clients: HashMap<ClientId, Client, IdHashes>,
    lru: LruOrder,
    /// Every session that takes more than its share, and some that no longer do, ordered by the index of their last
    /// use.
    large: BTreeSet<(u64, ClientId)>,
    bytes: usize,
    /// The size of the results that were stored since [`Sessions::take_added_bytes`].
    added_bytes: u64,
    /// The data format whose rules apply to scopes.
    format: u32,
    /// Until the group clock reaches this value, an unknown client may be one whose session was evicted.
    suspect_until_ms: u64,
    changes: SessionChanges,
    /// The sessions that a leader has yet to copy to a child.
    outgoing: Option<BTreeSet<ClientId>>,
}

impl Sessions {
    pub fn new(bounds: Bounds) -> Sessions {
        Sessions {
            bounds,
            clients: HashMap::with_hasher(IdHashes(RandomState::new().hash_one(()))),
            lru: LruOrder::default(),
            added_bytes: 0,
            large: BTreeSet::new(),
            bytes: 0,
            format: FORMAT_VERSION,
            suspect_until_ms: 0,
            changes: SessionChanges::default(),
            outgoing: None,
        }
    }

    /// Sets the data format whose rules apply to the next scopes.
    pub fn set_format(&mut self, format: u32) {
        self.format = format;
    }

    /// Decides what happens to the operations of a scope.
    pub fn begin(&mut self, at: Moment, scope: &Scope) -> Verdict<'_> {
        self.forget_idle(at.clock_ms, FORGOTTEN_AT_ONCE);
        self.mark_outgoing(&scope.client_id);
        let generation = self.changes.generation();
        let needs_pin = self.needs_pin(scope);
        let pinned_max = self.bounds.pinned();
        let lacks_pin = |lru: &LruOrder| needs_pin && lru.pinned() >= pinned_max;
        // Nearly all scopes come from clients that have written recently.
        if self.clients.get(&scope.client_id).is_none_or(|client| client.generation != generation) {
            let is_suspect = at.clock_ms < self.suspect_until_ms;
            if !self.clients.contains_key(&scope.client_id)
                && scope.is_retry
                && (is_suspect || lacks_pin(&self.lru))
            {
                return Verdict::Expired;
            }
            self.mark_changed(&scope.client_id);
            let client = self.clients.entry(scope.client_id).or_insert_with(|| {
                self.bytes += client::OVERHEAD_BYTES;
                // An earlier session of this client may have been dropped, with answers below this sequence, and with
                // answers above it if frames overtook each other.
                let mut client = Client::new(at, if is_suspect { scope.sequence } else { 0 });
                if is_suspect
                    && self.format >= FORMAT_RULES_IN_ENTRY
                    && !planted::has(Mistake::DoubtEndsEarly)
                {
                    client.doubtful_until_ms = self.suspect_until_ms;
                }
                self.lru.add(scope.client_id, &client);
                client
            });
            client.generation = generation;
        }
        let Some(client) = self.clients.get_mut(&scope.client_id) else { return Verdict::Expired };
        if client.used != at {
            debug_assert!(
                client.used.index <= at.index && client.used.clock_ms <= at.clock_ms,
                "the uses of a session must not go back: {at:?} after {:?}",
                client.used
            );
            self.lru.remove(scope.client_id, client);
            if self.large.remove(&(client.used.index, scope.client_id)) {
                self.large.insert((at.index, scope.client_id));
            }
            client.used = at;
            client.pinned_until_ms.take_if(|until_ms| *until_ms <= at.clock_ms);
            self.lru.add(scope.client_id, client);
        }
        self.bytes -= client.acknowledge(scope.acknowledged_below);
        match client.verdict(scope) {
            Verdict::Fresh if lacks_pin(&self.lru) && client.pinned_until_ms.is_none() => Verdict::Expired,
            verdict => verdict,
        }
    }

    fn needs_pin(&self, scope: &Scope) -> bool {
        scope.is_retry && self.format >= FORMAT_PINNED_SESSIONS && !planted::has(Mistake::SessionNotPinned)
    }

    /// Stores the results of operations that were [`Verdict::Fresh`]. Returns the sessions that this evicted.
    pub fn record(&mut self, at: Moment, scope: &Scope, results: &[u8]) -> Vec<(ClientId, EvictedSession)> {
        let needs_pin = self.needs_pin(scope);
        let Some(client) = self.clients.get_mut(&scope.client_id) else { return Vec::new() };
        if needs_pin {
            self.lru.remove(scope.client_id, client);
            client.pinned_until_ms = Some(at.clock_ms + self.bounds.idle_ms);
            self.lru.add(scope.client_id, client);
        }
        let before = client.bytes();
        self.added_bytes += client.remember(scope.sequence, at.index, results, &self.bounds) as u64;
        self.bytes = self.bytes - before + client.bytes();
        if client.bytes() > self.bounds.share() {
            self.large.insert((at.index, scope.client_id));
        }
        if self.format >= FORMAT_RULES_IN_ENTRY && !planted::has(Mistake::SessionDroppedForBytes) {
            self.drop_answers(|all| all.bytes > all.bounds.bytes);
        }
        self.evict_over_limit()
    }

    /// The size of the results that were stored since the last call. A checkpoint will write them.
    #[inline]
    pub fn take_added_bytes(&mut self) -> u64 {
        std::mem::take(&mut self.added_bytes)
    }

    /// Drops some idle sessions, then evicts large answers until the table takes at most `memory_bytes_max`. Active
    /// sessions stay, because a repeated idempotency key would otherwise be applied again.
    pub fn trim(&mut self, clock_ms: u64, memory_bytes_max: u64) {
        self.forget_idle(clock_ms, TRIMMED_AT_ONCE);
        self.drop_answers(|all| all.memory_bytes() > memory_bytes_max);
        self.clients.shrink_to(2 * self.clients.len());
    }

    /// Whether a trim may find answers to drop. Replicas can differ in this.
    pub fn has_large_answers(&self) -> bool {
        !self.large.is_empty()
    }

    /// Whether a session is idle at this value of the group clock.
    pub fn has_idle(&self, clock_ms: u64) -> bool {
        self.first_idle(clock_ms).is_some()
    }

    fn first_idle(&self, clock_ms: u64) -> Option<ClientId> {
        let (id, used_ms) = self.lru.oldest()?;
        (used_ms + self.bounds.idle_ms <= clock_ms).then_some(id)
    }

    /// Frees bytes without forgetting a client, so that its repeated frames are still recognized.
    fn drop_answers(&mut self, is_too_large: impl Fn(&Sessions) -> bool) {
        while is_too_large(self) {
            let Some((_, id)) = self.large.pop_first() else { return };
            self.mark_changed(&id);
            if let Some(client) = self.clients.get_mut(&id) {
                self.bytes -= client.shrink_to(self.bounds.share());
            }
        }
    }

    /// Evicts the least recently used sessions until the table is within its limits, and returns them.
    pub(crate) fn evict_over_limit(&mut self) -> Vec<(ClientId, EvictedSession)> {
        let mut evicted = Vec::new();
        debug_assert_eq!(self.lru.count(), self.clients.len(), "each session must have one last use");
        while self.clients.len() - self.lru.pinned() > self.bounds.clients || self.bytes > self.bounds.bytes {
            let Some((id, clock_ms)) = self.lru.oldest_unpinned() else { break };
            let idle_at_ms = clock_ms + self.bounds.idle_ms;
            self.suspect_until_ms = self.suspect_until_ms.max(idle_at_ms);
            evicted
                .push((id, EvictedSession { acknowledged_below: self.acknowledged_below(&id), idle_at_ms }));
            self.forget(&id);
        }
        evicted
    }

    fn forget_idle(&mut self, clock_ms: u64, limit: usize) {
        for _ in 0..limit {
            let Some(id) = self.first_idle(clock_ms) else { return };
            self.forget(&id);
        }
    }

    fn forget(&mut self, id: &ClientId) {
        self.mark_changed(id);
        if let Some(client) = self.clients.remove(id) {
            self.bytes -= client.bytes();
            self.lru.remove(*id, &client);
            self.large.remove(&(client.used.index, *id));
        }
    }

    /// The lowest sequence that is not refused for being too low, if the client has a session. Clients skip only a
    /// limited number of sequences from there. So if a cached answer lies far above, this returns the sequence after
    /// that answer instead.
    pub fn lowest_sequence(&self, id: &ClientId) -> Option<u64> {
        let client = self.clients.get(id)?;
        let lowest = client.acknowledged_below.max(client.evicted_below);
        let unused = client.answers.back().map_or(0, |answer| answer.sequence.saturating_add(1));
        Some(if unused.saturating_sub(lowest) > limits::SESSION_ANSWERS_MAX as u64 { unused } else { lowest })
    }

    /// The sequence below which the client has acknowledged everything; 0 if it has no session.
    pub fn acknowledged_below(&self, id: &ClientId) -> u64 {
        self.clients.get(id).map_or(0, |client| client.acknowledged_below)
    }

    /// Whether the operations of this scope were applied, or may have been before their answer was dropped. They will
    /// not be applied again.
    pub fn remembers(&self, scope: &Scope) -> bool {
        let knows =
            |client: &Client| scope.sequence < client.evicted_below || client.find(scope.sequence).is_some();
        self.clients.get(&scope.client_id).is_some_and(knows)
    }

    /// Whether a session was evicted within the idle time, or one may be soon.
    pub fn is_crowded(&self, clock_ms: u64) -> bool {
        clock_ms < self.suspect_until_ms
            || 2 * self.len() >= self.bounds.clients
            || 2 * self.bytes >= self.bounds.bytes
    }

    #[inline]
    pub fn len(&self) -> usize {
        self.clients.len()
    }

    #[inline]
    pub fn is_empty(&self) -> bool {
        self.clients.is_empty()
    }

    /// Approximate heap bytes.
    #[inline]
    pub fn bytes(&self) -> u64 {
        self.bytes as u64
    }

    /// A closer estimate than [`Sessions::bytes`]. This one counts against the keyspace's limit.
    #[inline]
    pub fn memory_bytes(&self) -> u64 {
        self.bytes() + self.len() as u64 * UNCOUNTED_BYTES
    }

    /// The group clock, in ms, until which an unknown client may be one whose session was evicted. It must be stored
    /// with the sessions' records.
    pub fn suspect_until_ms(&self) -> u64 {
        self.suspect_until_ms
    }

    /// Restores the value of [`Sessions::suspect_until_ms`].
    pub fn set_suspect_until_ms(&mut self, clock_ms: u64) {
        self.suspect_until_ms = clock_ms;
    }

    /// Every client with its record, sorted by client.
    pub fn records(&self) -> impl Iterator<Item = (ClientId, Vec<u8>)> {
        let mut clients: Vec<_> = self.clients.iter().collect();
        clients.sort_by_key(|(id, _)| **id);
        clients.into_iter().map(|(id, client)| (*id, record::encode(client)))
    }

    fn add(&mut self, id: ClientId, client: Client) {
        self.bytes += client.bytes();
        self.lru.add(id, &client);
        if client.bytes() > self.bounds.share() {
            self.large.insert((client.used.index, id));
        }
        self.clients.insert(id, client);
    }

    /// Restores one session.
    ///
    /// # Errors
    /// When the record is damaged or the client already has a session.
    pub fn load(&mut self, id: ClientId, record: &[u8]) -> Result<(), BadSession> {
        let client = record::decode(record).map_err(|what| BadSession { client: id, what })?;
        if self.clients.contains_key(&id) {
            return Err(BadSession { client: id, what: "the client already has a session" });
        }
        self.add(id, client);
        self.changes.update_checksum(id, Some(record));
        Ok(())
    }
}
