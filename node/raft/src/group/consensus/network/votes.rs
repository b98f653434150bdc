//! How long a candidate waits for a vote.
//!
//! A voter answers only when its vote is on disk, which may take many seconds. But a candidate cannot simply count every
//! late answer: `rollback_guard` relies on all votes of an election being cast within one timeout. Otherwise a voter
//! could still confirm the old leader, and then complete a quorum with a vote that a rolled-back disk has forgotten.
//!
//! So the timeout limits when a vote is cast, not when it is durable. A voter that is late gets a probe. If the probe
//! shows in time that it is storing this vote, it confirms no earlier leader any more, and the candidate keeps waiting.

use std::pin::pin;
use std::time::Duration;
use tokio::time::{Instant, sleep, timeout_at};

/// The longest wait for a vote that was cast in time.
pub(super) const STORE_TIMEOUT: Duration = Duration::from_secs(60);

/// Returns the `answer`, if it arrives within `timeout` or the probe `is_cast` returns true within that time.
pub(super) async fn answer_if_cast_within<T>(
    timeout: Duration,
    answer: impl Future<Output = T>,
    is_cast: impl Future<Output = bool>,
) -> Option<T> {
    let deadline = Instant::now() + timeout;
    // Timers alone would accept a late result after a pause of this process.
    let is_in_time = || Instant::now() <= deadline;
    let mut answer = pin!(answer);
    let probe = async {
        sleep(timeout / 2).await;
        timeout_at(deadline, is_cast).await == Ok(true)
    };
    let was_cast = tokio::select! {
        biased;
        answer = &mut answer => return is_in_time().then_some(answer),
        is_cast = probe => is_cast && is_in_time(),
    };
    if was_cast {
        return Some(answer.await);
    }
    let answer = timeout_at(deadline, answer).await.ok()?;
    is_in_time().then_some(answer)
}

#[cfg(test)]
mod tests {
    use super::*;

    const TIMEOUT: Duration = Duration::from_millis(1_500);

    async fn after<T>(ms: u64, value: T) -> T {
        sleep(Duration::from_millis(ms)).await;
        value
    }

    async fn counts(answer_ms: u64, probe_ms: u64, is_cast: bool) -> bool {
        answer_if_cast_within(TIMEOUT, after(answer_ms, ()), after(probe_ms, is_cast)).await.is_some()
    }

    #[tokio::test(start_paused = true)]
    async fn a_late_vote_counts_only_if_it_was_cast_in_time() {
        assert!(counts(1_400, 1, false).await, "an answer in time needs no probe");
        assert!(counts(6_000, 700, true).await, "only the disk was slow");
        assert!(!counts(1_600, 1, false).await, "the request was slow");
        assert!(!counts(6_000, 800, true).await, "the vote may have been cast after the timeout");
    }

    #[tokio::test(start_paused = true)]
    async fn a_prompt_vote_causes_no_probe() {
        let probe = async { unreachable!("the voter has answered") };
        assert_eq!(answer_if_cast_within(TIMEOUT, after(700, 7), probe).await, Some(7));
    }

    #[tokio::test(start_paused = true)]
    async fn a_pause_of_the_candidate_does_not_extend_the_timeout() {
        let paused_probe = async {
            tokio::time::advance(TIMEOUT).await;
            true
        };
        assert_eq!(answer_if_cast_within(TIMEOUT, after(6_000, ()), paused_probe).await, None);
    }
}
