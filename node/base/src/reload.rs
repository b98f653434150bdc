//! Tracks errors in files that a node reloads periodically.

use crate::clock;
use parking_lot::Mutex;
use prometheus::IntCounter;
use std::time::{Duration, Instant};

const WARNING_INTERVAL: Duration = Duration::from_secs(60);

/// The result of the last reload of a file.
#[derive(Debug)]
pub struct LastReload {
    failures: IntCounter,
    /// The problem, and when it was last logged.
    problem: Mutex<Option<(String, Instant)>>,
}

impl LastReload {
    /// Starts without a problem. Each failed reload is counted in `failures`.
    pub fn new(failures: IntCounter) -> LastReload {
        LastReload { failures, problem: Mutex::default() }
    }

    /// Records the result of a reload. A failure is counted, and logged once a minute.
    pub fn record(&self, result: Result<(), String>) {
        let mut known = self.problem.lock();
        let Err(problem) = result else { return *known = None };
        self.failures.inc();
        if known
            .as_ref()
            .is_none_or(|(known, logged)| *known != problem || logged.elapsed() >= WARNING_INTERVAL)
        {
            tracing::warn!("{problem}");
            *known = Some((problem, clock::now()));
        }
    }

    /// Why the last reading failed, if it did.
    pub fn problem(&self) -> Option<String> {
        self.problem.lock().as_ref().map(|(problem, _)| problem.clone())
    }
}
