//! Leader election: a lock that is renewed while held, and acquired again after a loss.

use super::{Lock, LockState};
use crate::dispatch::ended;
use crate::error::{Error, ErrorKind};
use crate::retry;
use crate::token::LockToken;
use parking_lot::Mutex;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;
use tokio::task::{JoinError, JoinHandle};

/// An event of an [`AutoRenewalLock`]. The two alternate, starting with `Acquired`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Leadership {
    /// This client holds the lock.
    Acquired(LockToken),
    /// This client no longer holds the lock.
    Lost(LockToken),
}

/// Acquires a lock, renews it, and acquires it again after a loss, until it is stopped: leader election.
///
/// When dropped, it releases the lock in the background without a further callback.
///
/// ```no_run
/// # async fn example(group: dtkv_client::Group) -> Result<(), dtkv_client::Error> {
/// use dtkv_client::{AutoRenewalLock, Leadership};
/// use std::time::Duration;
///
/// let lock = group.lock("app.leader")?;
/// let election = AutoRenewalLock::start(lock, Duration::from_secs(10), |event| match event {
///     Leadership::Acquired(token) => println!("leader, fencing token {}", token.fencing_token()),
///     Leadership::Lost(_) => println!("no longer leader"),
/// })?;
/// // ...
/// election.stop().await?;
/// # Ok(())
/// # }
/// ```
#[derive(Debug)]
pub struct AutoRenewalLock {
    lock: Lock,
    /// The driver ends when this is dropped.
    stop: watch::Sender<bool>,
    trouble: watch::Receiver<Option<Error>>,
    driver: JoinHandle<Result<(), Error>>,
}

impl AutoRenewalLock {
    /// Starts to acquire the lock. It is held for `lease` at a time, and renewed after a third of that. If renewals
    /// fail, the loss is reported when the hold ends at the latest.
    ///
    /// `callback` may block; its calls never overlap. `Lost` is therefore reported only after the callback for
    /// `Acquired` has returned; check [`Lock::token`] during long work. The lock is requested again after the callback
    /// for `Lost` has returned. If the callback panics, the lock is released for good.
    ///
    /// # Errors
    /// `Refused` with `InvalidTtl` above 36,500 days, `InvalidRequest` below 10 ms.
    pub fn start(
        lock: Lock,
        lease: Duration,
        callback: impl FnMut(Leadership) + Send + 'static,
    ) -> Result<AutoRenewalLock, Error> {
        crate::temp::ttl_ms(lease)?;
        if lease < Duration::from_millis(10) {
            return Err(Error::invalid(format!("the lock would be held for {lease:?}; use at least 10 ms")));
        }
        let runtime = lock.inner.group.handle.shared().runtime.clone();
        let (stop, stopped) = watch::channel(false);
        let (sender, trouble) = watch::channel(None);
        let callback = Arc::new(Mutex::new(callback));
        let driver = Driver { lock: lock.clone(), hold: lease, callback, stopped, trouble: sender };
        Ok(AutoRenewalLock { lock, stop, trouble, driver: runtime.spawn(driver.run()) })
    }

    /// Returns the lock, for its state and token.
    pub fn lock(&self) -> &Lock {
        &self.lock
    }

    /// Waits until the lock cannot be acquired for a reason that is not transient, and returns it: the store refuses
    /// the lock (for example, because its parent directory is missing), the lock was closed, or the callback panicked.
    /// After a refusal, the lock is still requested again.
    pub async fn failed(&self) -> Error {
        let mut trouble = self.trouble.clone();
        let error = trouble.wait_for(Option::is_some).await.ok().and_then(|error| error.clone());
        error.unwrap_or_else(ended)
    }

    /// Reports `Lost` to the callback, waits until it returns, and then releases the lock. If the callback takes longer
    /// than the hold, the lock expires before that.
    ///
    /// # Errors
    /// See [`Lock::unlock`]. The lock is no longer renewed and expires.
    pub async fn stop(mut self) -> Result<(), Error> {
        self.stop.send_replace(true);
        (&mut self.driver).await.unwrap_or(Ok(()))
    }
}

/// The wait is unlimited, so that the client keeps its position in the queue.
const WAIT: Duration = Duration::MAX;

struct Driver<F> {
    lock: Lock,
    hold: Duration,
    callback: Arc<Mutex<F>>,
    stopped: watch::Receiver<bool>,
    trouble: watch::Sender<Option<Error>>,
}

impl<F: FnMut(Leadership) + Send + 'static> Driver<F> {
    async fn run(self) -> Result<(), Error> {
        let mut stopped = self.stopped.clone();
        tokio::select! {
            () = self.elect() => {}
            // The handle was dropped.
            () = async { while stopped.changed().await.is_ok() {} } => {}
        }
        self.lock.unlock().await.map(drop)
    }

    async fn is_stopped(&self) {
        // If the sender is gone, `run` ends this task.
        let _ = self.stopped.clone().wait_for(|stopped| *stopped).await;
    }

    async fn elect(&self) {
        let mut failures = 0;
        while !*self.stopped.borrow() {
            let asked = tokio::select! {
                // Dropping this call leaves the queue.
                asked = self.lock.try_lock(self.hold, WAIT) => asked,
                () = self.is_stopped() => return,
            };
            let error = match asked {
                Ok(None) => continue,
                Ok(Some(token)) => {
                    failures = 0;
                    self.trouble.send_replace(None);
                    if self.hold(token).await.is_ok() {
                        continue;
                    }
                    let what = "the callback panicked; the lock is released, start a new election";
                    return self.record_failure(self.lock.inner.invalid(what));
                }
                Err(error) => error,
            };
            self.record_failure(error);
            if self.lock.state() == LockState::Closed {
                return;
            }
            failures += 1;
            let _ = tokio::time::timeout(retry::delay(failures), self.is_stopped()).await;
        }
    }

    fn record_failure(&self, error: Error) {
        if !matches!(error.kind(), ErrorKind::Refused(_) | ErrorKind::InvalidRequest) {
            return tracing::debug!(%error, "request for a lock failed; trying again");
        }
        if self.trouble.borrow().is_none() {
            tracing::warn!(%error, "cannot acquire the lock of an election");
        }
        self.trouble.send_replace(Some(error));
    }

    /// Renews a grant until it is lost or released, and reports both its start and its end.
    async fn hold(&self, token: LockToken) -> Result<(), JoinError> {
        let mut acquired = self.report(Leadership::Acquired(token.clone()));
        let mut renewing = pin!(self.renew(&token));
        let was_reported = tokio::select! {
            was_reported = &mut acquired => {
                let was_reported = was_reported?;
                renewing.await;
                was_reported
            }
            () = &mut renewing => acquired.await?,
        };
        if was_reported {
            // The callback finishes its work as the holder before this client releases the lock or requests it again.
            self.report(Leadership::Lost(token.clone())).await?;
        }
        Ok(())
    }

    /// Runs the callback on a thread where it may block. Returns false if the grant ended before it was reported.
    fn report(&self, event: Leadership) -> JoinHandle<bool> {
        let lock = self.lock.clone();
        let callback = self.callback.clone();
        tokio::task::spawn_blocking(move || {
            let is_over =
                matches!(&event, Leadership::Acquired(token) if lock.token().as_ref() != Some(token));
            drop(lock);
            if !is_over {
                (*callback.lock())(event);
            }
            !is_over
        })
    }

    async fn renew(&self, token: &LockToken) {
        tokio::select! {
            () = self.lock.keep_renewing(token, self.hold) => {}
            () = self.is_stopped() => {}
        }
    }
}
