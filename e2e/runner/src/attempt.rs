//! Runs one test once, in a separate process whose output goes to a file.

use super::program::Test;
use anyhow::{Context, Result};
use rustix::process::{Pid, Signal, kill_process_group};
use std::fs::File;
use std::io::Write;
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::time::{Duration, Instant};
use tokio::process::Command;

/// Marks a broken guarantee in the output of a test, see `dtkv_checker::Violation`.
const VIOLATION: &str = "VIOLATION: ";
/// Marks a panic of the test, or of a program whose log the test quotes.
const PANIC: &str = "panicked at";
/// Marks a test that cannot run in this environment.
const SKIPPED: &str = "skipped: ";
/// Marks a test that only `--all` runs.
const LEFT_OUT: &str = "left out: ";

/// Result of an attempt.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TestResult {
    Passed,
    /// The test cannot run in this environment, and printed the reason.
    Skipped,
    /// The test needs more than a quick run provides.
    LeftOut,
    /// The test failed, possibly because the machine is busy.
    Failed,
    /// The test reported a broken guarantee or a panic, which a busy machine cannot cause.
    Broken,
}

/// One run of a test.
#[derive(Clone, Debug)]
pub struct Attempt {
    pub outcome: TestResult,
    pub took: Duration,
    /// File with the output.
    pub log: PathBuf,
}

/// The process group of a test. Dropping it kills all processes that the test started.
struct Group(Pid);

impl Drop for Group {
    fn drop(&mut self) {
        // Fails if all processes have exited, which is the normal case.
        let _ = kill_process_group(self.0, Signal::KILL);
    }
}

/// Runs a test, for `time_max` at most. The name of its log contains the `number` of the attempt.
///
/// # Errors
/// When it cannot be started.
pub async fn run(
    test: &Test,
    environment: &[(String, String)],
    logs: &Path,
    number: u32,
    time_max: Duration,
) -> Result<Attempt> {
    let log = logs.join(format!("{}.{number}.log", test.full_name().replace([' ', ':'], "-")));
    let output = File::create(&log).with_context(|| format!("create {}", log.display()))?;
    let program = &test.program;
    let mut command = Command::new(&program.path);
    command.args([&test.name, "--exact", "--nocapture"]).current_dir(&program.directory);
    command.env("CARGO_MANIFEST_DIR", &program.directory).envs(environment.iter().cloned());
    command.stdin(Stdio::null()).stdout(output.try_clone()?).stderr(output).process_group(0);
    let began = Instant::now();
    let mut child = command.spawn().with_context(|| format!("start {}", program.path.display()))?;
    let id = child.id().and_then(|id| Pid::from_raw(i32::try_from(id).ok()?));
    let group = Group(id.context("the process has no id")?);
    let ended = tokio::time::timeout(time_max, child.wait()).await;
    drop(group);
    let took = began.elapsed();
    let is_success = match ended {
        Ok(status) => status.context("wait for a test")?.success(),
        Err(_) => {
            child.wait().await.context("wait for a test that was killed")?;
            append(&log, &format!("\nkilled after the time limit of {} s\n", took.as_secs()))?;
            false
        }
    };
    let text = String::from_utf8_lossy(&std::fs::read(&log)?).into_owned();
    Ok(Attempt { outcome: classify(is_success, &text), took, log })
}

/// Adds text to an existing file.
///
/// # Errors
/// When it cannot be written.
pub fn append(path: &Path, text: &str) -> Result<()> {
    let written =
        File::options().append(true).open(path).and_then(|mut file| file.write_all(text.as_bytes()));
    written.with_context(|| format!("write to {}", path.display()))
}

fn classify(is_success: bool, log: &str) -> TestResult {
    let has = |mark: &str| log.lines().any(|line| line.starts_with(mark));
    if is_success {
        if has(LEFT_OUT) {
            TestResult::LeftOut
        } else if has(SKIPPED) {
            TestResult::Skipped
        } else {
            TestResult::Passed
        }
    } else if log.contains(VIOLATION) || log.contains(PANIC) {
        TestResult::Broken
    } else {
        TestResult::Failed
    }
}

/// The last lines of a log.
pub fn end_of(log: &Path, lines_max: usize) -> String {
    let text = std::fs::read(log).unwrap_or_default();
    let text = String::from_utf8_lossy(&text).into_owned();
    let lines: Vec<&str> = text.lines().collect();
    lines[lines.len().saturating_sub(lines_max)..].join("\n")
}

#[cfg(test)]
mod tests {
    use super::super::program::{Program, tests};
    use super::*;
    use std::sync::Arc;

    #[test]
    fn broken_promises_and_panics_are_distinguished_from_other_failures() {
        assert_eq!(classify(true, "all is well"), TestResult::Passed);
        assert_eq!(classify(true, "running 1 test\nskipped: x: no second machine\n"), TestResult::Skipped);
        assert_eq!(classify(true, "running 1 test\nleft out: it stops nodes\n"), TestResult::LeftOut);
        assert_eq!(classify(false, "left out: it stops nodes\n"), TestResult::Failed);
        assert_eq!(classify(false, "Error: waited 30 s for a leader"), TestResult::Failed);
        assert_eq!(classify(false, "Error: g1\n\nCaused by:\n    VIOLATION: k1 is lost"), TestResult::Broken);
        assert_eq!(classify(false, "thread 'x' panicked at src/a.rs:1:1"), TestResult::Broken);
    }

    /// Exists only for the next test, which runs it.
    #[test]
    fn prints_why_it_is_skipped() {
        if let Ok(reason) = std::env::var("REASON_TO_SKIP") {
            println!("skipped: {reason}");
        }
    }

    #[tokio::test]
    async fn a_test_runs_in_a_separate_process_and_has_a_log() {
        let program = Program {
            package: "p".to_owned(),
            name: "n".to_owned(),
            path: std::env::current_exe().expect("this program"),
            directory: env!("CARGO_MANIFEST_DIR").into(),
        };
        let all = tests(&Arc::new(program)).expect("a list");
        let test = all.iter().find(|test| test.name.ends_with("prints_why_it_is_skipped")).expect("the test");
        let logs = tempfile::tempdir().expect("a directory");
        let environment = [("REASON_TO_SKIP".to_owned(), "this is an example".to_owned())];
        let attempt = run(test, &environment, logs.path(), 1, test.kind.time_max(1)).await.expect("it runs");
        assert_eq!(attempt.outcome, TestResult::Skipped, "{}", end_of(&attempt.log, 50));
        assert!(end_of(&attempt.log, 50).contains("this is an example"));
    }
}
