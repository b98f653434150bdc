//! Notices when the Raft core of a replica stops by itself. The replica then accepts no more requests.

use crate::group::Group;
use crate::group::consensus::types::TypeConfig;
use dtkv_node_base::clock;
use dtkv_node_base::planted::{self, Mistake};
use openraft::async_runtime::WatchReceiver;
use openraft::errors::Fatal;
use std::sync::Arc;
use std::time::{Duration, Instant};

/// Why a replica stopped without being asked to.
#[derive(Clone, Debug)]
pub struct FatalError {
    /// The error of openraft, or that it panicked.
    pub cause: String,
    /// How long the replica had been running, parked or not.
    pub ran: Duration,
}

impl Group {
    /// Why the replica stopped by itself; None while it runs and after a regular shutdown.
    pub fn fatal_error(&self) -> Option<&FatalError> {
        self.0.fatal_error.get()
    }

    /// Follows the changes of the Raft core that has just been started, and waits for its end, on a task of its own.
    pub(in crate::group) fn watch_raft(&self) {
        let (group, woken, raft) = (Arc::downgrade(&self.0), clock::now(), self.raft());
        let (mut changes, last) = (raft.server_metrics(), raft.metrics());
        drop(raft);
        tokio::spawn(async move {
            while changes.changed().await.is_ok() {
                let Some(inner) = group.upgrade() else { return };
                inner.raft.note_report();
                Group(inner).note_roles();
            }
            if let Some(inner) = group.upgrade() {
                Group(inner).note_end(woken, &last.borrow_watched().running_state);
            }
        });
    }

    fn note_end(&self, woken: Instant, state: &Result<(), Fatal<TypeConfig>>) {
        let cause = match state {
            Err(Fatal::Stopped) => return,
            Err(error) => error.to_string(),
            // After a panic, openraft does not update its metrics; their channel just closes.
            Ok(()) => "its Raft core panicked".to_owned(),
        };
        tracing::error!(group = %self.id(), cause, "the replica has stopped by itself and serves no more requests");
        let ran =
            if planted::has(Mistake::RunCountedFromWake) { woken.elapsed() } else { self.0.contact.age() };
        let _ = self.0.fatal_error.set(FatalError { cause, ran });
        self.0.peers.note_role();
    }

    /// Makes the Raft core panic.
    #[cfg(test)]
    pub async fn panic_in_raft(&self) {
        let _: Result<(), _> = self.raft().with_raft_state(|_| panic!("a test wants it")).await;
    }
}
