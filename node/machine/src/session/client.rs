//! One client's session: the sequence up to which it has acknowledged answers, and the cached answers after that.

use super::markers::Marker;
use super::{Bounds, Moment, Verdict};
use dtkv_contract::packed::scope::Scope;
use dtkv_node_base::planted::{self, Mistake};
use std::collections::VecDeque;
use std::sync::Arc;

/// Memory of a session besides its answers: the session itself and its entries in two maps.
pub(super) const OVERHEAD_BYTES: usize = 256;
/// Memory of an answer besides its results.
const ANSWER_BYTES: usize = 48;

/// The answer to one scope.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct StoredAnswer {
    pub(super) sequence: u64,
    pub(super) index: u64,
    /// The packed results, or `None` if they were too large to keep.
    pub(super) results: Option<Arc<[u8]>>,
}

impl StoredAnswer {
    fn bytes(&self) -> usize {
        ANSWER_BYTES + self.results.as_ref().map_or(0, |results| results.len())
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Client {
    pub(super) acknowledged_below: u64,
    /// An answer below this sequence was evicted.
    pub(super) evicted_below: u64,
    /// A retry below this sequence may have been answered by an earlier session, which has left no marker.
    pub(super) began_at: u64,
    /// Until the group clock reaches this value, an earlier session may have answered any retry.
    pub(super) doubtful_until_ms: u64,
    /// While set, the session is exempt from eviction. Its first use at or after this group clock clears the pin.
    pub(super) pinned_until_ms: Option<u64>,
    /// False as long as the client has done nothing but renew.
    pub(super) needs_marker: bool,
    pub(super) used: Moment,
    /// Sorted by sequence.
    pub(super) answers: VecDeque<StoredAnswer>,
    answer_bytes: usize,
    /// The checkpoint generation in which the session was last marked dirty. Not stored.
    pub(super) generation: u64,
}

impl Client {
    pub(super) fn new(used: Moment, began_at: u64) -> Client {
        Client {
            acknowledged_below: 0,
            evicted_below: 0,
            began_at,
            doubtful_until_ms: 0,
            pinned_until_ms: None,
            needs_marker: true,
            used,
            answers: VecDeque::new(),
            answer_bytes: 0,
            generation: 0,
        }
    }

    pub(super) fn bytes(&self) -> usize {
        OVERHEAD_BYTES + self.answer_bytes
    }

    /// The marker that this session leaves when it is evicted.
    pub(super) fn marker(&self) -> Option<Marker> {
        let answered_below = self.answers.back().map_or(0, |answer| answer.sequence.saturating_add(1));
        let evicted_below = answered_below.max(self.evicted_below).max(self.acknowledged_below);
        self.needs_marker.then_some(Marker { evicted_below, used_ms: self.used.clock_ms })
    }

    pub(super) fn push(&mut self, answer: StoredAnswer) {
        self.answer_bytes += answer.bytes();
        // The answer nearly always has the highest sequence, which saves the search.
        let at = match self.answers.back() {
            Some(last) if last.sequence > answer.sequence => {
                self.answers.partition_point(|other| other.sequence < answer.sequence)
            }
            _ => self.answers.len(),
        };
        self.answers.insert(at, answer);
    }

    fn pop(&mut self) -> Option<u64> {
        let answer = self.answers.pop_front()?;
        self.answer_bytes -= answer.bytes();
        debug_assert!(
            !self.answers.is_empty() || self.answer_bytes == 0,
            "a session without answers must count no bytes for them, but counts {}",
            self.answer_bytes
        );
        Some(answer.sequence)
    }

    /// Drops answers that the client will not ask for again. Returns their bytes.
    pub(super) fn acknowledge(&mut self, below: u64) -> usize {
        let before = self.answer_bytes;
        self.acknowledged_below = self.acknowledged_below.max(below);
        while self.answers.front().is_some_and(|answer| answer.sequence < self.acknowledged_below) {
            self.pop();
        }
        before - self.answer_bytes
    }

    pub(super) fn verdict(&self, scope: &Scope) -> Verdict<'_> {
        if planted::has(Mistake::SessionIgnored) {
            return Verdict::Fresh;
        }
        if scope.sequence < self.acknowledged_below {
            return Verdict::Expired;
        }
        if let Some(answer) = self.find(scope.sequence) {
            let repeated = answer.results.as_ref().map(|results| Verdict::Repeated(answer.index, results));
            return repeated.unwrap_or(Verdict::Expired);
        }
        let is_lost = scope.sequence < self.evicted_below;
        let is_earlier =
            scope.is_retry && (scope.sequence < self.began_at || self.used.clock_ms < self.doubtful_until_ms);
        let is_doubtful = (is_lost || is_earlier) && !planted::has(Mistake::DoubtfulWriteApplied);
        if is_doubtful { Verdict::Expired } else { Verdict::Fresh }
    }

    pub(super) fn find(&self, sequence: u64) -> Option<&StoredAnswer> {
        if self.answers.back()?.sequence < sequence {
            return None;
        }
        let at = self.answers.binary_search_by_key(&sequence, |answer| answer.sequence).ok()?;
        self.answers.get(at)
    }

    /// Caches an answer, and returns the size of its results, or 0 if they are too large to keep. Evicts the lowest
    /// sequences to stay within the limits.
    pub(super) fn remember(&mut self, sequence: u64, index: u64, results: &[u8], bounds: &Bounds) -> usize {
        debug_assert!(
            sequence >= self.acknowledged_below && self.find(sequence).is_none()
                || planted::has(Mistake::SessionIgnored)
                || planted::has(Mistake::WrongShardRemembered),
            "sequence {sequence} must be applied only once; acknowledged below {}",
            self.acknowledged_below
        );
        let fits = ANSWER_BYTES + results.len() <= bounds.client_bytes;
        self.push(StoredAnswer { sequence, index, results: fits.then(|| Arc::from(results)) });
        self.evict_while(|client| {
            client.answers.len() > bounds.answers || client.answer_bytes > bounds.client_bytes
        });
        if fits { results.len() } else { 0 }
    }

    /// Drops the lowest sequences until the session has at most this size. Returns their bytes.
    pub(super) fn shrink_to(&mut self, bytes: usize) -> usize {
        let before = self.answer_bytes;
        self.evict_while(|client| client.bytes() > bytes);
        before - self.answer_bytes
    }

    fn evict_while(&mut self, is_too_large: impl Fn(&Client) -> bool) {
        while is_too_large(self) {
            let Some(lost) = self.pop() else { return };
            // Earlier releases admitted the highest sequence and wrapped around here, and replicas must stay equal.
            self.evicted_below = self.evicted_below.max(lost.wrapping_add(1));
        }
    }
}
