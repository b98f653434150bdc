//! Progress reporting for backups and restores.

use dtkv_client::text;
use parking_lot::Mutex;
use std::fmt;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::Notify;
use tokio::time::Instant;

/// The shared progress of a long operation. The caller displays it periodically.
#[derive(Default)]
pub struct Progress {
    state: Mutex<State>,
    outages: Outages,
}

#[derive(Default)]
struct State {
    step: &'static str,
    groups: usize,
    groups_done: usize,
    bytes: u64,
    has_changed: bool,
}

/// A failed request to the object store that is being retried.
pub(crate) struct Outage {
    pub store: String,
    pub cause: String,
    pub began: Instant,
    pub limit: Duration,
}

/// The current outage of the object store, for display. If several requests are being retried, the latest failure is
/// shown.
#[derive(Clone, Default)]
pub(crate) struct Outages {
    current: Arc<Mutex<Option<Outage>>>,
    begins: Arc<Notify>,
}

impl Outages {
    pub fn record(&self, outage: Outage) {
        if self.current.lock().replace(outage).is_none() {
            self.begins.notify_one();
        }
    }

    /// Clears the outage if it belongs to the request that began at this time.
    pub fn end(&self, began: Instant) {
        self.current.lock().take_if(|outage| outage.began == began);
    }
}

impl Progress {
    pub(crate) fn outages(&self) -> Outages {
        self.outages.clone()
    }

    /// Waits until an outage of the object store begins, so that the caller can display it at once.
    pub async fn outage_begins(&self) {
        self.outages.begins.notified().await;
    }

    pub(crate) fn begin(&self, step: &'static str, groups: usize) {
        let mut state = self.state.lock();
        *state = State { step, groups, has_changed: state.has_changed, ..State::default() };
    }

    pub(crate) fn record_change(&self) {
        self.state.lock().has_changed = true;
    }

    /// Whether the work has changed the cluster, so that a failure no longer means that nothing has happened.
    pub fn has_changed(&self) -> bool {
        self.state.lock().has_changed
    }

    pub(crate) fn add_bytes(&self, bytes: usize) {
        self.state.lock().bytes += bytes as u64;
    }

    pub(crate) fn add_group(&self) {
        self.state.lock().groups_done += 1;
    }
}

impl fmt::Display for Progress {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if let Some(Outage { store, cause, began, limit }) = &*self.outages.current.lock() {
            let left = limit.as_secs().saturating_sub(began.elapsed().as_secs());
            return write!(f, "waiting up to {left} s more for {store}: {cause}");
        }
        match *self.state.lock() {
            State { step: "", .. } => f.write_str("waiting for the storage or the nodes"),
            State { step, groups, groups_done, bytes, .. } => {
                write!(f, "{groups_done} of {groups} groups, {} ({step})", text::size(bytes))
            }
        }
    }
}
