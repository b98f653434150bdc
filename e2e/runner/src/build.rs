//! Has cargo build the tests, in two ways. Tests on clusters and the programs that they start are optimized. All other
//! tests have the settings in `.cargo/unit.toml`.

use super::kind::{END_TO_END, Kind};
use super::program::{self, Program};
use super::workspace::{Package, Target};
use anyhow::{Context, Result, ensure};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

/// Cargo enables the features that the selected packages ask for, so a build of one package would compile its
/// dependencies again. The tests of this one depend on all others, and selecting it as well keeps the features the same.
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

/// Where the build for unit tests puts its programs, so that they do not replace the optimized ones.
pub fn unit_programs(target: &Path) -> PathBuf {
    target.join("unit/release")
}

/// Builds the programs and the tests that run them on clusters.
///
/// # Errors
/// When the build fails.
pub fn optimized() -> Result<Vec<Program>> {
    let mut command = cargo();
    command.args(["build", "--workspace", "--bins"]);
    command.args(Kind::CLUSTER_PROGRAMS.iter().flat_map(|name| ["--test", name]));
    build(&mut command)
}

/// Builds the tests of these packages that need no cluster.
///
/// # Errors
/// When the build fails, or a package lacks the settings.
pub fn unit(packages: &[&Package], target: &Path) -> Result<Vec<Program>> {
    let cargo_with_settings = |verb: &str| {
        let mut command = cargo();
        command.args([verb, "--config", ".cargo/unit.toml", "--target-dir"]).arg(target.join("unit"));
        command.env("CARGO_BUILD_BUILD_DIR", target);
        command
    };
    let mut command = cargo_with_settings("test");
    command.args(["--no-run", "--package", ALL_FEATURES]).args(selection(packages));
    let mut programs = build(&mut command)?;
    programs.retain(|program| packages.iter().any(|package| package.name == program.package));
    if let Some(Program { package, .. }) = programs.iter().find(|program| !program.has_debug_assertions) {
        anyhow::bail!("the tests of {package} have no debug assertions: add it to .cargo/unit.toml");
    }
    // Its tests of pages and released interfaces ask the programs for their options and settings.
    if packages.iter().any(|package| package.name == END_TO_END) {
        build(cargo_with_settings("build").args(["--workspace", "--bins"]))?;
    }
    Ok(programs)
}

/// The arguments that select these packages, and their tests that need no cluster.
fn selection(packages: &[&Package]) -> Vec<String> {
    let mut arguments = Vec::new();
    for package in packages {
        arguments.push(format!("--package={}", package.name));
        for target in &package.tested {
            let argument = match target {
                Target::Library => "--lib".to_owned(),
                Target::Program(name) => format!("--bin={name}"),
                Target::Test(name) if Kind::of(&package.name, name, "") != Kind::Process => continue,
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
    let messages =
        output(command.args(["--release", "--locked", "--message-format=json-render-diagnostics"]))?;
    messages.lines().filter_map(|line| program::parse(line).transpose()).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn tests_on_clusters_are_left_out_of_the_build_for_unit_tests() {
        let test = |name: &str| Target::Test(name.to_owned());
        let package =
            |name: &str, tested| Package { name: name.to_owned(), directory: PathBuf::new(), tested };
        let e2e =
            package(END_TO_END, vec![Target::Library, test("cluster"), test("docs"), test("kubernetes")]);
        let cli = package("dtkv", vec![Target::Library, Target::Program("dtkv".to_owned())]);
        assert_eq!(
            selection(&[&e2e, &cli]),
            ["--package=dtkv-e2e", "--lib", "--test=docs", "--package=dtkv", "--bin=dtkv"]
        );
    }
}
