//! How far long work has come.

use dtkv_client::text;
use parking_lot::Mutex;
use std::fmt;

/// How far long work has come. Display it from time to time.
#[derive(Default)]
pub struct Progress(Mutex<State>);

#[derive(Default)]
struct State {
    step: &'static str,
    groups: usize,
    groups_done: usize,
    bytes: u64,
    has_changed: bool,
}

impl Progress {
    pub(crate) fn begin(&self, step: &'static str, groups: usize) {
        let mut state = self.0.lock();
        *state = State { step, groups, has_changed: state.has_changed, ..State::default() };
    }

    pub(crate) fn note_change(&self) {
        self.0.lock().has_changed = true;
    }

    /// Whether the work has changed the cluster, so that a failure no longer means that nothing has happened.
    pub fn has_changed(&self) -> bool {
        self.0.lock().has_changed
    }

    pub(crate) fn add_bytes(&self, bytes: usize) {
        self.0.lock().bytes += bytes as u64;
    }

    pub(crate) fn add_group(&self) {
        self.0.lock().groups_done += 1;
    }
}

impl fmt::Display for Progress {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match *self.0.lock() {
            State { step: "", .. } => f.write_str("waiting for the storage or the nodes"),
            State { step, groups, groups_done, bytes, .. } => {
                write!(f, "{groups_done} of {groups} groups, {} ({step})", text::size(bytes))
            }
        }
    }
}
