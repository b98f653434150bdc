//! Fair queuing for work that a node does one at a time: keyspaces are served round-robin, however many of their
//! callers wait.

use dtkv_node_base::failure::Failure;
use std::collections::BTreeMap;
use std::sync::Arc;
use tokio::sync::{Mutex, OwnedMutexGuard};

/// Tokio's mutex, which serves its waiters in FIFO order.
type Lock = Arc<Mutex<()>>;

#[derive(Default)]
pub(crate) struct Slot {
    /// One queue for each keyspace number. Only the caller at the head of a queue waits for the slot itself.
    queues: parking_lot::Mutex<BTreeMap<Option<u32>, Lock>>,
    slot: Lock,
}

pub(crate) struct TakenSlot {
    _slot: OwnedMutexGuard<()>,
    _head: OwnedMutexGuard<()>,
}

impl Slot {
    /// Waits for the slot. `admission` is awaited at the head of the keyspace's queue, so it delays no other keyspace.
    /// All numbered groups share the queue `None`.
    pub async fn take(
        &self,
        keyspace: Option<u32>,
        admission: impl Future<Output = Result<(), Failure>>,
    ) -> Result<TakenSlot, Failure> {
        let head = self.queue(keyspace).lock_owned().await;
        admission.await?;
        Ok(TakenSlot { _slot: self.slot.clone().lock_owned().await, _head: head })
    }

    fn queue(&self, keyspace: Option<u32>) -> Lock {
        let mut queues = self.queues.lock();
        queues.retain(|_, queue| Arc::strong_count(queue) > 1);
        queues.entry(keyspace).or_default().clone()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_keyspace_waits_for_one_caller_of_another() {
        let slot = Slot::default();
        let order = std::cell::RefCell::new(Vec::new());
        let work = async |keyspace| {
            let _taken = slot.take(Some(keyspace), async { Ok(()) }).await;
            order.borrow_mut().push(keyspace);
            tokio::task::yield_now().await;
        };
        futures::future::join_all([1, 1, 1, 2, 2].map(work)).await;
        assert_eq!(*order.borrow(), [1, 2, 1, 2, 1]);
    }
}
