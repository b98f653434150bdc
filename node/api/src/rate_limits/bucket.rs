//! A token bucket with reservations and a burst of one second. It reads no clock: the caller passes times in, in
//! seconds.
//!
//! The balance goes below zero for calls that wait, and for debt. An amount above the burst would never find enough tokens,
//! and as debt it would block all other calls. Such amounts go to an overdraft instead, for which only other large ones wait.

/// Debt beyond this many seconds of the rate is forgiven, so that a keyspace recovers soon after a flood.
const DEBT_SECONDS_MAX: f64 = 20.0;
/// The overdraft holds at least this many debts of one size: a large put, its event, and reading it back.
const LARGE_DEBTS: f64 = 3.0;
/// The overdraft gets this fraction of new tokens, and all that overflow. Otherwise small calls could starve large ones.
const REPAID_FRACTION: f64 = 0.25;

#[derive(Clone, Copy, Debug)]
pub(super) struct Bucket {
    /// Tokens a second, and so also the burst.
    rate: f64,
    balance: f64,
    overdraft: f64,
}

impl Bucket {
    /// A full bucket. The rate is above 0.
    pub fn new(rate: u64) -> Bucket {
        Bucket { rate: rate as f64, balance: rate as f64, overdraft: 0.0 }
    }

    pub fn refill(&mut self, seconds: f64) {
        let earned = self.rate * seconds;
        let repaid = self.overdraft.min(earned * REPAID_FRACTION);
        let balance = self.balance + earned - repaid;
        let overflow = (balance - self.rate).max(0.0);
        self.balance = balance.min(self.rate);
        self.overdraft = (self.overdraft - repaid - overflow).max(0.0);
    }

    /// How long a call has to wait for this amount. `is_bulk` treats it as a large one, whatever its size.
    pub fn delay(&self, amount: f64, is_bulk: bool) -> f64 {
        if self.is_large(amount, is_bulk) {
            return self.overdraft.max(-self.balance) / self.rate;
        }
        let fraction = if self.overdraft > 0.0 { 1.0 - REPAID_FRACTION } else { 1.0 };
        (amount - self.balance).max(0.0) / (self.rate * fraction)
    }

    /// Takes the amount of a call that waits for its [`Bucket::delay`].
    pub fn take(&mut self, amount: f64, is_bulk: bool) {
        if self.is_large(amount, is_bulk) { self.overdraw(amount) } else { self.withdraw(amount) }
    }

    /// Takes an amount as debt, without a wait. Small requests can have large answers, so the part that does not fit
    /// into the overdraft is taken from the balance: a flood of them has to delay small calls.
    pub fn add_debt(&mut self, amount: f64, is_bulk: bool) {
        if is_bulk || amount <= self.rate {
            return self.take(amount, is_bulk);
        }
        let amount = amount.min(self.debt_max());
        let headroom = self.debt_max().max(LARGE_DEBTS * amount) - self.overdraft;
        let overdrawn = headroom.clamp(0.0, amount);
        self.overdraft += overdrawn;
        self.withdraw(amount - overdrawn);
    }

    /// Gives back tokens of the balance that a call has not needed.
    pub fn refund(&mut self, amount: f64) {
        self.balance = (self.balance + amount).min(self.rate);
    }

    /// Undoes [`Bucket::take`]. The overdraft is capped, so a large amount gets back only as much as was sure to fit.
    pub fn cancel(&mut self, amount: f64, is_bulk: bool) {
        if !self.is_large(amount, is_bulk) {
            return self.refund(amount);
        }
        let sure_to_fit = self.debt_max() - self.rate * super::WAIT_MAX.as_secs_f64();
        self.overdraft = (self.overdraft - amount.min(sure_to_fit)).max(0.0);
    }

    fn debt_max(&self) -> f64 {
        self.rate * DEBT_SECONDS_MAX
    }

    fn is_large(&self, amount: f64, is_bulk: bool) -> bool {
        is_bulk || amount > self.rate
    }

    fn withdraw(&mut self, amount: f64) {
        self.balance = (self.balance - amount).max(-self.debt_max());
    }

    fn overdraw(&mut self, amount: f64) {
        self.overdraft = (self.overdraft + amount).min(self.debt_max()).max(self.overdraft);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::collection::vec;
    use proptest::prelude::*;

    const RATE: f64 = 1_000.0;
    const WAIT_MAX: f64 = 2.0;
    const ROUNDING: f64 = 1e-6;

    /// Offers calls, each after a pause. Returns when each admitted one begins and its amount, and the time that has passed.
    fn admitted(calls: impl IntoIterator<Item = (f64, f64)>) -> (Vec<(f64, f64)>, f64) {
        let mut bucket = Bucket::new(RATE as u64);
        let mut now = 0.0;
        let mut begun = Vec::new();
        for (pause, amount) in calls {
            now += pause;
            bucket.refill(pause);
            let delay = bucket.delay(amount, false);
            if delay <= WAIT_MAX {
                bucket.take(amount, false);
                begun.push((now + delay, amount));
            }
        }
        (begun, now)
    }

    fn sum(calls: &[(f64, f64)]) -> f64 {
        calls.iter().map(|(_, amount)| amount).sum()
    }

    proptest! {
        #[test]
        fn small_calls_begin_in_order_and_never_exceed_the_rate_and_the_burst(
            calls in vec((0.0..0.5_f64, 0.0..RATE), 1..80),
        ) {
            let (begun, _) = admitted(calls);
            for first in 0..begun.len() {
                for last in first..begun.len() {
                    let seconds = begun[last].0 - begun[first].0;
                    prop_assert!(seconds >= -ROUNDING);
                    prop_assert!(sum(&begun[first..=last]) <= RATE * (1.0 + seconds) + ROUNDING);
                }
            }
        }

        #[test]
        fn large_calls_exceed_the_rate_only_by_a_constant(calls in vec((0.0..1.0_f64, 0.0..5.0 * RATE), 1..300)) {
            let (begun, seconds) = admitted(calls);
            // The burst, the small and the large calls that wait, and the last large one.
            let excess = 1.0 + 2.0 * WAIT_MAX + 5.0;
            prop_assert!(sum(&begun) <= RATE * (seconds + excess) + ROUNDING);
        }

        #[test]
        fn a_flood_of_any_size_gets_the_rate(amount in 0.1 * RATE..10.0 * RATE) {
            let (begun, seconds) = admitted(std::iter::repeat_n((0.05, amount), 4_000));
            prop_assert!((0.95..=1.1).contains(&(sum(&begun) / seconds / RATE)));
        }

        #[test]
        fn a_large_call_begins_at_once_and_delays_no_small_one(large in 1.01 * RATE..1e12, small in 0.0..RATE) {
            prop_assert_eq!(admitted([(0.0, large), (0.0, small)]).0, vec![(0.0, large), (0.0, small)]);
        }

        #[test]
        fn any_debt_is_repaid_in_bounded_time(debts in vec((0.0..1e6_f64, any::<bool>()), 0..50)) {
            let mut bucket = Bucket::new(RATE as u64);
            for (amount, is_bulk) in debts {
                bucket.add_debt(amount, is_bulk);
            }
            bucket.refill((LARGE_DEBTS + 1.0) * DEBT_SECONDS_MAX + 2.0);
            prop_assert_eq!([bucket.delay(RATE, false), bucket.delay(RATE, true)], [0.0, 0.0]);
        }
    }

    #[test]
    fn a_large_put_with_its_event_and_a_get_delays_no_small_call() {
        for amount in [2.0 * RATE, 10.0 * RATE, 1e3 * RATE] {
            let mut bucket = Bucket::new(RATE as u64);
            bucket.take(amount, false);
            bucket.add_debt(amount, false);
            bucket.add_debt(amount, false);
            assert_eq!(bucket.delay(1.0, false), 0.0, "{amount}");
        }
    }

    #[test]
    fn a_flood_of_large_answers_gets_the_rate() {
        let mut bucket = Bucket::new(RATE as u64);
        let mut bytes = 0.0;
        for _ in 0..10_000 {
            bucket.refill(0.1);
            if bucket.delay(1.0, false) <= 0.0 {
                bucket.add_debt(5.0 * RATE, false);
                bytes += 5.0 * RATE;
            }
        }
        assert!((0.95..=1.05).contains(&(bytes / 1_000.0 / RATE)), "{bytes}");
    }
}
