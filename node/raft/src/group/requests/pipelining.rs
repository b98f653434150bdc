//! Adaptive pipeline depth: decides how many proposals of small frames a group has in flight.
//!
//! A second proposal saves time while the first one is on the network. But if commits mostly wait for the CPU, the
//! second only waits too, and costs another round of Raft. In that case the frames are batched until the first proposal
//! is committed.

use std::time::{Duration, Instant};

/// How long the fastest commit serves as the estimate of the RTT.
const RTT_WINDOW: Duration = Duration::from_secs(10);
/// A commit counts as CPU-bound if it took twice as long as the fastest one, plus this margin.
const JITTER: Duration = Duration::from_millis(1);
/// Commits slower than this are probably bound by the network or the disk, not the CPU. Keep pipelining then, so that
/// neither goes idle.
const COMMIT_TIME_MAX: Duration = Duration::from_millis(20);

/// The pipeline depth of one group, derived from its commit latencies.
#[derive(Debug, Default)]
pub(super) struct Pipelining {
    /// How long the fastest recent commit took, and when it ended.
    fastest: Option<(Duration, Instant)>,
    is_busy: bool,
}

impl Pipelining {
    /// While this many proposals are in flight, small frames wait to be merged.
    pub fn depth(&self) -> u32 {
        if self.is_busy { 1 } else { 2 }
    }

    /// Records a proposal that was committed now.
    pub fn record(&mut self, took: Duration, now: Instant) {
        self.fastest.take_if(|(fastest, at)| took <= *fastest || now >= *at + RTT_WINDOW);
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
        let mut pipelining = Pipelining::default();
        let began = clock::now();
        for (second, took) in (0..).zip(commits) {
            pipelining.record(Duration::from_millis(*took), began + Duration::from_secs(second));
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
