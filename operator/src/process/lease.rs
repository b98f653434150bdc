//! Leader election with a Lease of `coordination.k8s.io`.
//!
//! A candidate takes over an expired Lease. It measures the expiry with its own clock, from when it last saw the Lease
//! change, so clocks of other machines do not matter. Every write replaces the version that was read, so only one of
//! two candidates wins. A holder that cannot renew the Lease within the renew deadline, which is shorter than the
//! Lease, must stop at once. This is not mutual exclusion, because a process can be suspended in the middle of a call.
//! Therefore the store also checks the epoch of each change.

use k8s_openapi::api::coordination::v1::{Lease, LeaseSpec};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::{MicroTime, ObjectMeta};
use kube::Client;
use kube::api::{Api, PostParams};
use std::time::Duration;
use tokio::time::Instant;

/// The name of the Lease, and the timing of the election.
#[derive(Clone, Debug)]
pub struct Options {
    /// Namespace of the Lease.
    pub namespace: String,
    /// Name of the Lease.
    pub name: String,
    /// Identity of this process, unique even among earlier processes.
    pub identity: String,
    /// The Lease expires if it is not renewed for this time.
    pub duration: Duration,
    /// The holder stops if it cannot renew the Lease for this time. Shorter than `duration`.
    pub renew_deadline: Duration,
    /// Pause between attempts.
    pub retry: Duration,
    /// Timeout of one request to the API server.
    pub call_timeout: Duration,
}

impl Options {
    /// The usual timing: a Lease of 15 s, a renew deadline of 10 s, retries every 2 s, and 5 s for a request.
    pub fn new(namespace: &str, name: &str, identity: &str) -> Options {
        Options {
            namespace: namespace.to_owned(),
            name: name.to_owned(),
            identity: identity.to_owned(),
            duration: Duration::from_secs(15),
            renew_deadline: Duration::from_secs(10),
            retry: Duration::from_secs(2),
            call_timeout: Duration::from_secs(5),
        }
    }
}

/// The state of the Lease for a candidate.
#[derive(Clone, Debug, PartialEq, Eq)]
enum Verdict {
    /// The Lease does not exist; the candidate can create it.
    Absent,
    /// This process holds the Lease.
    Mine,
    /// The Lease was released or has expired; the candidate can replace it.
    Free,
    /// Another process holds the Lease.
    Held {
        /// Identity of that process.
        by: String,
    },
}

/// The state of a Lease that has not changed for `unchanged`.
fn evaluate(lease: Option<&LeaseSpec>, unchanged: Duration, identity: &str) -> Verdict {
    let Some(spec) = lease else { return Verdict::Absent };
    let holder = spec.holder_identity.as_deref().unwrap_or_default();
    let seconds = spec.lease_duration_seconds.and_then(|s| u64::try_from(s).ok()).unwrap_or(0);
    if holder.is_empty() {
        Verdict::Free
    } else if holder == identity {
        Verdict::Mine
    } else if unchanged >= Duration::from_secs(seconds) {
        Verdict::Free
    } else {
        Verdict::Held { by: holder.to_owned() }
    }
}

/// This process's side of the election, first as a candidate and then as the holder.
pub struct Election {
    leases: Api<Lease>,
    options: Options,
    seen: Option<ObservedLease>,
    /// When the last successful renewal was sent. Others measure the expiry from when they see it, which is later.
    renewed: Instant,
}

/// The Lease as last read, and when this state was first seen.
struct ObservedLease {
    lease: Lease,
    since: Instant,
}

/// Why leadership ended.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Lost {
    /// The holder could not renew the Lease in time.
    #[error("could not renew the Lease for {0:?}")]
    DeadlinePassed(Duration),
    /// Another process has taken the Lease.
    #[error("{0:?} has taken the Lease")]
    TakenBy(String),
}

impl Election {
    /// `client` must not retry failed requests, because the deadlines here are short.
    pub fn new(client: Client, options: Options) -> Election {
        Election {
            leases: Api::namespaced(client, &options.namespace),
            options,
            seen: None,
            renewed: Instant::now(),
        }
    }

    /// Waits until this process holds the Lease.
    pub async fn acquire(&mut self) {
        let mut reported = None;
        loop {
            match self.attempt().await {
                Ok(Verdict::Mine) => return,
                Ok(Verdict::Held { by }) if reported.as_ref() != Some(&by) => {
                    tracing::info!(holder = by, "standing by");
                    reported = Some(by);
                }
                Ok(_) => {}
                Err(error) => tracing::warn!(error, lease = self.options.name, "cannot acquire the Lease"),
            }
            tokio::time::sleep(self.options.retry).await;
        }
    }

    /// Reads the Lease and takes it if it is free. Returns `Mine` if this process holds it now.
    async fn attempt(&mut self) -> Result<Verdict, String> {
        let found = self.timed(self.leases.get_opt(&self.options.name)).await?;
        self.observe(found);
        let spec = self.seen.as_ref().map(|seen| seen.lease.spec.clone().unwrap_or_default());
        let unchanged = self.seen.as_ref().map(|seen| seen.since.elapsed()).unwrap_or_default();
        let verdict = evaluate(spec.as_ref(), unchanged, &self.options.identity);
        if matches!(verdict, Verdict::Absent | Verdict::Free) {
            self.write(Some(self.options.identity.clone())).await?;
            return Ok(Verdict::Mine);
        }
        Ok(verdict)
    }

    /// Records the Lease as just read or written. Its expiry is measured from when this process first saw its last
    /// change.
    fn observe(&mut self, found: Option<Lease>) {
        let beat =
            |lease: &Lease| lease.spec.as_ref().map(|s| (s.holder_identity.clone(), s.renew_time.clone()));
        let since = match (&self.seen, &found) {
            (Some(seen), Some(lease)) if beat(&seen.lease) == beat(lease) => seen.since,
            _ => Instant::now(),
        };
        self.seen = found.map(|lease| ObservedLease { lease, since });
    }

    /// Creates the Lease, or replaces it if it still has the version that was read.
    async fn write(&mut self, holder: Option<String>) -> Result<(), String> {
        let lease = self.next(holder);
        let begun = Instant::now();
        let name = &self.options.name;
        let params = PostParams::default();
        let written = match &self.seen {
            None => self.timed(self.leases.create(&params, &lease)).await?,
            Some(_) => self.timed(self.leases.replace(name, &params, &lease)).await?,
        };
        self.observe(Some(written));
        self.renewed = begun;
        Ok(())
    }

    fn next(&self, holder: Option<String>) -> Lease {
        let now = MicroTime(jiff::Timestamp::now());
        let before = self.seen.as_ref().map(|seen| seen.lease.clone()).unwrap_or_default();
        let spec = before.spec.unwrap_or_default();
        let changes_hands = spec.holder_identity != holder;
        let metadata = ObjectMeta { name: Some(self.options.name.clone()), ..before.metadata };
        let transitions = spec.lease_transitions.unwrap_or(0);
        let is_new_holder = changes_hands && holder.is_some();
        let spec = LeaseSpec {
            acquire_time: if is_new_holder { Some(now.clone()) } else { spec.acquire_time },
            holder_identity: holder,
            lease_duration_seconds: i32::try_from(self.options.duration.as_secs()).ok(),
            lease_transitions: Some(
                transitions.saturating_add(i32::from(is_new_holder && self.seen.is_some())),
            ),
            renew_time: Some(now),
            ..spec
        };
        Lease { metadata, spec: Some(spec) }
    }

    /// Renews the Lease until that fails, and returns why this process must stop leading. Calls `renewed` after each
    /// success.
    pub async fn renew_until_lost(&mut self, mut renewed: impl FnMut()) -> Lost {
        loop {
            tokio::time::sleep(self.options.retry).await;
            let deadline = self.renewed + self.options.renew_deadline;
            match tokio::time::timeout_at(deadline, self.renew()).await {
                Ok(Ok(())) => renewed(),
                Ok(Err(Renewal::TakenBy(holder))) => return Lost::TakenBy(holder),
                Ok(Err(Renewal::Failed(error))) => tracing::warn!(error, "cannot renew the Lease"),
                Err(_) => return Lost::DeadlinePassed(self.options.renew_deadline),
            }
        }
    }

    async fn renew(&mut self) -> Result<(), Renewal> {
        let identity = self.options.identity.clone();
        let Err(error) = self.write(Some(identity.clone())).await else { return Ok(()) };
        // An earlier write may have succeeded although its response was lost, so read the current state.
        let found = self.timed(self.leases.get_opt(&self.options.name)).await.map_err(Renewal::Failed)?;
        self.observe(found);
        let holder = self.seen.as_ref().and_then(|seen| seen.lease.spec.as_ref()?.holder_identity.clone());
        match holder {
            Some(holder) if holder != identity => Err(Renewal::TakenBy(holder)),
            _ => Err(Renewal::Failed(error)),
        }
    }

    /// Releases the Lease, so that the next process need not wait for its expiry. Call this only after all work has
    /// stopped.
    pub async fn release(&mut self) {
        match tokio::time::timeout(self.options.retry, self.write(None)).await {
            Ok(Ok(())) => tracing::info!("released the Lease"),
            Ok(Err(error)) => tracing::warn!(error, "cannot release the Lease; it will expire"),
            Err(_) => tracing::warn!("cannot release the Lease in time; it will expire"),
        }
    }

    async fn timed<T>(&self, call: impl Future<Output = kube::Result<T>>) -> Result<T, String> {
        let limit = self.options.call_timeout;
        match tokio::time::timeout(limit, call).await {
            Ok(answer) => answer.map_err(|error| error.to_string()),
            Err(_) => Err(format!("the API server did not answer within {limit:?}")),
        }
    }
}

enum Renewal {
    TakenBy(String),
    Failed(String),
}

#[cfg(test)]
mod tests;
