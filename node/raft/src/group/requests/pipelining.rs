//! Decides how many proposals of small frames a group has in flight.
//!
//! A second proposal saves time while the first one is on a link. But if commits mostly wait for processors, it only waits
//! too, and costs another round of Raft. So the frames then gather until the first one is committed.

use std::time::{Duration, Instant};

/// How long the fastest commit counts as the time of a round trip.
const REMEMBERED: Duration = Duration::from_secs(10);
/// A commit has mostly waited if it took twice as long as the fastest one, and this much more.
const JITTER: Duration = Duration::from_millis(1);
/// Beyond this, a narrow link or a slow disk is the likelier cause, and neither should be idle between two proposals.
const COMMIT_TIME_MAX: Duration = Duration::from_millis(20);

/// What the commits of one group have shown.
#[derive(Debug, Default)]
pub(super) struct Pipelining {
    /// How long the fastest one took, and when it ended.
    fastest: Option<(Duration, Instant)>,
    is_busy: bool,
}

impl Pipelining {
    /// While this many proposals are in flight, small frames wait to be merged.
    pub fn depth(&self) -> u32 {
        if self.is_busy { 1 } else { 2 }
    }

    /// Notes a proposal that was committed now.
    pub fn note(&mut self, took: Duration, now: Instant) {
        self.fastest.take_if(|(fastest, at)| took <= *fastest || now >= *at + REMEMBERED);
        let (fastest, _) = *self.fastest.get_or_insert((took, now));
        self.is_busy = took > 2 * fastest + JITTER && took <= COMMIT_TIME_MAX;
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use dtkv_node_base::clock;

    /// After commits of so many milliseconds, a second apart.
    fn depth_after(commits: &[u64]) -> u32 {
        let (mut pipelining, began) = (Pipelining::default(), clock::now());
        for (second, took) in (0..).zip(commits) {
            pipelining.note(Duration::from_millis(*took), began + Duration::from_secs(second));
        }
        pipelining.depth()
    }

    #[test]
    fn one_proposal_is_in_flight_only_while_short_round_trips_are_delayed() {
        assert_eq!(depth_after(&[]), 2);
        assert_eq!(depth_after(&[1, 3]), 2);
        assert_eq!(depth_after(&[1, 8]), 1);
        assert_eq!(depth_after(&[1, 8, 2]), 2);
        assert_eq!(depth_after(&[8, 9]), 2, "a long link");
        assert_eq!(depth_after(&[1, 200]), 2, "a narrow link");
    }

    #[test]
    fn a_round_trip_that_has_become_longer_is_no_delay_for_long() {
        let commits = [[1].as_slice(), &[8; 10]].concat();
        assert_eq!(depth_after(&commits[..10]), 1);
        assert_eq!(depth_after(&commits), 2);
    }
}
