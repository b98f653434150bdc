//! Detects foreign writes to the target, above all late writes of a former mirror. It watches the target, and matches
//! each event with the receipt of one of this mirror's own writes, by key and index, which no two calls share.
//!
//! An event without a receipt only marks its key as *suspect*, to be checked against the source. So a lost receipt
//! costs one check, and nothing else. Events of temporary nodes count too: when another client's temporary directory
//! expires, the mirrored keys below it are removed.

use super::side::Side;
use super::state;
use super::write::Receipt;
use bytes::Bytes;
use dtkv_client::feed::{Feed, Marked};
use dtkv_client::key::{by_segment, covers};
use dtkv_client::v1::Code;
use dtkv_client::v1::failure::Reason;
use dtkv_client::{Error, WatchCursor};
use std::collections::{BTreeSet, HashSet};
use std::hash::{BuildHasher, RandomState};
use std::time::Duration;
use tokio::time::timeout;

/// Backpressure: with more unmatched receipts than this, writes wait for the watch.
const EXPECTED_MAX: usize = 100_000;
/// If the suspects take more memory than this, the mirror compares all keys instead.
const SUSPECT_BYTES_MAX: usize = 16 << 20;
/// The memory overhead of a suspect, besides its key.
const SUSPECT_BYTES: usize = 64;
/// How long the watch may be silent: two of the default intervals between progress marks.
const SILENCE_MAX: Duration = Duration::from_secs(10);

pub struct Audit<'a> {
    side: &'a Side,
    /// The watch on the target, or `None` once changes have been missed.
    feed: Option<Feed>,
    ledger: Ledger,
    cursor: WatchCursor,
    /// The last cursor at which no key was suspect.
    pub clean_cursor: WatchCursor,
}

/// Matches receipts with events, and collects the suspects. It does no I/O.
#[derive(Default)]
struct Ledger {
    /// The key hash and index of each own write whose event has not arrived yet.
    expected: HashSet<(u64, u64)>,
    hasher: RandomState,
    suspects: BTreeSet<Bytes>,
    suspect_bytes: usize,
}

impl Ledger {
    fn record(&mut self, receipt: &Receipt) {
        // This write has overwritten whatever the earlier events did to the key.
        self.clear(&receipt.key);
        self.expected.extend(receipt.index.map(|index| (self.hasher.hash_one(&receipt.key[..]), index)));
    }

    /// Processes the events of one log entry. The events for new parents, and for the contents of a removed directory,
    /// directly precede the event that has the receipt. No other call in the entry writes above or below that key.
    fn read(&mut self, events: &[Marked]) {
        let mut matched: Vec<(&[u8], (u64, u64))> = Vec::new();
        for Marked { event, .. } in events.iter().rev() {
            let key = &event.key[..];
            let id = (self.hasher.hash_one(&event.key[..]), event.index);
            if self.expected.contains(&id) {
                matched.push((key, id));
            }
            if matched.last().is_some_and(|(own, _)| covers(own, key) || covers(key, own)) {
                self.clear(key);
            } else if !state::is_reserved(key) && self.suspects.insert(event.key.clone()) {
                self.suspect_bytes += SUSPECT_BYTES + key.len();
            }
        }
        matched.iter().for_each(|(_, id)| _ = self.expected.remove(id));
    }

    fn clear(&mut self, key: &[u8]) {
        if self.suspects.remove(key) {
            self.suspect_bytes -= SUSPECT_BYTES + key.len();
        }
    }
}

/// Whether a feed has ended because it cannot resume from its cursor.
pub fn is_gap(error: &Error) -> bool {
    matches!(error.code(), Some(Code::Compacted | Code::IndexAhead))
}

impl<'a> Audit<'a> {
    pub fn new(side: &'a Side, cursor: WatchCursor) -> Audit<'a> {
        let feed = Some(side.group.feed(&side.dir, &cursor, true));
        Audit { side, feed, ledger: Ledger::default(), clean_cursor: cursor.clone(), cursor }
    }

    /// Whether events were missed, so that only a full comparison can find what has changed.
    pub fn has_gap(&self) -> bool {
        self.feed.is_none()
    }

    pub fn has_suspects(&self) -> bool {
        !self.ledger.suspects.is_empty()
    }

    pub fn is_expecting(&self) -> bool {
        !self.ledger.expected.is_empty()
    }

    /// Some of the suspects, sorted by segment.
    pub fn suspects(&self, count: usize) -> Vec<Bytes> {
        let mut keys = Vec::from_iter(self.ledger.suspects.iter().take(count).cloned());
        keys.sort_by(|one, other| by_segment(one, other));
        keys
    }

    /// Clears suspects that the caller has checked since events were last read.
    pub fn clear(&mut self, keys: &[Bytes]) {
        keys.iter().for_each(|key| self.ledger.clear(key));
    }

    /// Waits until events may have arrived. Cancel safe.
    pub async fn ready(&self) {
        match &self.feed {
            Some(feed) => feed.ready().await,
            None => std::future::pending().await,
        }
    }

    /// Records the receipts, and reads the events that have arrived. No write may be in flight, so that every receipt
    /// is recorded before its event.
    pub async fn update(&mut self, receipts: Vec<Receipt>) -> Result<(), Error> {
        if !self.has_gap() {
            receipts.iter().for_each(|receipt| self.ledger.record(receipt));
        }
        self.read()?;
        if self.ledger.expected.len() > EXPECTED_MAX {
            self.await_own_events().await?;
        }
        Ok(())
    }

    pub async fn await_own_events(&mut self) -> Result<(), Error> {
        while self.is_expecting() {
            let before = self.ledger.expected.len();
            let progress = async {
                while self.ledger.expected.len() == before {
                    self.ready().await;
                    self.read()?;
                }
                Ok::<_, Error>(())
            };
            match timeout(SILENCE_MAX, progress).await {
                Ok(result) => result?,
                Err(_) => self.ledger.expected.clear(),
            }
        }
        Ok(())
    }

    /// Reads the events of all writes that the target has committed by now.
    pub async fn catch_up(&mut self) -> Result<(), Error> {
        let side = self.side;
        let goal = self.side.latest_cursor().await?;
        self.feed.iter().for_each(Feed::request_progress);
        let reach = async {
            while !self.has_gap() && !state::has_reached(&self.cursor, &goal) {
                self.ready().await;
                self.read()?;
            }
            Ok(())
        };
        let stalled = |_| side.named(&Error::did_not_happen(Reason::Timeout, "its watch makes no progress"));
        timeout(side.retry_limit.unwrap_or(Duration::MAX).max(SILENCE_MAX), reach).await.map_err(stalled)?
    }

    fn read(&mut self) -> Result<(), Error> {
        let Some(feed) = &mut self.feed else { return Ok(()) };
        let is_complete = match feed.take() {
            Ok(arrived) => {
                arrived.writes.iter().for_each(|events| self.ledger.read(events));
                self.cursor = arrived.cursor;
                self.ledger.suspect_bytes <= SUSPECT_BYTES_MAX
            }
            Err(error) if is_gap(&error) => false,
            Err(error) => return Err(self.side.named(&error)),
        };
        if !is_complete {
            self.feed = None;
            self.ledger = Ledger::default();
        } else if !self.has_suspects() {
            self.clean_cursor = self.cursor.clone();
        }
        Ok(())
    }
}
