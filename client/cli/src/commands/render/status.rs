//! The status file, from which a probe or a monitor learns that `--follow` is stuck with old files.

use super::access::Access;
use super::file::Target;
use crate::output::log;
use dtkv_cli::error::CommandError;
use jiff::Timestamp;
use serde_json::json;
use std::path::Path;
use std::time::Duration;

/// Without changes, the files are confirmed this often, so that the age of the status reveals a killed process.
pub const CONFIRM_INTERVAL: Duration = Duration::from_secs(60);

pub struct StatusFile {
    target: Target,
    /// When the files were last found current, in Unix time.
    confirmed_ms: Option<i64>,
    /// Set so that only the first of a series of failed writes is logged.
    last_write_failed: bool,
}

impl StatusFile {
    pub fn create(path: &Path, creates_directory: bool) -> Result<StatusFile, CommandError> {
        let status = StatusFile { target: Target::find(path)?, confirmed_ms: None, last_write_failed: false };
        if creates_directory {
            status.target.create_directory()?;
        }
        status.target.remove_leftovers();
        status.write(Some("dtkv render is starting"))?;
        Ok(status)
    }

    /// Records the outcome of an attempt. Only the first of several failures to write is logged.
    pub fn record(&mut self, error: Option<&CommandError>) {
        if error.is_none() {
            self.confirmed_ms = Some(Timestamp::now().as_millisecond());
        }
        let result = self.write(error.map(|error| error.message.as_str()));
        if let (Err(error), false) = (&result, self.last_write_failed) {
            log(&format!("the status file is out of date: {error}"));
        }
        self.last_write_failed = result.is_err();
    }

    fn write(&self, error: Option<&str>) -> Result<(), CommandError> {
        let status = json!({"current": error.is_none(), "confirmed_ms": self.confirmed_ms, "error": error});
        let next = self.target.prepare(format!("{status}\n").as_bytes(), Access::default());
        // If writing fails, as on a full disk, remove the file: no status is better than a stale one that says all is
        // well.
        next.and_then(|next| self.target.replace(next)).inspect_err(|_| drop(self.target.remove()))
    }
}

impl Drop for StatusFile {
    fn drop(&mut self) {
        let _ = self.write(Some("dtkv render has ended"));
    }
}
