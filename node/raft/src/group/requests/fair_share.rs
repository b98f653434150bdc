//! Keeps a busy group from delaying the writes of other groups on its node.
//!
//! All groups share the queue of the disk and the streams between nodes, in order of arrival. So while other groups are
//! written to, a leader proposes only a little at a time, and its backlog waits outside these queues.

use dtkv_node_base::ids::GroupId;
use parking_lot::Mutex;
use std::time::{Duration, Instant};

/// How long a group counts after its last write.
const REMEMBERED: Duration = Duration::from_secs(10);

/// The last two groups of a node that were written to, the latest first.
#[derive(Debug, Default)]
pub struct FairShare(Mutex<[Option<(GroupId, Instant)>; 2]>);

impl FairShare {
    /// Notes that a group was written to, and returns whether another one was lately.
    pub fn note(&self, group: GroupId, now: Instant) -> bool {
        let [latest, other] = &mut *self.0.lock();
        if let Some(before) = latest.replace((group, now)).filter(|(id, _)| *id != group) {
            *other = Some(before);
        }
        other.is_some_and(|(_, at)| now.saturating_duration_since(at) < REMEMBERED)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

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
