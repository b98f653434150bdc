//! Keeps time without a quorum from counting against TTLs, because nobody can renew them then.
//!
//! Every replica of a group with TTLs notes when the group last worked. If an outage ends with a new term, the replica
//! sets its group clock back to that time. Within a term the clock must not go back, because followers would stay ahead
//! and expire TTLs early once they lead. So if the leader stays, it only delays expiries by the outage, for as long as
//! owners need to renew. Either way TTLs expire later, never sooner, and the time with a quorum still counts.

use super::group_clock::GroupClock;
use dtkv_node_base::planted::{self, Mistake};
use parking_lot::Mutex;
use std::time::{Duration, Instant};

/// A replica checks on its group at least this often.
pub const CHECK_INTERVAL_MAX: Duration = Duration::from_secs(1);
/// A longer gap between two checks means that the process, and perhaps the whole cluster, was paused.
const PAUSE_MIN: Duration = Duration::from_secs(2);
/// An election among a reachable majority is an outage only if it takes this long.
const ELECTION_MAX: Duration = Duration::from_secs(2);
/// How long expiries are delayed after an outage.
const DELAYED_FOR: Duration = Duration::from_secs(10);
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
    /// By how much expiries are delayed, and until when.
    delay: (Duration, Instant),
}

impl Record {
    fn new(now: Instant) -> Record {
        Record {
            checked_at: now,
            worked_at: now,
            electing_since: None,
            is_out: false,
            delay: (Duration::ZERO, now),
        }
    }

    fn delay(&self, now: Instant) -> Duration {
        if now < self.delay.1 { self.delay.0 } else { Duration::ZERO }
    }

    /// Whether there has been an outage, even one that no check has seen yet.
    fn is_out(&self, now: Instant) -> bool {
        self.is_out
            || now.saturating_duration_since(self.checked_at) > PAUSE_MIN
            || self.electing_since.is_some_and(|since| now.saturating_duration_since(since) > ELECTION_MAX)
    }
}

impl Outages {
    /// Notes the result of a check; None if the group has no TTLs, so that checks end.
    pub fn note(&self, quorum: Option<Quorum>, clock: &GroupClock, now: Instant) {
        let mut record = self.0.lock();
        let Some(quorum) = quorum else {
            *record = None;
            return;
        };
        let record = record.get_or_insert_with(|| Record::new(now));
        (record.is_out, record.checked_at) = (record.is_out(now), now);
        match quorum {
            Quorum::Lost => record.is_out = true,
            Quorum::Electing => record.electing_since = record.electing_since.or(Some(now)),
            Quorum::Heard(silence) => {
                let mut delay = record.delay;
                if record.is_out && !planted::has(Mistake::ShortOutageCounted) {
                    let outage = now.saturating_duration_since(record.worked_at);
                    delay = (record.delay(now) + outage, now + DELAYED_FOR);
                    if planted::has(Mistake::ClockSetBackInTerm) {
                        clock.set_back(outage, 0, now);
                    }
                }
                // An outage that was accounted for must not count again.
                let silence = if record.is_out { Duration::ZERO } else { silence };
                let worked_at = now.checked_sub(silence).unwrap_or(now);
                *record = Record { worked_at, delay, ..Record::new(now) };
            }
        }
    }

    /// To be called with the first entry of a term, before any operation of that term is proposed or applied.
    /// `floor_ms` is the clock of the last entry with operations.
    pub fn begin_term(&self, clock: &GroupClock, floor_ms: u64, now: Instant) {
        let mut record = self.0.lock();
        let Some(record) = &mut *record else { return };
        let mut delay = record.delay;
        if record.is_out(now) && !planted::has(Mistake::OutageCounted) {
            let outage = now.saturating_duration_since(record.worked_at);
            clock.set_back(outage, floor_ms, now);
            // The delay for an earlier outage stays: entries may have put that one into the clock for good.
            delay = ((outage / 2).min(GRACE_MAX).max(record.delay(now)), now + DELAYED_FOR);
        }
        *record = Record { delay, ..Record::new(now) };
    }

    /// How long after its deadline a node is removed at present.
    pub fn delay(&self, now: Instant) -> Duration {
        self.0.lock().as_ref().map_or(Duration::ZERO, |record| record.delay(now))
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
                self.outages.note(Some(quorum), &self.clock, self.now);
            }
        }

        fn elect(&self, floor_ms: u64) {
            self.outages.begin_term(&self.clock, floor_ms, self.now);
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
    fn a_second_outage_keeps_the_delay_for_the_first() {
        let mut replica = Replica::new();
        replica.pass(5_000, WORKS);
        replica.pass(60_000, Quorum::Lost);
        replica.pass(100, WORKS);
        let floor_ms = replica.clock.at(replica.now);
        replica.pass(3_000, Quorum::Lost);
        replica.elect(floor_ms);
        assert_eq!(replica.expired_ms(), 5_000);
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
            assert!((39_000..=50_100).contains(&replica.expired_ms()), "{}", replica.expired_ms());
        }
    }
}
