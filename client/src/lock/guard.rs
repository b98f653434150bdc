//! RAII guards for locks: the client renews a grant until its guard is dropped.

use super::{Lock, checked_key};
use crate::answer::MkdirOptions;
use crate::dispatch::task_ended;
use crate::error::Error;
use crate::group::Group;
use crate::key_permit::KeyPermit;
use crate::retry;
use crate::temp::{safety_margin, ttl_ms};
use crate::token::LockToken;
use crate::v1::Code;
use std::time::Duration;
use tokio::sync::{oneshot, watch};
use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep};

/// Options of [`Group::acquire_with`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct AcquireOptions {
    /// How long to wait in the queue; by default without a limit.
    pub wait: Duration,
    /// Create missing parents as permanent directories; on by default.
    pub create_parents: bool,
    /// How long before the lock can expire it counts as [lost](LockGuard::lost); by default a tenth of the TTL.
    pub margin: Option<Duration>,
}

impl Default for AcquireOptions {
    fn default() -> AcquireOptions {
        AcquireOptions { wait: Duration::MAX, create_parents: true, margin: None }
    }
}

/// One grant of a lock. The client renews it until it is released or lost, and does not acquire it again.
///
/// Dropping the guard releases the lock in the background. A program that is about to exit should call
/// [`LockGuard::release`], or else others wait for the TTL.
#[derive(Debug)]
#[must_use = "the lock is released when the guard is dropped"]
pub struct LockGuard {
    lock: Lock,
    token: LockToken,
    margin: Duration,
    loss: watch::Receiver<Option<Error>>,
    /// The task releases the lock when this is dropped.
    hold: oneshot::Sender<()>,
    task: JoinHandle<Result<(), Error>>,
}

impl Group {
    /// Waits in the queue of a lock until it is granted, also through outages, and creates missing parents. If this process
    /// dies, the lock expires after `ttl`; 10 s outlast an election.
    ///
    /// Locks are not reentrant: two calls exclude each other, also in one client. Cancel safe: dropping the call leaves the
    /// queue, so `tokio::time::timeout` can limit it.
    ///
    /// ```no_run
    /// # async fn example(config: dtkv_client::Group) -> Result<(), dtkv_client::Error> {
    /// let lock = config.acquire("job.lock", std::time::Duration::from_secs(10)).await?;
    /// // Refused if the lock has been lost meanwhile.
    /// config.guarded(lock.token()).put("job.state", "done").await?;
    /// lock.release().await?;
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// The errors of [`Lock::try_lock`] that are not transient.
    pub async fn acquire(&self, key: impl AsRef<[u8]>, ttl: Duration) -> Result<LockGuard, Error> {
        let mut failures = 0_u32;
        loop {
            match self.acquire_with(key.as_ref(), ttl, AcquireOptions::default()).await {
                Ok(Some(guard)) => return Ok(guard),
                Ok(None) => {}
                Err(error) if retry::is_transient(&error) => {
                    tracing::warn!(%error, "cannot acquire a lock; still trying");
                }
                Err(error) => return Err(error),
            }
            failures = failures.saturating_add(1);
            sleep(retry::delay(failures)).await;
        }
    }

    /// Like [`Group::acquire`], but returns `None` instead of waiting for another holder.
    ///
    /// # Errors
    /// See [`Lock::try_lock`].
    pub async fn try_acquire(
        &self,
        key: impl AsRef<[u8]>,
        ttl: Duration,
    ) -> Result<Option<LockGuard>, Error> {
        let options = AcquireOptions { wait: Duration::ZERO, ..AcquireOptions::default() };
        self.acquire_with(key, ttl, options).await
    }

    /// Like [`Group::acquire`], with options. Returns `None` if the lock was not granted in time. Unlike `acquire`, it fails
    /// if the store does not answer its first request.
    ///
    /// # Errors
    /// See [`Lock::try_lock`].
    pub async fn acquire_with(
        &self,
        key: impl AsRef<[u8]>,
        ttl: Duration,
        options: AcquireOptions,
    ) -> Result<Option<LockGuard>, Error> {
        let key = checked_key(key.as_ref())?;
        ttl_ms(ttl)?;
        let margin = options.margin.unwrap_or(safety_margin(ttl));
        if margin > ttl / 3 {
            return Err(Error::invalid(format!(
                "the margin is {margin:?}; use at most a third of the TTL of {ttl:?}"
            )));
        }
        let began = Instant::now();
        let Some(permit) = KeyPermit::take(self, &key, options.wait).await else { return Ok(None) };
        let lock = Lock::new(self, key, permit);
        let mut has_created_parents = false;
        loop {
            let wait = options.wait.saturating_sub(began.elapsed());
            // Each holder may remove the parents again.
            let may_create = options.create_parents && !(has_created_parents && wait.is_zero());
            let token = match lock.try_lock(ttl, wait).await {
                Ok(Some(token)) => token,
                Ok(None) => return Ok(None),
                Err(error) if error.code() == Some(Code::ParentDirNotExists) && may_create => {
                    create_parents(&lock).await?;
                    has_created_parents = true;
                    continue;
                }
                Err(error) => return Err(error),
            };
            // After a long wait, the client may learn of its grant late.
            if lock.lease_left() > ttl / 2 || lock.update_lease(ttl).await.is_ok() {
                return Ok(Some(LockGuard::new(lock, token, ttl, margin)));
            }
            lock.unlock().await?;
            if wait.is_zero() {
                return Ok(None);
            }
        }
    }
}

async fn create_parents(lock: &Lock) -> Result<(), Error> {
    let key = lock.key();
    let end = key.iter().rposition(|byte| *byte == b'.').unwrap_or(0);
    lock.inner.group.mkdir_with(&key[..end], MkdirOptions { create_parents: true }).await.map(drop)
}

impl LockGuard {
    fn new(lock: Lock, token: LockToken, ttl: Duration, margin: Duration) -> LockGuard {
        let (hold, released) = oneshot::channel();
        let (report, loss) = watch::channel(None);
        let runtime = &lock.inner.group.handle.shared().runtime;
        let task =
            runtime.spawn(renew_until_dropped(lock.clone(), token.clone(), ttl, margin, report, released));
        LockGuard { lock, token, margin, loss, hold, task }
    }

    /// Returns the grant, for [`Group::guarded`] and for other systems that check fencing tokens.
    pub fn token(&self) -> &LockToken {
        &self.token
    }

    /// Returns whether the lock is still held, by the clock of this machine.
    pub fn is_held(&self) -> bool {
        self.loss.borrow().is_none() && self.time_left() > self.margin
    }

    /// Returns how long no other client can get the lock, even if every further renewal fails.
    pub fn time_left(&self) -> Duration {
        self.lock.lease_left()
    }

    /// Waits until the lock is lost, and returns the cause. If renewals fail, that is after 90 % of the TTL, which leaves the
    /// program the rest to stop. A paused process notices it too late, so [guard](Group::guarded) your writes. Cancel safe.
    pub async fn lost(&self) -> Error {
        let mut loss = self.loss.clone();
        let cause = loss.wait_for(Option::is_some).await.ok().and_then(|cause| cause.clone());
        cause.unwrap_or_else(task_ended)
    }

    /// Releases the lock.
    ///
    /// # Errors
    /// - `Refused` with `Fenced`: the lock had been lost.
    /// - `DidNotHappen` or `OutcomeUnknown`: the client keeps trying in the background, and else the lock expires.
    pub async fn release(self) -> Result<(), Error> {
        drop(self.hold);
        self.task.await.unwrap_or_else(|_| Err(task_ended()))
    }
}

/// Renews the grant until the guard is dropped, and then releases it.
async fn renew_until_dropped(
    lock: Lock,
    token: LockToken,
    ttl: Duration,
    margin: Duration,
    report: watch::Sender<Option<Error>>,
    mut released: oneshot::Receiver<()>,
) -> Result<(), Error> {
    let loss = tokio::select! {
        biased;
        () = nearly_expired(&lock, margin) => Some(lost(&lock, "no renewal succeeded in time")),
        () = lock.keep_renewing(&token, ttl) => Some(lost(&lock, "the store no longer has this grant")),
        _ = &mut released => None,
    };
    let Some(loss) = loss else {
        let was_held = lock.unlock_and_close().await?;
        return if was_held { Ok(()) } else { Err(lost(&lock, "the store no longer had this grant")) };
    };
    tracing::warn!("{}", loss.message());
    report.send_replace(Some(loss.clone()));
    // The program may need the rest of the TTL to stop.
    tokio::select! {
        _ = released => {}
        () = lock.released() => {}
    }
    // A failure changes nothing, because the grant is about to expire.
    let _ = lock.unlock_and_close().await;
    Err(loss)
}

async fn nearly_expired(lock: &Lock, margin: Duration) {
    while lock.lease_left() > margin {
        sleep(lock.lease_left().saturating_sub(margin)).await;
    }
}

fn lost(lock: &Lock, why: &str) -> Error {
    let key = String::from_utf8_lossy(lock.key());
    Error::refused_with(Code::Fenced, &format!("lock {key} was lost: {why}"))
}
