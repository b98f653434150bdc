//! Numbers the writes of one client to one group, so that the store applies each write once.
//!
//! Each frame of writes has a number. The client repeats a frame with an unknown outcome under the same number. The
//! store remembers numbers and answers, and does not apply the frame twice. The client acknowledges the numbers that it
//! will not send again, so that the store can forget them.
//!
//! The store refuses numbers below those that a client with the same id has acknowledged, and does not say how high they
//! are. So a client with a shared id takes its numbers from its wall clock. While they are refused, it first waits for
//! the clock, then runs ahead of it in growing steps, and finally numbers by the index of the group.

use crate::limits::SESSION_ANSWERS_MAX;
use crate::retry;
use std::collections::VecDeque;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

/// Maximum distance from the oldest unanswered frame to the next one. It is well below the number of answers that the
/// store remembers, so that it keeps every answer that the client may still need.
const WINDOW: usize = SESSION_ANSWERS_MAX / 2;
/// Number of random low bits in the first number of a range.
const RANDOM_BITS: u32 = 20;
/// Refusals in a row that a client takes for a race with another client, which the clock resolves by itself.
const RACES_MAX: u32 = 5;
/// How far ranges are ahead of the clock, step by step. Clients of earlier releases cannot write under this id until
/// their clocks have caught up, so the first steps are small.
const LEADS_MS: [u64; 5] = [0, 2_000, 16_000, 128_000, 1_024_000];
/// The tick from which ranges follow the index of the group. No clock reaches it, and all clients see the same index, so
/// they cannot drive each other's numbers up without end.
const BY_INDEX: u64 = 1 << (63 - RANDOM_BITS);

/// The pause before a frame gets another number, after this many earlier attempts.
pub(crate) fn pause(attempts: u32) -> Duration {
    match attempts {
        0 => Duration::ZERO,
        1..RACES_MAX => retry::delay(attempts),
        _ => retry::delay(1),
    }
}

/// The identity under which a client writes.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Identity {
    pub client_id: [u8; 16],
    /// The id was set by the user, so another client may have used it before or use it now.
    pub is_shared: bool,
}

/// The first number of a new range for a shared id. A range of an earlier tick reaches it only with a million frames
/// per tick.
fn range(step: usize, index: u64) -> u64 {
    let tick = match LEADS_MS.get(step) {
        Some(lead_ms) => {
            let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
            (now.as_millis() + u128::from(*lead_ms)).min(BY_INDEX.into()) as u64
        }
        None => BY_INDEX + index.min(BY_INDEX - 2),
    };
    tick << RANDOM_BITS | rand::random_range(1..1 << RANDOM_BITS)
}

/// The numbers of one client's writes to one group.
pub(crate) struct Numbering {
    identity: Identity,
    /// The first number of the current range.
    first: u64,
    next: u64,
    /// Ranges that were refused in a row.
    refusals: u32,
    /// Position in [`LEADS_MS`]; beyond its end, ranges follow the index.
    step: usize,
    /// The numbers from the oldest one in use, in order, and whether each is still in use.
    used: VecDeque<(u64, bool)>,
}

impl Numbering {
    pub fn new(identity: Identity) -> Numbering {
        let first = if identity.is_shared { range(0, 0) } else { 1 };
        Numbering { identity, first, next: first, refusals: 0, step: 0, used: VecDeque::new() }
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
        if sequence >= self.first {
            self.refusals = 0;
        }
        self.release(sequence);
    }

    fn release(&mut self, sequence: u64) {
        if let Ok(at) = self.used.binary_search_by_key(&sequence, |(sequence, _)| *sequence) {
            self.used[at].1 = false;
        }
        while self.used.front().is_some_and(|(_, in_use)| !in_use) {
            self.used.pop_front();
        }
    }

    /// At this index of the group, the store refused a number that was sent for the first time: a client with the same
    /// id has used higher ones, or the group was created again. The next numbers start a new range.
    pub fn refused(&mut self, sequence: u64, index: u64) {
        self.release(sequence);
        // The frames of one range are refused together, and count once.
        if !self.identity.is_shared || sequence < self.first {
            return;
        }
        self.refusals = self.refusals.saturating_add(1);
        if self.refusals > RACES_MAX {
            self.step = LEADS_MS.len().min(self.step + 1);
        }
        self.next = self.next.max(range(self.step, index));
        self.first = self.next;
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
        earlier.refused(refused, 1);
        assert!(earlier.take() > refused);
    }

    /// The part of a session that refuses numbers.
    #[derive(Default)]
    struct Store {
        acknowledged_below: u64,
        index: u64,
    }

    impl Store {
        /// Sends `frames` at a time until they are accepted, and returns how often they were refused.
        fn write(&mut self, numbering: &mut Numbering, frames: usize) -> u32 {
            for refusals in 0..20 {
                self.index += 1;
                let taken: Vec<u64> = (0..frames).map(|_| numbering.take()).collect();
                if taken[0] >= self.acknowledged_below {
                    self.acknowledged_below = taken[0];
                    taken.into_iter().for_each(|sequence| numbering.settle(sequence));
                    return refusals;
                }
                taken.into_iter().for_each(|sequence| numbering.refused(sequence, self.index));
            }
            panic!("the client cannot write");
        }
    }

    fn ahead(ms: u64) -> u64 {
        range(0, 0) + (ms << RANDOM_BITS)
    }

    #[test]
    fn a_slower_clock_is_made_up_for_in_small_steps() {
        for frames in [1, 100] {
            let mut store = Store { acknowledged_below: ahead(60_000), index: 0 };
            let mut numbering = numbering(true);
            store.write(&mut numbering, frames);
            assert!(store.acknowledged_below < ahead(200_000), "with {frames} frames at a time");
            assert_eq!(store.write(&mut numbering, frames), 0);
        }
    }

    #[test]
    fn lost_races_never_take_the_numbers_ahead_of_the_clock() {
        let mut numbering = numbering(true);
        for round in 1..100 {
            let sequence = numbering.take();
            match round % (RACES_MAX + 1) {
                0 => numbering.settle(sequence),
                _ => numbering.refused(sequence, round.into()),
            }
        }
        assert!(numbering.take() < ahead(2));
    }

    #[test]
    fn clients_that_overtake_each_other_do_not_use_up_the_numbers() {
        let mut store = Store { acknowledged_below: ahead(50 * 365 * 86_400_000), index: 0 };
        let mut lasting = numbering(true);
        store.write(&mut lasting, 1);
        for _ in 0..1000 {
            store.write(&mut numbering(true), 1);
            assert_eq!(store.write(&mut lasting, 1), 1);
        }
        assert!(store.acknowledged_below >> RANDOM_BITS <= BY_INDEX + store.index);
    }
}
