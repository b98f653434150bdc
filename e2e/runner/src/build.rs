//! Has cargo build the tests and the programs that they start, all with the dev profile.

use super::kind::END_TO_END;
use super::program::{self, Program};
use super::workspace::{Package, Target};
use anyhow::{Context, Result, ensure};
use std::process::{Command, Stdio};

/// A package to select in every build. Cargo enables only the features that the selected packages ask for, so a build
/// of one package would compile its dependencies again. This package's tests depend on all others, which keeps the
/// features the same.
const ALL_FEATURES: &str = env!("CARGO_PKG_NAME");

/// Cargo, in the workspace of the working directory.
pub fn cargo() -> Command {
    Command::new(std::env::var_os("CARGO").unwrap_or_else(|| "cargo".into()))
}

/// Runs cargo, and returns its standard output.
///
/// # Errors
/// When it fails.
pub fn output(command: &mut Command) -> Result<String> {
    let output = command.stdin(Stdio::null()).stderr(Stdio::inherit()).output().context("start cargo")?;
    ensure!(output.status.success(), "cargo failed ({}); its messages are above", output.status);
    String::from_utf8(output.stdout).context("the output of cargo is not UTF-8")
}

/// Builds the tests of these packages. `is_wanted` gets the names of a package and of a program in its `tests`.
///
/// # Errors
/// When the build fails.
pub fn tests(packages: &[&Package], is_wanted: impl Fn(&str, &str) -> bool) -> Result<Vec<Program>> {
    let mut command = cargo();
    command.args(["test", "--no-run", "--package", ALL_FEATURES]);
    command.args(selection(packages, is_wanted));
    let mut programs = build(&mut command)?;
    programs.retain(|program| packages.iter().any(|package| package.name == program.package));
    // Its tests start the programs of other packages.
    if packages.iter().any(|package| package.name == END_TO_END) {
        build(cargo().args(["build", "--workspace", "--bins"]))?;
    }
    Ok(programs)
}

/// The arguments that select these packages and their tests.
fn selection(packages: &[&Package], is_wanted: impl Fn(&str, &str) -> bool) -> Vec<String> {
    let mut arguments = Vec::new();
    for package in packages {
        arguments.push(format!("--package={}", package.name));
        for target in &package.tested {
            let argument = match target {
                Target::Library => "--lib".to_owned(),
                Target::Program(name) => format!("--bin={name}"),
                Target::Test(name) if !is_wanted(&package.name, name) => continue,
                Target::Test(name) => format!("--test={name}"),
            };
            if !arguments.contains(&argument) {
                arguments.push(argument);
            }
        }
    }
    arguments
}

fn build(command: &mut Command) -> Result<Vec<Program>> {
    let messages = output(command.args(["--locked", "--message-format=json-render-diagnostics"]))?;
    messages.lines().filter_map(|line| program::parse(line).transpose()).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_wanted_test_programs_are_built() {
        let test = |name: &str| Target::Test(name.to_owned());
        let package = |name: &str, tested| Package { name: name.to_owned(), tested, ..Package::default() };
        let e2e =
            package(END_TO_END, vec![Target::Library, test("cluster"), test("docs"), test("kubernetes")]);
        let cli = package("dtkv", vec![Target::Library, Target::Program("dtkv".to_owned())]);
        assert_eq!(
            selection(&[&e2e, &cli], |_, program| program != "kubernetes"),
            ["--package=dtkv-e2e", "--lib", "--test=cluster", "--test=docs", "--package=dtkv", "--bin=dtkv"]
        );
        assert!(selection(&[&e2e], |_, _| true).contains(&"--test=kubernetes".to_owned()));
    }
}
