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
}

impl Progress {
    pub(crate) fn begin(&self, step: &'static str, groups: usize) {
        *self.0.lock() = State { step, groups, ..State::default() };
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
            State { step, groups, groups_done, bytes } => {
                write!(f, "{groups_done} of {groups} groups, {} ({step})", text::size(bytes))
            }
        }
    }
}
