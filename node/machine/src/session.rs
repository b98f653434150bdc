//! Exactly-once writes through client sessions: a replicated deduplication
//! cache.
//!
//! Clients number their frames. For each client, the table keeps the answers that the client has not acknowledged yet.
//! A repeated frame gets its first answer and is not applied again. If the table no longer knows whether a frame was
//! applied, the frame is refused: it is never applied twice.
//!
//! The table is limited in sessions, answers and bytes. Its decisions depend only on its input: indexes, the group clock
//! and the scopes (the client id and sequence in front of a frame). So it is the same on every replica.
//!
//! | the frame's sequence | answer |
//! |---|---|
//! | acknowledged | expired |
//! | cached | its first answer |
//! | at or below that of an evicted answer | expired |
//! | any other | the frame is applied |
//!
//! An evicted session leaves a *marker* with its highest sequence, from which the client's next session continues. So no
//! client is forgotten before it has written nothing for [`Bounds::idle_ms`], and clients must not repeat a frame after
//! that time. A session that has only renewed TTLs leaves no marker, because a renewal may be applied again. Markers have
//! no limit here: the leader refuses new clients when there are too many.
//!
//! Entries before [`FORMAT_MARKERS`] keep their rules. There, an eviction leaves no marker, and makes the retries of all
//! unknown clients *suspect* for the idle time. A session in which a retry was applied is *pinned* for that time, which
//! exempts it from eviction, because its first attempt may still arrive. While too many sessions are pinned, such a retry
//! of another client is refused.

mod changes;
mod client;
mod copy;
mod eviction;
mod lru;
mod markers;
mod record;
#[cfg(test)]
mod tests;

pub use changes::Changed;
pub use markers::MARKER_BYTES;
pub use record::BadSession;

use changes::SessionChanges;
use client::Client;
use copy::Outgoing;
use dtkv_contract::limits;
use dtkv_contract::packed::scope::Scope;
use dtkv_contract::packed::{Kind, single_ops};
use dtkv_node_base::disk_format::{
    FORMAT_MARKERS, FORMAT_PINNED_SESSIONS, FORMAT_RULES_IN_ENTRY, FORMAT_VERSION,
};
use dtkv_node_base::planted::{self, Mistake};
use lru::LruOrder;
use markers::{Markers, Position};
use record::Entry;
use std::collections::{BTreeSet, HashMap};
use std::hash::{BuildHasher, Hasher, RandomState};
use std::sync::Arc;
use xxhash_rust::xxh3::xxh3_64_with_seed;

pub type ClientId = [u8; 16];

/// Limits of the table.
#[derive(Clone, Copy, Debug)]
pub struct Bounds {
    /// Maximum sessions that are not pinned.
    pub clients: usize,
    /// Maximum answers of one client.
    pub answers: usize,
    /// Maximum bytes of one client's answers.
    pub client_bytes: usize,
    /// Maximum bytes of all sessions.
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

/// Whether these packed operations do nothing but renew TTLs and locks.
#[inline]
pub fn only_renews(ops: &[u8]) -> bool {
    let mut kinds = single_ops(ops).map(|op| op.kind).filter(|kind| *kind != Kind::Scope).peekable();
    kinds.peek().is_some()
        && kinds.all(|kind| matches!(kind, Kind::KeepAlive | Kind::UpdateTtl | Kind::UpdateLease))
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

/// The most idle sessions and markers that one scope drops, so that a mass expiry does not block the group.
const FORGOTTEN_AT_ONCE: usize = 16;
/// Memory of a session that [`Bounds::bytes`] does not count: slack in its containers, and its checksum.
const UNCOUNTED_BYTES: u64 = 512;

/// The sessions of one group.
pub struct Sessions {
    bounds: Bounds,
    clients: HashMap<ClientId, Client, IdHashes>,
    /// A client has either a session or a marker, never both.
    markers: Markers,
    lru: LruOrder,
    /// Every session that takes more than its share, and some that no longer do, ordered by the index of their last
    /// use.
    large: BTreeSet<(u64, ClientId)>,
    bytes: usize,
    /// The size of the results that were stored since [`Sessions::take_added_bytes`].
    added_bytes: u64,
    /// The data format whose rules apply to scopes.
    format: u32,
    /// Until the group clock reaches this value, an unknown client may be one that was evicted without a marker.
    suspect_until_ms: u64,
    changes: SessionChanges,
    /// The records that a leader has yet to copy to a child.
    outgoing: Option<Outgoing>,
}

impl Sessions {
    pub fn new(bounds: Bounds) -> Sessions {
        Sessions {
            bounds,
            clients: HashMap::with_hasher(IdHashes(RandomState::new().hash_one(()))),
            markers: Markers::new(bounds.idle_ms),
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
            if self.clients.contains_key(&scope.client_id) {
                self.mark_changed(&scope.client_id);
            } else if lacks_pin(&self.lru) || self.open(at, scope).is_none() {
                return Verdict::Expired;
            }
        }
        let Some(client) = self.clients.get_mut(&scope.client_id) else { return Verdict::Expired };
        client.generation = generation;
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

    /// Opens a session for a client without one. Returns `None` instead if an evicted session may have applied the scope.
    fn open(&mut self, at: Moment, scope: &Scope) -> Option<()> {
        let marker = self.markers.get_valid(&scope.client_id, at.clock_ms);
        let evicted_below = marker.map_or(0, |marker| marker.evicted_below);
        let is_suspect = at.clock_ms < self.suspect_until_ms;
        if scope.sequence < evicted_below || (is_suspect && scope.is_retry) {
            return None;
        }
        self.forget(&scope.client_id);
        // An earlier session may have been dropped without a marker, with answers below this sequence, and with answers
        // above it if frames overtook each other.
        let mut client = Client::new(at, if is_suspect { scope.sequence } else { 0 });
        if is_suspect && self.format >= FORMAT_RULES_IN_ENTRY && !planted::has(Mistake::DoubtEndsEarly) {
            client.doubtful_until_ms = self.suspect_until_ms;
        }
        client.evicted_below = evicted_below;
        client.needs_marker = marker.is_some() || self.format < FORMAT_MARKERS;
        self.add_session(scope.client_id, client);
        Some(())
    }

    fn needs_pin(&self, scope: &Scope) -> bool {
        scope.is_retry
            && (FORMAT_PINNED_SESSIONS..FORMAT_MARKERS).contains(&self.format)
            && !planted::has(Mistake::SessionNotPinned)
    }

    /// Stores the results of the packed operations `ops`, which were [`Verdict::Fresh`].
    pub fn record(&mut self, at: Moment, scope: &Scope, ops: &[u8], results: &[u8]) {
        let needs_pin = self.needs_pin(scope);
        let Some(client) = self.clients.get_mut(&scope.client_id) else { return };
        if needs_pin {
            self.lru.remove(scope.client_id, client);
            client.pinned_until_ms = Some(at.clock_ms + self.bounds.idle_ms);
            self.lru.add(scope.client_id, client);
        }
        client.needs_marker = client.needs_marker || self.format < FORMAT_MARKERS || !only_renews(ops);
        let before = client.bytes();
        self.added_bytes += client.remember(scope.sequence, at.index, results, &self.bounds) as u64;
        self.bytes = self.bytes - before + client.bytes();
        if client.bytes() > self.bounds.share() {
            self.large.insert((at.index, scope.client_id));
        }
        self.drop_answers_over_limit();
        self.evict_over_limit();
    }

    /// The size of the results that were stored since the last call. A checkpoint will write them.
    #[inline]
    pub fn take_added_bytes(&mut self) -> u64 {
        std::mem::take(&mut self.added_bytes)
    }

    /// The lowest sequence that is not refused for being too low, if the client is known. Clients skip only a
    /// limited number of sequences from there. So if a cached answer lies far above, this returns the sequence after
    /// that answer instead.
    pub fn lowest_sequence(&self, id: &ClientId) -> Option<u64> {
        let Some(client) = self.clients.get(id) else { return Some(self.markers.get(id)?.evicted_below) };
        let lowest = client.acknowledged_below.max(client.evicted_below);
        let unused = client.answers.back().map_or(0, |answer| answer.sequence.saturating_add(1));
        Some(if unused.saturating_sub(lowest) > limits::SESSION_ANSWERS_MAX as u64 { unused } else { lowest })
    }

    /// Whether the operations of this scope were applied, or may have been before their answer was evicted. They will
    /// not be applied again at this value of the group clock.
    pub fn remembers(&self, scope: &Scope, clock_ms: u64) -> bool {
        let Some(client) = self.clients.get(&scope.client_id) else {
            let marker = self.markers.get_valid(&scope.client_id, clock_ms);
            return marker.is_some_and(|marker| scope.sequence < marker.evicted_below);
        };
        scope.sequence < client.evicted_below || client.find(scope.sequence).is_some()
    }

    /// Whether the client has a marker, or a session that will leave one. Its further writes then add no marker.
    pub fn is_marked(&self, id: &ClientId) -> bool {
        self.clients.get(id).map_or_else(|| self.markers.get(id).is_some(), |client| client.needs_marker)
    }

    /// The number of sessions, without markers.
    #[inline]
    pub fn len(&self) -> usize {
        self.clients.len()
    }

    #[inline]
    pub fn is_empty(&self) -> bool {
        self.clients.is_empty()
    }

    /// The size of the sessions, as [`Bounds::bytes`] counts it.
    #[inline]
    pub fn bytes(&self) -> u64 {
        self.bytes as u64
    }

    /// The memory of the sessions: a closer estimate than [`Sessions::bytes`].
    #[inline]
    pub fn session_bytes(&self) -> u64 {
        self.bytes() + self.len() as u64 * UNCOUNTED_BYTES
    }

    /// The memory of the markers.
    #[inline]
    pub fn marker_bytes(&self) -> u64 {
        self.markers.bytes()
    }

    /// The memory of the sessions and the markers.
    #[inline]
    pub fn memory_bytes(&self) -> u64 {
        self.session_bytes() + self.marker_bytes()
    }

    /// The group clock, in ms, until which an unknown client may be one that was evicted without a marker. It must be
    /// stored with the sessions' records.
    pub fn suspect_until_ms(&self) -> u64 {
        self.suspect_until_ms
    }

    /// Restores the value of [`Sessions::suspect_until_ms`].
    pub fn set_suspect_until_ms(&mut self, clock_ms: u64) {
        self.suspect_until_ms = clock_ms;
    }

    /// Every client with its record, sorted by client.
    pub fn records(&self) -> impl Iterator<Item = (ClientId, Vec<u8>)> {
        let sessions = self.clients.iter().map(|(id, client)| (*id, Entry::Session(client)));
        let markers = self.markers.iter_from(Position::default());
        let markers = markers.map(|((_, id), marker)| (id, Entry::Marker(marker)));
        let mut entries = Vec::from_iter(sessions.chain(markers));
        entries.sort_by_key(|(id, _)| *id);
        entries.into_iter().map(|(id, entry)| (id, record::encode(entry)))
    }

    fn entry(&self, id: &ClientId) -> Option<Entry<&Client>> {
        self.clients.get(id).map(Entry::Session).or_else(|| self.markers.get(id).map(Entry::Marker))
    }

    fn add(&mut self, id: ClientId, entry: Entry<Client>) {
        match entry {
            Entry::Session(client) => self.add_session(id, client),
            Entry::Marker(marker) => self.markers.insert(id, marker),
        }
    }

    fn add_session(&mut self, id: ClientId, client: Client) {
        self.bytes += client.bytes();
        self.lru.add(id, &client);
        if client.bytes() > self.bounds.share() {
            self.large.insert((client.used.index, id));
        }
        self.clients.insert(id, client);
    }

    /// Restores one session or marker.
    ///
    /// # Errors
    /// When the record is damaged or the client is already known.
    pub fn load(&mut self, id: ClientId, record: &[u8]) -> Result<(), BadSession> {
        let entry = record::decode(record).map_err(|what| BadSession { client: id, what })?;
        if self.entry(&id).is_some() {
            return Err(BadSession { client: id, what: "the client already has a session" });
        }
        self.add(id, entry);
        self.changes.update_checksum(id, Some(record));
        Ok(())
    }
}
