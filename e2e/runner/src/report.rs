//! The report at the end of a test run.

use super::attempt::{Attempt, TestResult};
use super::kind::Kind;
use super::program::Test;
use std::fmt::{self, Display, Formatter};
use std::time::Duration;

const SLOWEST: usize = 20;

/// A test and its attempts: one, or two if a busy machine may have caused the first failure.
#[derive(Clone, Debug)]
pub struct Run {
    pub test: Test,
    /// In chronological order.
    pub attempts: Vec<Attempt>,
}

impl Run {
    /// Result of the last attempt.
    pub fn outcome(&self) -> TestResult {
        self.attempts.last().map_or(TestResult::Failed, |attempt| attempt.outcome)
    }

    /// Whether the test failed at first and then passed.
    fn is_flaky(&self) -> bool {
        self.attempts.len() > 1 && self.outcome() == TestResult::Passed
    }

    fn took(&self) -> Duration {
        self.attempts.iter().map(|attempt| attempt.took).sum()
    }
}

/// Results of all tests.
#[derive(Default)]
pub struct Report {
    /// One for each test.
    pub runs: Vec<Run>,
    /// Number of tests that are marked as ignored.
    pub ignored: usize,
    /// Duration of each kind.
    pub kinds: Vec<(Kind, Duration)>,
    /// Problems of shared clusters.
    pub broken_clusters: Vec<String>,
}

impl Report {
    /// Adds the tests of another report.
    pub fn add(&mut self, other: Report) {
        self.runs.extend(other.runs);
        self.kinds.extend(other.kinds);
        self.broken_clusters.extend(other.broken_clusters);
    }

    /// Whether no test failed and at least one passed.
    pub fn is_success(&self) -> bool {
        self.count(|outcome| outcome == TestResult::Passed) > 0 && self.failures() == 0
    }

    /// The names of the tests that could not run here, one on each line.
    pub fn skipped(&self) -> String {
        let skipped = self.runs.iter().filter(|run| run.outcome() == TestResult::Skipped);
        skipped.map(|run| run.test.full_name() + "\n").collect()
    }

    fn count(&self, is: impl Fn(TestResult) -> bool) -> usize {
        self.runs.iter().filter(|run| is(run.outcome())).count()
    }

    fn failures(&self) -> usize {
        self.count(|outcome| matches!(outcome, TestResult::Failed | TestResult::Broken))
            + self.broken_clusters.len()
    }
}

impl Display for Report {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        writeln!(f, "\nseconds  tests")?;
        for (kind, took) in &self.kinds {
            let has_run = |run: &&Run| run.test.kind == *kind && run.outcome() != TestResult::LeftOut;
            let count = self.runs.iter().filter(has_run).count();
            writeln!(f, "{:7.0}  {count} {}", took.as_secs_f64(), kind.title())?;
        }
        let mut slowest: Vec<&Run> = self.runs.iter().collect();
        slowest.sort_by_key(|run| std::cmp::Reverse(run.took()));
        writeln!(f, "\nseconds  the {} slowest tests", SLOWEST.min(slowest.len()))?;
        for run in slowest.iter().take(SLOWEST) {
            writeln!(f, "{:7.1}  {}", run.took().as_secs_f64(), run.test.full_name())?;
        }
        for run in self.runs.iter().filter(|run| run.is_flaky()) {
            let log = run.attempts[0].log.display();
            writeln!(
                f,
                "\nUNSTEADY {}: failed, then passed the second attempt; {log}",
                run.test.full_name()
            )?;
        }
        for run in &self.runs {
            if let Some(Attempt { outcome: TestResult::Failed | TestResult::Broken, log, .. }) =
                run.attempts.last()
            {
                writeln!(f, "\nFAILED {}: {}", run.test.full_name(), log.display())?;
            }
        }
        for what in &self.broken_clusters {
            writeln!(f, "\nFAILED {what}")?;
        }
        let passed = self.count(|outcome| outcome == TestResult::Passed);
        let skipped = self.count(|outcome| matches!(outcome, TestResult::Skipped | TestResult::LeftOut));
        writeln!(f, "\n{passed} passed, {} failed, {} skipped", self.failures(), skipped + self.ignored)
    }
}

#[cfg(test)]
mod tests {
    use super::super::program::Program;
    use super::*;
    use std::sync::Arc;

    fn run(name: &str, outcomes: &[TestResult]) -> Run {
        let program = Program {
            package: "dtkv-e2e".to_owned(),
            name: "cluster".to_owned(),
            path: "/p".into(),
            directory: "/d".into(),
        };
        let attempt = |(at, outcome): (usize, &TestResult)| Attempt {
            outcome: *outcome,
            took: Duration::from_secs(at as u64 + 1),
            log: format!("/logs/{name}.{}.log", at + 1).into(),
        };
        let test =
            Test { program: Arc::new(program), name: name.to_owned(), kind: Kind::Store, is_ignored: false };
        Run { test, attempts: outcomes.iter().enumerate().map(attempt).collect() }
    }

    #[test]
    fn an_unsteady_test_passes_and_is_named_with_its_first_log() {
        let runs =
            vec![run("good", &[TestResult::Passed]), run("odd", &[TestResult::Failed, TestResult::Passed])];
        let report = Report { runs, ignored: 1, ..Report::default() };
        let text = report.to_string();
        assert!(report.is_success(), "{text}");
        assert!(
            text.contains("UNSTEADY dtkv-e2e cluster::odd") && text.contains("/logs/odd.1.log"),
            "{text}"
        );
        assert!(text.ends_with("\n2 passed, 0 failed, 1 skipped\n"), "{text}");
        let slowest = text.find("    3.0  dtkv-e2e cluster::odd").expect("both attempts count");
        assert!(slowest < text.find("    1.0  dtkv-e2e cluster::good").expect("the other one"));
    }

    #[test]
    fn tests_that_did_not_run_are_counted_and_skipped_ones_are_named() {
        let runs = vec![
            run("good", &[TestResult::Passed]),
            run("upgrade", &[TestResult::Skipped]),
            run("faults", &[TestResult::LeftOut]),
        ];
        let report = Report { runs, ..Report::default() };
        assert_eq!(report.skipped(), "dtkv-e2e cluster::upgrade\n");
        assert!(report.to_string().ends_with("\n1 passed, 0 failed, 2 skipped\n"), "{report}");
    }

    #[test]
    fn second_failures_and_broken_promises_fail_the_run() {
        for outcomes in [&[TestResult::Failed, TestResult::Failed][..], &[TestResult::Broken]] {
            let report = Report {
                runs: vec![run("bad", outcomes), run("x", &[TestResult::Passed])],
                ..Report::default()
            };
            let text = report.to_string();
            assert!(!report.is_success() && text.contains("FAILED dtkv-e2e cluster::bad"), "{text}");
            assert!(text.ends_with("\n1 passed, 1 failed, 0 skipped\n"), "{text}");
        }
        assert!(!Report::default().is_success(), "a run without tests is not successful");
    }
}
