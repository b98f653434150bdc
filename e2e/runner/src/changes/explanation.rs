//! The text that says what a run for changed files covers, what it leaves out, and why.

use super::rules::{CLUSTERS, KUBERNETES};
use super::{Check, Selection};
use crate::workspace::Package;
use std::fmt::{self, Display, Formatter};

/// Test programs that take minutes, and why a selection lacks their tests.
const SLOW_PROGRAMS: [(&str, &str, &str); 2] = [
    (CLUSTERS, "tests on clusters", "the node, the command line and the code of these tests are unchanged"),
    (
        KUBERNETES,
        "tests on Kubernetes",
        "the operator, charts, CRDs, plugin, planner, protos and the code of these tests are unchanged",
    ),
];

/// A selection, for people.
pub struct Explanation<'a> {
    pub selection: &'a Selection,
    /// All packages of the workspace.
    pub packages: &'a [Package],
}

impl Explanation<'_> {
    fn left_out(&self) -> Vec<String> {
        let selection = self.selection;
        let mut lines = Vec::new();
        let names = self.packages.iter().map(|package| package.name.as_str());
        let (partly, unaffected): (Vec<_>, Vec<_>) = names
            .filter(|name| !selection.contains(&format!("{name} ")))
            .partition(|name| selection.overlaps(&format!("{name} ")));
        if !unaffected.is_empty() {
            lines.push(format!("the tests of {}: they depend on no changed file", unaffected.join(", ")));
        }
        if !partly.is_empty() {
            lines.push(format!("the other tests of {}: no rule selects them", partly.join(", ")));
        }
        for (prefix, title, reason) in SLOW_PROGRAMS {
            if !selection.contains(prefix) {
                let which = if selection.overlaps(prefix) { "the other" } else { "all" };
                lines.push(format!("{which} {title}: {reason}"));
            }
        }
        for check in Check::ALL {
            if !selection.checks.contains_key(&check) {
                lines.push(format!("{}: no input has changed", title(check)));
            }
        }
        lines
    }
}

impl Display for Explanation<'_> {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        if let Some(path) = self.selection.tests.get("") {
            return writeln!(f, "All tests and checks run, because a change of {path} may affect any.");
        }
        writeln!(f, "Selected, each with the first changed path that affects it:")?;
        for (prefix, path) in &self.selection.tests {
            writeln!(f, "  {prefix:<40} {path}")?;
        }
        for (check, path) in &self.selection.checks {
            writeln!(f, "  {:<40} {path}", title(*check))?;
        }
        writeln!(f, "Left out:")?;
        self.left_out().iter().try_for_each(|line| writeln!(f, "  {line}"))
    }
}

fn title(check: Check) -> &'static str {
    match check {
        Check::Rust => "rustfmt, clippy, rustdoc and doc tests",
        Check::Console => "lints and unit tests of the console",
        Check::Simulation => "seeds of the simulation",
    }
}
