//! Test impact analysis for `e2e/test --changed`: which tests and checks a set of changed files can affect.
//!
//! Cargo's dependency graph covers the sources of crates, and the tables in [`rules`] cover the rest. A path that
//! neither knows selects everything.

mod explanation;
mod rules;
#[cfg(test)]
mod tests;

pub use explanation::Explanation;

use super::kind::END_TO_END;
use super::workspace::{Package, Target};
use rules::{CLUSTERS, Effect, KUBERNETES, LIBRARIES};
use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

/// The entries of a package's directory that its dependents are built from.
const SOURCES: [&str; 3] = ["src", "proto", "build.rs"];
/// The entries of a package's directory that only the package's tests and benchmarks use.
const TEST_SOURCES: [&str; 3] = ["tests", "benches", "proptest-regressions"];

/// A step of `e2e/test` beside the tests.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Check {
    /// Formatting, clippy, rustdoc and the examples in the documentation.
    Rust,
    /// Types, lints and unit tests of the console.
    Console,
    /// Seeds of the deterministic simulation.
    Simulation,
}

impl Check {
    const ALL: [Check; 3] = [Check::Rust, Check::Console, Check::Simulation];

    /// The word by which `e2e/test` knows the check.
    fn word(self) -> &'static str {
        match self {
            Check::Rust => "rust",
            Check::Console => "console",
            Check::Simulation => "simulation",
        }
    }
}

/// The affected tests and checks, each with the first changed path that affects it.
#[derive(Debug, Default)]
pub struct Selection {
    /// Prefixes of the full names of tests. The empty one stands for all tests.
    tests: BTreeMap<String, String>,
    checks: BTreeMap<Check, String>,
}

impl Selection {
    /// Selects for changed paths, which are relative to the workspace.
    pub fn new(packages: &[Package], paths: &[&str]) -> Selection {
        let mut selection = Selection::default();
        for path in paths {
            let is_in_package = selection.add_by_cargo(packages, path);
            let effects = rules::for_path(path);
            if !is_in_package && effects.is_none() {
                selection.add(Effect::Everything, path);
            }
            for effect in effects.into_iter().flatten().chain([rules::ALWAYS]) {
                selection.add(effect, path);
            }
        }
        selection
    }

    /// Whether the test with this full name is selected. For a prefix, whether all its tests are.
    pub fn contains(&self, name: &str) -> bool {
        self.tests.keys().any(|selected| name.starts_with(selected))
    }

    /// Whether any test with this prefix is selected.
    pub fn overlaps(&self, prefix: &str) -> bool {
        self.contains(prefix) || self.tests.keys().any(|selected| selected.starts_with(prefix))
    }

    /// The checks that `e2e/test` must run, and the tools that it must provide for the tests.
    pub fn needs(&self) -> Vec<&'static str> {
        let mut needs: Vec<_> = self.checks.keys().map(|check| check.word()).collect();
        if self.overlaps(CLUSTERS) || self.overlaps(KUBERNETES) {
            needs.push("clusters");
        }
        if self.overlaps(LIBRARIES) {
            needs.push("libraries");
        }
        if self.overlaps(KUBERNETES) {
            needs.push("kubernetes");
        }
        needs
    }

    /// Returns whether cargo builds anything from the path.
    fn add_by_cargo(&mut self, packages: &[Package], path: &str) -> bool {
        let Some((package, inside)) = owner(packages, path) else { return false };
        if SOURCES.iter().any(|entry| inside.starts_with(entry)) {
            self.add_dependents(packages, package, path);
        } else if let Some(program) = test_program(package, inside) {
            self.add_tests(format!("{} {program}::", package.name), path);
        } else if TEST_SOURCES.iter().any(|entry| inside.starts_with(entry)) {
            self.add_package(package, path);
        } else {
            return false;
        }
        self.add(Effect::Check(Check::Rust), path);
        true
    }

    fn add_dependents(&mut self, packages: &[Package], changed: &Package, path: &str) {
        let rebuilt = with_dependents(packages, &changed.name);
        for package in packages {
            // A dev-dependency changes the tests of a package, but not what other packages get from it.
            let has_rebuilt_tests =
                package.dev_dependencies.iter().any(|name| rebuilt.contains(name.as_str()));
            if has_rebuilt_tests || rebuilt.contains(package.name.as_str()) {
                self.add_package(package, path);
            }
        }
        for effect in rebuilt.iter().flat_map(|name| rules::for_rebuilt(name)) {
            self.add(effect, path);
        }
    }

    /// Adds the tests of a package, except those on Kubernetes, which only rules select.
    fn add_package(&mut self, package: &Package, path: &str) {
        if package.name != END_TO_END {
            return self.add_tests(format!("{} ", package.name), path);
        }
        for target in &package.tested {
            let prefix = match target {
                Target::Library => format!("{END_TO_END} {}::", END_TO_END.replace('-', "_")),
                Target::Program(name) | Target::Test(name) => format!("{END_TO_END} {name}::"),
            };
            if prefix != KUBERNETES {
                self.add_tests(prefix, path);
            }
        }
    }

    fn add(&mut self, effect: Effect, path: &str) {
        match effect {
            Effect::Tests(prefix) => self.add_tests(prefix.to_owned(), path),
            Effect::Check(check) => {
                self.checks.entry(check).or_insert_with(|| path.to_owned());
            }
            Effect::Everything => {
                self.add_tests(String::new(), path);
                for check in Check::ALL {
                    self.add(Effect::Check(check), path);
                }
            }
        }
    }

    fn add_tests(&mut self, prefix: String, path: &str) {
        if !self.contains(&prefix) {
            self.tests.retain(|narrower, _| !narrower.starts_with(&prefix));
            self.tests.insert(prefix, path.to_owned());
        }
    }
}

/// The innermost package whose directory contains the path, and the rest of the path.
fn owner<'a>(packages: &'a [Package], path: &'a str) -> Option<(&'a Package, &'a Path)> {
    let inside =
        |package: &'a Package| Some((package, Path::new(path).strip_prefix(&package.directory).ok()?));
    packages.iter().filter_map(inside).min_by_key(|(_, rest)| rest.components().count())
}

/// The test program that is built from `tests/NAME.rs` or from a file below `tests/NAME`.
fn test_program<'a>(package: &'a Package, inside: &Path) -> Option<&'a str> {
    let module = inside.strip_prefix("tests").ok()?.with_extension("");
    package.tested.iter().find_map(|target| match target {
        Target::Test(name) if module.starts_with(name) => Some(name.as_str()),
        _ => None,
    })
}

/// A package and all that depend on it, directly or not.
fn with_dependents<'a>(packages: &'a [Package], name: &'a str) -> BTreeSet<&'a str> {
    let mut found = BTreeSet::new();
    let mut pending = vec![name];
    while let Some(name) = pending.pop() {
        if found.insert(name) {
            let dependents =
                packages.iter().filter(|package| package.dependencies.iter().any(|own| own == name));
            pending.extend(dependents.map(|package| package.name.as_str()));
        }
    }
    found
}
