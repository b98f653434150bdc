//! Numbers the writes of one client to one group, so that the store applies each write once.
//!
//! Each frame of writes has a number. The client repeats a frame with an unknown outcome under the same number. The
//! store remembers numbers and answers, and does not apply the frame twice. The client acknowledges the numbers that it
//! will not send again, so that the store can forget them.

use crate::limits::SESSION_ANSWERS_MAX;
use std::collections::VecDeque;
use std::time::{SystemTime, UNIX_EPOCH};

/// Maximum distance from the oldest unanswered frame to the next one. It is well below the number of answers that the
/// store remembers, so that it keeps every answer that the client may still need.
const WINDOW: usize = SESSION_ANSWERS_MAX / 2;
/// Number of random low bits in the first number of a range.
const RANDOM_BITS: u32 = 20;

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
        let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
        let ms = u64::try_from(now.as_millis()).unwrap_or(u64::MAX >> RANDOM_BITS);
        ms << RANDOM_BITS | rand::random_range(1..1 << RANDOM_BITS)
    }
}

/// The numbers of one client's writes to one group.
pub(crate) struct Numbering {
    identity: Identity,
    next: u64,
    /// The numbers from the oldest one in use, in order, and whether each is still in use.
    used: VecDeque<(u64, bool)>,
}

impl Numbering {
    pub fn new(identity: Identity) -> Numbering {
        Numbering { identity, next: identity.begin(), used: VecDeque::new() }
    }

    pub fn client_id(&self) -> [u8; 16] {
        self.identity.client_id
    }

    /// Whether another frame can get a number.
    pub fn has_room(&self) -> bool {
        self.used.len() < WINDOW
    }

    /// The next number; it is in use until [`Numbering::settle`].
    pub fn take(&mut self) -> u64 {
        let sequence = self.next;
        self.next += 1;
        self.used.push_back((sequence, true));
        sequence
    }

    /// All lower numbers are settled.
    pub fn acknowledged_below(&self) -> u64 {
        self.used.front().map_or(self.next, |(sequence, _)| *sequence)
    }

    /// The client will not send this number again.
    pub fn settle(&mut self, sequence: u64) {
        if let Ok(at) = self.used.binary_search_by_key(&sequence, |(sequence, _)| *sequence) {
            self.used[at].1 = false;
        }
        while self.used.front().is_some_and(|(_, in_use)| !in_use) {
            self.used.pop_front();
        }
    }

    /// The store refused a number that was sent for the first time, because another client uses the same id or the
    /// session was lost. The next numbers start a new range.
    pub fn refused(&mut self, sequence: u64) {
        self.settle(sequence);
        self.next = self.next.max(self.identity.begin());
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
        numbering.settle(2);
        numbering.settle(3);
        assert_eq!(numbering.acknowledged_below(), 1);
        numbering.settle(1);
        assert_eq!(numbering.acknowledged_below(), 4);
        numbering.settle(4);
        numbering.settle(4);
        assert_eq!((numbering.acknowledged_below(), numbering.take()), (5, 5));
    }

    #[test]
    fn one_frame_without_an_answer_keeps_the_window_closed() {
        let mut numbering = numbering(false);
        let first = numbering.take();
        for _ in 1..WINDOW {
            let sequence = numbering.take();
            numbering.settle(sequence);
        }
        assert!(!numbering.has_room());
        numbering.settle(first);
        assert!(numbering.has_room());
    }

    #[test]
    fn shared_id_starts_above_all_earlier_numbers() {
        let mut earlier = numbering(true);
        let used = (0..1000).map(|_| earlier.take()).max().unwrap();
        std::thread::sleep(std::time::Duration::from_millis(2));
        assert!(numbering(true).take() > used);
        let refused = earlier.take();
        earlier.refused(refused);
        assert!(earlier.take() > refused);
    }
}
