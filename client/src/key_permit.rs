//! A per-key mutex within one client, which keeps its tasks from using the same lock or temporary node at the same
//! time. The store cannot do that, because all tasks have the client's id.

use crate::group::{Group, Name};
use bytes::Bytes;
use parking_lot::Mutex;
use rustc_hash::FxHashMap;
use std::sync::{Arc, Weak};
use std::time::Duration;
use tokio::sync::OwnedMutexGuard;

/// The queues of a client, by group and key.
#[derive(Default)]
struct Queues(Mutex<FxHashMap<(Name, Bytes), Weak<Queue>>>);

/// The wait queue of one key. It exists while a task has the permit, or waits for it.
struct Queue {
    all: Arc<Queues>,
    id: (Name, Bytes),
    mutex: Arc<tokio::sync::Mutex<()>>,
}

/// The exclusive use of a key within this client. Dropping it lets the next task in.
pub(crate) struct KeyPermit {
    _guard: OwnedMutexGuard<()>,
    _queue: Arc<Queue>,
}

impl KeyPermit {
    /// Takes the permit without waiting. Returns `None` if another task has it.
    pub fn try_take(group: &Group, key: &Bytes) -> Option<KeyPermit> {
        let queue = Queue::of(group, key);
        let guard = queue.mutex.clone().try_lock_owned().ok()?;
        Some(KeyPermit { _guard: guard, _queue: queue })
    }

    /// Waits for the permit for up to `wait`. Tasks get it in the order of their calls.
    pub async fn take(group: &Group, key: &Bytes, wait: Duration) -> Option<KeyPermit> {
        let queue = Queue::of(group, key);
        // Opt out of Tokio's cooperative scheduling. After a forced yield, a wait of 0 would time out although the
        // permit is free.
        let locked = tokio::task::unconstrained(queue.mutex.clone().lock_owned());
        let guard = tokio::time::timeout(wait, locked).await.ok()?;
        Some(KeyPermit { _guard: guard, _queue: queue })
    }
}

impl Queue {
    fn of(group: &Group, key: &Bytes) -> Arc<Queue> {
        let all = group.handle.part(Queues::default);
        let id = (group.name(), key.clone());
        let mut queues = all.0.lock();
        if let Some(queue) = queues.get(&id).and_then(Weak::upgrade) {
            return queue;
        }
        let queue = Arc::new(Queue { all: all.clone(), id: id.clone(), mutex: Arc::default() });
        queues.insert(id, Arc::downgrade(&queue));
        queue
    }
}

impl Drop for Queue {
    fn drop(&mut self) {
        let mut queues = self.all.0.lock();
        // There may already be a new queue for the same key.
        if queues.get(&self.id).is_some_and(|queue| queue.strong_count() == 0) {
            queues.remove(&self.id);
        }
    }
}
