//! Keeps a busy group from delaying the writes of other groups on its node.
//!
//! All groups share the queue of the disk and the streams between nodes, in order of arrival. So while other groups are
//! written to, a leader proposes only a little at a time, and its backlog waits outside these queues.

use dtkv_node_base::ids::GroupId;
use parking_lot::Mutex;
use std::time::{Duration, Instant};

/// How long a group counts after its last write.
const REMEMBERED: Duration = Duration::from_secs(10);
/// How long it is spared. Pacing costs the others much, so a rare write does not cause it for long.
const SPARED: Duration = Duration::from_secs(1);

/// In bytes a second: a group that writes less is spared by those that write more than the second rate.
const LITTLE_RATE_MAX: f64 = 256_000.0;
const MUCH_RATE_MIN: f64 = 2_000_000.0;

/// The groups of a node that are written to.
#[derive(Debug, Default)]
pub struct FairShare {
    all: Mutex<LastTwo>,
    little: Mutex<LastTwo>,
}

/// The latest first.
#[derive(Debug, Default)]
struct LastTwo([Option<(GroupId, Instant)>; 2]);

impl LastTwo {
    fn add(&mut self, group: GroupId, now: Instant) {
        let [latest, other] = &mut self.0;
        if let Some(before) = latest.replace((group, now)).filter(|(id, _)| *id != group) {
            *other = Some(before);
        }
    }

    fn has_other(&self, group: GroupId, now: Instant, within: Duration) -> bool {
        self.0.iter().flatten().any(|(id, at)| *id != group && now.saturating_duration_since(*at) < within)
    }
}

impl FairShare {
    /// Notes that a group was written to, and returns whether another one was lately.
    pub fn note(&self, group: GroupId, now: Instant) -> bool {
        let mut all = self.all.lock();
        all.add(group, now);
        all.has_other(group, now, REMEMBERED)
    }

    /// Notes how many bytes a second a group writes. Returns whether that is much, while another one writes little.
    pub fn note_rate(&self, group: GroupId, rate: f64, now: Instant) -> bool {
        let mut little = self.little.lock();
        if rate <= LITTLE_RATE_MAX {
            little.add(group, now);
        } else {
            little.0.iter_mut().for_each(|last| _ = last.take_if(|(id, _)| *id == group));
        }
        rate >= MUCH_RATE_MIN && little.has_other(group, now, SPARED)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_groups_that_write_little_are_spared() {
        let (fair_share, now) = (FairShare::default(), dtkv_node_base::clock::now());
        let is_paced = |group, rate| fair_share.note_rate(GroupId(group), rate, now);
        assert!(!is_paced(1, 1e3) && !is_paced(1, 1e7) && !is_paced(2, 1e7));
        assert!(!is_paced(3, 1e3) && is_paced(1, 1e7) && !is_paced(2, 1e6));
        assert!(!fair_share.note_rate(GroupId(1), 1e7, now + SPARED));
    }

    #[test]
    fn a_group_is_contended_until_the_others_have_been_quiet_for_a_while() {
        let (fair_share, start) = (FairShare::default(), dtkv_node_base::clock::now());
        let steps = [(1, 0, false), (1, 1, false), (2, 2, true), (1, 3, true), (1, 11, true), (1, 12, false)];
        for (group, second, expected) in steps {
            assert_eq!(
                fair_share.note(GroupId(group), start + Duration::from_secs(second)),
                expected,
                "at {second} s"
            );
        }
    }
}
