//! The follower's side of the leader lease: a replica withholds its vote while its leader's lease may still be valid.
//! Every accepted message of the leader renews this *vote hold*.
//!
//! openraft has a similar rule, but its timeout also limits how long a leader accepts writes without hearing from its
//! followers, so it cannot be short for groups that are written once a second. So that rule is off, and openraft only
//! sees a vote after the hold has ended.

use dtkv_node_base::clock;
use dtkv_node_base::planted::{self, Mistake};
use futures::future::poll_fn;
use parking_lot::Mutex;
use std::pin::pin;
use std::task::Poll;
use std::time::{Duration, Instant};

/// A hold lasts longer than the lease by this factor, because clocks run at different rates.
const MARGIN: f64 = 1.25;

/// The time before which a replica does not vote.
#[derive(Debug)]
pub struct VoteHold {
    /// The duration of a hold for leaders of earlier releases, which do not send the duration of their lease.
    lasts: Duration,
    until: Mutex<Instant>,
}

impl VoteHold {
    /// Continues a hold from before the restart until `until`. Later holds last for `lasts` if the leader does not
    /// say how long its lease is.
    pub fn new(until: Instant, lasts: Duration) -> VoteHold {
        VoteHold { lasts, until: Mutex::new(until) }
    }

    /// The end of the hold.
    pub fn until(&self) -> Instant {
        *self.until.lock()
    }

    /// Passes a leader's message to openraft and renews the hold, atomically. openraft receives requests in the order
    /// of their first polls, so no vote can slip in between the two.
    pub async fn keep<T>(&self, lease: Option<Duration>, message: impl Future<Output = T>) -> T {
        let lasts = lease.map_or(self.lasts, |lease| lease.mul_f64(MARGIN));
        let mut message = pin!(tokio::task::unconstrained(message));
        let first = poll_fn(|cx| {
            let mut until = self.until.lock();
            *until = (*until).max(clock::now() + lasts);
            Poll::Ready(message.as_mut().poll(cx))
        });
        match first.await {
            Poll::Ready(answer) => answer,
            Poll::Pending => message.await,
        }
    }

    /// Passes a vote to openraft once the hold has ended.
    pub async fn vote<T>(&self, vote: impl Future<Output = T>) -> T {
        let mut vote = pin!(tokio::task::unconstrained(vote));
        loop {
            let first = poll_fn(|cx| {
                let until = self.until.lock();
                let is_allowed = clock::now() >= *until || planted::has(Mistake::VoteHoldIgnored);
                Poll::Ready(if is_allowed { Ok(vote.as_mut().poll(cx)) } else { Err(*until) })
            });
            match first.await {
                Ok(Poll::Ready(answer)) => return answer,
                Ok(Poll::Pending) => return vote.await,
                Err(until) => tokio::time::sleep_until(until.into()).await,
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const LASTS: Duration = Duration::from_millis(50);

    #[tokio::test]
    async fn a_vote_waits_for_the_end_of_the_last_hold() {
        let hold = VoteHold::new(clock::now(), LASTS);
        hold.vote(async {}).await;
        let began = clock::now();
        hold.keep(None, async {}).await;
        let renewal = async {
            tokio::time::sleep_until((began + LASTS / 2).into()).await;
            let renewed = clock::now();
            hold.keep(Some(LASTS.div_f64(MARGIN)), async {}).await;
            renewed
        };
        // The renewal is polled first, so it comes first even if this thread oversleeps both.
        let (renewed, voted) = futures::join!(renewal, hold.vote(async { clock::now() }));
        assert!(
            voted >= renewed + LASTS - Duration::from_millis(1),
            "the vote came {:?} later",
            voted - renewed
        );
    }

    #[tokio::test]
    async fn an_earlier_hold_is_kept_after_a_shorter_one() {
        let until = clock::now() + LASTS * 2;
        let vote_hold = VoteHold::new(until, LASTS / 2);
        vote_hold.keep(None, async {}).await;
        vote_hold.vote(async {}).await;
        assert!(clock::now() >= until);
    }
}
