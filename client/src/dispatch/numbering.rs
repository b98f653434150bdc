//! Exactly-once writes by sequence numbers, for one client and one group.
//!
//! Each frame of writes has a sequence number. The client retries a frame with an unknown outcome under the same
//! number. The store keeps numbers and answers in a deduplication cache, and does not apply the frame twice. The client
//! acknowledges the numbers that it will not send again, so that the store can evict them.
//!
//! The store refuses numbers below those that a client with the same id has acknowledged. So a client with a shared id
//! takes its numbers from its wall clock, and after a refusal continues above the number that the store has named.

use crate::limits::SESSION_ANSWERS_MAX;
use std::collections::VecDeque;
use std::ops::Range;

/// The sliding window: the maximum distance from the oldest unanswered frame to the next one. It is well below the size
/// of the store's deduplication cache, which so keeps every answer that the client may still need.
const WINDOW: usize = SESSION_ANSWERS_MAX / 2;
/// Number of random low bits in the first number of a range.
const RANDOM_BITS: u32 = 20;
/// How far a new range begins above the lowest number that the store accepts. The jump clears the numbers that another
/// client is using there, and is random because others may have been refused too. The clock covers this distance in 1
/// ms, which is less than the backoff after a refusal, so repeated refusals do not push the numbers ahead of the clock.
const JUMP: Range<u64> = 1 << 16..1 << RANDOM_BITS;
/// The store's lowest accepted number is ignored above this bound, so that numbers never overflow.
const LOWEST_MAX: u64 = u64::MAX - (1 << 56);

/// The identity under which a client writes.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Identity {
    pub client_id: [u8; 16],
    /// The id was set by the user, so another client may have used it before or use it now.
    pub is_shared: bool,
}

impl Identity {
    /// The first number of a range that no client with this id has used.
    ///
    /// With a shared id, the range starts with the current time. Earlier clients started with an earlier time, and
    /// would have had to send more than a million frames per millisecond to reach this range.
    fn begin(self) -> u64 {
        if !self.is_shared {
            return 1;
        }
        let ms = u64::try_from(dtkv_host::wall_clock().as_millis()).unwrap_or(u64::MAX >> RANDOM_BITS);
        ms << RANDOM_BITS | rand::random_range(1..1 << RANDOM_BITS)
    }
}

/// The numbers of one client's writes to one group.
pub(crate) struct Numbering {
    identity: Identity,
    next: u64,
    /// A number was refused, so the next one begins a new range.
    is_refused: bool,
    /// The lowest number that the store accepts, if a refusal has named it since the last range began.
    lowest: Option<u64>,
    /// The numbers from the oldest one in use, in order, and whether each is still in use.
    used: VecDeque<(u64, bool)>,
}

impl Numbering {
    pub fn new(identity: Identity) -> Numbering {
        Numbering { identity, next: identity.begin(), is_refused: false, lowest: None, used: VecDeque::new() }
    }

    pub fn client_id(&self) -> [u8; 16] {
        self.identity.client_id
    }

    /// Whether another frame can get a number.
    pub fn has_capacity(&self) -> bool {
        self.used.len() < WINDOW
    }

    /// The next number; it is in use until [`Numbering::complete`].
    pub fn take(&mut self) -> u64 {
        // Choose the new range only now, because another client may have overtaken one chosen before the backoff.
        if std::mem::take(&mut self.is_refused) {
            let accepted = self.lowest.take().map_or(0, |lowest| lowest + rand::random_range(JUMP));
            self.next = self.next.max(self.identity.begin()).max(accepted);
        }
        let sequence = self.next;
        self.next += 1;
        self.used.push_back((sequence, true));
        sequence
    }

    /// Takes no number below `lowest` from now on. Returns the next one.
    pub fn raise(&mut self, lowest: u64) -> u64 {
        self.next = self.next.max(lowest);
        self.next
    }

    /// The number below which all frames are complete, and will not be sent again.
    pub fn acknowledged_below(&self) -> u64 {
        self.used.front().map_or(self.next, |(sequence, _)| *sequence)
    }

    /// Marks a number as complete: the client will not send it again.
    pub fn complete(&mut self, sequence: u64) {
        if let Ok(at) = self.used.binary_search_by_key(&sequence, |(sequence, _)| *sequence) {
            self.used[at].1 = false;
        }
        while self.used.front().is_some_and(|(_, in_use)| !in_use) {
            self.used.pop_front();
        }
    }

    /// The store refused a number that was sent for the first time, because another client uses the same id or the
    /// session was lost. The next numbers start a new range. Nodes of release 0.9.0 and earlier do not name the
    /// `lowest` number that they accept; then only the clock helps.
    pub fn refused(&mut self, sequence: u64, lowest: Option<u64>) {
        self.complete(sequence);
        self.is_refused = true;
        self.lowest = self.lowest.max(lowest.filter(|lowest| *lowest <= LOWEST_MAX));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn numbering(is_shared: bool) -> Numbering {
        Numbering::new(Identity { client_id: [1; 16], is_shared })
    }

    #[test]
    fn numbers_are_acknowledged_in_order() {
        let mut numbering = numbering(false);
        assert_eq!(numbering.acknowledged_below(), 1);
        let taken: Vec<u64> = (0..4).map(|_| numbering.take()).collect();
        assert_eq!(taken, [1, 2, 3, 4]);
        numbering.complete(2);
        numbering.complete(3);
        assert_eq!(numbering.acknowledged_below(), 1);
        numbering.complete(1);
        assert_eq!(numbering.acknowledged_below(), 4);
        numbering.complete(4);
        numbering.complete(4);
        assert_eq!((numbering.acknowledged_below(), numbering.take()), (5, 5));
    }

    #[test]
    fn one_frame_without_an_answer_keeps_the_window_closed() {
        let mut numbering = numbering(false);
        let first = numbering.take();
        for _ in 1..WINDOW {
            let sequence = numbering.take();
            numbering.complete(sequence);
        }
        assert!(!numbering.has_capacity());
        numbering.complete(first);
        assert!(numbering.has_capacity());
    }

    #[test]
    fn shared_id_starts_above_all_earlier_numbers() {
        let mut earlier = numbering(true);
        let used = (0..1000).map(|_| earlier.take()).max().unwrap();
        std::thread::sleep(std::time::Duration::from_millis(2));
        assert!(numbering(true).take() > used);
        let refused = earlier.take();
        earlier.refused(refused, None);
        assert!(earlier.take() > refused);
    }

    /// The first number of the millisecond that is this far ahead.
    fn ahead(ms: u64) -> u64 {
        ((numbering(true).take() >> RANDOM_BITS) + ms) << RANDOM_BITS
    }

    #[test]
    fn a_slower_clock_is_made_up_for_in_one_step() {
        let mut numbering = numbering(true);
        let lowest = ahead(3_600_000);
        let taken: Vec<u64> = (0..100).map(|_| numbering.take()).collect();
        for sequence in taken {
            numbering.refused(sequence, Some(lowest));
            assert!(numbering.take() >= lowest + JUMP.start);
        }
        assert!(numbering.take() <= lowest + JUMP.end + 100);
    }

    #[test]
    fn lost_races_do_not_take_the_numbers_ahead_of_the_clock() {
        for is_named in [true, false] {
            let mut clients = [numbering(true), numbering(true)];
            let mut used = [clients[0].take(), clients[1].take()];
            for loser in (0..40).map(|round| round % 2) {
                clients[loser].refused(used[loser], is_named.then_some(used[1 - loser]));
                std::thread::sleep(std::time::Duration::from_millis(1));
                let now = ahead(0);
                used[loser] = clients[loser].take();
                assert!(used[loser] > used[1 - loser] && (now..ahead(2)).contains(&used[loser]));
            }
        }
    }
}
