//! Remembers how long tests take, so that the longest ones start first and the run does not end with a single slow
//! test.

use super::attempt::TestResult;
use super::program::{LONG, Test};
use super::report::Run;
use anyhow::{Context, Result};
use std::collections::HashMap;
use std::path::Path;

/// Durations of the longest tests, for the first run. Outdated names are ignored.
const LONGEST: &str = include_str!("longest.times");

/// The durations assumed for a test that has never run, in milliseconds. They are high, because starting a slow test
/// early saves its whole duration, and starting a quick one early costs nothing.
const UNKNOWN_MS: u128 = 29_000;
const UNKNOWN_LONG_MS: u128 = 200_000;

/// Milliseconds by the name of the test.
fn read(file: &Path) -> HashMap<String, u128> {
    let text = std::fs::read_to_string(file).unwrap_or_default();
    let pairs = LONGEST.lines().chain(text.lines()).filter_map(|line| line.split_once(' '));
    pairs.map(|(ms, name)| (name.to_owned(), ms.parse().unwrap_or(0))).collect()
}

/// Sorts tests by duration, longest first.
pub fn sort(tests: &mut [Test], file: &Path) {
    let known = read(file);
    tests.sort_by_cached_key(|test| {
        let name = test.full_name();
        let assumed = if name.contains(LONG) { UNKNOWN_LONG_MS } else { UNKNOWN_MS };
        std::cmp::Reverse(known.get(&name).copied().unwrap_or(assumed))
    });
}

/// Saves the duration of the last attempt of each test that has run, and keeps the durations of other tests.
///
/// # Errors
/// When the file cannot be written.
pub fn save(runs: &[Run], file: &Path) -> Result<()> {
    let mut known = read(file);
    for run in runs.iter().filter(|run| run.outcome() != TestResult::LeftOut) {
        let took = run.attempts.last().map_or(0, |attempt| attempt.took.as_millis());
        known.insert(run.test.full_name(), took);
    }
    let text: String = known.iter().map(|(name, ms)| format!("{ms} {name}\n")).collect();
    std::fs::write(file, text).with_context(|| format!("write {}", file.display()))
}

#[cfg(test)]
mod tests {
    use super::super::attempt::Attempt;
    use super::super::kind::Kind;
    use super::super::program::Program;
    use super::*;
    use std::sync::Arc;
    use std::time::Duration;

    #[test]
    fn the_longest_of_the_last_run_begins_first_and_new_tests_before_short_ones() {
        let program = Arc::new(Program {
            package: "p".to_owned(),
            name: "n".to_owned(),
            path: "/p".into(),
            directory: "/d".into(),
        });
        let test = |name: &str| Test {
            program: program.clone(),
            name: name.to_owned(),
            kind: Kind::Process,
            is_ignored: false,
        };
        let run = |name: &str, seconds: u64| {
            let took = Duration::from_secs(seconds);
            let attempts = vec![Attempt { outcome: TestResult::Passed, took, log: "/log".into() }];
            Run { test: test(name), attempts }
        };
        let directory = tempfile::tempdir().expect("a directory");
        let file = directory.path().join("times");
        let order = || {
            let mut tests = ["new", "short", "long", "long::new"].map(test);
            sort(&mut tests, &file);
            tests.map(|test| test.name)
        };
        assert_eq!(order(), ["long::new", "new", "short", "long"], "no durations are known");
        save(&[run("short", 1), run("long", 1)], &file).expect("written");
        save(&[run("long", 90)], &file).expect("written");
        let mut left_out = run("long", 0);
        left_out.attempts[0].outcome = TestResult::LeftOut;
        save(&[left_out], &file).expect("written");
        assert_eq!(order(), ["long::new", "long", "new", "short"]);
        assert!(
            read(Path::new("/no/such/file")).values().all(|ms| *ms >= 30_000),
            "the first run knows the longest tests"
        );
    }
}
