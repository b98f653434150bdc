//! The group clock: milliseconds that have passed for a group, the same on all its replicas.
//!
//! TTLs are measured with it. Every entry carries the clock of the leader that proposed it, and between
//! entries each replica advances its clock by monotonic time. So a new leader continues where the previous
//! one was, whatever the wall clocks of the machines show.
//!
//! A replica that was down misses the time since the last entry, so its clock is behind when it leads.
//! Therefore the first entry of a term sets the clocks of the other replicas, even backwards: if a clock
//! stayed ahead and its replica led next, TTLs of that term would expire too early. Within a term, the leader's
//! clock only moves forward. A leader proposes nothing before it has applied all entries of earlier terms (see
//! `propose`). So no clock is ever ahead of the clock of the leader under which a TTL began: a TTL may expire
//! late, but never early.
//!
//! A follower cannot distinguish an entry that is late from a machine whose time runs faster than the leader's. So within a
//! term, entries slew its clock back slowly. Otherwise it would gain seconds under a leader that stays for days.

use dtkv_node_base::planted::{self, Mistake};
use std::sync::atomic::{AtomicI64, AtomicU64, Ordering};
use std::time::{Duration, Instant};

/// Entries pull a follower's clock back by at most one ms in this many.
const PULL_EVERY_MS: u64 = 10;

/// One replica's view of the group clock.
#[derive(Debug)]
pub struct GroupClock {
    started: Instant,
    /// The reading at `started`; negative if the clock was set back since.
    base_ms: AtomicI64,
    /// The term whose leader the clock follows; 0 before the first entry.
    term: AtomicU64,
    /// The last term in which this replica has proposed entries.
    led_term: AtomicU64,
    /// The time from `started` to the last entry, in units of [`PULL_EVERY_MS`].
    pulled: AtomicU64,
}

impl GroupClock {
    /// A clock that showed `clock_ms` or more at `now`.
    pub fn new(clock_ms: u64, now: Instant) -> GroupClock {
        let [term, led_term, pulled] = [0; 3].map(AtomicU64::new);
        GroupClock { started: now, base_ms: AtomicI64::new(clock_ms as i64), term, led_term, pulled }
    }

    /// The reading at `now`, in ms.
    pub fn at(&self, now: Instant) -> u64 {
        (self.base_ms.load(Ordering::Acquire) + self.elapsed(now).as_millis() as i64).max(0) as u64
    }

    /// How long ago it showed `clock_ms`.
    pub fn age_of(&self, clock_ms: u64, now: Instant) -> Duration {
        Duration::from_millis(self.at(now).saturating_sub(clock_ms))
    }

    /// Follows an entry for which the leader of `term` read `clock_ms`, at `now` or earlier. Calls come in the order of
    /// terms, from one thread at a time.
    pub fn observe(&self, term: u64, clock_ms: u64, now: Instant) {
        let base_ms = self.base_for(clock_ms, now);
        let pulled = self.elapsed(now).as_millis() as u64 / PULL_EVERY_MS;
        let pull_ms = pulled.saturating_sub(self.pulled.swap(pulled, Ordering::AcqRel)) as i64;
        let is_new_term = self.term.swap(term, Ordering::AcqRel) != term;
        let lowest_ms = match self.base_ms.load(Ordering::Acquire) {
            own_ms if self.is_led_in(term) || planted::has(Mistake::ClockNotSetBack) => own_ms,
            _ if is_new_term => base_ms,
            own_ms => own_ms - pull_ms,
        };
        self.base_ms.store(base_ms.max(lowest_ms), Ordering::Release);
    }

    /// To be called before this replica, as the leader of `term`, reads the clock for an entry. Its own entries must
    /// not set it back: followers that have applied them sooner would be ahead.
    pub fn lead(&self, term: u64) {
        if !planted::has(Mistake::OwnEntrySetsClockBack) {
            self.led_term.fetch_max(term, Ordering::AcqRel);
        }
    }

    /// Whether [`GroupClock::lead`] was called for this term.
    pub fn is_led_in(&self, term: u64) -> bool {
        self.led_term.load(Ordering::Acquire) == term
    }

    /// Advances the clock to at least `clock_ms`, a reading from some earlier time in any term.
    pub fn raise(&self, clock_ms: u64, now: Instant) {
        self.base_ms.fetch_max(self.base_for(clock_ms, now), Ordering::AcqRel);
    }

    /// Continues from the clock of another group. The next entry counts as the first one of its term.
    pub fn restart(&self, clock_ms: u64, now: Instant) {
        self.term.store(0, Ordering::Release);
        self.base_ms.store(self.base_for(clock_ms, now), Ordering::Release);
    }

    /// Takes back time that has passed, but not below `floor_ms`. Allowed only before the first
    /// operations of a term, whose entry sets the clocks of the other replicas.
    /// Returns by how much.
    pub fn set_back(&self, by: Duration, floor_ms: u64, now: Instant) -> Duration {
        let by_ms = self.at(now).saturating_sub(floor_ms).min(by.as_millis() as u64);
        self.base_ms.fetch_sub(by_ms as i64, Ordering::AcqRel);
        Duration::from_millis(by_ms)
    }

    fn base_for(&self, clock_ms: u64, now: Instant) -> i64 {
        // A started millisecond counts in full here and not at all in `at`, so that rounding never makes the
        // clock run ahead.
        clock_ms as i64 - self.elapsed(now).as_nanos().div_ceil(1_000_000) as i64
    }

    /// Time until the clock shows `clock_ms`; zero if it does already.
    pub fn until(&self, clock_ms: u64, now: Instant) -> Duration {
        let wanted_ms = (clock_ms as i64).saturating_sub(self.base_ms.load(Ordering::Acquire));
        let wanted = Duration::from_millis(wanted_ms.max(0) as u64);
        let rest = wanted.saturating_sub(self.elapsed(now));
        if planted::has(Mistake::ClockRunsAhead) { rest / 2 } else { rest }
    }

    fn elapsed(&self, now: Instant) -> Duration {
        let elapsed = now.saturating_duration_since(self.started);
        if planted::has(Mistake::ClockRunsAhead) { 2 * elapsed } else { elapsed }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::group::ttl::outage::{Outages, Quorum};
    use dtkv_checker::planted::assert_found;
    use proptest::prelude::*;
    use proptest::test_runner::TestCaseResult;

    #[test]
    fn within_a_term_it_goes_on_from_the_highest_that_was_seen() {
        let start = dtkv_node_base::clock::now();
        let after = |ms: u64| start + Duration::from_millis(ms);
        let clock = GroupClock::new(500, start);
        assert_eq!((clock.at(start), clock.at(after(20))), (500, 520));
        clock.observe(1, 515, after(20));
        clock.observe(1, 510, after(20));
        assert_eq!(clock.at(after(20)), 515, "it had heard of a later time");
        clock.observe(1, 1_000, after(30));
        assert_eq!((clock.at(after(30)), clock.at(after(35))), (1_000, 1_005));
        assert_eq!(clock.until(1_010, after(35)), Duration::from_millis(5));
        assert_eq!(clock.until(1_000, after(35)), Duration::ZERO);
        let halfway = after(35) + Duration::from_micros(400);
        assert_eq!(clock.until(1_010, halfway), Duration::from_micros(4_600));
    }

    #[test]
    fn a_follower_on_a_faster_machine_does_not_get_ahead() {
        let start = dtkv_node_base::clock::now();
        for every_ms in [1, 7, 30_000] {
            let clock = GroupClock::new(0, start);
            let own_time = |leaders_ms: u64| start + Duration::from_micros(leaders_ms * 1_001);
            for entry in 0..=100_000 {
                clock.observe(1, entry * every_ms, own_time(entry * every_ms));
            }
            assert!(clock.at(own_time(100_000 * every_ms)).abs_diff(100_000 * every_ms) <= 1);
        }
    }

    #[test]
    fn a_new_leader_sets_it_back_even_before_its_own_beginning() {
        let start = dtkv_node_base::clock::now();
        let clock = GroupClock::new(7_000, start);
        let later = start + Duration::from_secs(3_600);
        clock.observe(2, 7_100, later);
        assert_eq!(clock.at(later), 7_100);
        assert_eq!(clock.until(7_130, later), Duration::from_millis(30));
    }

    /// What happens to three replicas, after some ms.
    #[derive(Clone, Debug)]
    enum Step {
        /// The leader proposes an entry. It applies it at once, or when it catches up.
        Propose(bool),
        CatchUp(usize),
        Restart(usize),
        /// The leader has the whole log, and applies it first.
        Lead(usize),
        /// A replica finds that the group has had no quorum for some ms.
        Outage(usize, u64),
    }

    fn steps() -> impl Strategy<Value = Vec<(u64, Step)>> {
        let step = prop_oneof![
            4 => any::<bool>().prop_map(Step::Propose),
            2 => (0..3usize).prop_map(Step::CatchUp),
            1 => (0..3usize).prop_map(Step::Restart),
            1 => (0..3usize).prop_map(Step::Lead),
            2 => (0..3usize, 0..20_000u64).prop_map(|(who, ms)| Step::Outage(who, ms)),
        ];
        prop::collection::vec((0..20_000u64, step), 1..60)
    }

    struct Replicas {
        now: Instant,
        term: u64,
        /// Term, clock and real time of each entry.
        log: Vec<(u64, u64, Instant)>,
        /// Each replica's clock, and how many entries it has applied.
        replicas: [(GroupClock, usize); 3],
    }

    impl Replicas {
        fn catch_up(&mut self, who: usize) {
            let (clock, applied) = &mut self.replicas[who];
            for (term, ms, _) in &self.log[*applied..] {
                clock.observe(*term, *ms, self.now);
            }
            *applied = self.log.len();
        }

        fn restart(&mut self, who: usize) {
            let (clock, applied) = &mut self.replicas[who];
            let saved_ms = self.log[..*applied].iter().map(|(_, ms, _)| *ms).max();
            *clock = GroupClock::new(saved_ms.unwrap_or(0), self.now);
        }
    }

    /// A TTL that begins under one leader does not expire too soon under any other, and the clock never
    /// decreases from one entry to the next.
    fn no_ttl_expires_early(steps: Vec<(u64, Step)>) -> TestCaseResult {
        let now = dtkv_node_base::clock::now();
        let replicas = std::array::from_fn(|_| (GroupClock::new(0, now), 0));
        let mut all = Replicas { now, term: 1, log: Vec::new(), replicas };
        let mut leader = Some(0);
        let outages = [(); 3].map(|()| Outages::default());
        for (waited_ms, step) in steps {
            all.now += Duration::from_millis(waited_ms);
            match (step, leader) {
                (Step::Propose(is_applied), Some(who)) => {
                    all.replicas[who].0.lead(all.term);
                    let clock_ms = all.replicas[who].0.at(all.now);
                    for (_, began_ms, began) in &all.log {
                        prop_assert!(clock_ms >= *began_ms);
                        prop_assert!(u128::from(clock_ms - began_ms) <= (all.now - *began).as_millis());
                    }
                    all.log.push((all.term, clock_ms, all.now));
                    if is_applied {
                        all.catch_up(who);
                    }
                }
                (Step::Propose(_), None) => {}
                (Step::Outage(who, ms), _) => {
                    let clock = &all.replicas[who].0;
                    let silence = Duration::from_millis(ms.min(waited_ms));
                    outages[who].record(Some(Quorum::Heard(silence)), clock, all.now);
                    outages[who].record(Some(Quorum::Lost), clock, all.now);
                    // Half of them end within the term.
                    if ms % 2 == 0 {
                        outages[who].record(Some(Quorum::Heard(Duration::ZERO)), clock, all.now);
                    }
                }
                (Step::CatchUp(who), _) => all.catch_up(who),
                (Step::Restart(who), _) => {
                    all.restart(who);
                    leader = leader.filter(|leader| *leader != who);
                }
                (Step::Lead(who), _) => {
                    all.catch_up(who);
                    all.term += 1;
                    let floor_ms = all.log.last().map_or(0, |(_, ms, _)| *ms);
                    outages[who].begin_term(&all.replicas[who].0, floor_ms, all.now);
                    leader = Some(who);
                }
            }
        }
        Ok(())
    }

    #[test]
    fn a_clock_that_is_not_set_back_is_found() {
        assert_found(|| Mistake::ClockNotSetBack.plant(), &steps(), no_ttl_expires_early);
    }

    #[test]
    fn a_clock_that_is_set_back_within_a_term_is_found() {
        assert_found(|| Mistake::ClockSetBackInTerm.plant(), &steps(), no_ttl_expires_early);
    }

    #[test]
    fn a_leader_that_its_own_entry_sets_back_is_found() {
        assert_found(|| Mistake::OwnEntrySetsClockBack.plant(), &steps(), no_ttl_expires_early);
    }

    proptest! {
        #[test]
        fn no_ttl_expires_early_whichever_node_leads(steps in steps()) {
            no_ttl_expires_early(steps)?;
        }

        /// However the clock is passed on, no clock is ahead of the first one.
        #[test]
        fn no_replica_runs_ahead(hops in prop::collection::vec((0u64..5_000_000, 0u64..5_000_000), 1..50)) {
            let start = dtkv_node_base::clock::now();
            let mut now = start;
            let mut clock = GroupClock::new(0, start);
            for (waited_ns, on_the_way_ns) in hops {
                now += Duration::from_nanos(waited_ns);
                let sent = clock.at(now);
                let opened = now;
                now += Duration::from_nanos(on_the_way_ns);
                clock = GroupClock::new(0, opened);
                clock.observe(1, sent, now);
                prop_assert!(clock.at(now) as u128 <= (now - start).as_millis());
            }
        }
    }
}
