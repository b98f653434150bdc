//! The search for a replica with enough history for a watch.

use crate::channel::Address;
use std::time::Duration;
use tokio::time::Instant;

/// How long to wait for replicas that do not answer. Long enough for an election and for the restart of a node.
const WAIT_MAX: Duration = Duration::from_secs(5);

/// The replicas without enough history. Their histories differ in length: a replica that started recently has little.
pub(super) struct Search {
    since: Instant,
    too_short: Vec<Address>,
}

impl Search {
    pub fn new(now: Instant) -> Search {
        Search { since: now, too_short: Vec::new() }
    }

    /// Excludes a replica. True if the search has failed: no replica has enough history, or the others did not answer
    /// in time.
    pub fn rule_out(&mut self, address: &Address, replicas: &[Address], now: Instant) -> bool {
        if !self.too_short.contains(address) {
            self.too_short.push(address.clone());
        }
        // No replica is known while the client looks for the group.
        let is_exhausted =
            !replicas.is_empty() && replicas.iter().all(|replica| self.too_short.contains(replica));
        is_exhausted || now.saturating_duration_since(self.since) >= WAIT_MAX
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn replicas(ids: &[u32]) -> Vec<Address> {
        ids.iter().map(|id| format!("n{id}:9332").into()).collect()
    }

    #[test]
    fn it_fails_when_no_replica_has_enough_history() {
        let now = Instant::now();
        let all = replicas(&[1, 2, 3]);
        let mut search = Search::new(now);
        assert!(!search.rule_out(&all[0], &[], now), "no replica is known");
        assert!(!search.rule_out(&all[1], &all, now));
        assert!(!search.rule_out(&all[1], &all, now), "the same one again");
        assert!(search.rule_out(&all[2], &all, now));
    }

    #[test]
    fn it_does_not_wait_forever_for_a_lost_replica() {
        let begin = Instant::now();
        let all = replicas(&[1, 2, 3]);
        let mut search = Search::new(begin);
        for second in 0..WAIT_MAX.as_secs() {
            let now = begin + Duration::from_secs(second);
            assert!(!search.rule_out(&all[0], &all, now) && !search.rule_out(&all[2], &all, now));
        }
        assert!(search.rule_out(&all[0], &all, begin + WAIT_MAX));
        assert_eq!(search.too_short.len(), 2);
    }
}
