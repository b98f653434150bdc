//! Periodic renewal of everything that a client owns in a group.

use crate::error::Error;
use crate::group::Group;
use crate::retry;
use crate::v1::failure::Reason;
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::Instant;

/// Status of the renewals of a [`KeepAlive`].
#[derive(Clone, Debug, Default)]
pub struct KeepAliveStatus {
    /// When the last successful renewal was sent; `None` before the first.
    pub renewed_at: Option<Instant>,
    /// Number of nodes and locks that the last successful renewal covered.
    pub nodes: u32,
    /// Error of the last renewal, or a timeout if it is overdue; `None` if it succeeded.
    pub error: Option<Error>,
    /// Whether no renewal succeeded for the shortest TTL, so that nodes may have expired. Stays true after later
    /// renewals.
    pub is_lost: bool,
}

/// Renews everything that a client owns in a group until it is dropped. Created by [`Group::keep_alive_every`].
#[derive(Debug)]
pub struct KeepAlive {
    status: watch::Receiver<KeepAliveStatus>,
    task: tokio::task::JoinHandle<()>,
}

impl KeepAlive {
    /// Returns the status of the renewals.
    pub fn status(&self) -> KeepAliveStatus {
        self.status.borrow().clone()
    }

    /// Waits until no renewal has succeeded for the shortest TTL, and returns the cause.
    pub async fn lost(&self) -> Error {
        let mut status = self.status.clone();
        let error = match status.wait_for(|status| status.is_lost).await {
            Ok(status) => status.error.clone(),
            Err(_) => None,
        };
        error.unwrap_or_else(|| Error::did_not_happen(Reason::Timeout, "no renewal succeeded in time"))
    }
}

impl Drop for KeepAlive {
    fn drop(&mut self) {
        self.task.abort();
    }
}

impl Group {
    /// Renews everything that this client owns in the group now and after each `period`, until the returned handle is
    /// dropped. The nodes then expire after their TTL.
    ///
    /// Pass the shortest TTL or hold among them as `shortest_ttl`: the handle reports a loss if no renewal succeeds for
    /// this time. A third of it is a good period.
    ///
    /// # Errors
    /// `InvalidRequest` if the period is 0, or not shorter than `shortest_ttl`.
    pub fn keep_alive_every(&self, period: Duration, shortest_ttl: Duration) -> Result<KeepAlive, Error> {
        if period.is_zero() || period >= shortest_ttl {
            return Err(Error::invalid(format!(
                "the renewal period is {period:?}, but must be above 0 and below the shortest TTL, {shortest_ttl:?}; \
                 use a third of the TTL"
            )));
        }
        let (sender, status) = watch::channel(KeepAliveStatus::default());
        // A shard that does not answer must not delay the next renewal on the others until their nodes expire.
        let longest = if self.keyspace_name().is_some() { shortest_ttl / 2 } else { shortest_ttl };
        let group = self.clone().with_timeout(self.timeout.min(longest));
        let runtime = self.handle.shared().runtime.clone();
        let renewals = Renewals { group, period, ttl: shortest_ttl, began: Instant::now(), status: sender };
        let task = runtime.spawn(async move {
            tokio::join!(renewals.report_loss(), renewals.renew());
        });
        Ok(KeepAlive { status, task })
    }
}

struct Renewals {
    group: Group,
    period: Duration,
    ttl: Duration,
    began: Instant,
    status: watch::Sender<KeepAliveStatus>,
}

impl Renewals {
    /// The time from which nodes may expire.
    fn safe_until(&self) -> Instant {
        self.status.borrow().renewed_at.unwrap_or(self.began) + self.ttl
    }

    fn overdue(&self) -> Error {
        Error::outcome_unknown(Reason::Timeout, format!("no renewal succeeded within {:?}", self.ttl))
    }

    /// Runs beside the renewals, so that neither an attempt nor a pause delays the report.
    async fn report_loss(&self) {
        while Instant::now() < self.safe_until() {
            tokio::time::sleep_until(self.safe_until()).await;
        }
        self.status.send_modify(|status| {
            status.is_lost = true;
            status.error.get_or_insert_with(|| self.overdue());
        });
    }

    async fn renew(&self) {
        let mut failures = 0;
        loop {
            let sent = Instant::now();
            let until = self.safe_until();
            let renewed =
                tokio::time::timeout_at(until.max(sent + self.period), self.group.keep_alive()).await;
            let renewed = renewed.unwrap_or_else(|_| Err(self.overdue()));
            let pause = if renewed.is_ok() {
                failures = 0;
                self.period.saturating_sub(sent.elapsed())
            } else {
                failures += 1;
                retry::delay(failures).min(self.period)
            };
            self.status.send_modify(|status| {
                // After a pause of the process, a late answer can come before the timer of `report_loss`.
                status.is_lost |= until <= Instant::now();
                match renewed {
                    Ok(owned) => {
                        status.renewed_at = Some(sent);
                        status.nodes = owned.count;
                        status.error = None;
                    }
                    Err(error) => status.error = Some(error),
                }
            });
            tokio::time::sleep(pause).await;
        }
    }
}
