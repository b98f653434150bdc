//! Detects writes to the target that are not this mirror's, above all late ones of a former mirror. It watches the target, and
//! matches each event with a receipt by key and index, which no two calls share.
//!
//! An event without a receipt only makes its key *suspect*. So a receipt that is lost costs a check, and nothing else.
//! Temporary nodes count too: a temporary directory of another client takes the mirrored keys below it along.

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

/// Beyond this, the writes wait for the watch.
const EXPECTED_MAX: usize = 100_000;
/// Beyond this, the mirror compares everything.
const SUSPECT_BYTES_MAX: usize = 16 << 20;
/// Memory of a suspect besides its key.
const SUSPECT_BYTES: usize = 64;
/// Two intervals of the default progress marks.
const SILENCE_MAX: Duration = Duration::from_secs(10);

pub struct Audit<'a> {
    side: &'a Side,
    /// `None` once changes have been missed.
    feed: Option<Feed>,
    ledger: Ledger,
    cursor: WatchCursor,
    /// The last cursor at which no key was suspect.
    pub clean_cursor: WatchCursor,
}

/// Pure.
#[derive(Default)]
struct Ledger {
    /// The hash of the key, and the index, of own events that have not arrived yet.
    expected: HashSet<(u64, u64)>,
    hasher: RandomState,
    suspects: BTreeSet<Bytes>,
    suspect_bytes: usize,
}

impl Ledger {
    fn record(&mut self, receipt: &Receipt) {
        // The events so far are from before this write, which has replaced what they did.
        self.clear(&receipt.key);
        self.expected.extend(receipt.index.map(|index| (self.hasher.hash_one(&receipt.key[..]), index)));
    }

    /// Takes the events of one entry. Those of new parents, and of the contents of a removed directory, directly precede the
    /// event that has the receipt. No other call of the entry writes above or below that key.
    fn read(&mut self, events: &[Marked]) {
        let mut matched: Vec<(&[u8], (u64, u64))> = Vec::new();
        for Marked { event, .. } in events.iter().rev() {
            let (key, id) = (&event.key[..], (self.hasher.hash_one(&event.key[..]), event.index));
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

/// Whether a feed has ended because its cursor is of no use.
pub fn is_gap(error: &Error) -> bool {
    matches!(error.code(), Some(Code::Compacted | Code::IndexAhead))
}

impl<'a> Audit<'a> {
    pub fn new(side: &'a Side, cursor: WatchCursor) -> Audit<'a> {
        let feed = Some(side.group.feed(&side.dir, &cursor, true));
        Audit { side, feed, ledger: Ledger::default(), clean_cursor: cursor.clone(), cursor }
    }

    /// Whether only a comparison can find what has changed.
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

    /// These keys have been checked since the last call that read events.
    pub fn clear(&mut self, keys: &[Bytes]) {
        keys.iter().for_each(|key| self.ledger.clear(key));
    }

    /// Cancel safe.
    pub async fn ready(&self) {
        match &self.feed {
            Some(feed) => feed.ready().await,
            None => std::future::pending().await,
        }
    }

    /// Reads the events that have arrived. No write may be in flight, so that all receipts are there before their events.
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
        let (side, goal) = (self.side, self.side.latest_cursor().await?);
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
            (self.feed, self.ledger) = (None, Ledger::default());
        } else if !self.has_suspects() {
            self.clean_cursor = self.cursor.clone();
        }
        Ok(())
    }
}
