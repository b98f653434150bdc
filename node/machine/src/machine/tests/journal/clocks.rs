//! Wall clocks that jump, and group clocks that lose time, against the true time of each write.

use super::*;
use crate::journal::Paged;
use dtkv_contract::history::CLOCK_TOLERANCE_MS;

const SECOND: u64 = 1_000;
const HOUR: u64 = 3_600 * SECOND;
const DAY: u64 = 24 * HOUR;
const YEAR: u64 = 365 * DAY;
const START_MS: u64 = 50 * YEAR;
/// How often a leader checks whether its journal needs an entry.
const POLL_MS: u64 = 500;

/// A shard whose leader no majority outvotes, as on a single node.
struct Lone {
    machine: Machine,
    true_ms: u64,
    error_ms: i64,
    clock_ms: u64,
    /// Whether the leader has peers, but none has confirmed its clock.
    is_unconfirmed: bool,
    format: u32,
    index: u64,
    term: u64,
    /// The true times of the writes. Each stores its position.
    writes: Vec<u64>,
}

impl Lone {
    fn new(age_ms: u64) -> Lone {
        Lone::starting(age_ms, 0, disk_format::FORMAT_VERSION)
    }

    fn starting(age_ms: u64, error_ms: i64, format: u32) -> Lone {
        let machine = shard(&map(0, 1), 0);
        let mut lone = Lone {
            machine,
            true_ms: START_MS,
            error_ms,
            clock_ms: 0,
            is_unconfirmed: false,
            format,
            index: 0,
            term: 1,
            writes: vec![],
        };
        let at = lone.next_entry();
        let limits = NewLimits { age_ms, size_bytes: 1 << 20, ..NewLimits::default() };
        take_step(&mut lone.machine, at, Some(JournalAction::Limits(limits)));
        lone.write();
        lone
    }

    fn clocks(&self) -> Clocks {
        let time_ms = self.true_ms.saturating_add_signed(self.error_ms);
        Clocks { time_ms, clock_ms: self.clock_ms, format: self.format, is_unconfirmed: self.is_unconfirmed }
    }

    fn next_entry(&mut self) -> ApplyContext {
        self.index += 1;
        self.machine.set_term(self.term);
        let Clocks { time_ms, clock_ms, format, is_unconfirmed } = self.clocks();
        self.machine.set_time_unconfirmed(is_unconfirmed);
        ApplyContext { index: self.index, time_ms, clock_ms, format }
    }

    fn pass(&mut self, ms: u64) {
        self.true_ms += ms;
        self.clock_ms += ms;
        if self.machine.tree.journal_needs_entry(self.clocks()) {
            let at = self.next_entry();
            take_step(&mut self.machine, at, None);
        }
    }

    /// Writes in the middle of ten seconds. Returns a true time at which that write was the last one.
    fn write(&mut self) -> u64 {
        self.pass(5 * SECOND);
        let at = self.next_entry();
        let value = self.writes.len().to_string();
        let ops = frame(None, &[Op::new(Kind::Put, b"a", value.as_bytes())]);
        self.machine.apply(at, &ops.into(), &mut EntryResult::default()).unwrap();
        self.writes.push(self.true_ms);
        self.pass(5 * SECOND);
        self.true_ms - 2 * SECOND
    }

    fn set_clock(&mut self, error_ms: i64) {
        self.error_ms = error_ms;
        self.pass(POLL_MS);
    }

    /// Loses the group clock since the last entry, and the time until the node is back with this error.
    fn crash(&mut self, down_ms: u64, error_ms: i64) {
        let records = self.machine.records().map(|(key, record)| (key, record.into()));
        self.machine = Disk(records.collect()).restore(Bounds::default());
        self.clock_ms = self.machine.tree.counters().clock_ms;
        self.true_ms += down_ms;
        self.term += 1;
        self.set_clock(error_ms);
    }

    /// A clean restart, in which the leader records its clock first.
    fn restart(&mut self, error_ms: i64) {
        let at = self.next_entry();
        take_step(&mut self.machine, at, None);
        self.crash(SECOND, error_ms);
    }

    /// After an outage, a node with this error leads while the clocks are in dispute.
    fn lead_in_dispute(&mut self, down_ms: u64, error_ms: i64) {
        self.is_unconfirmed = true;
        self.crash(down_ms, error_ms);
    }

    /// A node whose clock is right and confirmed leads from now on.
    fn hand_over(&mut self) {
        self.is_unconfirmed = false;
        self.term += 1;
        self.error_ms = 0;
        self.pass(POLL_MS);
    }

    fn check_all_times(&self) -> Result<(), TestCaseError> {
        for time_ms in self.writes.iter().flat_map(|ms| [ms - 3 * SECOND, ms + 3 * SECOND]) {
            prop_assert!(self.is_right_or_refused(time_ms), "{time_ms}: {:?}", self.read(time_ms));
        }
        Ok(())
    }

    /// The position of the write that a read at this time returns.
    fn read(&self, time_ms: u64) -> Result<Option<usize>, Unreadable> {
        self.read_with(time_ms, self.present(false))
    }

    fn present(&self, is_disputed: bool) -> Present {
        Present { time_ms: self.clocks().time_ms, clock_ms: self.clock_ms, may_lag: false, is_disputed }
    }

    fn read_with(&self, time_ms: u64, present: Present) -> Result<Option<usize>, Unreadable> {
        let index = self.machine.tree.past().index_at(moment(At::TimeMs(time_ms)), present)?;
        let value = value_at(&self.machine, "a", index)?;
        Ok(value.map(|value| str::from_utf8(&value).unwrap().parse().unwrap()))
    }

    fn truth(&self, time_ms: u64) -> Option<usize> {
        self.writes.iter().rposition(|written_ms| *written_ms <= time_ms)
    }

    fn is_exact(&self, time_ms: u64) -> bool {
        self.read(time_ms) == Ok(self.truth(time_ms))
    }

    fn is_refused(&self, time_ms: u64) -> bool {
        matches!(self.read(time_ms), Err(Unreadable::Misdated(_)))
    }

    fn is_right_or_refused(&self, time_ms: u64) -> bool {
        let [earliest, latest] =
            [time_ms - CLOCK_TOLERANCE_MS, time_ms + CLOCK_TOLERANCE_MS].map(|ms| self.truth(ms));
        self.read(time_ms).map_or(true, |found| (earliest..=latest).contains(&found))
    }

    /// The times of the changes, the newest first, read in small pages.
    fn listed(&self) -> Vec<u64> {
        let mut query = Query { key: "a".into(), limit: 2, ..Query::default() };
        let mut changes = Vec::new();
        loop {
            let page = changes_page(&self.machine, &query).unwrap();
            changes.extend(page.items);
            query.after = page.next;
            if query.after.is_empty() {
                assert!(changes.is_sorted_by(|a, b| a.index > b.index && a.position() < b.position()));
                return changes.iter().map(|change| change.time_ms).collect();
            }
        }
    }
}

fn errors() -> impl Iterator<Item = i64> {
    [60 * SECOND, HOUR, YEAR].into_iter().flat_map(|ms| [ms.cast_signed(), -ms.cast_signed()])
}

#[test]
fn a_wrong_clock_costs_only_the_moments_at_which_it_was_wrong() {
    for (error_ms, restarts) in errors().flat_map(|error_ms| [(error_ms, false), (error_ms, true)]) {
        let mut lone = Lone::new(30 * DAY);
        let mut usable = vec![lone.write()];
        let set_clock = |lone: &mut Lone, error_ms| {
            if restarts { lone.restart(error_ms) } else { lone.set_clock(error_ms) }
        };
        for _ in 0..3 {
            set_clock(&mut lone, error_ms);
            let affected = lone.write();
            lone.write();
            set_clock(&mut lone, 0);
            usable.extend([lone.write(), lone.write()]);
            assert!(lone.is_refused(affected), "{error_ms} {restarts}");
            assert!(usable.iter().all(|time_ms| lone.is_exact(*time_ms)), "{error_ms} {restarts}");
        }
        lone.crash(2 * YEAR, 0);
        assert!(usable.iter().all(|time_ms| lone.is_exact(*time_ms)), "{error_ms} {restarts}");
        assert_eq!(lone.listed().len(), lone.writes.len());
    }
}

#[test]
fn changes_are_listed_at_their_true_times_after_a_correction() {
    for error_ms in errors() {
        let mut lone = Lone::new(30 * DAY);
        for error_ms in [error_ms, -error_ms, 0] {
            lone.set_clock(error_ms);
            lone.write();
        }
        assert_eq!(lone.listed(), Vec::from_iter(lone.writes.iter().rev().copied()), "{error_ms}");
    }
}

#[test]
fn the_times_that_a_clock_has_skipped_are_refused_until_it_is_corrected() {
    let mut lone = Lone::new(30 * DAY);
    lone.pass(2 * HOUR);
    let before = lone.write();
    lone.set_clock(YEAR.cast_signed());
    let during = lone.write();
    assert!(lone.is_exact(before) && lone.is_refused(during));
    // The log does not have the correction yet.
    lone.error_ms = 0;
    assert!(lone.is_exact(before) && lone.is_refused(during) && lone.is_exact(lone.true_ms));
}

#[test]
fn a_correction_counts_before_an_entry_has_recorded_it() {
    let mut lone = Lone::new(30 * DAY);
    let before = lone.write();
    lone.write();
    lone.crash(SECOND, -HOUR.cast_signed());
    lone.write();
    lone.error_ms = 0;
    assert!(lone.is_exact(before), "{:?}", lone.read(before));
    let on_follower = lone.read_with(before, Present { may_lag: true, ..lone.present(false) });
    assert!(matches!(on_follower, Err(Unreadable::Misdated(_))), "{on_follower:?}");
}

#[test]
fn a_group_clock_that_lags_is_not_taken_for_a_correction() {
    let mut lone = Lone::starting(30 * DAY, 60_000, disk_format::FORMAT_VERSION);
    let misdated = [(); 12].map(|()| lone.write());
    lone.set_clock(0);
    lone.write();
    let lagging = Present { clock_ms: lone.clock_ms - 60_000, may_lag: true, ..lone.present(false) };
    for time_ms in misdated {
        let found = lone.read_with(time_ms, lagging);
        assert!(found.is_err() || found == Ok(lone.truth(time_ms)), "{found:?} at {time_ms}");
    }
}

#[test]
fn downtime_can_be_read_unless_another_node_disputes_the_clock() {
    let mut lone = Lone::new(30 * DAY);
    let down = lone.write() + HOUR;
    lone.crash(DAY, 0);
    lone.write();
    assert!(lone.is_exact(down));
    assert!(lone.read_with(down, lone.present(true)).is_err());
}

#[test]
fn while_nodes_dispute_the_time_all_moments_since_the_last_jump_are_refused() {
    for error_ms in [10_000, -10_000] {
        let mut lone = Lone::new(30 * DAY);
        let before = lone.write();
        lone.pass(HOUR);
        lone.set_clock(error_ms);
        lone.pass(HOUR);
        let affected = lone.write();
        lone.write();
        let disputed = lone.present(true);
        assert!(matches!(lone.read_with(affected, disputed), Err(Unreadable::Misdated(_))), "{error_ms}");
        assert_eq!(lone.read_with(before + HOUR / 2, disputed), Ok(lone.truth(before)), "{error_ms}");
    }
}

#[test]
fn a_wrong_clock_that_has_led_in_a_dispute_gives_no_wrong_answer() {
    // A clock that is behind by the length of the outage leaves no trace in the skew.
    for error_ms in [-15_000, -60_000, -600_000, 15_000] {
        let mut lone = Lone::new(30 * DAY);
        lone.pass(2 * HOUR);
        lone.write();
        lone.lead_in_dispute(60 * SECOND, error_ms);
        let affected = [(); 4].map(|()| lone.write());
        lone.check_all_times().unwrap();
        lone.hand_over();
        let after = lone.write();
        lone.check_all_times().unwrap();
        assert!(matches!(lone.read(affected[0]), Err(Unreadable::Unconfirmed(_))), "{error_ms}");
        assert!(lone.is_exact(lone.writes[0] + HOUR) && lone.is_exact(after), "{error_ms}");
    }
}

#[test]
fn a_right_clock_that_has_led_in_a_dispute_costs_no_moment_once_it_is_confirmed() {
    for (down_ms, is_confirmed_in_its_term) in [(HOUR, true), (0, false)] {
        let mut lone = Lone::new(30 * DAY);
        let before = lone.write();
        lone.lead_in_dispute(down_ms, 0);
        let during = [lone.write(), lone.write()];
        assert!(lone.is_exact(before - SECOND) && lone.read(during[0]).is_err());
        if is_confirmed_in_its_term {
            lone.is_unconfirmed = false;
            lone.pass(POLL_MS);
            lone.crash(DAY, 0);
        } else {
            lone.hand_over();
        }
        assert!(during.iter().all(|ms| lone.is_exact(*ms)), "{down_ms}");
    }
}

#[test]
fn a_dispute_that_begins_within_a_term_costs_no_moment() {
    let mut lone = Lone::new(30 * DAY);
    lone.is_unconfirmed = true;
    let during = lone.write();
    lone.write();
    assert!(lone.is_exact(during));
}

#[test]
fn a_clock_that_is_behind_by_an_earlier_downtime_gives_no_wrong_answer() {
    let mut lone = Lone::new(30 * DAY);
    lone.crash(60 * SECOND, 0);
    lone.set_clock(-60_000);
    let affected = [(); 12].map(|()| lone.write());
    lone.set_clock(0);
    let usable = lone.write();
    assert!(affected.iter().all(|ms| lone.is_right_or_refused(*ms)) && lone.is_exact(usable));
}

#[test]
fn a_clock_that_a_restart_has_put_behind_gives_no_wrong_answer_once_it_is_corrected() {
    let mut lone = Lone::new(30 * DAY);
    lone.pass(2 * HOUR);
    let before = lone.write();
    lone.crash(HOUR, -60_000);
    let affected = [(); 12].map(|()| lone.write());
    lone.set_clock(0);
    let after = lone.write();
    assert!(affected.iter().all(|ms| lone.is_refused(*ms)));
    assert!([before, before + HOUR / 2, after].iter().all(|ms| lone.is_exact(*ms)));
}

#[test]
fn a_clock_that_is_behind_from_the_start_gives_no_wrong_answer_however_it_is_corrected() {
    for (restarts, step_ms) in [(false, 6_000), (false, 1_500), (true, 1_500), (true, 600)] {
        let mut lone =
            Lone::starting(30 * DAY, if restarts { 0 } else { -6_000 }, disk_format::FORMAT_VERSION);
        if restarts {
            lone.pass(2 * HOUR);
            lone.crash(7 * SECOND, -6_000);
        }
        let began_ms = lone.true_ms;
        lone.write();
        while lone.error_ms < 0 {
            lone.write();
            lone.set_clock(lone.error_ms + step_ms);
        }
        let after = lone.write();
        for time_ms in (began_ms..after).step_by(500) {
            assert!(lone.is_right_or_refused(time_ms), "{restarts} {step_ms} {}", time_ms - began_ms);
        }
        assert!(lone.is_exact(after), "{restarts} {step_ms}");
    }
}

#[test]
fn a_group_clock_that_runs_slow_costs_no_moment() {
    let mut lone = Lone::new(30 * DAY);
    let mut moments = Vec::new();
    for _ in 0..100 {
        lone.true_ms += 100;
        moments.push(lone.write());
    }
    assert!(moments.iter().all(|ms| lone.is_exact(*ms)));
}

#[test]
fn a_machine_that_is_suspended_long_after_a_restart_keeps_its_earlier_times() {
    let mut lone = Lone::new(30 * DAY);
    lone.crash(HOUR, 0);
    let before = [lone.write(), lone.write()];
    lone.pass(2 * HOUR);
    lone.true_ms += DAY;
    let after = lone.write();
    assert!(before.iter().all(|ms| lone.is_exact(*ms)) && lone.is_exact(after));
}

#[test]
fn a_clock_that_keeps_jumping_costs_no_moment_before_or_after_that() {
    for error_ms in [600, -600, 60_000, -60_000] {
        let mut lone = Lone::new(30 * DAY);
        let mut affected = Vec::new();
        let before = [lone.write(), lone.write()];
        lone.pass(HOUR);
        for error_ms in [error_ms, 0].repeat(100) {
            lone.set_clock(error_ms);
            affected.push(lone.write());
        }
        let after = lone.write();
        assert!(before.iter().all(|ms| lone.is_exact(*ms)) && lone.is_exact(after), "{error_ms}");
        assert!(affected.iter().all(|ms| lone.is_right_or_refused(*ms)), "{error_ms}");
        assert_eq!(lone.listed().len(), lone.writes.len());
    }
}

#[test]
fn a_history_that_began_under_a_wrong_clock_gets_usable_times() {
    for error_ms in errors() {
        let mut lone = Lone::starting(30 * DAY, error_ms, disk_format::FORMAT_VERSION);
        let affected = lone.write();
        lone.write();
        lone.set_clock(0);
        let usable = [lone.write(), lone.write()];
        assert!(
            lone.is_refused(affected) && usable.iter().all(|time_ms| lone.is_exact(*time_ms)),
            "{error_ms}"
        );
    }
}

#[test]
fn a_history_that_format_9_has_dated_in_the_future_recovers() {
    let mut lone = Lone::starting(DAY, 0, 9);
    let before = lone.write();
    lone.write();
    lone.set_clock(HOUR.cast_signed());
    lone.write();
    lone.set_clock(0);
    let affected = lone.write();
    lone.write();
    assert_eq!(lone.listed()[0], lone.listed()[1], "the old rule gives them one time");
    assert!(lone.is_exact(before) && lone.is_refused(affected));

    lone.format = disk_format::FORMAT_VERSION;
    lone.crash(SECOND, 0);
    let after = [lone.write(), lone.write()];
    lone.pass(2 * HOUR);
    assert!(lone.is_exact(before) && lone.is_refused(affected) && after.iter().all(|ms| lone.is_exact(*ms)));
    assert_eq!(lone.listed().len(), lone.writes.len());
    lone.pass(DAY - HOUR);
    assert!(lone.listed().is_empty());
}

#[test]
fn only_format_9_trims_by_the_wall_clock_alone() {
    for (format, kept) in [(9, 0), (disk_format::FORMAT_VERSION, 1)] {
        let mut lone = Lone::starting(30 * DAY, 0, format);
        lone.set_clock(YEAR.cast_signed());
        lone.crash(SECOND, 2 * YEAR.cast_signed());
        assert_eq!(lone.listed().len(), kept);
    }
}

#[test]
fn a_group_clock_alone_trims_nothing_and_a_misdated_change_still_expires() {
    let mut lone = Lone::new(DAY);
    lone.clock_ms += YEAR;
    lone.pass(POLL_MS);
    assert_eq!(lone.listed().len(), 1);
    lone.set_clock(YEAR.cast_signed());
    lone.write();
    lone.set_clock(0);
    for _ in 0..25 {
        lone.pass(HOUR);
        lone.crash(SECOND, 0);
    }
    assert!(lone.listed().is_empty());
}

#[test]
fn an_idle_shard_that_crashes_now_and_then_trims_at_most_a_tenth_late() {
    for (age_ms, uptime_ms) in [(HOUR, HOUR / 10), (90 * DAY, 7 * HOUR)] {
        let mut lone = Lone::new(age_ms);
        let step_ms = uptime_ms / 500;
        while lone.machine.tree.journal().bytes() > 0 {
            assert!(lone.true_ms - lone.writes[0] <= age_ms + age_ms / 10);
            lone.pass(step_ms);
            if lone.true_ms % uptime_ms < step_ms {
                lone.crash(5 * SECOND, 0);
            }
        }
        assert!(lone.true_ms - lone.writes[0] > age_ms);
    }
}

#[test]
fn the_head_stays_small_and_restarts_cost_no_moment() {
    for step_back_ms in [0, 10_000] {
        let mut lone = Lone::new(YEAR);
        let mut moments = Vec::new();
        for round in 1..300 {
            match step_back_ms {
                0 => lone.crash(round * SECOND, 0),
                _ => lone.set_clock((299 - round).cast_signed() * step_back_ms),
            }
            moments.push(lone.write());
        }
        let is_fine = |ms: &u64| lone.is_exact(*ms) || step_back_ms > 0 && lone.read(*ms).is_err();
        assert!(moments.iter().all(is_fine) && lone.is_exact(moments[298]));
        assert_eq!(lone.listed().len(), lone.writes.len());
        assert!(lone.machine.records().all(|(_, record)| record.len() < 6 << 10));
    }
}

#[derive(Clone, Debug)]
enum Event {
    Write,
    Idle(u64),
    Crash(u64),
    /// A wrong clock during some writes, and whether a restart begins and ends that.
    Incident(i64, usize, [bool; 2]),
}

fn events() -> impl Strategy<Value = Vec<Event>> {
    let errors = prop::sample::select(Vec::from_iter(errors()));
    let event = prop_oneof![
        3 => Just(Event::Write),
        1 => (0..2 * HOUR).prop_map(Event::Idle),
        1 => (0..3 * SECOND).prop_map(Event::Crash),
        2 => (errors, 0..9_usize, any::<[bool; 2]>()).prop_map(|(ms, writes, ends)| Event::Incident(ms, writes, ends)),
    ];
    prop::collection::vec(event, 1..20)
}

fn times_are_right_or_refused(events: Vec<Event>) -> Result<(), TestCaseError> {
    let mut lone = Lone::new(30 * DAY);
    let mut usable = Vec::new();
    let mut affected = Vec::new();
    for event in events {
        match event {
            Event::Write => usable.push(lone.write()),
            Event::Idle(ms) => (0..20).for_each(|_| lone.pass(ms / 20)),
            Event::Crash(down_ms) => lone.crash(down_ms, 0),
            Event::Incident(error_ms, writes, restarts) => {
                usable.push(lone.write());
                for (error_ms, writes, restarts) in [(error_ms, writes, restarts[0]), (0, 0, restarts[1])] {
                    if restarts {
                        lone.restart(error_ms)
                    } else {
                        lone.set_clock(error_ms)
                    }
                    affected.extend((0..writes).map(|_| lone.write()));
                }
            }
        }
    }
    prop_assert_eq!(lone.listed().len(), lone.writes.len());
    // A restart that loses about as much as the smallest error looks like a wrong clock.
    if lone.true_ms - START_MS - lone.clock_ms > 45 * SECOND {
        affected.append(&mut usable);
    }
    for time_ms in usable {
        prop_assert!(lone.is_exact(time_ms), "{time_ms}: {:?}", lone.read(time_ms));
    }
    for time_ms in affected.into_iter().flat_map(|ms| [ms, ms - 6 * SECOND]) {
        prop_assert!(lone.is_right_or_refused(time_ms), "{time_ms}: {:?}", lone.read(time_ms));
    }
    Ok(())
}

proptest! {
    #[test]
    fn jumping_clocks_erase_nothing_and_give_no_wrong_answer(events in events()) {
        times_are_right_or_refused(events)?;
    }

    #[test]
    fn leaders_in_disputes_give_no_wrong_answer(
        terms in prop::collection::vec((0..100 * SECOND, prop::option::of(-100_000..100_000_i64), 0..4), 1..10)
    ) {
        let mut lone = Lone::new(30 * DAY);
        for (down_ms, error_ms, writes) in terms {
            lone.is_unconfirmed = error_ms.is_some();
            lone.crash(down_ms, error_ms.unwrap_or(0));
            (0..writes).for_each(|_| _ = lone.write());
            lone.check_all_times()?;
        }
        lone.hand_over();
        lone.check_all_times()?;
        prop_assert_eq!(lone.listed().len(), lone.writes.len());
    }
}

#[test]
fn a_correction_between_two_pages_repeats_and_skips_no_change() {
    for error_ms in [HOUR.cast_signed(), -HOUR.cast_signed()] {
        let mut lone = Lone::new(YEAR);
        lone.set_clock(error_ms);
        for _ in 0..6 {
            lone.write();
        }
        let query = Query { key: Bytes::from_static(b"a"), limit: 3, ..Query::default() };
        let first = changes_page(&lone.machine, &query).unwrap();
        lone.set_clock(0);
        let rest =
            changes_page(&lone.machine, &Query { after: first.next, limit: 0, ..query.clone() }).unwrap();
        let all = changes_page(&lone.machine, &Query { limit: 0, ..query }).unwrap();
        assert_ne!(all.items[2].time_ms, first.items[2].time_ms, "the correction has changed no estimate");
        let paged = first.items.iter().chain(&rest.items).map(|change| change.index);
        assert!(paged.eq(all.items.iter().map(|change| change.index)), "{error_ms}");
    }
}
