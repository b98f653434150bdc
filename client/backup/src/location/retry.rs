//! Repeats requests while an object store is away. Its own retries are counted, not timed, and end within seconds.

use http::StatusCode;
use object_store::client::{HttpError, HttpErrorKind};
use object_store::{Error, RetryError};
use parking_lot::Mutex;
use std::time::Duration;
use tokio::time::Instant;

/// Until the server has answered, its address may be wrong.
const AT_FIRST: Duration = Duration::from_secs(5);
/// A node waits as long for the other end of a stream.
const OUTAGE_MAX: Duration = Duration::from_secs(300);
const PAUSE_MIN: Duration = Duration::from_millis(200);
const PAUSE_MAX: Duration = Duration::from_secs(5);

/// For how long the requests to one store are repeated.
pub(super) struct Patience(Mutex<Duration>);

impl Default for Patience {
    fn default() -> Patience {
        Patience(Mutex::new(AT_FIRST))
    }
}

impl Patience {
    /// The request must be safe to repeat.
    pub async fn retry<T, F>(&self, request: impl Fn() -> F) -> Result<T, Error>
    where
        F: Future<Output = Result<T, Error>>,
    {
        let (began, mut pause) = (Instant::now(), PAUSE_MIN);
        loop {
            let error = match request().await {
                Err(error) if may_pass(&error) => error,
                answer => {
                    *self.0.lock() = OUTAGE_MAX;
                    return answer;
                }
            };
            if !self.lasts(&error, began.elapsed()) {
                return Err(error);
            }
            tokio::time::sleep(pause).await;
            pause = (2 * pause).min(PAUSE_MAX);
        }
    }

    fn lasts(&self, error: &Error, waited: Duration) -> bool {
        let mut limit = self.0.lock();
        if *limit == AT_FIRST && status(error).is_some() {
            *limit = OUTAGE_MAX;
        }
        if waited >= *limit {
            // Otherwise each of the following requests would wait as long again.
            *limit = Duration::ZERO;
        }
        !limit.is_zero()
    }
}

fn cause<T: std::error::Error + 'static>(error: &Error) -> Option<&T> {
    let first: &(dyn std::error::Error + 'static) = error;
    std::iter::successors(Some(first), |error| error.source()).find_map(|error| error.downcast_ref())
}

fn status(error: &Error) -> Option<StatusCode> {
    cause::<RetryError>(error)?.status()
}

fn may_pass(error: &Error) -> bool {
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
    use std::io::ErrorKind;

    /// Whether a request that fails in this way for so many seconds succeeds, and the seconds that it takes.
    async fn during(patience: &Patience, kind: HttpErrorKind, seconds: u64) -> (bool, u64) {
        let began = Instant::now();
        let request = || async move {
            let source = Box::new(HttpError::new(kind, std::io::Error::from(ErrorKind::ConnectionRefused)));
            if began.elapsed().as_secs() < seconds {
                Err(Error::Generic { store: "", source })
            } else {
                Ok(())
            }
        };
        (patience.retry(request).await.is_ok(), began.elapsed().as_secs())
    }

    #[tokio::test(start_paused = true)]
    async fn only_a_server_that_has_answered_is_waited_for_and_only_once() {
        let (patience, away) = (Patience::default(), HttpErrorKind::Connect);
        assert_eq!(during(&patience, away, 60).await, (false, 6));
        assert_eq!(during(&patience, away, 0).await, (true, 0));
        assert_eq!(during(&patience, away, 290).await, (true, 291));
        assert_eq!(during(&patience, HttpErrorKind::InvalidRequest, 60).await, (false, 0));
        assert_eq!(during(&patience, away, 900).await, (false, 301));
        assert_eq!(during(&patience, away, 900).await, (false, 0));
    }
}
