//! Retries the calls of a split until they have made no progress for a timeout.

use crate::calls::Needs;
use crate::calls::forward::may_retry;
use dtkv_contract::v1::failure::Reason;
use dtkv_node_base::clock;
use dtkv_node_base::failure::Failure;
use dtkv_node_base::peer_v1::Deferral;
use dtkv_node_raft::group::Group;
use dtkv_node_raft::group::split::time_to_carry;
use std::time::{Duration, Instant};
use tokio::time::sleep;

/// Enough for an election, or the restart of a node.
const STALL_TIMEOUT: Duration = Duration::from_secs(15);
/// Enough for the checkpoint, the flush, the purge and the compaction that give space back.
const SHORTAGE_TIMEOUT: Duration = Duration::from_secs(30);
/// A shortage must shrink by more than its size divided by this to count as progress. Smaller changes are noise.
const PROGRESS_DIVISOR: u64 = 8;
pub(super) const RETRY_DELAY: Duration = Duration::from_millis(50);
const RETRY_DELAY_MAX: Duration = Duration::from_secs(1);

/// Repeats a call after transient failures, as long as this replica leads the parent.
pub(super) async fn with_retries<T, F: Future<Output = Result<T, Failure>>>(
    parent: &Group,
    call: impl Fn() -> F,
) -> Result<T, Failure> {
    let deadline = clock::now() + STALL_TIMEOUT;
    while parent.is_leader() {
        match call().await {
            Err(failure) if is_transient(&failure) && clock::now() < deadline => {
                let asked = Duration::from_millis(failure.retry_after_ms.unwrap_or(0).into());
                sleep(asked.clamp(RETRY_DELAY, RETRY_DELAY_MAX)).await;
            }
            outcome => return outcome,
        }
    }
    Err(Failure::not_leader(parent.id(), parent.leader()))
}

fn is_transient(failure: &Failure) -> bool {
    matches!(failure.reason, Reason::Overloaded | Reason::Timeout) || may_retry(Needs::FreshRead, failure)
}

/// Times the deferrals of one piece. It restarts whenever the child gets closer to admitting the piece.
pub(super) struct StallTimer {
    progress_at: Instant,
    least_missing_bytes: u64,
    least_missing_entries: u64,
}

impl StallTimer {
    pub fn new(now: Instant) -> StallTimer {
        StallTimer { progress_at: now, least_missing_bytes: u64::MAX, least_missing_entries: u64::MAX }
    }

    /// Fails with the reason of the deferral once the timeout has expired.
    pub fn check(&mut self, deferral: &Deferral, now: Instant) -> Result<(), Failure> {
        // A voter reports no progress within an entry, which may take long on a narrow link.
        let transfer_time = time_to_carry(usize::try_from(deferral.lag_bytes).unwrap_or(usize::MAX));
        let (least, missing, timeout) = match deferral.missing_bytes {
            0 => (&mut self.least_missing_entries, deferral.missing_entries, STALL_TIMEOUT + transfer_time),
            bytes => (&mut self.least_missing_bytes, bytes, SHORTAGE_TIMEOUT),
        };
        if missing < *least - *least / PROGRESS_DIVISOR {
            *least = missing;
            self.progress_at = now;
        }
        if now < self.progress_at + timeout {
            return Ok(());
        }
        let seconds = timeout.as_secs();
        Err(Failure::precondition(format!("the copy made no progress for {seconds} s: {}", deferral.reason)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use dtkv_node_base::failure::Limit;

    /// The second at which the timer expires, if a piece is deferred each second for these missing bytes and entries.
    fn expires_at(missing: impl Fn(u64) -> (u64, u64)) -> Option<u64> {
        let began = clock::now();
        let mut timer = StallTimer::new(began);
        (0..1_000).find(|second| {
            let (missing_bytes, missing_entries) = missing(*second);
            let deferral = Deferral { missing_bytes, missing_entries, ..Deferral::default() };
            timer.check(&deferral, began + Duration::from_secs(*second)).is_err()
        })
    }

    #[test]
    fn the_timeout_counts_from_the_last_progress() {
        assert_eq!(expires_at(|_| (0, 6)), Some(15));
        assert_eq!(expires_at(|second| (0, 7 - second.min(20) / 10)), Some(35));
        assert_eq!(expires_at(|_| (1 << 20, 0)), Some(30));
        assert_eq!(expires_at(|second| (1 << (20 - second.min(100) / 25), 0)), Some(130));
    }

    #[test]
    fn a_voter_gets_the_time_that_a_narrow_link_needs_for_what_it_lacks() {
        let began = clock::now();
        let mut timer = StallTimer::new(began);
        let deferral = Deferral { missing_entries: 5, lag_bytes: 1_000_000, ..Deferral::default() };
        let waits =
            [0, 54, 55].map(|second| timer.check(&deferral, began + Duration::from_secs(second)).is_ok());
        assert_eq!(waits, [true, true, false]);
    }

    #[test]
    fn a_shortage_that_only_fluctuates_is_no_progress() {
        assert_eq!(expires_at(|second| (1_000 - second % 7 * 10 + second % 2 * 500, 0)), Some(30));
    }

    #[test]
    fn the_refusal_of_a_full_node_is_not_final() {
        assert!(is_transient(&Failure::overloaded(Limit::DiskFull, "full", 1_000)));
        assert!(!is_transient(&Failure::precondition("lost")));
    }
}
