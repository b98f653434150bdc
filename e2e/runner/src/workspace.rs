//! The packages of the workspace, and which of their targets have tests.

use super::build;
use anyhow::{Context, Result, bail};
use serde_json::Value;
use std::path::{Path, PathBuf};

/// What cargo reports about the workspace.
pub struct Workspace {
    pub packages: Vec<Package>,
    /// Cargo's target directory.
    pub target: PathBuf,
}

/// A member of the workspace.
#[derive(Default)]
pub struct Package {
    pub name: String,
    /// Relative to the workspace.
    pub directory: PathBuf,
    /// The targets that have tests.
    pub tested: Vec<Target>,
    /// The packages that the library, the programs and the build script use.
    pub dependencies: Vec<String>,
    /// The packages that only tests and benchmarks use.
    pub dev_dependencies: Vec<String>,
}

/// A cargo target.
pub enum Target {
    Library,
    /// A binary.
    Program(String),
    /// A file in `tests`.
    Test(String),
}

impl Workspace {
    /// Runs `cargo metadata`.
    ///
    /// # Errors
    /// When cargo fails.
    pub fn read() -> Result<Workspace> {
        let text = build::output(build::cargo().args(["metadata", "--no-deps", "--format-version=1"]))?;
        parse(&serde_json::from_str(&text)?).context("unexpected output of cargo metadata")
    }

    /// The packages in these directories; all if there is none.
    ///
    /// # Errors
    /// When a directory has no package.
    pub fn select(&self, directories: &[PathBuf]) -> Result<Vec<&Package>> {
        if directories.is_empty() {
            return Ok(self.packages.iter().collect());
        }
        let find = |directory: &PathBuf| {
            let directory = directory.strip_prefix(".").unwrap_or(directory);
            if let Some(package) = self.packages.iter().find(|package| package.directory == directory) {
                return Ok(package);
            }
            let known: Vec<_> =
                self.packages.iter().map(|package| package.directory.to_string_lossy()).collect();
            bail!(
                "{} is not the directory of a crate; choose one of: {}",
                directory.display(),
                known.join(", ")
            )
        };
        directories.iter().map(find).collect()
    }
}

fn parse(metadata: &Value) -> Option<Workspace> {
    let root = metadata["workspace_root"].as_str()?;
    let package = |package: &Value| {
        let directory = Path::new(package["manifest_path"].as_str()?).parent()?.strip_prefix(root).ok()?;
        let tested = package["targets"].as_array()?.iter().filter(|target| target["test"] == true);
        let (for_tests, others): (Vec<_>, Vec<_>) =
            package["dependencies"].as_array()?.iter().partition(|dependency| dependency["kind"] == "dev");
        Some(Package {
            name: package["name"].as_str()?.to_owned(),
            directory: directory.to_owned(),
            tested: tested.map(target).collect::<Option<_>>()?,
            dependencies: names(&others)?,
            dev_dependencies: names(&for_tests)?,
        })
    };
    Some(Workspace {
        packages: metadata["packages"].as_array()?.iter().map(package).collect::<Option<_>>()?,
        target: metadata["target_directory"].as_str()?.into(),
    })
}

fn names(dependencies: &[&Value]) -> Option<Vec<String>> {
    dependencies.iter().map(|dependency| dependency["name"].as_str().map(str::to_owned)).collect()
}

fn target(target: &Value) -> Option<Target> {
    let name = target["name"].as_str()?.to_owned();
    match target["kind"][0].as_str()? {
        "lib" => Some(Target::Library),
        "bin" => Some(Target::Program(name)),
        "test" => Some(Target::Test(name)),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_crate_is_selected_by_its_directory() {
        let workspace = Workspace::read().expect("this workspace");
        let select = |directory: &str| workspace.select(&[directory.into()]);
        for directory in ["e2e/runner", "./e2e/runner/"] {
            let names: Vec<_> = select(directory).expect("a crate").iter().map(|found| &found.name).collect();
            assert_eq!(names, [env!("CARGO_PKG_NAME")]);
        }
        let error = select("charts").err().expect("no crate").to_string();
        assert!(error.starts_with("charts is not") && error.contains("node/raft"), "{error}");
        assert_eq!(workspace.select(&[]).expect("all").len(), workspace.packages.len());
    }
}
