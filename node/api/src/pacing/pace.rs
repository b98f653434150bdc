//! How much work a keyspace brings to this node, and how much it may. Rates are in µs of work a second.

use super::WAIT_MAX;
use super::work::{QUEUES, Queue, Work};
use std::time::{Duration, Instant};

/// The load is an average over about this many seconds.
const AVERAGED_S: f64 = 0.5;
/// A limit begins at this multiple of the load, so a single slow moment delays nothing.
const HEADROOM: f64 = 2.0;
/// After t seconds without a cut, a limit has grown by e to the power of `GROWTH * (t + t²)`: by a tenth after one second,
/// and a hundredfold after nine.
const GROWTH: f64 = 0.05;
const LIFTED_AFTER: Duration = Duration::from_secs(12);
/// Unused time is saved for this many seconds, because timers are coarse.
const SAVED_S: f64 = 0.002;
/// For how long after a delayed call the keyspace counts as paced.
const PACED_FOR: Duration = Duration::from_secs(2);

pub(super) struct Pace {
    load: f64,
    updated: Instant,
    limit: Option<Limit>,
    /// By queue: the work that the limit has not paid for yet.
    debts: [f64; QUEUES],
    delayed: Option<Instant>,
}

#[derive(Clone, Copy)]
struct Limit {
    rate: f64,
    cut: Instant,
}

impl Pace {
    pub fn new(now: Instant) -> Pace {
        Pace { load: 0.0, updated: now, limit: None, debts: [0.0; QUEUES], delayed: None }
    }

    pub fn is_limited(&self) -> bool {
        self.limit.is_some()
    }

    pub fn is_paced(&self, now: Instant) -> bool {
        self.delayed.is_some_and(|at| now < at + PACED_FOR)
    }

    pub fn load(&mut self, now: Instant) -> f64 {
        self.advance(now);
        self.load
    }

    pub fn add(&mut self, work: Work, now: Instant) {
        self.advance(now);
        self.load += work.us / AVERAGED_S;
        self.debts[work.queue as usize] += work.us;
    }

    /// How long the next call of a queue has to wait; None if it may begin.
    pub fn delay(&mut self, queue: Queue, now: Instant) -> Option<Duration> {
        self.advance(now);
        let seconds = self.debts[queue as usize] / self.rate()?;
        (seconds > 0.0).then(|| Duration::from_secs_f64(seconds))
    }

    pub fn note_delay(&mut self, now: Instant) {
        self.delayed = Some(now);
    }

    /// Lowers the limit by a factor, but not below `rate_min`. Returns whether it is still above that.
    pub fn cut(&mut self, factor: f64, rate_min: f64, now: Instant) -> bool {
        self.advance(now);
        let rate = factor * self.rate().unwrap_or(f64::INFINITY).min(HEADROOM * self.load);
        self.limit = Some(Limit { rate: rate.max(rate_min), cut: now });
        rate > rate_min
    }

    fn rate(&self) -> Option<f64> {
        let Limit { rate, cut } = self.limit?;
        let seconds = self.updated.saturating_duration_since(cut).as_secs_f64();
        Some(rate * (GROWTH * seconds * (1.0 + seconds)).exp())
    }

    fn advance(&mut self, now: Instant) {
        let seconds = now.saturating_duration_since(self.updated).as_secs_f64();
        self.updated = self.updated.max(now);
        self.load *= (-seconds / AVERAGED_S).exp();
        self.limit.take_if(|limit| now >= limit.cut + LIFTED_AFTER);
        // Without a limit, there is no debt.
        let rate = self.rate().unwrap_or(0.0);
        for debt in &mut self.debts {
            *debt = (debt.min(rate * WAIT_MAX.as_secs_f64()) - rate * seconds).max(-rate * SAVED_S);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use dtkv_node_base::clock;

    const RATE_MIN: f64 = 10_000.0;

    /// Offers ten writes in each millisecond of a second, and returns how many have begun.
    fn flood(pace: &mut Pace) -> usize {
        let (began, mut begun) = (pace.updated, 0);
        for now in (1..=10_000).map(|write| began + Duration::from_millis(write / 10)) {
            if pace.delay(Queue::Writes, now).is_none() {
                pace.add(Work::new(Queue::Writes, 100.0), now);
                begun += 1;
            }
        }
        begun
    }

    #[test]
    fn only_repeated_cuts_slow_a_keyspace_and_it_recovers_by_itself() {
        let mut pace = Pace::new(clock::now());
        assert_eq!(flood(&mut pace), 10_000);
        assert!(pace.cut(0.6, RATE_MIN, pace.updated));
        assert!(flood(&mut pace) > 9_900);

        while pace.cut(0.6, RATE_MIN, pace.updated) {}
        assert!((100..110).contains(&flood(&mut pace)));
        assert_eq!(pace.delay(Queue::Renewals, pace.updated), None);

        let recovery = Vec::from_iter((0..11).map(|_| flood(&mut pace)));
        assert!(recovery.is_sorted() && recovery[10] == 10_000 && !pace.is_limited(), "{recovery:?}");
    }

    #[test]
    fn no_debt_outlasts_the_longest_wait() {
        let (now, mut pace) = (clock::now(), Pace::new(clock::now()));
        pace.cut(0.5, RATE_MIN, now);
        pace.add(Work::new(Queue::Reads, 1e12), now);
        assert!(pace.delay(Queue::Reads, now).is_some_and(|delay| delay <= WAIT_MAX));
    }
}
