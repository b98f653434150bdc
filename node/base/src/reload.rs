//! Tracks errors in files that a node reloads periodically.

use crate::clock;
use parking_lot::Mutex;
use prometheus::IntCounter;
use std::time::{Duration, Instant};

const WARNING_INTERVAL: Duration = Duration::from_secs(60);

/// The result of the last reading.
#[derive(Debug)]
pub struct LastReading {
    failures: IntCounter,
    /// The problem, and when it was last logged.
    problem: Mutex<Option<(String, Instant)>>,
}

impl LastReading {
    /// No problem so far. Each failed reading is counted in `failures`.
    pub fn new(failures: IntCounter) -> LastReading {
        LastReading { failures, problem: Mutex::default() }
    }

    /// Counts a failure, and warns of it once a minute.
    pub fn note(&self, result: Result<(), String>) {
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
