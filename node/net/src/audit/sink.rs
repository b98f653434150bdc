//! Writes the audit log to a file, which it rotates by size, or to the node's log.

use super::Line;
use dtkv_node_base::clock;
use dtkv_node_base::config::AuditConfig;
use jiff::Timestamp;
use prometheus::IntCounter;
use serde::Serialize;
use std::fs::{self, File, OpenOptions};
use std::io::{self, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::Path;
use std::time::{Duration, Instant};

const WARNING_INTERVAL: Duration = Duration::from_secs(60);

pub(super) struct Sink {
    config: AuditConfig,
    node: u64,
    /// The open file, with its length.
    file: Option<(File, u64)>,
    lost: IntCounter,
    /// How many of the lost lines have been reported.
    reported: u64,
    warned: Option<Instant>,
    /// Why the last line could not be written.
    pub problem: Option<String>,
}

#[derive(Serialize)]
struct Stamped<'a> {
    time: String,
    node: u64,
    #[serde(flatten)]
    line: &'a Line,
}

impl Sink {
    pub fn new(config: &AuditConfig, node: u64, lost: IntCounter) -> Sink {
        Sink { config: config.clone(), node, file: None, lost, reported: 0, warned: None, problem: None }
    }

    pub fn write(&mut self, time_ms: u64, line: &Line) {
        if !self.try_write(time_ms, line) {
            self.lost.inc();
        }
    }

    /// Reports lost lines. Also closes the file, so that external log rotation can move it.
    pub fn end_second(&mut self) {
        let count = self.lost.get() - self.reported;
        let line = Line { verb: "audit", outcome: "lost", count, ..Line::default() };
        if count > 0 && self.try_write(clock::wall_ms(), &line) {
            self.reported += count;
        }
        self.file = None;
    }

    fn try_write(&mut self, time_ms: u64, line: &Line) -> bool {
        let time = format!("{:.3}", Timestamp::from_millisecond(time_ms as i64).unwrap_or_default());
        let text =
            serde_json::to_string(&Stamped { time, node: self.node, line }).expect("texts and numbers");
        // Changes of the cluster also go to the node's log, because a flood of refusals can rotate them out of the
        // file.
        let is_change = matches!((line.verb, line.outcome), ("operate" | "rules", "ok" | "unknown"));
        let log = || tracing::info!(target: "audit", "{text}");
        let Some(path) = self.config.file.clone() else {
            // Bypass the queue of the node's log, which would drop lines without the audit knowing.
            let describe =
                |error| format!("loses lines of the audit, because its log cannot be written: {error}");
            self.problem = dtkv_host::stderr::unqueued(log).err().map(describe);
            return self.problem.is_none();
        };
        if is_change {
            log();
        }
        let describe = |error| {
            format!(
                "loses lines of the audit, because audit.file = {} cannot be written: {error}",
                path.display()
            )
        };
        self.problem = self.append(&path, &(text + "\n")).err().map(describe);
        let Some(problem) = &self.problem else { return true };
        if self.warned.is_none_or(|at| at.elapsed() >= WARNING_INTERVAL) {
            self.warned = Some(clock::now());
            tracing::warn!("this node {problem}");
        }
        false
    }

    fn append(&mut self, path: &Path, text: &str) -> io::Result<()> {
        let (mut file, mut length) = self.file.take().map_or_else(|| open(path), Ok)?;
        if length + text.len() as u64 > self.config.file_bytes_max.0 as u64
            && fs::symlink_metadata(path)?.is_file()
        {
            fs::rename(path, path.with_added_extension("1"))?;
            (file, length) = open(path)?;
        }
        // Truncate after a failed write, because half a line would corrupt the next one.
        file.write_all(text.as_bytes()).inspect_err(|_| drop(file.set_len(length)))?;
        self.file = Some((file, length + text.len() as u64));
        Ok(())
    }
}

fn open(path: &Path) -> io::Result<(File, u64)> {
    let file = OpenOptions::new().create(true).append(true).mode(0o640).open(path)?;
    let length = file.metadata()?.len();
    Ok((file, length))
}

#[cfg(test)]
mod tests {
    use super::*;
    use dtkv_node_base::config::ByteSize;

    #[test]
    fn losses_are_reported_once_and_one_old_file_is_kept() {
        let root = tempfile::tempdir().unwrap();
        let directory = root.path().join("later");
        let config = AuditConfig { file: Some(directory.join("audit.log")), file_bytes_max: ByteSize(1_000) };
        let mut sink = Sink::new(&config, 1, IntCounter::new("lost", "lost").unwrap());
        let read = |name: &str| fs::read_to_string(directory.join(name)).unwrap();
        let line = Line { key: Some("\"}\n{".into()), ..Line::default() };
        (0..3).for_each(|_| sink.write(0, &line));
        sink.end_second();
        fs::create_dir(&directory).unwrap();
        (0..2).for_each(|_| sink.end_second());
        assert_eq!(serde_json::from_str::<serde_json::Value>(&read("audit.log")).unwrap()["count"], 3);
        (0..50).for_each(|_| sink.write(0, &line));
        assert_eq!(fs::read_dir(&directory).unwrap().count(), 2);
        assert!((800..=1_000).contains(&read("audit.log.1").len()));
        for text in read("audit.log").lines() {
            assert_eq!(serde_json::from_str::<serde_json::Value>(text).unwrap()["key"], "\"}\n{");
        }
    }
}
