//! Keeps outages (time without a quorum) from counting against TTLs, because nobody can renew them then.
//!
//! Every replica of a group with TTLs records when the group last worked. There are two ways to compensate an outage:
//!
//! - If it ends with a new term, the replica sets its group clock back to that time. This is why a leader that loses
//!   its quorum resigns (`leader/progress`).
//! - Within a term the clock must not go back, because followers would stay ahead and expire TTLs early once they lead.
//!   So after disks have hung or processes were paused, a leader that stays only delays expiries by the outage, for as
//!   long as owners need to renew. Its entries carry that delay and the machine stores it, because the next leader may
//!   not have seen the outage.
//!
//! Either way TTLs expire later, never sooner, and the time with a quorum still counts.

use super::group_clock::GroupClock;
use dtkv_node_base::peer_v1::ExpiryDelay;
use dtkv_node_base::planted::{self, Mistake};
use parking_lot::Mutex;
use std::cmp::Reverse;
use std::time::{Duration, Instant};

/// A replica checks its quorum at least this often, unless it calls [`Outages::postpone_check`].
pub const CHECK_INTERVAL_MAX: Duration = Duration::from_secs(1);
/// A longer gap between two checks means that the process, and perhaps the whole cluster, was paused.
const PAUSE_MIN: Duration = Duration::from_secs(2);
/// An election among a reachable majority is an outage only if it takes this long.
const ELECTION_MAX: Duration = Duration::from_secs(2);
/// An outage delays expiries until the group has worked for this long.
pub const DELAYED_FOR: Duration = Duration::from_secs(10);
/// Outages with less working time between them count as one.
const APART_MIN: Duration = Duration::from_millis(100);
/// Clients have backed off during an outage, so after a new term they get half its length in addition, up to this.
const GRACE_MAX: Duration = Duration::from_secs(2);

/// What a replica knows about the quorum of its group.
#[derive(Clone, Copy, Debug)]
pub enum Quorum {
    /// The group has a leader, and worked this long ago.
    Heard(Duration),
    /// The nodes of a majority are there, but no leader is.
    Electing,
    /// No majority can be reached, or it commits nothing.
    Lost,
}

/// The outages that one replica has seen.
#[derive(Debug, Default)]
pub struct Outages(Mutex<Option<Record>>);

#[derive(Debug)]
struct Record {
    checked_at: Instant,
    worked_at: Instant,
    electing_since: Option<Instant>,
    /// There has been an outage since `worked_at`.
    is_out: bool,
    /// For each recent outage within a term: its length, and until when it delays expiries.
    delays: Vec<(Duration, Instant)>,
    /// The length and the end of the grace period after a slow commit, or after the last outage that ended with a new
    /// term.
    grace: (Duration, Instant),
    /// How far the clock was set back for recent outages.
    taken_back: Duration,
    /// Until when `taken_back` turns into a delay if an entry moves the clock forward again; see `record_clock_jump`.
    returns_until: Instant,
}

impl Record {
    fn new(now: Instant) -> Record {
        let delays = Vec::new();
        let grace = (Duration::ZERO, now);
        let taken_back = Duration::ZERO;
        Record {
            checked_at: now,
            worked_at: now,
            electing_since: None,
            is_out: false,
            delays,
            grace,
            taken_back,
            returns_until: now,
        }
    }

    fn sum_of_delays(&self, now: Instant) -> Duration {
        self.delays.iter().filter(|(_, until)| now < *until).map(|(by, _)| *by).sum()
    }

    fn delay(&self, now: Instant) -> Duration {
        self.sum_of_delays(now).max(self.grace_at(now))
    }

    fn grace_at(&self, now: Instant) -> Duration {
        if now < self.grace.1 { self.grace.0 } else { Duration::ZERO }
    }

    /// The length of an outage that has not ended yet; zero if there is none.
    fn open_outage(&self, now: Instant) -> Duration {
        if self.is_out(now) { now.saturating_duration_since(self.worked_at) } else { Duration::ZERO }
    }

    /// The delay, without the grace, once the group has worked for this long from now on.
    fn delay_after(&self, work: Duration, now: Instant) -> Duration {
        let outage = self.open_outage(now);
        self.sum_of_delays(now - outage + work) + if work < DELAYED_FOR { outage } else { Duration::ZERO }
    }

    fn record_working(&mut self, worked_at: Instant, now: Instant) {
        self.checked_at = now;
        self.worked_at = worked_at;
        self.electing_since = None;
        self.is_out = false;
    }

    /// Returns the length of the outage, and extends the delays for earlier ones, which must not run out during it.
    fn end_outage(&mut self, now: Instant) -> Duration {
        let began = self.worked_at;
        let outage = now.saturating_duration_since(self.worked_at);
        self.delays.retain(|(_, until)| began < *until);
        self.delays.iter_mut().for_each(|(_, until)| *until += outage);
        if began < self.returns_until {
            self.returns_until += outage;
        }
        outage
    }

    fn add_delay(&mut self, by: Duration, until: Instant) {
        match self.delays.last_mut() {
            Some(last) if until.max(last.1) < until.min(last.1) + APART_MIN => last.0 += by,
            _ => self.delays.push((by, until)),
        }
    }

    /// Takes up to this much off the delays that end before `until`. A delay that is adopted for longer replaces them;
    /// added to them, the same outage would count twice.
    fn reduce_delays_before(&mut self, until: Instant, mut by: Duration) {
        self.delays.sort_by_key(|(_, end)| *end);
        for (own, _) in self.delays.iter_mut().rev().filter(|(_, end)| *end + APART_MIN <= until) {
            let part = by.min(*own);
            *own -= part;
            by -= part;
        }
        self.delays.retain(|(own, _)| !own.is_zero());
    }

    /// Whether there has been an outage, even one that no check has seen yet.
    fn is_out(&self, now: Instant) -> bool {
        self.is_out
            || now.saturating_duration_since(self.checked_at) > PAUSE_MIN
            || self.electing_since.is_some_and(|since| now.saturating_duration_since(since) > ELECTION_MAX)
    }
}

impl Outages {
    /// Records the result of a quorum check. `quorum` is None if the group has no TTLs, which ends the tracking.
    pub fn record(&self, quorum: Option<Quorum>, clock: &GroupClock, now: Instant) {
        let mut record = self.0.lock();
        let Some(quorum) = quorum else {
            *record = None;
            return;
        };
        let record = record.get_or_insert_with(|| Record::new(now));
        record.is_out = record.is_out(now);
        record.checked_at = now;
        match quorum {
            Quorum::Lost => record.is_out = true,
            Quorum::Electing => record.electing_since = record.electing_since.or(Some(now)),
            Quorum::Heard(silence) => {
                if record.is_out && !planted::has(Mistake::ShortOutageCounted) {
                    let outage = record.end_outage(now);
                    record.add_delay(outage, now + DELAYED_FOR);
                    if planted::has(Mistake::ClockSetBackInTerm) {
                        clock.set_back(outage, 0, now);
                    }
                }
                // An outage that was accounted for must not count again.
                let silence = if record.is_out { Duration::ZERO } else { silence };
                record.record_working(now.checked_sub(silence).unwrap_or(now), now);
            }
        }
    }

    /// Records that a write has waited this long for a busy link or disk, with renewals queued behind it. Unlike
    /// outages, such waits do not add up, or no TTL would expire while the link is busy.
    pub fn record_slow_commit(&self, wait: Duration, now: Instant) {
        if let Some(record) = &mut *self.0.lock() {
            record.grace = (wait.max(record.grace_at(now)), now + DELAYED_FOR);
        }
    }

    /// Announces that the next check comes this much later than usual, so that the gap is not mistaken for a process
    /// pause.
    pub fn postpone_check(&self, longer: Duration) {
        self.0.lock().iter_mut().for_each(|record| record.checked_at += longer);
    }

    /// Sets the clock back if the new term ends an outage. To be called with the first entry of a term, before any
    /// operation of that term is proposed or applied.
    /// `floor_ms` is the clock of the last entry with operations.
    pub fn begin_term(&self, clock: &GroupClock, floor_ms: u64, now: Instant) {
        let mut record = self.0.lock();
        let Some(record) = &mut *record else { return };
        if record.is_out(now) && !planted::has(Mistake::OutageCounted) {
            let is_whole = !planted::has(Mistake::OutagePartlyCounted);
            let outage = record.end_outage(now);
            // Include earlier delays in the setback: only this replica knows them, but the clock reaches the next
            // leader as well.
            let earlier: Duration =
                if is_whole { record.delays.iter().map(|(by, _)| *by).sum() } else { Duration::ZERO };
            let taken_back = clock.set_back(outage + earlier, floor_ms, now).min(outage);
            let may_return = if now < record.returns_until { record.taken_back } else { Duration::ZERO };
            record.taken_back = may_return + taken_back;
            record.returns_until = now + DELAYED_FOR;
            // A leader whose disks hung has put the outage into the clock of its entries. That part cannot be set back,
            // and becomes a delay.
            let left = outage - taken_back;
            if is_whole && left >= APART_MIN {
                record.add_delay(left, now + DELAYED_FOR);
            }
            // The renewals in a backlog have not got through during the outage either.
            let grace = (outage / 2).min(GRACE_MAX).max(record.grace_at(record.worked_at));
            record.grace = (grace, now + DELAYED_FOR);
        }
        record.record_working(now, now);
    }

    /// Turns a setback into a delay when an entry of an old format, which carries no delays, moves the clock ahead by
    /// `by`. The term may have begun before the outage, and then its leader's clock includes the time that this replica
    /// has set back.
    pub fn record_clock_jump(&self, by: Duration) {
        let mut record = self.0.lock();
        let Some(record) = record.as_mut().filter(|record| record.worked_at < record.returns_until) else {
            return;
        };
        let again = by.min(record.taken_back);
        if !again.is_zero() {
            record.taken_back -= again;
            record.add_delay(again, record.returns_until);
        }
    }

    /// The delays for an entry that is proposed now: the total before each time at which it falls, and the grace.
    pub fn delays_for_entry(&self, clock: &GroupClock, now: Instant) -> Vec<ExpiryDelay> {
        let record = self.0.lock();
        let Some(record) = &*record else { return Vec::new() };
        let outage = record.open_outage(now);
        let lasts = record.delays.iter().map(|(_, until)| until.saturating_duration_since(now - outage));
        let delay = |by: Duration, lasts: Duration, is_grace| {
            let by_ms = by.as_millis() as u64;
            let until_ms = clock.at(now) + lasts.as_millis() as u64;
            (by.min(lasts) >= APART_MIN).then_some(ExpiryDelay { by_ms, until_ms, is_grace })
        };
        let step =
            |lasts: Duration| delay(record.delay_after(lasts.checked_sub(APART_MIN)?, now), lasts, false);
        let mut steps: Vec<_> =
            lasts.chain((!outage.is_zero()).then_some(DELAYED_FOR)).filter_map(step).collect();
        steps.extend(delay(record.grace.0, record.grace.1.saturating_duration_since(now), true));
        steps.sort_by_key(|step| Reverse(step.until_ms));
        steps
    }

    /// Starts the tracking, backdated by `age`, because no check has run since the first TTL was proposed. To be called
    /// for each entry or snapshot after which the group has TTLs.
    pub fn start_tracking(&self, age: Duration, now: Instant) {
        let since = match now.checked_sub(age) {
            Some(since) if !planted::has(Mistake::LateTtlTrusted) => since,
            _ => now,
        };
        self.0.lock().get_or_insert_with(|| Record::new(since));
    }

    /// Delays expiries at least as much as the leader did when it proposed an entry at `proposed_ms`.
    pub fn adopt(&self, delay: ExpiryDelay, proposed_ms: u64, clock: &GroupClock, now: Instant) {
        let mut record = self.0.lock();
        let record = record.get_or_insert_with(|| Record::new(now));
        let outage = record.open_outage(now);
        let age = clock.at(now).saturating_sub(proposed_ms);
        if delay.is_grace {
            let until = now + Duration::from_millis(delay.until_ms.saturating_sub(proposed_ms + age));
            let by = Duration::from_millis(delay.by_ms);
            let (own, own_until) = record.grace;
            // With a margin, so that rounding does not prolong the leader's own grace with each entry.
            if until >= own_until.max(now) + APART_MIN {
                record.grace = (by.max(record.grace_at(now)), until);
            } else if until > now {
                record.grace.0 = by.max(own);
            }
            return;
        }
        // The entry may have waited for the end of the outage.
        let waited_ms = age.min(outage.as_millis() as u64);
        let lasts = Duration::from_millis((delay.until_ms + waited_ms).saturating_sub(proposed_ms + age));
        let Some(work) = lasts.checked_sub(APART_MIN) else { return };
        let missing =
            Duration::from_millis(delay.by_ms + waited_ms).saturating_sub(record.delay_after(work, now));
        if missing >= APART_MIN && !planted::has(Mistake::DelayNotPassedOn) {
            record.delays.retain(|(_, until)| record.worked_at < *until);
            let until = now - outage + lasts;
            record.reduce_delays_before(until, missing);
            record.add_delay(missing, until);
        }
    }

    /// Whether the group has TTLs, and has not worked since an outage began.
    pub fn is_out(&self) -> bool {
        self.0.lock().as_ref().is_some_and(|record| record.is_out)
    }

    /// How long after its deadline a node is removed at present.
    pub fn delay(&self, now: Instant) -> Duration {
        self.0.lock().as_ref().map_or(Duration::ZERO, |record| record.delay(now))
    }

    /// Like [`Outages::delay`], but also counts an outage that has not ended, or that no check has seen yet.
    pub fn delay_with_open_outage(&self, now: Instant) -> Duration {
        let delay = |record: &Record| record.delay_after(Duration::ZERO, now).max(record.grace_at(now));
        self.0.lock().as_ref().map_or(Duration::ZERO, delay)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const STEP: Duration = Duration::from_millis(100);
    const WORKS: Quorum = Quorum::Heard(Duration::ZERO);

    struct Replica {
        now: Instant,
        clock: GroupClock,
        outages: Outages,
    }

    impl Replica {
        fn new() -> Replica {
            let now = dtkv_node_base::clock::now();
            Replica { now, clock: GroupClock::new(0, now), outages: Outages::default() }
        }

        fn pass(&mut self, ms: u64, quorum: Quorum) {
            for _ in 0..ms / 100 {
                self.now += STEP;
                self.outages.record(Some(quorum), &self.clock, self.now);
            }
        }

        fn elect(&self, floor_ms: u64) {
            self.outages.begin_term(&self.clock, floor_ms, self.now);
        }

        /// The clock and the delays of an entry.
        fn propose(&self) -> (u64, Vec<ExpiryDelay>) {
            (self.clock.at(self.now), self.outages.delays_for_entry(&self.clock, self.now))
        }

        fn apply(&self, (proposed_ms, delays): &(u64, Vec<ExpiryDelay>)) {
            delays.iter().for_each(|delay| self.outages.adopt(*delay, *proposed_ms, &self.clock, self.now));
        }

        /// TTLs with an earlier deadline are removed.
        fn expired_ms(&self) -> u64 {
            self.clock.at(self.now).saturating_sub(self.outages.delay(self.now).as_millis() as u64)
        }
    }

    #[test]
    fn a_new_term_takes_the_outage_back_but_no_entry() {
        for (floor_ms, expected_ms) in [(0, 5_000), (5_400, 5_400)] {
            let mut replica = Replica::new();
            replica.pass(5_000, WORKS);
            replica.pass(60_000, Quorum::Lost);
            replica.elect(floor_ms);
            assert_eq!(
                (replica.clock.at(replica.now), replica.expired_ms()),
                (expected_ms, expected_ms - 2_000)
            );
            replica.pass(10_000, WORKS);
            assert_eq!(replica.expired_ms(), expected_ms + 10_000);
        }
    }

    #[test]
    fn a_delay_that_a_later_entry_prolongs_counts_once() {
        let mut replica = Replica::new();
        for lasts_ms in [8_000, 9_000, 10_000] {
            replica.apply(&(0, vec![ExpiryDelay { by_ms: 30_000, until_ms: lasts_ms, is_grace: false }]));
        }
        assert_eq!(replica.outages.delay(replica.now), Duration::from_secs(30));
        replica.pass(9_900, WORKS);
        assert_eq!(replica.outages.delay(replica.now), Duration::from_secs(30));
        replica.pass(100, WORKS);
        assert_eq!(replica.outages.delay(replica.now), Duration::ZERO);
    }

    #[test]
    fn a_replica_that_has_missed_outages_adopts_each_delay_for_as_long_as_the_leader_has_it() {
        let mut leader = Replica::new();
        let mut other = Replica::new();
        leader.pass(5_000, WORKS);
        assert_eq!(leader.propose().1, []);
        for outage_ms in [19_900, 900] {
            leader.pass(outage_ms, Quorum::Lost);
            leader.pass(4_100, WORKS);
        }
        other.pass(34_000, WORKS);
        let entry = leader.propose();
        for _ in 0..100 {
            // The entry may also be applied late, and on the leader itself.
            [&leader, &other].iter().for_each(|replica| replica.apply(&entry));
            assert_eq!(other.expired_ms(), leader.expired_ms());
            leader.pass(100, WORKS);
            other.pass(100, WORKS);
        }
        assert_eq!((entry.1.len(), other.expired_ms()), (2, 44_000));
    }

    #[test]
    fn an_outage_that_returns_with_the_clock_of_the_leader_delays_expiries() {
        let mut replica = Replica::new();
        replica.pass(5_000, WORKS);
        replica.pass(16_000, Quorum::Lost);
        replica.elect(0);
        for (leaders_ms, expired_ms) in [(6_000, 4_000), (21_000, 5_000), (30_000, 14_000)] {
            let jump = Duration::from_millis(leaders_ms - replica.clock.at(replica.now));
            replica.outages.record_clock_jump(jump);
            replica.clock.observe(1, leaders_ms, replica.now);
            assert_eq!(replica.expired_ms(), expired_ms);
        }
    }

    #[test]
    fn an_outage_that_returns_during_the_next_one_delays_expiries() {
        let mut replica = Replica::new();
        replica.pass(5_000, WORKS);
        replica.pass(60_000, Quorum::Lost);
        replica.elect(0);
        replica.pass(11_000, Quorum::Lost);
        replica.outages.record_clock_jump(Duration::from_secs(49));
        replica.clock.observe(1, 65_000, replica.now);
        replica.elect(65_000);
        assert_eq!(replica.expired_ms(), 5_000);
    }

    #[test]
    fn an_outage_that_returns_right_after_the_next_one_delays_expiries() {
        let mut replica = Replica::new();
        replica.pass(5_000, WORKS);
        replica.pass(60_000, Quorum::Lost);
        replica.elect(0);
        replica.pass(11_000, Quorum::Lost);
        replica.pass(1_000, WORKS);
        let before = replica.expired_ms();
        replica.outages.record_clock_jump(Duration::from_secs(60));
        replica.clock.observe(1, replica.clock.at(replica.now) + 60_000, replica.now);
        assert_eq!(replica.expired_ms(), before);
    }

    #[test]
    fn two_outages_that_return_together_both_delay_expiries() {
        let mut replica = Replica::new();
        replica.pass(5_000, WORKS);
        for outage_ms in [60_000, 11_000] {
            replica.pass(outage_ms, Quorum::Lost);
            replica.elect(0);
        }
        replica.outages.record_clock_jump(Duration::from_secs(71));
        replica.clock.observe(1, 76_000, replica.now);
        assert_eq!(replica.expired_ms(), 5_000);
    }

    #[test]
    fn a_grace_takes_nothing_from_an_adopted_delay() {
        let mut replica = Replica::new();
        replica.pass(20_000, WORKS);
        replica.pass(4_000, Quorum::Lost);
        replica.elect(0);
        replica.apply(&(20_000, vec![ExpiryDelay { by_ms: 5_000, until_ms: 30_000, is_grace: false }]));
        assert_eq!(replica.expired_ms(), 15_000);
    }

    #[test]
    fn a_grace_neither_hides_a_delay_nor_becomes_one() {
        let mut replica = Replica::new();
        let mut other = Replica::new();
        replica.pass(20_000, WORKS);
        replica.pass(4_000, Quorum::Lost);
        replica.elect(0);
        other.pass(20_000, WORKS);
        other.apply(&replica.propose());
        assert_eq!(other.expired_ms(), 18_000);
        for mut replica in [replica, other] {
            replica.apply(&(20_000, vec![ExpiryDelay { by_ms: 1_500, until_ms: 30_000, is_grace: false }]));
            replica.pass(2_900, Quorum::Lost);
            replica.pass(100, WORKS);
            assert_eq!(replica.expired_ms(), 18_500);
        }
    }

    #[test]
    fn an_entry_from_the_middle_of_an_outage_adds_the_part_that_a_replica_has_missed() {
        let mut leader = Replica::new();
        let mut other = Replica::new();
        leader.pass(5_000, WORKS);
        leader.pass(15_000, Quorum::Lost);
        other.pass(18_000, WORKS);
        other.pass(22_000, Quorum::Lost);
        other.apply(&leader.propose());
        other.elect(20_000);
        assert_eq!(other.expired_ms(), 5_000);
        other.pass(9_000, WORKS);
        assert_eq!(other.expired_ms(), 14_000);
    }

    #[test]
    fn a_replica_that_gets_its_first_ttl_late_takes_the_time_since_for_an_outage() {
        for (is_planted, expected_ms) in [(false, 600_000), (true, 630_000)] {
            let _planted = is_planted.then(|| Mistake::LateTtlTrusted.plant());
            let mut paused = Replica::new();
            paused.now += Duration::from_secs(630);
            for clock_ms in [600_000, 630_000] {
                paused.outages.start_tracking(paused.clock.age_of(clock_ms, paused.now), paused.now);
                paused.clock.observe(1, clock_ms, paused.now);
            }
            paused.elect(630_000);
            assert_eq!(paused.expired_ms(), expected_ms);
        }
    }

    #[test]
    fn a_leader_that_stays_delays_expiries_for_a_while() {
        let after_outage = || {
            let mut replica = Replica::new();
            replica.pass(5_000, WORKS);
            replica.pass(2_900, Quorum::Lost);
            replica.pass(100, WORKS);
            replica
        };
        let mut replica = after_outage();
        assert_eq!((replica.clock.at(replica.now), replica.expired_ms()), (8_000, 5_000));
        replica.pass(10_000, WORKS);
        assert_eq!(replica.expired_ms(), 18_000);
        let _planted = Mistake::ShortOutageCounted.plant();
        assert_eq!(after_outage().expired_ms(), 8_000);
    }

    #[test]
    fn slow_commits_delay_expiries_by_the_longest_of_them() {
        let mut leader = Replica::new();
        let mut other = Replica::new();
        let commit = |replica: &mut Replica, took_ms: u32| {
            for wait in (1..=took_ms / 100).map(|steps| steps * STEP) {
                replica.pass(100, Quorum::Heard(wait));
                replica.outages.record_slow_commit(wait, replica.now);
            }
        };
        leader.pass(5_000, WORKS);
        commit(&mut leader, 30_000);
        assert_eq!(leader.expired_ms(), 5_000);
        (0..20).for_each(|_| commit(&mut leader, 3_000));
        assert_eq!(leader.expired_ms(), 65_000);

        other.pass(95_000, WORKS);
        other.apply(&leader.propose());
        assert_eq!(other.expired_ms(), 65_000);
        leader.pass(10_000, WORKS);
        assert_eq!(leader.expired_ms(), 105_000);
    }

    #[test]
    fn a_backlog_still_delays_expiries_after_a_long_election() {
        let mut replica = Replica::new();
        replica.pass(30_000, WORKS);
        replica.outages.record_slow_commit(Duration::from_secs(20), replica.now);
        replica.pass(15_000, Quorum::Electing);
        replica.elect(0);
        assert_eq!(replica.expired_ms(), 10_000);
    }

    #[test]
    fn a_second_outage_keeps_the_delay_for_the_first() {
        let mut replica = Replica::new();
        replica.pass(5_000, WORKS);
        replica.pass(60_000, Quorum::Lost);
        replica.pass(100, WORKS);
        let floor_ms = replica.clock.at(replica.now);
        replica.pass(15_000, Quorum::Lost);
        replica.elect(floor_ms);
        assert_eq!(replica.expired_ms(), 5_000);
    }

    #[test]
    fn a_new_term_accounts_for_all_of_an_outage() {
        for is_planted in [false, true] {
            let _planted = is_planted.then(|| Mistake::OutagePartlyCounted.plant());
            let mut paused = Replica::new();
            paused.pass(5_000, WORKS);
            paused.now += Duration::from_secs(9);
            paused.pass(100, WORKS);
            paused.pass(20_000, Quorum::Lost);
            paused.elect(0);
            // The next leader may have been down, and knows only the clock.
            assert_eq!(paused.clock.at(paused.now), if is_planted { 14_100 } else { 5_000 });

            let mut stalled = Replica::new();
            stalled.pass(5_000, WORKS);
            stalled.pass(10_000, Quorum::Lost);
            stalled.elect(15_000);
            assert_eq!(stalled.expired_ms(), if is_planted { 13_000 } else { 5_000 });
        }
    }

    #[test]
    fn a_new_term_takes_back_an_earlier_outage_that_still_delays_expiries() {
        let mut replica = Replica::new();
        replica.pass(5_000, WORKS);
        replica.pass(14_000, Quorum::Lost);
        replica.pass(1_200, WORKS);
        replica.pass(30_000, Quorum::Lost);
        replica.elect(0);
        assert_eq!(replica.clock.at(replica.now), 6_100);
    }

    #[test]
    fn the_delays_of_repeated_outages_do_not_add_up_for_ever() {
        for (has_new_terms, each_ms) in [(false, 1_600), (true, 1_500)] {
            let mut replica = Replica::new();
            for _ in 0..1_000 {
                replica.pass(8_000, WORKS);
                replica.pass(1_500, Quorum::Lost);
                if has_new_terms {
                    replica.elect(replica.clock.at(replica.now));
                }
            }
            replica.pass(100, WORKS);
            assert_eq!(replica.outages.delay(replica.now), Duration::from_millis(2 * each_ms));
        }
    }

    #[test]
    fn a_rest_is_no_outage_but_a_pause_beyond_it_is() {
        for (away_s, expected_ms) in [(15, 20_000), (60, 5_000)] {
            let mut replica = Replica::new();
            replica.pass(5_000, WORKS);
            replica.outages.postpone_check(Duration::from_secs(14));
            replica.now += Duration::from_secs(away_s);
            replica.elect(0);
            assert_eq!(replica.clock.at(replica.now), expected_ms);
        }
    }

    #[test]
    fn a_pause_and_a_long_election_are_outages_and_a_quick_election_is_none() {
        let mut replica = Replica::new();
        replica.pass(5_000, WORKS);
        replica.pass(1_000, Quorum::Electing);
        replica.elect(0);
        assert_eq!(replica.expired_ms(), 6_000);
        replica.pass(4_000, Quorum::Electing);
        replica.elect(0);
        assert_eq!(replica.clock.at(replica.now), 6_000);
        replica.now += Duration::from_secs(60);
        replica.elect(0);
        assert_eq!(replica.clock.at(replica.now), 6_000);
    }

    #[test]
    fn time_with_a_quorum_counts_however_often_it_is_lost() {
        for has_new_terms in [true, false] {
            let mut replica = Replica::new();
            for _ in 0..100 {
                replica.pass(500, WORKS);
                replica.pass(5_000, Quorum::Lost);
                if has_new_terms {
                    replica.elect(0);
                }
            }
            replica.pass(100, WORKS);
            // Within a term, an outage counts as well once owners have had the time to renew.
            let most_ms = if has_new_terms { 50_100 } else { 450_000 };
            assert!((39_000..=most_ms).contains(&replica.expired_ms()), "{}", replica.expired_ms());
        }
    }
}
