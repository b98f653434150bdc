//! Distributed locks: one holder at a time, a FIFO queue in the store, a TTL (the *hold*), and a fencing token for each
//! grant.

mod auto;
mod guard;
mod inner;
mod renewal;
mod requests;
mod state;

pub use auto::{AutoRenewalLock, Leadership};
pub use guard::{AcquireOptions, LockGuard};
pub use state::LockState;

use crate::answer::OpAnswer;
use crate::check::check;
use crate::error::Error;
use crate::group::Group;
use crate::key_permit::KeyPermit;
use crate::packed::lock::entry_key;
use crate::packed::{Kind, Op};
use crate::temp::ttl_ms;
use crate::token::LockToken;
use crate::v1::{Code, Consistency};
use bytes::Bytes;
use inner::{EntryGuard, Inner, Wait};
use requests::{Request, RequestQueue};
use state::State;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::Instant;

/// A lock in a keyspace or group that the program renews itself; [`Group::acquire`] is simpler. Each client has one object
/// for a lock, which is cheap to clone.
///
/// The hold starts before the request is sent, by the clock of this machine. While this object reports the lock as
/// held, the store agrees, provided that both clocks run at nearly the same rate. Still [guard](Group::guarded) the
/// writes that only the holder may make: a process can be suspended between its check of the lock and its write.
///
/// When the hold ends or the last clone is dropped, the client releases the lock in the background. For that, it can
/// outlive its own drop by the duration of one request.
#[derive(Clone)]
pub struct Lock {
    inner: Arc<Inner>,
}

impl Group {
    /// Returns the lock with this key. The parent directory must exist. The lock itself exists in the store only while
    /// a client holds it or waits for it.
    ///
    /// # Errors
    /// - `Refused` with `InvalidKey` or `KeyTooLong`.
    /// - `InvalidRequest`: this client already has an object for the lock. Clone that one.
    pub fn lock(&self, key: impl AsRef<[u8]>) -> Result<Lock, Error> {
        let key = checked_key(key.as_ref())?;
        let Some(permit) = KeyPermit::try_take(self, &key) else {
            let name = String::from_utf8_lossy(&key);
            return Err(Error::invalid(format!(
                "this client already has an object for lock {name} of {self}; clone it, or close it first"
            )));
        };
        Ok(Lock::new(self, key, permit))
    }
}

fn checked_key(key: &[u8]) -> Result<Bytes, Error> {
    check(&Op::new(Kind::Unlock, key, b""))?;
    Ok(Bytes::copy_from_slice(key))
}

impl Lock {
    fn new(group: &Group, key: Bytes, permit: KeyPermit) -> Lock {
        let requests = RequestQueue::of(&group.handle, group.name(), &key);
        let entry = entry_key(&key, &group.handle.shared().options.identity.client_id);
        let mut group = group.clone().with_consistency(Consistency::Linearizable);
        group.guard = None;
        let inner = Inner {
            group,
            requests,
            permit: parking_lot::Mutex::new(Some(permit)),
            key,
            entry: entry.into(),
            state: watch::Sender::default(),
            unlocks: watch::Sender::default(),
            busy: tokio::sync::Mutex::default(),
            on_lost: parking_lot::Mutex::default(),
        };
        Lock { inner: Arc::new(inner) }
    }

    /// Returns the key of the lock.
    pub fn key(&self) -> &Bytes {
        &self.inner.key
    }

    /// Acquires the lock for `hold`. If another client holds it, waits in its queue for up to `wait`, which can be
    /// longer than `hold`. Returns `None` if the lock was not granted in time. The client then leaves the queue, as it
    /// does if this call is dropped.
    ///
    /// If the store already considers this client the holder, after a lost answer or a restart with the same client id,
    /// the call returns that grant.
    ///
    /// # Errors
    /// - `Refused` with `ParentDirNotExists`, `ParentNotDir`, `ParentIsLock`, `UnderTempDir`, `NotLockNode` or
    ///   `InvalidTtl`.
    /// - `InvalidRequest`: this object already holds the lock, is closed, or runs another operation. Use
    ///   [`Lock::update_lease`] to renew a lock.
    /// - `OutcomeUnknown`: [`Lock::state`] is then [`LockState::Unknown`].
    /// - `DidNotHappen`, also if the wait ends while a full keyspace or node refuses the place in the queue.
    pub async fn try_lock(&self, hold: Duration, wait: Duration) -> Result<Option<LockToken>, Error> {
        let inner = &self.inner;
        ttl_ms(hold)?;
        let _busy = inner.busy.try_lock().map_err(|_| inner.is_busy())?;
        // Releases an expired grant before this request.
        inner.expire();
        match inner.public_state() {
            LockState::Locked => return Err(inner.invalid("this client already holds it; renew it instead")),
            LockState::Closed => return Err(inner.invalid("this object is closed; create a new one")),
            LockState::NotLocked | LockState::Unknown => {}
        }
        let mut unlocks = inner.unlocks.subscribe();
        let sent = Instant::now();
        // From here on, the store can have an entry that must be removed if this call fails or is dropped.
        let entry = EntryGuard { inner, is_left: true };
        let mut refusal = None;
        let granted = match inner.request_lock(hold, wait).await {
            Ok(OpAnswer::Token(Code::Success | Code::LockBySelf, token)) => inner.granted(token, sent + hold),
            Ok(OpAnswer::Token(Code::LockByOther, _)) if wait.is_zero() => None,
            Ok(OpAnswer::Token(Code::LockByOther, _)) => {
                let mut wait = Wait::new(sent, hold, wait);
                tokio::select! {
                    granted = inner.wait_for_grant(&mut wait) => {
                        if granted.is_none() {
                            refusal = wait.into_refusal();
                        }
                        granted
                    }
                    _ = unlocks.changed() => None,
                }
            }
            Ok(answer) => {
                entry.keep();
                inner.set(State::NotLocked);
                return Err(Error::refused(answer.code()));
            }
            Err(error) => {
                entry.keep();
                inner.set(if inner.requests.has_entry() { State::Unknown } else { State::NotLocked });
                return Err(error);
            }
        };
        // Without a grant, there can still be an entry in the queue, even from an earlier call.
        if granted.is_some() || inner.unlock(None).await.is_ok() {
            entry.keep();
        }
        refusal.map_or(Ok(granted), Err)
    }

    /// Releases the lock, or leaves its queue; a waiting [`Lock::try_lock`] then returns `None`. Returns whether this
    /// client held the lock. Succeeds if there is nothing to release.
    ///
    /// # Errors
    /// `DidNotHappen` or `OutcomeUnknown`. The state is then [`LockState::Unknown`], and the client keeps trying in the
    /// background.
    pub async fn unlock(&self) -> Result<bool, Error> {
        let inner = &self.inner;
        inner.unlocks.send_modify(|unlocks| *unlocks += 1);
        let _busy = inner.busy.lock().await;
        inner.expire();
        let state = inner.state.borrow().clone();
        let token = state.token();
        match state {
            State::Closed => return Ok(false),
            // From now on, the holder must not rely on it.
            State::Locked(_) => inner.set(State::Unknown),
            State::NotLocked | State::Unknown => {}
        }
        let unlocked = inner.unlock(token).await;
        if unlocked.is_err() {
            inner.requests.leave(&inner.group, token);
        }
        unlocked
    }

    /// Renews the lock, to hold it for `hold` from this call on. A hold that ends earlier than before takes effect in
    /// this client at once, even if the call fails.
    ///
    /// # Errors
    /// - `Refused` with `Fenced`, `NotFound` or `LockByOther`: the lock was lost.
    /// - `Refused` with `InvalidTtl`.
    /// - `InvalidRequest`: this object does not hold the lock, or runs another operation.
    /// - `DidNotHappen` or `OutcomeUnknown`: the lock is still held until its previous end, see [`Lock::lease_left`].
    pub async fn update_lease(&self, hold: Duration) -> Result<LockToken, Error> {
        let inner = &self.inner;
        let hold_ms = ttl_ms(hold)?;
        let _busy = inner.busy.try_lock().map_err(|_| inner.is_busy())?;
        let Some(token) = self.token() else {
            return Err(inner.invalid("this client does not hold it; acquire it first"));
        };
        let until = Instant::now() + hold;
        inner.shorten(&token, until);
        let request = Request::UpdateLease { hold_ms, token: token.fencing_token() };
        match inner.requests.send_in_order(&inner.group, request).await?.code() {
            Code::Success if inner.extend(&token, until) => Ok(token),
            Code::Success => Err(inner.lost(&token, "its hold ended before the store answered")),
            code => {
                inner.lose(&token);
                Err(Error::refused(code))
            }
        }
    }

    /// Returns the state of the lock in this client, by its own clock.
    pub fn state(&self) -> LockState {
        self.inner.public_state()
    }

    /// Returns the grant while this client holds the lock.
    pub fn token(&self) -> Option<LockToken> {
        self.inner.state.borrow().grant(Instant::now()).map(|grant| grant.token.clone())
    }

    /// Returns how long this client still holds the lock; 0 if it does not.
    pub fn lease_left(&self) -> Duration {
        let now = Instant::now();
        self.inner.state.borrow().grant(now).map_or(Duration::ZERO, |grant| grant.until - now)
    }

    /// Waits until this client no longer holds the lock: the hold ended, or the lock was lost or released.
    pub async fn released(&self) {
        let mut state = self.inner.state.subscribe();
        loop {
            let until = match state.borrow_and_update().grant(Instant::now()) {
                Some(grant) => grant.until,
                None => return,
            };
            tokio::select! {
                () = tokio::time::sleep_until(until) => {}
                changed = state.changed() => if changed.is_err() { return },
            }
        }
    }

    /// Sets a callback for grants that end without [`Lock::unlock`]: the hold ended, or the store granted the lock to
    /// another client. It is called once for each grant, must return quickly and must not block.
    pub fn on_lost(&self, callback: impl Fn(&LockToken) + Send + Sync + 'static) {
        *self.inner.on_lost.lock() = Some(Arc::new(callback));
    }

    /// Releases the lock and closes this object and its clones. [`Group::lock`] can then create a new one.
    ///
    /// # Errors
    /// See [`Lock::unlock`]. The object is closed even then.
    pub async fn close(self) -> Result<(), Error> {
        self.unlock_and_close().await.map(drop)
    }

    /// Releases the lock and closes this object. Returns whether this client held the lock.
    async fn unlock_and_close(&self) -> Result<bool, Error> {
        let unlocked = self.unlock().await;
        self.inner.set(State::Closed);
        self.inner.permit.lock().take();
        unlocked
    }
}

impl std::fmt::Debug for Lock {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let key = String::from_utf8_lossy(&self.inner.key);
        write!(f, "Lock({key} of {}, {:?})", self.inner.group, self.state())
    }
}
