//! The recent rates of one keyspace on this node, as exponential moving averages, and the buckets of its limits.

use super::bucket::Bucket;
use super::cost::Cost;
use dtkv_contract::v1::{KeyspaceActivity, RateLimits};
use std::time::{Duration, Instant};

/// The rates are averages over about this many seconds.
const AVERAGED_SECONDS: f64 = 1.0;
/// A keyspace counts as being at its limit for this long after a call has found no tokens.
const AT_LIMIT_FOR: Duration = Duration::from_secs(2);
/// The weight of the latest answer in their average size.
const ANSWER_WEIGHT: f64 = 0.125;
/// With each answer, the peak of their sizes falls to this fraction.
const PEAK_DECAY: f64 = 0.97;

pub(super) struct Usage {
    operations: Resource,
    bytes: Resource,
    /// The estimated CPU time, in µs a second.
    cpu_rate: f64,
    /// The average size of recent answers to reads. Each counts as at most the earlier peak, so one outlier has no effect.
    answer_bytes: f64,
    /// The decaying maximum of those sizes, up to the burst. It outlasts the small answers within a flood of large ones.
    peak_answer_bytes: f64,
    updated: Instant,
    at_limit_until: Instant,
}

/// The rate and limit of either operations or bytes.
#[derive(Default)]
struct Resource {
    rate: f64,
    /// The limit a second; 0 for none.
    limit: u64,
    bucket: Option<Bucket>,
}

/// How long a call has to wait, and for which limit.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) struct Delay {
    pub time: Duration,
    pub limit: u64,
    pub unit: &'static str,
}

impl Usage {
    pub fn new(limits: RateLimits, now: Instant) -> Usage {
        let (operations, bytes) = Default::default();
        let mut usage = Usage {
            operations,
            bytes,
            cpu_rate: 0.0,
            answer_bytes: 0.0,
            peak_answer_bytes: 0.0,
            updated: now,
            at_limit_until: now,
        };
        usage.set_limits(limits);
        usage
    }

    pub fn set_limits(&mut self, limits: RateLimits) {
        self.operations.set_limit(limits.operations_per_second);
        self.bytes.set_limit(limits.bytes_per_second);
    }

    /// Takes the tokens of a call, and returns how long it has to wait. Takes none if that is longer than `wait_max`.
    pub fn reserve(&mut self, cost: Cost, wait_max: Duration, now: Instant) -> Result<Duration, Delay> {
        self.advance(now);
        let prepaid = self.prepayment(cost);
        let for_operations = self.operations.delay(cost.operations, cost.is_bulk, "operations");
        let for_bytes = self.bytes.delay(cost.bytes + prepaid, cost.is_bulk, "bytes");
        let delay = if for_bytes.time > for_operations.time { for_bytes } else { for_operations };
        if !delay.time.is_zero() {
            self.at_limit_until = self.at_limit_until.max(now + delay.time.min(wait_max) + AT_LIMIT_FOR);
        }
        if delay.time > wait_max {
            return Err(delay);
        }
        self.add(cost, Bucket::take);
        if let Some(bucket) = &mut self.bytes.bucket {
            bucket.take(prepaid as f64, false);
        }
        Ok(delay.time)
    }

    /// The bytes that [`Usage::reserve`] takes for the answer. They never make a request larger than the burst.
    pub fn prepayment(&self, cost: Cost) -> usize {
        let headroom = (self.bytes.limit as usize).saturating_sub(cost.bytes);
        if cost.prepays_answer() { headroom.min(self.answer_bytes as usize) } else { 0 }
    }

    /// Charges for the answer to a request of this cost, and refunds the prepayment.
    pub fn charge_answer(&mut self, cost: Cost, prepaid: usize, answer_bytes: usize, now: Instant) {
        self.advance(now);
        self.refund(prepaid);
        self.add(cost.of_answer(answer_bytes), Bucket::add_debt);
        if cost.prepays_answer() {
            let bytes = self.bytes.limit.min(answer_bytes as u64) as f64;
            let counted = bytes.min(self.peak_answer_bytes);
            self.peak_answer_bytes = bytes.max(self.peak_answer_bytes * PEAK_DECAY);
            self.answer_bytes += ANSWER_WEIGHT * (counted - self.answer_bytes);
        }
    }

    pub fn refund(&mut self, prepaid: usize) {
        if let Some(bucket) = &mut self.bytes.bucket {
            bucket.refund(prepaid as f64);
        }
    }

    /// Undoes [`Usage::reserve`] for a call that never began, apart from its prepayment.
    pub fn cancel(&mut self, cost: Cost, reserved: Instant, now: Instant) {
        self.advance(now);
        let seconds = now.saturating_duration_since(reserved).as_secs_f64();
        let weight = (-seconds / AVERAGED_SECONDS).exp() / AVERAGED_SECONDS;
        self.cpu_rate = (self.cpu_rate - cost.cpu_us * weight).max(0.0);
        for (resource, amount) in [(&mut self.operations, cost.operations), (&mut self.bytes, cost.bytes)] {
            resource.rate = (resource.rate - amount as f64 * weight).max(0.0);
            if let Some(bucket) = &mut resource.bucket {
                bucket.cancel(amount as f64, cost.is_bulk);
            }
        }
    }

    /// Charges a cost as debt, without a wait.
    pub fn add_debt(&mut self, cost: Cost, now: Instant) {
        self.advance(now);
        self.add(cost, Bucket::add_debt);
    }

    /// The rates. The other fields are left empty.
    pub fn activity(&mut self, now: Instant) -> KeyspaceActivity {
        self.advance(now);
        KeyspaceActivity {
            load_millicores: self.cpu_rate as u64 / 1_000,
            paced: now < self.at_limit_until,
            operations_per_second: self.operations.rate.round() as u64,
            bytes_per_second: self.bytes.rate.round() as u64,
            ..KeyspaceActivity::default()
        }
    }

    fn add(&mut self, cost: Cost, charge: fn(&mut Bucket, f64, bool)) {
        self.cpu_rate += cost.cpu_us / AVERAGED_SECONDS;
        for (resource, amount) in [(&mut self.operations, cost.operations), (&mut self.bytes, cost.bytes)] {
            resource.rate += amount as f64 / AVERAGED_SECONDS;
            if let Some(bucket) = &mut resource.bucket {
                charge(bucket, amount as f64, cost.is_bulk);
            }
        }
    }

    fn advance(&mut self, now: Instant) {
        let seconds = now.saturating_duration_since(self.updated).as_secs_f64();
        let decay = (-seconds / AVERAGED_SECONDS).exp();
        self.updated = self.updated.max(now);
        self.cpu_rate *= decay;
        for resource in [&mut self.operations, &mut self.bytes] {
            resource.rate *= decay;
            if let Some(bucket) = &mut resource.bucket {
                bucket.refill(seconds);
            }
        }
    }
}

impl Resource {
    /// A new limit begins with a full bucket, because debt from a higher one would take too long to repay.
    fn set_limit(&mut self, limit: u64) {
        if limit != self.limit {
            self.limit = limit;
            self.bucket = (limit > 0).then(|| Bucket::new(limit));
        }
    }

    fn delay(&self, amount: usize, is_bulk: bool, unit: &'static str) -> Delay {
        let time = |bucket: Bucket| Duration::from_secs_f64(bucket.delay(amount as f64, is_bulk));
        Delay { time: self.bucket.map_or(Duration::ZERO, time), limit: self.limit, unit }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::admission::Access;
    use dtkv_node_base::clock;

    const SECOND: Duration = Duration::from_secs(1);

    fn write(operations: usize, bytes: usize) -> Cost {
        Cost::of_request(Access::Write, operations, bytes)
    }

    #[test]
    fn without_a_limit_nothing_waits_and_the_rates_are_measured() {
        let began = clock::now();
        let mut usage = Usage::new(RateLimits::default(), began);
        for now in (1..=10_000).map(|ms| began + Duration::from_millis(ms)) {
            assert_eq!(usage.reserve(write(2, 100), Duration::ZERO, now), Ok(Duration::ZERO));
        }
        let activity = usage.activity(began + 10 * SECOND);
        assert!(activity.operations_per_second.abs_diff(2_000) < 20, "{activity:?}");
        assert!(activity.bytes_per_second.abs_diff(100_000) < 1_000, "{activity:?}");
        assert!(!activity.paced && activity.load_millicores > 0, "{activity:?}");
        assert_eq!(usage.activity(began + 60 * SECOND), KeyspaceActivity::default());
    }

    #[test]
    fn concurrent_reads_pay_for_their_answers_in_advance() {
        let began = clock::now();
        let read = Cost::of_request(Access::Read, 1, 0);
        let mut usage = Usage::new(RateLimits { bytes_per_second: 1_000, ..Default::default() }, began);
        (0..100).for_each(|_| usage.charge_answer(read, 0, 500, began));
        let now = began + 60 * SECOND;
        let prepaid = usage.prepayment(read);
        let admitted = (0..100).filter(|_| usage.reserve(read, 2 * SECOND, now).is_ok()).count();
        assert_eq!(admitted, 6);
        (0..admitted).for_each(|_| usage.charge_answer(read, prepaid, 0, now));
        assert_eq!(usage.reserve(write(1, 1_000), Duration::ZERO, now), Ok(Duration::ZERO));
    }

    #[test]
    fn one_large_answer_does_not_raise_the_prepayment_but_a_mixed_flood_does() {
        let prepayment_after = |answers: &[usize]| {
            let now = clock::now();
            let read = Cost::of_request(Access::Read, 1, 0);
            let mut usage = Usage::new(RateLimits { bytes_per_second: 1_000_000, ..Default::default() }, now);
            answers.iter().for_each(|bytes| usage.charge_answer(read, 0, *bytes, now));
            usage.prepayment(read)
        };
        assert!(prepayment_after(&[10, 10, 990_000]) <= 10);
        assert!(prepayment_after(&[990_000, 10, 10]) <= 10);
        assert!(prepayment_after(&[10, 100_000].repeat(50)) >= 50_000);
        assert!(prepayment_after(&[10, 10, 10, 100_000].repeat(50)) >= 25_000);
    }

    #[test]
    fn a_cancelled_call_delays_no_other_and_leaves_the_rates() {
        for operations in [10, 20] {
            let now = clock::now();
            let cost = write(operations, 0);
            let mut usage = Usage::new(RateLimits { operations_per_second: 10, ..Default::default() }, now);
            assert_eq!(usage.reserve(cost, Duration::ZERO, now), Ok(Duration::ZERO));
            let delay = usage.reserve(cost, 2 * SECOND, now).expect("a reservation");
            usage.cancel(cost, now, now);
            assert_eq!(usage.activity(now).operations_per_second, operations as u64);
            assert_eq!(usage.reserve(cost, 2 * SECOND, now), Ok(delay));
        }
    }

    #[test]
    fn a_refusal_names_the_tighter_limit_and_takes_no_tokens() {
        let now = clock::now();
        let limits = RateLimits { number: 1, operations_per_second: 10, bytes_per_second: 100 };
        let mut usage = Usage::new(limits, now);
        assert_eq!(usage.reserve(write(1, 100), SECOND, now), Ok(Duration::ZERO));
        assert_eq!(usage.reserve(write(1, 100), SECOND, now), Ok(SECOND));
        let refusal = Err(Delay { time: 2 * SECOND, limit: 100, unit: "bytes" });
        assert_eq!(usage.reserve(write(1, 100), SECOND, now), refusal);
        usage.set_limits(limits);
        assert_eq!(usage.reserve(write(1, 100), SECOND, now), refusal);
        assert!(usage.activity(now).paced);
        usage.set_limits(RateLimits { bytes_per_second: 0, ..limits });
        assert_eq!(usage.reserve(write(8, 100), SECOND, now), Ok(Duration::ZERO));
        assert!(!usage.activity(now + 10 * SECOND).paced);
    }
}
