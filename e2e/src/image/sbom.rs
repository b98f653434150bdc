//! The software bill of materials: the crates and libraries in an image, in CycloneDX format.

use super::archive::digest;
use super::debian::{Distribution, Package};
use anyhow::{Context, Result, ensure};
use serde_json::{Value, json};
use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::process::Command;

/// Returns the bill of materials for these programs of the workspace and these shared libraries.
///
/// # Errors
/// When the workspace has no such program, or cargo fails.
pub fn bill(title: &str, version: &str, programs: &[&str], libraries: &[PathBuf]) -> Result<Value> {
    let mut components: Vec<Value> = crates(programs)?.iter().map(Crate::component).collect();
    components.extend(of_libraries(libraries)?);
    Ok(json!({
        "bomFormat": "CycloneDX", "specVersion": "1.6", "version": 1,
        "metadata": { "component": { "type": "container", "name": title, "version": version } },
        "components": components,
    }))
}

/// A crate that is linked into a program.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Crate {
    name: String,
    version: String,
    license: String,
}

impl Crate {
    /// Parses a line like `tokio v1.2.3 (/its/path)|MIT`.
    fn parse(line: &str) -> Option<Crate> {
        let (package, license) = line.rsplit_once('|')?;
        let mut words = package.split(' ');
        let (name, version) = (words.next()?, words.next()?.strip_prefix('v')?);
        Some(Crate { name: name.to_owned(), version: version.to_owned(), license: license.to_owned() })
    }

    fn component(&self) -> Value {
        let Crate { name, version, license } = self;
        let url = format!("pkg:cargo/{name}@{version}");
        let mut component =
            json!({ "type": "library", "bom-ref": url, "name": name, "version": version, "purl": url });
        if !license.is_empty() {
            component["licenses"] = json!([{ "expression": license.replace('/', " OR ") }]);
        }
        component
    }
}

/// The crates that are linked into these programs. Excludes build and test dependencies, because cargo may not have
/// fetched them on a machine that only builds programs.
fn crates(programs: &[&str]) -> Result<BTreeSet<Crate>> {
    let metadata = cargo(&["metadata", "--format-version=1", "--no-deps"])?;
    let metadata: Value = serde_json::from_str(&metadata).context("parse the output of cargo metadata")?;
    let target = format!("{}-unknown-linux-gnu", std::env::consts::ARCH);
    let mut tree = vec!["tree", "--edges=normal", "--prefix=none", "--format={p}|{l}", "--target", &target];
    for program in programs {
        tree.extend(["--package", package_of(&metadata, program)?]);
    }
    let lines = cargo(&tree)?;
    // cargo marks repeated crates with (*).
    let lines = lines.lines().map(|line| line.trim_end_matches(" (*)")).filter(|line| !line.is_empty());
    lines
        .map(|line| Crate::parse(line).with_context(|| format!("unexpected output of cargo tree: {line:?}")))
        .collect()
}

fn package_of<'a>(metadata: &'a Value, program: &str) -> Result<&'a str> {
    let has = |package: &&Value| {
        package["targets"].as_array().into_iter().flatten().any(|target| {
            target["name"] == program
                && target["kind"].as_array().is_some_and(|kinds| kinds.contains(&json!("bin")))
        })
    };
    let package = metadata["packages"].as_array().into_iter().flatten().find(has);
    let name = package.and_then(|package| package["name"].as_str());
    name.with_context(|| format!("no package contains the program {program}"))
}

/// Runs a cargo query on this workspace. Uses the network only if the query fails offline.
fn cargo(arguments: &[&str]) -> Result<String> {
    let manifest = concat!(env!("CARGO_MANIFEST_DIR"), "/../Cargo.toml");
    let cargo = std::env::var_os("CARGO").unwrap_or_else(|| "cargo".into());
    let ask = |network: &[&str]| {
        let mut command = Command::new(&cargo);
        command.args(arguments).args(["--locked", "--manifest-path", manifest]).args(network);
        command.output().with_context(|| format!("start {}", cargo.display()))
    };
    let mut output = ask(&["--offline"])?;
    if !output.status.success() {
        output = ask(&[])?;
    }
    ensure!(output.status.success(), "cargo {arguments:?}: {}", String::from_utf8_lossy(&output.stderr));
    String::from_utf8(output.stdout).context("the output of cargo is not UTF-8")
}

/// The distribution packages of these libraries, each with its files. A library that belongs to no package is listed as
/// a component of its own.
fn of_libraries(libraries: &[PathBuf]) -> Result<Vec<Value>> {
    let distribution = Distribution::here();
    let mut packages: BTreeMap<Package, Vec<Value>> = BTreeMap::new();
    let mut components = Vec::new();
    for path in libraries {
        let content = std::fs::read(path).with_context(|| format!("read {}", path.display()))?;
        let hash = digest(&content).replace("sha256:", "");
        let file = |kind: &str| {
            let hashes = [json!({ "alg": "SHA-256", "content": hash })];
            json!({ "type": kind, "bom-ref": path, "name": path, "hashes": hashes })
        };
        match distribution.as_ref().and_then(|distribution| distribution.package_of(path)) {
            Some(package) => packages.entry(package).or_default().push(file("file")),
            None => components.push(file("library")),
        }
    }
    if let Some(Distribution { id, version }) = distribution.filter(|_| !packages.is_empty()) {
        components.push(json!({ "type": "operating-system", "bom-ref": id, "name": id, "version": version }));
    }
    components.extend(packages.into_iter().map(|(Package { name, version, url }, files)| {
        json!({ "type": "library", "bom-ref": url, "name": name, "version": version, "purl": url, "components": files })
    }));
    Ok(components)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn libraries_are_named_by_their_packages_where_there_are_packages() {
        let library = PathBuf::from("/no/such/library");
        assert!(of_libraries(&[library]).is_err(), "a file that is not there");
        let own = std::env::current_exe().expect("this program");
        let components = of_libraries(std::slice::from_ref(&own)).expect("components");
        assert_eq!(components.len(), 1, "it is of no package: {components:?}");
        assert_eq!((&components[0]["type"], &components[0]["name"]), (&json!("library"), &json!(own)));
    }

    #[test]
    fn the_bill_names_what_is_inside_and_not_what_only_builds_or_tests_it() {
        let bill = bill("node", "1", &["dtkv-node"], &[]).expect("a bill");
        let names: Vec<&str> = bill["components"]
            .as_array()
            .expect("components")
            .iter()
            .filter_map(|c| c["name"].as_str())
            .collect();
        for inside in ["dtkv-node", "dtkv-client", "rocksdb", "openraft", "tokio"] {
            assert_eq!(names.iter().filter(|name| **name == inside).count(), 1, "{inside} in {names:?}");
        }
        for outside in ["proptest", "tonic-prost-build", "dtkv-e2e"] {
            assert!(!names.contains(&outside), "{outside} is not inside");
        }
        let error = super::bill("x", "1", &["no-such"], &[]).expect_err("no such program");
        assert!(error.to_string().contains("no-such"), "{error}");
    }

    /// Simulates a machine that did not build the programs itself.
    #[test]
    fn images_are_made_where_cargo_has_fetched_nothing() {
        let directory = tempfile::tempdir().expect("a directory");
        let home = directory.path().join("cargo");
        std::fs::create_dir(&home).expect("a home for cargo");
        // The user's configuration may replace crates.io with a mirror.
        let users = std::env::var_os("CARGO_HOME").map(PathBuf::from);
        let users = users.or_else(|| Some(PathBuf::from(std::env::var_os("HOME")?).join(".cargo")));
        if let Some(config) = users.map(|users| users.join("config.toml")).filter(|config| config.is_file()) {
            std::fs::copy(config, home.join("config.toml")).expect("the settings of cargo");
        }
        let mut command = Command::new(crate::cluster::host::program("dtkv-image").expect("it was built"));
        command.args(["operator", "--bill-only", "--out"]).arg(directory.path()).env("CARGO_HOME", &home);
        let output = command.output().expect("it starts");
        assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
        let name = format!("operator-{}.cdx.json", env!("CARGO_PKG_VERSION"));
        let bill = std::fs::read_to_string(directory.path().join(name)).expect("a bill");
        assert!(bill.contains("pkg:cargo/kube@"), "{bill:.500}");
    }
}
