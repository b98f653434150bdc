//! Explains why the past cannot be read.

use dtkv_contract::history::CLOCK_TOLERANCE_MS;
use dtkv_contract::v1::Moment;
use dtkv_contract::v1::failure::Reason;
use dtkv_contract::v1::moment::At;
use dtkv_node_base::failure::Failure;
use dtkv_node_base::peer_v1::{Lapse, Point};
use dtkv_node_machine::journal::Unreadable;
use dtkv_node_raft::group::Group;
use jiff::Timestamp;

/// A time up to this far in the future counts as the present, to tolerate clients with fast clocks.
const CLIENT_AHEAD_MS_MAX: u64 = 60_000;

/// Checks that a moment is not in the future of a replica that has applied this index.
pub(super) fn check_reached(moment: Moment, applied: u64, now_ms: u64) -> Result<(), Failure> {
    let message = match moment.at {
        Some(At::Index(index)) if index > applied => {
            format!("index {index} is in the future; the latest is {applied}")
        }
        Some(At::TimeMs(time_ms)) if time_ms > now_ms.saturating_add(CLIENT_AHEAD_MS_MAX) => {
            let time = utc(time_ms);
            let now = utc(now_ms);
            format!("{time} is in the future; it is {now} for this node. If a clock is wrong, use an index")
        }
        _ => return Ok(()),
    };
    Err(Failure::invalid(message).in_field("moment"))
}

/// Checks that a replica that answers a stale read has all changes up to a time.
pub(super) fn check_caught_up(
    moment: Moment,
    latest: Point,
    lag_ms: Option<u64>,
    now_ms: u64,
) -> Result<(), Failure> {
    let Some(At::TimeMs(time_ms)) = moment.at else { return Ok(()) };
    let is_complete = |lag_ms: u64| time_ms.saturating_add(lag_ms) <= now_ms;
    // An entry that is dated in the future proves nothing.
    let is_passed = time_ms < latest.time_ms && latest.time_ms <= now_ms + CLOCK_TOLERANCE_MS;
    if is_passed || lag_ms.is_some_and(is_complete) {
        return Ok(());
    }
    let message = format!(
        "this replica may lack changes before {}; try again, choose an earlier moment, or read linearizably",
        utc(time_ms)
    );
    Err(Failure::new(Reason::GroupNotReady, message))
}

pub(super) fn explain(group: &Group, unreadable: &Unreadable) -> Failure {
    let Some(name) = group.shard().map(|defined| &defined.keyspace) else {
        let message = format!("{} is a numbered group, and only keyspaces keep a history", group.id());
        return Failure::new(Reason::NoHistory, message);
    };
    let message = match unreadable {
        Unreadable::Off => {
            format!(
                "keyspace {name} keeps no history; turn it on with dtkv keyspace set {name} --history 90d, or spec.history"
            )
        }
        Unreadable::BeforeHorizon(horizon) => {
            format!("the history of {name} begins at {}; choose that moment or a later one", shown(*horizon))
        }
        Unreadable::Lost(Lapse { from, to }) => format!(
            "{name} was restored, and lacks the writes between {} and {}; choose a moment outside of that",
            shown(from.unwrap_or_default()),
            to.map_or_else(|| "now".to_owned(), shown)
        ),
        Unreadable::Misdated(near) => uncertain("a clock was wrong or has jumped", name, *near),
        Unreadable::Unconfirmed(near) => {
            uncertain("no other node has confirmed the leader's clock", name, *near)
        }
        Unreadable::Gap(what) => format!("{what}; choose a later moment, or other keys"),
    };
    Failure::new(Reason::NoHistory, message)
}

fn uncertain(cause: &str, keyspace: &str, [before, after]: [u64; 2]) -> String {
    let near =
        if before == after { format!("index {before}") } else { format!("indexes {before} to {after}") };
    format!(
        "{cause} around that time, so the state of {keyspace} then is uncertain, near {near}; use an index that dtkv history \
         shows, or another time"
    )
}

fn shown(Point { index, time_ms }: Point) -> String {
    format!("{} (index {index})", utc(time_ms))
}

fn utc(time_ms: u64) -> Timestamp {
    i64::try_from(time_ms).ok().and_then(|ms| Timestamp::from_millisecond(ms).ok()).unwrap_or(Timestamp::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_stale_replica_answers_only_for_times_that_it_has_passed() {
        let now_ms = 1_000_000;
        let latest = Point { index: 7, time_ms: now_ms - 600_000 };
        let answers = |ago_ms: u64, lag_ms| {
            check_caught_up(Moment { at: Some(At::TimeMs(now_ms - ago_ms)) }, latest, lag_ms, now_ms).is_ok()
        };
        assert!(answers(600_001, None) && answers(200_000, Some(100)));
        assert!(!answers(600_000, None) && !answers(200_000, Some(500_000)));
        let misdated = Point { time_ms: now_ms + 600_000, ..latest };
        assert!(check_caught_up(Moment { at: Some(At::TimeMs(now_ms)) }, misdated, None, now_ms).is_err());
    }

    #[test]
    fn only_a_time_within_the_tolerance_is_taken_for_the_present() {
        let is_reached = |time_ms| check_reached(Moment { at: Some(At::TimeMs(time_ms)) }, 1, 10_000).is_ok();
        assert_eq!([70_000, 70_001].map(is_reached), [true, false]);
    }
}
