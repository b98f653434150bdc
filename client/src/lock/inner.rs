//! The state that the clones of a lock share, and the tasks that outlive a call.

use super::requests::{Request, RequestQueue};
use super::state::{Grant, LockState, State};
use crate::answer::OpAnswer;
use crate::error::Error;
use crate::group::Group;
use crate::key_permit::KeyPermit;
use crate::packed::lock::LockEntry;
use crate::temp::ttl_ms;
use crate::token::LockToken;
use crate::v1::Code;
use crate::v1::failure::Reason;
use crate::watch::StateWatch;
use bytes::Bytes;
use parking_lot::Mutex;
use std::sync::{Arc, Weak};
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::Instant;

/// How often to read a waiting entry, in case the watch is late.
const POLL_INTERVAL: Duration = Duration::from_secs(5);
/// How often to read a waiting entry if the watch has failed.
const POLL_INTERVAL_UNWATCHED: Duration = Duration::from_millis(500);

pub(super) type OnLost = Arc<dyn Fn(&LockToken) + Send + Sync>;

pub(super) struct Inner {
    pub(super) group: Group,
    pub(super) requests: Arc<RequestQueue>,
    /// `None` once the object is closed.
    pub(super) permit: Mutex<Option<KeyPermit>>,
    pub(super) key: Bytes,
    pub(super) entry: Bytes,
    pub(super) state: watch::Sender<State>,
    /// Counts calls of `unlock`, each of which ends a waiting `try_lock`.
    pub(super) unlocks: watch::Sender<u64>,
    /// Locked during an operation.
    pub(super) busy: tokio::sync::Mutex<()>,
    pub(super) on_lost: Mutex<Option<OnLost>>,
}

/// A request that waits in the queue.
pub(super) struct Wait {
    asked: Instant,
    hold: Duration,
    over: Instant,
    /// When to renew the entry in the queue, which expires after `hold`.
    renew_at: Option<Instant>,
    /// Why the last renewal was refused, if the store was full or the lock is gone.
    refusal: Option<Error>,
}

/// Longest wait, because an `Instant` can overflow.
const WAIT_MAX: Duration = Duration::from_secs(100 * 365 * 86_400);

impl Wait {
    pub(super) fn new(asked: Instant, hold: Duration, wait: Duration) -> Wait {
        let mut wait = Wait { asked, hold, over: asked + wait.min(WAIT_MAX), renew_at: None, refusal: None };
        wait.renewed(asked);
        wait
    }

    /// The entry was renewed with a request sent at `asked`.
    fn renewed(&mut self, asked: Instant) {
        let outlasts_entry = asked + self.hold < self.over;
        self.renew_at = outlasts_entry.then_some(asked + self.hold / 3);
        self.refusal = None;
    }

    /// Why the wait has failed, unless another client had the lock.
    pub(super) fn into_refusal(self) -> Option<Error> {
        self.refusal
    }

    async fn until_renewal(&self) {
        match self.renew_at {
            Some(at) => tokio::time::sleep_until(at).await,
            None => std::future::pending().await,
        }
    }
}

impl Inner {
    pub(super) fn set(&self, state: State) {
        self.state.send_replace(state);
    }

    pub(super) fn public_state(&self) -> LockState {
        self.state.borrow().public(Instant::now())
    }

    pub(super) fn invalid(&self, what: &str) -> Error {
        Error::invalid(format!("lock {}: {what}", String::from_utf8_lossy(&self.key)))
    }

    pub(super) fn is_busy(&self) -> Error {
        self.invalid("another operation of this object is running; wait for it")
    }

    /// Records a grant. `None` if its hold has already ended.
    pub(super) fn granted(self: &Arc<Self>, fencing_token: u64, until: Instant) -> Option<LockToken> {
        if until <= Instant::now() {
            return None;
        }
        let token = LockToken::new(&self.key, fencing_token);
        let before = self.state.send_replace(State::Locked(Grant { token: token.clone(), until }));
        if !matches!(before, State::Locked(grant) if grant.token == token) {
            let runtime = self.group.handle.shared().runtime.clone();
            runtime.spawn(end_hold(Arc::downgrade(self), self.state.subscribe(), token.clone()));
        }
        Some(token)
    }

    /// Moves the end of a grant. False if the lock is no longer held.
    pub(super) fn extend(&self, token: &LockToken, until: Instant) -> bool {
        self.state.send_if_modified(|state| match state {
            State::Locked(grant) if grant.token == *token && Instant::now() < grant.until => {
                grant.until = until;
                true
            }
            _ => false,
        })
    }

    pub(super) fn shorten(&self, token: &LockToken, until: Instant) {
        self.state.send_if_modified(|state| match state {
            State::Locked(grant) if grant.token == *token && until < grant.until => {
                grant.until = until;
                true
            }
            _ => false,
        });
    }

    /// Records the loss of a grant.
    pub(super) fn lose(&self, token: &LockToken) {
        self.end(|grant| grant.token == *token);
    }

    /// Ends the grant if its hold is over.
    pub(super) fn expire(&self) {
        self.end(|grant| grant.until <= Instant::now());
    }

    /// Ends a grant, reports that once, and releases the lock in the store. Otherwise a keep-alive of this client could
    /// renew it forever while others wait.
    fn end(&self, is_over: impl Fn(&Grant) -> bool) {
        let mut ended = None;
        self.state.send_if_modified(|state| {
            ended = match state {
                State::Locked(grant) if is_over(grant) => Some(grant.token.clone()),
                _ => None,
            };
            if ended.is_some() {
                *state = State::NotLocked;
            }
            ended.is_some()
        });
        let Some(token) = ended else { return };
        self.requests.leave(&self.group, Some(token.fencing_token()));
        let callback = self.on_lost.lock().clone();
        if let Some(callback) = callback {
            callback(&token);
        }
    }

    pub(super) fn lost(&self, token: &LockToken, why: &str) -> Error {
        self.lose(token);
        let message = format!("lock {}: {why}", String::from_utf8_lossy(&self.key));
        Error::did_not_happen(Reason::Unspecified, message)
    }

    /// Requests the lock, or an entry in its queue. A client that is already in the queue keeps its position.
    pub(super) async fn request_lock(&self, hold: Duration, wait: Duration) -> Result<OpAnswer, Error> {
        let wait_ms = u64::try_from(wait.min(hold).as_millis()).unwrap_or(u64::MAX);
        self.requests.send_in_order(&self.group, Request::TryLock { hold_ms: ttl_ms(hold)?, wait_ms }).await
    }

    /// Renews the entry in the queue. Returns the token if the answer already contains the grant.
    async fn renew_entry(self: &Arc<Self>, wait: &mut Wait) -> Option<LockToken> {
        let sent = Instant::now();
        match self.request_lock(wait.hold, wait.over - sent).await {
            Ok(OpAnswer::Token(Code::Success | Code::LockBySelf, token)) => {
                self.granted(token, sent + wait.hold)
            }
            Ok(OpAnswer::Token(Code::LockByOther, _)) => {
                wait.renewed(sent);
                None
            }
            Ok(answer) => {
                // The key no longer names a lock, or its directory was removed.
                wait.refusal = Some(Error::refused(answer.code()));
                wait.renew_at = None;
                wait.over = sent;
                None
            }
            Err(error) => {
                tracing::debug!(%error, "cannot renew the place in the queue of a lock; trying again");
                wait.renew_at = Some(Instant::now() + wait.hold / 10);
                if matches!(error.reason(), Reason::QuotaExceeded | Reason::Overloaded) {
                    wait.refusal = Some(error);
                }
                None
            }
        }
    }

    /// Waits until this client's entry holds the lock or the wait is over. A watch of the entry reports the grant. The
    /// entry is read after each event, and periodically in case the watch is late.
    pub(super) async fn wait_for_grant(self: &Arc<Self>, wait: &mut Wait) -> Option<LockToken> {
        let mut pushes = Some(self.group.watch(&self.entry));
        loop {
            let interval = if pushes.is_some() { POLL_INTERVAL } else { POLL_INTERVAL_UNWATCHED };
            tokio::select! {
                () = pushed(&mut pushes) => {}
                () = tokio::time::sleep(interval) => {}
                () = tokio::time::sleep_until(wait.over) => return None,
                () = wait.until_renewal() => {
                    if let Some(token) = self.renew_entry(wait).await {
                        return Some(token);
                    }
                    continue;
                }
            }
            let looked = Instant::now();
            let Ok(Ok(node)) = tokio::time::timeout_at(wait.over, self.group.get(&self.entry)).await else {
                continue;
            };
            let Some(entry) = node.as_ref().and_then(|node| LockEntry::read(node.value.as_deref()?)) else {
                // The entry has expired or was removed; request another one.
                wait.renew_at = Some(looked);
                continue;
            };
            if (1..self.requests.index()).contains(&entry.token) {
                // A restore has brought back an earlier grant. Asking again replaces its token.
                wait.renew_at = Some(looked);
            } else if entry.token != 0 {
                let left = node.and_then(|node| node.ttl_remaining_ms).map(Duration::from_millis);
                // The hold started with the grant, which came later than the request.
                let until = left.map_or(wait.asked + wait.hold, |left| looked + left);
                return self.granted(entry.token, until);
            }
        }
    }

    /// Releases the grant with this token, or, without a token, any grant or entry in the queue.
    pub(super) async fn unlock(&self, token: Option<u64>) -> Result<bool, Error> {
        let answer = self.requests.send_in_order(&self.group, Request::Unlock(token)).await?;
        self.set(State::NotLocked);
        match answer.code() {
            Code::Success => Ok(true),
            Code::LockByOther | Code::NotFound | Code::Fenced => Ok(false),
            code => Err(Error::refused(code)),
        }
    }
}

impl Drop for Inner {
    fn drop(&mut self) {
        let state = self.state.borrow().clone();
        if state == State::Closed {
            return;
        }
        // The permit is dropped afterwards, so the release precedes all requests of a new object.
        if self.requests.has_entry() {
            self.requests.leave(&self.group, state.token());
        }
    }
}

/// Waits until the entry no longer waits in the queue. Removes a watch that has ended.
async fn pushed(pushes: &mut Option<StateWatch>) {
    while let Some(watch) = pushes {
        let Ok(state) = watch.next().await else {
            *pushes = None;
            break;
        };
        let entry = state.value().and_then(|value| LockEntry::read(value));
        if entry.is_none_or(|entry| entry.token != 0) {
            return;
        }
    }
    std::future::pending().await
}

/// Removes the entry of a failed or dropped `try_lock` from the queue.
pub(super) struct EntryGuard<'a> {
    pub(super) inner: &'a Inner,
    pub(super) is_left: bool,
}

impl EntryGuard<'_> {
    pub(super) fn keep(mut self) {
        self.is_left = false;
    }
}

impl Drop for EntryGuard<'_> {
    fn drop(&mut self) {
        if self.is_left {
            self.inner.set(State::NotLocked);
            self.inner.requests.leave(&self.inner.group, None);
        }
    }
}

/// Ends a grant when its hold is over.
async fn end_hold(lock: Weak<Inner>, mut state: watch::Receiver<State>, token: LockToken) {
    loop {
        let until = match &*state.borrow_and_update() {
            State::Locked(grant) if grant.token == token => grant.until,
            _ => return,
        };
        tokio::select! {
            () = tokio::time::sleep_until(until) => match lock.upgrade() {
                Some(lock) => lock.expire(),
                None => return,
            },
            changed = state.changed() => if changed.is_err() { return },
        }
    }
}
