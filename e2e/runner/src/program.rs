//! A test program, and the tests in it.

use super::kind::Kind;
use anyhow::{Context, Result, bail};
use serde_json::Value;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::Arc;

/// Marks the full name of a test that takes many minutes.
pub const LONG: &str = "::long::";

/// A test program that cargo built.
#[derive(Debug, PartialEq, Eq)]
pub struct Program {
    pub package: String,
    /// Name of the cargo target: a library, a program, or a file in `tests`.
    pub name: String,
    pub path: PathBuf,
    /// Directory of the package, which tests expect as working directory.
    pub directory: PathBuf,
}

/// One test.
#[derive(Clone, Debug)]
pub struct Test {
    pub program: Arc<Program>,
    /// Path of the test in the program, like `locks::queue`.
    pub name: String,
    /// Determines when and how the test runs.
    pub kind: Kind,
    /// Whether the test is marked as `#[ignore]`.
    pub is_ignored: bool,
}

impl Test {
    /// Unique name among all tests. Omits the outermost module if it has the name of the program.
    pub fn full_name(&self) -> String {
        let Program { package, name, .. } = &*self.program;
        let path = self.name.strip_prefix(name.as_str()).and_then(|rest| rest.strip_prefix("::"));
        format!("{package} {name}::{}", path.unwrap_or(&self.name))
    }
}

/// Parses a message from cargo. Returns none if it does not describe a test program.
///
/// # Errors
/// When it is not a message of cargo.
pub fn parse(line: &str) -> Result<Option<Program>> {
    let message: Value =
        serde_json::from_str(line).with_context(|| format!("unexpected output of cargo: {line:.200}"))?;
    let is_test = message["reason"] == "compiler-artifact" && message["profile"]["test"] == true;
    if !is_test {
        return Ok(None);
    }
    let Some(path) = message["executable"].as_str() else { return Ok(None) };
    let manifest = message["manifest_path"].as_str().context("the program has no manifest")?;
    let directory = Path::new(manifest).parent().context("the manifest has no directory")?.to_owned();
    let name = message["target"]["name"].as_str().context("the target has no name")?.to_owned();
    Ok(Some(Program { package: package(&message)?, name, path: path.into(), directory }))
}

/// The package name in an id like `path+file:///dtkv/node#dtkv-node@0.2.0` or `path+file:///dtkv/node#0.2.0`.
fn package(message: &Value) -> Result<String> {
    let id = message["package_id"].as_str().context("the package has no id")?;
    let (url, fragment) = id.rsplit_once('#').with_context(|| format!("unexpected package id: {id}"))?;
    let name = fragment.split_once('@').map_or_else(|| url.rsplit('/').next(), |(name, _)| Some(name));
    name.map(str::to_owned).with_context(|| format!("no name in {id}"))
}

/// Lists the tests of a program.
///
/// # Errors
/// When the program fails to list them.
pub fn tests(program: &Arc<Program>) -> Result<Vec<Test>> {
    let ignored = list(program, &["--ignored"])?;
    let all = list(program, &[])?;
    Ok(all
        .into_iter()
        .map(|name| Test {
            kind: Kind::of(&program.package, &program.name, &name),
            is_ignored: ignored.contains(&name),
            program: program.clone(),
            name,
        })
        .collect())
}

fn list(program: &Program, arguments: &[&str]) -> Result<Vec<String>> {
    let mut command = Command::new(&program.path);
    command.args(["--list", "--format", "terse"]).args(arguments).current_dir(&program.directory);
    let output = command.output().with_context(|| format!("start {}", program.path.display()))?;
    if !output.status.success() {
        let errors = String::from_utf8_lossy(&output.stderr);
        bail!("{} could not list its tests: {errors}", program.path.display());
    }
    let text = String::from_utf8_lossy(&output.stdout);
    Ok(text.lines().filter_map(|line| line.strip_suffix(": test")).map(str::to_owned).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn test_programs_are_found_in_the_output_of_cargo() {
        let line = |id: &str, test: bool| {
            format!(
                r#"{{"reason":"compiler-artifact","package_id":"{id}","manifest_path":"/d/node/Cargo.toml",
                "target":{{"name":"store"}},"profile":{{"test":{test}}},"executable":"/t/store-1"}}"#
            )
            .replace('\n', "")
        };
        let program = |package: &str| Program {
            package: package.to_owned(),
            name: "store".to_owned(),
            path: "/t/store-1".into(),
            directory: "/d/node".into(),
        };
        let parsed = |id: &str| parse(&line(id, true)).expect("read").expect("a test program");
        assert_eq!(parsed("path+file:///d/node#dtkv-node@0.2.0"), program("dtkv-node"));
        assert_eq!(parsed("path+file:///d/node#0.2.0"), program("node"));
        assert_eq!(parse(&line("path+file:///d/node#0.2.0", false)).expect("read"), None);
        assert_eq!(parse(r#"{"reason":"build-finished","success":true}"#).expect("read"), None);
        assert!(parse("warning: something").is_err());
    }

    #[test]
    fn a_program_lists_its_tests() {
        let own = std::env::current_exe().expect("this program");
        let directory = PathBuf::from(env!("CARGO_MANIFEST_DIR"));
        let program = Program { package: "p".to_owned(), name: "n".to_owned(), path: own, directory };
        let all = tests(&Arc::new(program)).expect("a list");
        let this = all.iter().find(|test| test.name.ends_with("a_program_lists_its_tests"));
        assert!(this.is_some_and(|test| !test.is_ignored), "{all:?}");
    }
}
