//! Detects failed flushes and compactions, and keeps compactions from filling the disk.
//!
//! By default, RocksDB refuses all writes after a compaction has met a damaged block, and further compactions after one has
//! run out of space. The database of the state runs without these `paranoid_checks`, so that replicas can still save
//! their states. RocksDB then reports such a failure only in its info log, which this module reads.
//!
//! The database of the log keeps the checks: without them, recovery would skip bad records of the write-ahead log, and a
//! sync could succeed after a failed write.

use super::Rocks;
use super::damage::is_damage;
use dtkv_node_base::clock;
use dtkv_node_base::disk_format::Family;
use parking_lot::{Condvar, Mutex};
use rocksdb::properties::BACKGROUND_ERRORS;
use rocksdb::{ErrorKind, InfoLogger, LogLevel, WaitForCompactOptions};
use std::io;
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};

/// How long a failed compaction is reported. Retries follow sooner, so a lasting cause is reported without a gap.
const REPORTED_FOR: Duration = Duration::from_secs(60);

/// Follows the cause in each line about a failed flush or compaction.
const COUNT_LABEL: &str = "Accumulated background error counts";
/// The longest wait for the line that RocksDB logs about a failure that it has counted.
const LOG_LINE_TIMEOUT: Duration = Duration::from_secs(5);

/// The causes of failed background jobs.
#[derive(Default)]
pub(super) struct Failures {
    /// Why the first failed flush of the state failed.
    flush: OnceLock<String>,
    /// The error of the first compaction of the state that met a damaged block.
    damage: OnceLock<String>,
    /// The first compaction error of the state that is neither damage nor lack of space, such as a bad sector. RocksDB
    /// would retry that compaction for ever, and block all writes once the new tables have piled up.
    io_error: OnceLock<String>,
    /// When and why a compaction of the state last failed.
    compaction: Mutex<Option<(Instant, String)>>,
    /// How many failed flushes and compactions of the state the info log has shown.
    logged: Mutex<u64>,
    has_logged: Condvar,
    /// RocksDB's sticky background errors for the log and for the state. They last until it recovers or is reopened.
    lasting: Mutex<[Option<String>; 2]>,
}

impl Failures {
    /// The info log for the database of the state. RocksDB may call it under its own mutex.
    pub(super) fn logger(self: &Arc<Self>) -> InfoLogger {
        let failures = self.clone();
        InfoLogger::new_callback_logger(LogLevel::Info, move |level, line| {
            tracing::debug!(target: "rocksdb", "{line}");
            if level == LogLevel::Error {
                failures.observe(line);
            }
        })
    }

    fn observe(&self, line: &str) {
        if let Some(cause) = cause_in(line, "Waiting after background flush error: ") {
            self.flush.get_or_init(|| cause.to_owned());
        }
        if let Some(cause) = cause_in(line, "Waiting after background compaction error: ") {
            let now = clock::now();
            if self.recent_compaction(now).is_none() {
                tracing::error!(cause, "a compaction of the state has failed");
            }
            if cause.starts_with("Corruption") {
                self.damage.get_or_init(|| cause.to_owned());
            } else if !cause.contains("No space left") && !cause.contains("quota exceeded") {
                self.io_error.get_or_init(|| cause.to_owned());
            }
            *self.compaction.lock() = Some((now, cause.to_owned()));
        }
        if line.contains(COUNT_LABEL) {
            *self.logged.lock() += 1;
            self.has_logged.notify_all();
        }
    }

    fn recent_compaction(&self, now: Instant) -> Option<String> {
        let (at, cause) = self.compaction.lock().clone()?;
        (now.saturating_duration_since(at) < REPORTED_FOR).then_some(cause)
    }

    /// Whether the database of this family had a lasting error at the last check.
    pub(super) fn is_lasting(&self, family: Family) -> bool {
        self.lasting.lock()[usize::from(family == Family::State)].is_some()
    }

    pub(super) fn flush(&self) -> Option<&str> {
        self.flush.get().map(String::as_str)
    }

    /// See [`crate::Engine::background_error`].
    pub(super) fn current(&self, now: Instant) -> Option<String> {
        let failed = || Some(format!("a compaction has failed: {}", self.recent_compaction(now)?));
        let stopped = || Some(format!("compactions stay off until a restart: {}", self.io_error.get()?));
        let [log, state] = self.lasting.lock().clone();
        log.or(state).or_else(stopped).or_else(failed)
    }
}

fn cause_in<'a>(line: &'a str, prefix: &str) -> Option<&'a str> {
    let (_, rest) = line.split_once(prefix)?;
    rest.split(COUNT_LABEL).next().map(|cause| cause.trim_end_matches([',', ' ']))
}

impl Rocks {
    /// Acts on the failures of background jobs. To be called regularly.
    ///
    /// # Errors
    /// When a flush of the state has failed.
    pub(crate) fn check_background(&self) -> io::Result<()> {
        if let Some(cause) = self.failures.damage.get() {
            self.record_damage(Family::State, cause);
        }
        let lasting = [Family::Log, Family::State].map(|family| self.lasting_error(family));
        let earlier = std::mem::replace(&mut *self.failures.lasting.lock(), lasting.clone());
        for cause in lasting.iter().filter(|cause| !earlier.contains(cause)).flatten() {
            tracing::error!(cause, "background work of RocksDB has stopped");
        }
        let Some(cause) = self.failures.flush() else { return Ok(()) };
        // RocksDB does not retry the flush, so its callers would wait for ever.
        self.state.cancel_all_background_work(false);
        Err(io::Error::other(cause))
    }

    /// How many flushes and compactions have failed in the database of this family. RocksDB wakes the caller of a
    /// compaction before it logs the cause, so this waits until the causes are known.
    pub(super) fn failed_jobs(&self, family: Family) -> u64 {
        let count = self.database(family).property_int_value(BACKGROUND_ERRORS).ok().flatten().unwrap_or(0);
        if family == Family::State {
            let mut logged = self.failures.logged.lock();
            self.failures.has_logged.wait_while_for(&mut logged, |logged| *logged < count, LOG_LINE_TIMEOUT);
        }
        count
    }

    /// The sticky background error of a database. `wait_for_compact` is the only call that returns it without a write.
    fn lasting_error(&self, family: Family) -> Option<String> {
        let mut at_once = WaitForCompactOptions::default();
        at_once.set_timeout(1);
        let error = self.database(family).wait_for_compact(&at_once).err()?;
        if matches!(error.kind(), ErrorKind::TimedOut | ErrorKind::ShutdownInProgress) {
            return None;
        }
        if is_damage(&error) {
            self.record_damage(family, error.as_ref());
        }
        Some(format!("compactions have stopped, and a restart resumes them: {error}"))
    }

    /// Pauses the automatic compactions of each family whose next one may not fit, and resumes the others. A compaction that
    /// takes the last byte would make a write to the log fail. Returns whether any are paused.
    pub(crate) fn fit_compactions(&self, free_bytes: u64, log_bytes: u64) -> bool {
        let mut is_any_paused = false;
        for family in [Family::Log, Family::State1, Family::State] {
            let lacks_space = free_bytes < self.automatic_compaction_bytes(family, log_bytes);
            self.pause_compactions(family, lacks_space);
            is_any_paused |= lacks_space;
        }
        is_any_paused
    }

    /// Whether compactions would only fail again, on a damaged block or an I/O error.
    pub(crate) fn cannot_compact(&self, family: Family) -> bool {
        self.damage.of(family).get().is_some()
            || family == Family::State && self.failures.io_error.get().is_some()
    }

    /// Pauses or resumes the automatic compactions of a family. Compactions that cannot succeed stay paused.
    pub(super) fn pause_compactions(&self, family: Family, is_wanted: bool) {
        let mut paused = self.paused.lock();
        let is_paused = is_wanted || self.cannot_compact(family);
        if std::mem::replace(&mut paused[family as usize], is_paused) != is_paused {
            let option = ("disable_auto_compactions", if is_paused { "true" } else { "false" });
            // The option takes effect even if RocksDB cannot write its OPTIONS file.
            let _ = self.database(family).set_options_cf(self.family(family), &[option]);
        }
    }
}
