//! A FIFO queue for the requests of one client for one lock. Each is sent after the previous one has ended, even if its
//! caller no longer waits, so a late request cannot undo the effect of a later one.

use crate::answer::{OpAnswer, OpResult};
use crate::dispatch::{Handle, Shared};
use crate::dispatch::{ended, round_up};
use crate::error::Error;
use crate::group::{Group, Name};
use crate::packed::{Kind, Op};
use crate::retry;
use crate::v1::Code;
use crate::v1::failure::Reason;
use bytes::Bytes;
use parking_lot::Mutex;
use rustc_hash::FxHashMap;
use std::pin::pin;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Weak};
use tokio::sync::oneshot;
use tokio::time::Instant;

/// Maximum number of queued requests. There are more only while the store does not answer.
const WAITING_MAX: usize = 64;

/// The request queues of a client, by group and lock.
#[derive(Default)]
struct RequestQueues(Mutex<FxHashMap<(Name, Bytes), Weak<RequestQueue>>>);

/// A request for a lock.
#[derive(Clone, Copy, Debug)]
pub(super) enum Request {
    TryLock {
        hold_ms: u64,
        wait_ms: u64,
    },
    /// Renews the grant with this fencing token.
    UpdateLease {
        hold_ms: u64,
        token: u64,
    },
    /// Releases the grant with this fencing token; `None` releases any grant or entry in the lock's queue.
    Unlock(Option<u64>),
}

impl Request {
    async fn send(self, group: &Group, lock: &[u8]) -> Result<OpResult, Error> {
        let (kind, ttl_ms, wait_ms, token) = match self {
            Request::TryLock { hold_ms, wait_ms } => (Kind::TryLock, Some(hold_ms), Some(wait_ms), None),
            Request::UpdateLease { hold_ms, token } => (Kind::UpdateLease, Some(hold_ms), None, Some(token)),
            Request::Unlock(token) => (Kind::Unlock, None, None, token),
        };
        let wait = wait_ms.map(u64::to_le_bytes);
        let value = wait.as_ref().map_or(&b""[..], |wait| wait);
        let guard = token.map(|token| (token, lock));
        group.call(&Op { ttl_ms, guard, ..Op::new(kind, lock, value) }).await
    }

    /// Whether the store has an entry of this client after this answer; `None` if that has not changed.
    fn leaves_entry(self, answer: &Result<OpAnswer, Error>) -> Option<bool> {
        match (self, answer) {
            (Request::TryLock { .. }, Err(error)) => (!error.is_definite()).then_some(true),
            (_, Err(_)) => None,
            (Request::TryLock { wait_ms: 0, .. }, Ok(answer)) if answer.code() == Code::LockByOther => None,
            (Request::TryLock { .. }, Ok(answer)) => {
                Some(matches!(answer.code(), Code::Success | Code::LockBySelf | Code::LockByOther))
            }
            (Request::UpdateLease { .. }, Ok(answer)) => Some(answer.code() == Code::Success),
            (Request::Unlock(_), Ok(_)) => Some(false),
        }
    }
}

/// The request queue of one lock. Successive objects of a client for the same lock share it.
pub(crate) struct RequestQueue {
    shared: Arc<Shared>,
    queues: Arc<RequestQueues>,
    group: Name,
    key: Bytes,
    /// The store may have an entry of this client.
    has_entry: AtomicBool,
    /// The index of the last answer.
    index: AtomicU64,
    /// Resolves when the last queued request has ended.
    last: Mutex<Option<oneshot::Receiver<()>>>,
}

/// A position in the request queue. Dropping it starts the next request.
struct Ticket {
    before: Option<oneshot::Receiver<()>>,
    _over: oneshot::Sender<()>,
}

impl Ticket {
    async fn wait_for_previous(&mut self) {
        if let Some(before) = &mut self.before {
            // An error also means that the request has ended.
            let _ = before.await;
            self.before = None;
        }
    }
}

impl RequestQueue {
    /// The request queue of a lock, which may still have requests of an earlier object.
    pub(super) fn of(handle: &Handle, group: Name, key: &Bytes) -> Arc<RequestQueue> {
        let all = handle.part(RequestQueues::default);
        let mut queues = all.0.lock();
        if let Some(requests) = queues.get(&(group.clone(), key.clone())).and_then(Weak::upgrade) {
            return requests;
        }
        let requests = Arc::new(RequestQueue {
            shared: handle.shared().clone(),
            queues: all.clone(),
            group: group.clone(),
            key: key.clone(),
            has_entry: AtomicBool::new(false),
            index: AtomicU64::new(0),
            last: Mutex::default(),
        });
        queues.insert((group, key.clone()), Arc::downgrade(&requests));
        requests
    }

    /// Whether this client may hold the lock or be in its queue.
    pub(super) fn has_entry(&self) -> bool {
        self.has_entry.load(Ordering::SeqCst)
    }

    /// The index of the last answer. Every later grant has a fencing token of at least this.
    pub(super) fn index(&self) -> u64 {
        self.index.load(Ordering::SeqCst)
    }

    /// Queues a request; `None` if the queue is full. Each queued request holds a reference to this object.
    fn join(self: &Arc<Self>) -> Option<Ticket> {
        if Arc::strong_count(self) > WAITING_MAX {
            return None;
        }
        let (over, is_over) = oneshot::channel();
        Some(Ticket { before: self.last.lock().replace(is_over), _over: over })
    }

    async fn send(&self, group: &Group, request: Request) -> Result<OpAnswer, Error> {
        if matches!(request, Request::Unlock(_)) && !self.has_entry() {
            return Ok(OpAnswer::Code(Code::NotFound));
        }
        let answer = request.send(group, &self.key).await.map(|result| {
            self.index.store(result.index, Ordering::SeqCst);
            result.answer
        });
        if let Some(has_entry) = request.leaves_entry(&answer) {
            self.has_entry.store(has_entry, Ordering::SeqCst);
        }
        answer
    }

    /// Sends a request after those before it have ended, within the timeout of the group.
    pub(super) async fn send_in_order(
        self: &Arc<Self>,
        group: &Group,
        request: Request,
    ) -> Result<OpAnswer, Error> {
        let (caller, answer) = oneshot::channel();
        let Some(mut ticket) = self.join() else { return Err(self.is_blocked()) };
        let requests = self.clone();
        let mut group = group.clone();
        let deadline = Instant::now() + group.timeout;
        self.shared.runtime.spawn(async move {
            if tokio::time::timeout_at(deadline, ticket.wait_for_previous()).await.is_err() {
                let _ = caller.send(Err(requests.is_blocked()));
                drop(group);
                return ticket.wait_for_previous().await;
            }
            // If the caller no longer waits, only an unlock is still sent.
            if !caller.is_closed() || matches!(request, Request::Unlock(_)) {
                group.timeout = round_up(deadline.saturating_duration_since(Instant::now()), group.timeout);
                let _ = caller.send(requests.send(&group, request).await);
            }
        });
        answer.await.unwrap_or_else(|_| Err(ended()))
    }

    fn is_blocked(&self) -> Error {
        let lock = String::from_utf8_lossy(&self.key);
        let message = format!("lock {lock}: the store has not yet answered an earlier request");
        Error::did_not_happen(Reason::Timeout, message)
    }

    /// Sends [`Request::Unlock`] in the background and repeats it until there is an answer. This keeps a dropped client
    /// alive for at most the duration of one request.
    pub(super) fn leave(self: &Arc<Self>, group: &Group, token: Option<u64>) {
        // A full queue already contains other unlocks. If not, the hold expires by itself.
        let Some(ticket) = self.join() else { return };
        let requests = self.clone();
        let group = group.clone();
        self.shared.runtime.spawn(async move {
            let client = Arc::downgrade(&group.handle);
            let mut leaving = pin!(requests.send_until_answered(ticket, client, Request::Unlock(token)));
            let in_time = tokio::time::timeout(group.timeout, &mut leaving).await;
            drop(group);
            if in_time.is_err() {
                leaving.await;
            }
        });
    }

    async fn send_until_answered(&self, mut ticket: Ticket, client: Weak<Handle>, request: Request) {
        ticket.wait_for_previous().await;
        for attempt in 1.. {
            let Some(handle) = client.upgrade() else { return };
            let answer = self.send(&Group::named(&handle, &self.group), request).await;
            drop(handle);
            match answer {
                Err(error) if retry::may_succeed_later(&error) => {
                    tracing::debug!(%error, "cannot release a lock; trying again");
                }
                _ => return,
            }
            tokio::time::sleep(retry::delay(attempt)).await;
        }
    }
}

impl Drop for RequestQueue {
    fn drop(&mut self) {
        let mut queues = self.queues.0.lock();
        let id = (self.group.clone(), self.key.clone());
        // There may already be a new queue for the same lock.
        if queues.get(&id).is_some_and(|requests| requests.strong_count() == 0) {
            queues.remove(&id);
        }
    }
}
