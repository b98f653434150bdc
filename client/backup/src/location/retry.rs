//! Retries requests with exponential backoff during an outage of the object store. The store client's own retries are
//! limited by count, not time, and end within seconds.

use super::cloud::without_secrets;
use crate::progress::{Outage, Outages};
use dtkv_host::backoff::Backoff;
use http::StatusCode;
use object_store::client::{HttpError, HttpErrorKind};
use object_store::{Error, RetryError};
use parking_lot::Mutex;
use std::time::Duration;
use tokio::time::Instant;

/// The retry timeout of interactive commands until the server has answered once. It is short, because the address may
/// be wrong.
pub const WAIT_BRIEFLY: Duration = Duration::from_secs(5);
/// The retry timeout of unattended commands, and of all commands once the server has answered. A node waits equally
/// long for the other end of a stream.
pub const WAIT_FOR_OUTAGE: Duration = Duration::from_secs(300);
const BACKOFF: Backoff = Backoff::new(Duration::from_millis(200), Duration::from_secs(5));
/// The cause is truncated to this length, because it is shown in the progress line.
const CAUSE_CHARS_MAX: usize = 200;

/// Retries the requests to one store, and tracks whether that store has ever answered.
pub(super) struct Retrier {
    /// The bucket and its server, for messages.
    store: String,
    /// The retry timeout until the server has answered once.
    initial_timeout: Duration,
    outages: Outages,
    contact: Mutex<Contact>,
}

#[derive(Clone, Copy, PartialEq)]
enum Contact {
    Never,
    Answered,
    /// A request has exhausted its retry timeout. Later requests fail fast, instead of each waiting that long again.
    GivenUp,
}

impl Retrier {
    pub fn new(store: String) -> Retrier {
        Retrier {
            store,
            initial_timeout: WAIT_BRIEFLY,
            outages: Outages::default(),
            contact: Contact::Never.into(),
        }
    }

    /// A new instance for the same store, with another initial timeout.
    pub fn with(&self, initial_timeout: Duration, outages: Outages) -> Retrier {
        Retrier { initial_timeout, outages, ..Retrier::new(self.store.clone()) }
    }

    /// Runs `request` until it succeeds, fails permanently or times out. The request must be idempotent.
    pub async fn retry<T, F>(&self, request: impl Fn() -> F) -> Result<T, Error>
    where
        F: Future<Output = Result<T, Error>>,
    {
        let began = Instant::now();
        let mut backoff = BACKOFF;
        let answer = loop {
            let error = match request().await {
                Err(error) if is_transient(&error) => error,
                answer => {
                    *self.contact.lock() = Contact::Answered;
                    break answer;
                }
            };
            let Some(limit) = self.limit(&error, began.elapsed()) else { break Err(error) };
            self.outages.record(Outage {
                store: self.store.clone(),
                cause: root_cause(&error),
                began,
                limit,
            });
            tokio::time::sleep(backoff.next_delay()).await;
        };
        self.outages.end(began);
        answer
    }

    /// The retry timeout for a request that failed with this error, or `None` if the timeout has passed.
    fn limit(&self, error: &Error, waited: Duration) -> Option<Duration> {
        let mut contact = self.contact.lock();
        if *contact == Contact::Never && status(error).is_some() {
            *contact = Contact::Answered;
        }
        let limit = match *contact {
            Contact::Never => self.initial_timeout,
            Contact::Answered => self.initial_timeout.max(WAIT_FOR_OUTAGE),
            Contact::GivenUp => Duration::ZERO,
        };
        if waited >= limit {
            *contact = Contact::GivenUp;
            return None;
        }
        Some(limit)
    }
}

/// The innermost error, redacted and truncated, because it may quote anything that the server sent.
fn root_cause(error: &Error) -> String {
    let first: &(dyn std::error::Error + 'static) = error;
    let root = std::iter::successors(Some(first), |error| error.source()).last().unwrap_or(first);
    without_secrets(&root.to_string()).chars().filter(|c| !c.is_control()).take(CAUSE_CHARS_MAX).collect()
}

pub(super) fn cause<T: std::error::Error + 'static>(error: &Error) -> Option<&T> {
    let first: &(dyn std::error::Error + 'static) = error;
    std::iter::successors(Some(first), |error| error.source()).find_map(|error| error.downcast_ref())
}

fn status(error: &Error) -> Option<StatusCode> {
    cause::<RetryError>(error)?.status()
}

fn is_transient(error: &Error) -> bool {
    match status(error) {
        Some(StatusCode::NOT_IMPLEMENTED) => false,
        Some(StatusCode::TOO_MANY_REQUESTS | StatusCode::REQUEST_TIMEOUT) => true,
        Some(status) => status.is_server_error(),
        None => cause::<HttpError>(error).is_some_and(|error| error.kind() != HttpErrorKind::InvalidRequest),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Progress;
    use std::io::ErrorKind;

    /// Simulates an outage of so many seconds. Returns whether the request succeeded, and how many seconds it took.
    async fn during(retrier: &Retrier, kind: HttpErrorKind, seconds: u64) -> (bool, u64) {
        let began = Instant::now();
        let request = || async move {
            let source = Box::new(HttpError::new(kind, std::io::Error::from(ErrorKind::ConnectionRefused)));
            if began.elapsed().as_secs() < seconds {
                Err(Error::Generic { store: "", source })
            } else {
                Ok(())
            }
        };
        (retrier.retry(request).await.is_ok(), began.elapsed().as_secs())
    }

    #[tokio::test(start_paused = true)]
    async fn by_default_only_a_server_that_has_answered_is_waited_for_and_only_once() {
        let retrier = Retrier::new(String::new());
        let away = HttpErrorKind::Connect;
        assert_eq!(during(&retrier, away, 60).await, (false, 6));
        assert_eq!(during(&retrier, away, 0).await, (true, 0));
        assert_eq!(during(&retrier, away, 290).await, (true, 291));
        assert_eq!(during(&retrier, HttpErrorKind::InvalidRequest, 60).await, (false, 0));
        assert_eq!(during(&retrier, away, 900).await, (false, 301));
        assert_eq!(during(&retrier, away, 900).await, (false, 0));
    }

    #[tokio::test(start_paused = true)]
    async fn unattended_work_waits_for_a_server_that_has_never_answered_and_says_so() {
        let progress = Progress::default();
        let away = HttpErrorKind::Connect;
        let retrier = || Retrier::new("s3://b".into()).with(WAIT_FOR_OUTAGE, progress.outages());
        let watch = async {
            progress.outage_begins().await;
            let first = progress.to_string();
            tokio::time::sleep(Duration::from_secs(100)).await;
            [first, progress.to_string()]
        };
        let first = retrier();
        let (ended, shown) = tokio::join!(during(&first, away, 290), watch);
        assert_eq!(ended, (true, 291));
        assert!(shown[0].starts_with("waiting up to 300 s more for s3://b: "), "{shown:?}");
        assert!(shown[1].contains("200 s more") && shown[1].ends_with("connection refused"), "{shown:?}");
        assert_eq!(progress.to_string(), Progress::default().to_string());

        let second = retrier();
        assert_eq!(during(&second, away, 900).await, (false, 301));
        assert_eq!(during(&second, away, 900).await, (false, 0));
    }
}
