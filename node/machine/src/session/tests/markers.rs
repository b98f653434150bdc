//! Evicted sessions leave markers.

use super::*;
use EntryResult::{Applied, Expired, First};

/// The only write of an idempotency key.
fn key(number: u64) -> Scope {
    scope(u128::from(number).to_be_bytes(), 1)
}

/// Evicts all earlier sessions of a table with [`BOUNDS`], by as many that leave no marker.
fn evict_all(sessions: &mut Sessions, index: u64) {
    for number in 0..BOUNDS.clients as u64 {
        run_op(sessions, at(index), key(index * 10 + number), Kind::KeepAlive, b"");
    }
}

fn markers(sessions: &Sessions) -> u64 {
    sessions.marker_bytes() / MARKER_BYTES
}

#[test]
fn an_evicted_client_continues_above_its_highest_sequence() {
    let mut sessions = Sessions::new(BOUNDS);
    run(&mut sessions, at(1), scope(ME, 5), b"r");
    evict_all(&mut sessions, 2);
    assert_eq!((markers(&sessions), sessions.lowest_sequence(&ME)), (1, Some(6)));
    assert!(sessions.remembers(&scope(ME, 5), 3) && !sessions.remembers(&scope(ME, 6), 3));
    for repeated in [scope(ME, 5), retry(scope(ME, 5)), scope(ME, 4)] {
        assert_eq!(run(&mut sessions, at(3), repeated, b""), Expired);
    }
    assert_eq!(run(&mut sessions, at(4), retry(scope(OTHER, 1)), b""), Applied, "others are not suspect");
    assert_eq!(run_op(&mut sessions, at(5), retry(scope(ME, 6)), Kind::KeepAlive, b""), Applied);
    assert_eq!(markers(&sessions), 0);
    assert_eq!(run(&mut sessions, at(6), scope(ME, 5), b""), Expired);
    evict_all(&mut sessions, 7);
    assert_eq!(run(&mut sessions, at(8), scope(ME, 5), b""), Expired, "a renewal has not ended the marker");
}

#[test]
fn a_marker_is_valid_for_the_idle_time_and_freed_soon_after() {
    let mut sessions = Sessions::new(BOUNDS);
    run(&mut sessions, at(1), scope(ME, 1), b"");
    run(&mut sessions, at(1), scope(OTHER, 1), b"");
    evict_all(&mut sessions, 500);
    assert_eq!(run(&mut sessions, at(1000), scope(ME, 1), b""), Expired);
    assert!(!sessions.remembers(&scope(ME, 1), 1001));
    assert_eq!(run(&mut sessions, at(1001), scope(ME, 1), b""), Applied);
    assert_eq!((markers(&sessions), sessions.has_idle(1001), sessions.has_idle(1200)), (1, false, true));
    sessions.trim(1200, u64::MAX);
    assert_eq!(markers(&sessions), 0);
}

#[test]
fn only_pure_renewals_need_no_marker() {
    for (kind, needs_marker) in [
        (Kind::KeepAlive, false),
        (Kind::UpdateTtl, false),
        (Kind::UpdateLease, false),
        (Kind::TryLock, true),
        (Kind::Unlock, true),
        (Kind::Put, true),
    ] {
        let mut sessions = Sessions::new(BOUNDS);
        run_op(&mut sessions, at(1), scope(ME, 1), kind, b"");
        assert_eq!(sessions.is_marked(&ME), needs_marker, "{kind:?}");
        evict_all(&mut sessions, 2);
        assert_eq!((markers(&sessions) == 1, sessions.is_marked(&ME)), (needs_marker, needs_marker));
    }
    let mut ops = Vec::new();
    Op::new(Kind::KeepAlive, b"", b"").pack(&mut ops);
    Op::new(Kind::Put, b"key", b"value").pack(&mut ops);
    assert!(!only_renews(&ops));
}

#[test]
fn sessions_of_an_earlier_format_leave_markers_and_keep_their_pins_and_suspicion() {
    let mut sessions = without_markers(BOUNDS);
    run(&mut sessions, at(1), retry(scope(OTHER, 1)), b"pinned");
    run(&mut sessions, at(1), key(1), b"forgotten");
    evict_all(&mut sessions, 2);
    run(&mut sessions, at(3), scope(ME, 1), b"");
    assert_eq!(markers(&sessions), 0);
    sessions.set_format(FORMAT_VERSION);
    evict_all(&mut sessions, 4);
    assert_eq!(run(&mut sessions, at(5), scope(ME, 1), b""), Expired);
    assert_eq!(run(&mut sessions, at(5), scope(OTHER, 1), b""), First(1, b"pinned".to_vec()));
    assert_eq!(run(&mut sessions, at(5), retry(key(1)), b""), Expired);
}

#[test]
fn a_trim_evicts_from_whichever_takes_more_many_keys_or_large_answers() {
    for (keys, answer_bytes, are_keys_evicted) in [(200, 5_000, true), (20, 200_000, false)] {
        let mut sessions = Sessions::new(Bounds::default());
        (1..=keys).for_each(|number| drop(run(&mut sessions, at(number), key(number), b"r")));
        let answer = vec![1; answer_bytes];
        run(&mut sessions, at(300), scope(ME, 1), &answer);
        sessions.trim(300, 100_000);
        assert!(sessions.session_bytes() <= 100_000);
        let expected =
            if are_keys_evicted { (Expired, First(300, answer)) } else { (First(1, b"r".to_vec()), Expired) };
        let repeated =
            (run(&mut sessions, at(301), key(1), b""), run(&mut sessions, at(301), scope(ME, 1), b""));
        assert_eq!(repeated, expected);
    }
}

#[test]
fn the_limit_of_a_group_has_capacity_for_1000_new_keys_a_second() {
    let idle_ms = limits::SESSION_IDLE_MS;
    // One key here stands for the 1,000 of its second.
    let mut sessions = Sessions::new(Bounds { clients: 1, ..Bounds::default() });
    for second in 0..3 * idle_ms / 1_000 {
        let at = at(second * 1_000);
        assert_eq!(run(&mut sessions, at, key(second), b""), Applied);
        assert!(1_000 * sessions.marker_bytes() < limits::MARKERS_BYTES_MAX, "after {second} s");
        let oldest = (second + 1).saturating_sub(idle_ms / 1_000);
        assert_ne!(run(&mut sessions, at, key(oldest), b""), Applied, "after {second} s");
    }
}

/// Checks that no write is applied twice within the idle time, and that none is refused unless its client has reached
/// its sequence. Some steps trim the table, or copy records to a child.
fn happens_once(steps: Vec<((Scope, u64, usize), u8)>) -> Result<(), TestCaseError> {
    let mut sessions = Sessions::new(BOUNDS);
    let mut child = Sessions::new(BOUNDS);
    let mut now = 0;
    let mut applied = BTreeMap::new();
    let mut highest = BTreeMap::new();
    let copy_from = steps.len() / 2;
    for (number, ((scope, pause, size), dice)) in steps.into_iter().enumerate() {
        now += pause + 1;
        let highest = highest.entry(scope.client_id).or_insert(0);
        match run(&mut sessions, at(now), scope, &vec![1; size]) {
            Applied => {
                let earlier = applied.insert((scope.client_id, scope.sequence), now);
                prop_assert!(
                    earlier.is_none_or(|at| now >= at + BOUNDS.idle_ms),
                    "applied twice: {:?}",
                    scope
                );
            }
            _ => prop_assert!(scope.sequence <= *highest, "not applied: {:?}", scope),
        }
        *highest = scope.sequence.max(*highest);
        if dice == 0 {
            sessions.trim(now, 1_000);
        }
        if number == copy_from {
            sessions.set_copying(true);
        }
        child.copy_in(&sessions.copy_out(&mut usize::from(dice % 2))).unwrap();
    }
    let mut budget = usize::MAX;
    child.copy_in(&sessions.copy_out(&mut budget)).unwrap();
    prop_assert_eq!(image(&child), image(&sessions));
    Ok(())
}

fn steps() -> impl Strategy<Value = Vec<((Scope, u64, usize), u8)>> {
    prop::collection::vec((step(), 0u8..8), 1..120)
}

#[test]
fn a_client_that_is_evicted_without_a_marker_is_found() {
    assert_found(|| Mistake::MarkerNotKept.plant(), &steps(), happens_once);
}

proptest! {
    #[test]
    fn no_write_happens_twice_and_a_child_gets_all_markers(steps in steps()) {
        happens_once(steps)?;
    }
}
