//! The software bill of materials: the crates and libraries in an image, in CycloneDX format.

use super::archive::digest;
use super::cpp_runtime;
use super::debian::{Distribution, Package};
use anyhow::{Context, Result, ensure};
use serde_json::{Value, json};
use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::process::Command;

/// The packages of a release. One command builds them, so each gets the features of dependencies that any of them
/// enables, and the crates that those features bring.
const BUILT_TOGETHER: [&str; 3] = ["dtkv-node", "dtkv", "dtkv-operator"];

/// The npm packages in the bundle of the console, as components with the texts of their licenses.
const CONSOLE_COMPONENTS: &str = include_str!("../../../node/api/console/dist/components.json");

/// The direct dependencies of each crate.
type Graph = BTreeMap<Crate, Vec<Crate>>;

/// Returns the bill of materials for these programs of the workspace and these shared libraries.
///
/// # Errors
/// When the workspace has no such program, or cargo fails.
pub fn bill(title: &str, version: &str, programs: &[&str], libraries: &[PathBuf]) -> Result<Value> {
    let crates = crates(programs)?;
    let mut components: Vec<Value> = crates.iter().map(Crate::component).collect();
    if crates.iter().any(|it| it.name == "dtkv-node-api") {
        components.extend(serde_json::from_str::<Vec<Value>>(CONSOLE_COMPONENTS)?);
    }
    let has_cpp = crates.iter().any(|it| it.name == "librocksdb-sys");
    let has_shared_runtime = libraries.iter().any(|path| path.ends_with("libstdc++.so.6"));
    if has_cpp && !has_shared_runtime {
        components.extend(cpp_runtime::component()?);
    }
    components.extend(of_libraries(libraries)?);
    Ok(json!({
        "bomFormat": "CycloneDX", "specVersion": "1.6", "version": 1,
        "metadata": { "component": { "type": "container", "name": title, "version": version } },
        "components": components,
    }))
}

/// Returns the bill of materials for programs that are installed without an image, and so without shared libraries.
///
/// # Errors
/// When the workspace has no such program, or cargo fails.
pub fn bill_of_programs(version: &str, programs: &[&str]) -> Result<Value> {
    let mut bill = bill("dtkv", version, programs, &[])?;
    bill["metadata"]["component"]["type"] = json!("application");
    Ok(bill)
}

/// A crate that is linked into a program.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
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
        let name = words.next()?;
        let version = words.next()?.strip_prefix('v')?;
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
    let packages = programs.iter().map(|program| package_of(&metadata, program));
    let packages = packages.collect::<Result<Vec<&str>>>()?;
    let target = format!("{}-unknown-linux-gnu", std::env::consts::ARCH);
    let mut tree = vec!["tree", "--edges=normal", "--prefix=depth", "--format= {p}|{l}", "--target", &target];
    let selected: BTreeSet<&str> = packages.iter().copied().chain(BUILT_TOGETHER).collect();
    for package in selected {
        tree.extend(["--package", package]);
    }
    Ok(linked(&parse_tree(&cargo(&tree)?)?, &packages))
}

/// Parses the output of `cargo tree`, whose lines begin with their depth.
fn parse_tree(tree: &str) -> Result<Graph> {
    let mut graph = Graph::new();
    let mut ancestors: Vec<Crate> = Vec::new();
    for line in tree.lines().filter(|line| !line.is_empty()) {
        let unexpected = || format!("unexpected output of cargo tree: {line:?}");
        // cargo prints the dependencies of a crate once, and marks later mentions with (*).
        let (depth, text) = line.trim_end_matches(" (*)").split_once(' ').with_context(unexpected)?;
        let current = Crate::parse(text).with_context(unexpected)?;
        ancestors.truncate(depth.parse().with_context(unexpected)?);
        if let Some(parent) = ancestors.last() {
            graph.entry(parent.clone()).or_default().push(current.clone());
        }
        graph.entry(current.clone()).or_default();
        ancestors.push(current);
    }
    Ok(graph)
}

/// These packages, and all that they depend on.
fn linked(graph: &Graph, packages: &[&str]) -> BTreeSet<Crate> {
    let mut pending: Vec<&Crate> = graph.keys().filter(|it| packages.contains(&it.name.as_str())).collect();
    let mut found = BTreeSet::new();
    while let Some(next) = pending.pop() {
        if found.insert(next.clone()) {
            pending.extend(&graph[next]);
        }
    }
    found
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
    let manifest = concat!(env!("CARGO_MANIFEST_DIR"), "/../../Cargo.toml");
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
    if let Some(Distribution { id, version }) = distribution
        && !packages.is_empty()
    {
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
        for outside in ["proptest", "tonic-prost-build", "dtkv-e2e", "dtkv-operator", "kube"] {
            assert!(!names.contains(&outside), "{outside} is not inside");
        }
        let error = super::bill("x", "1", &["no-such"], &[]).expect_err("no such program");
        assert!(error.to_string().contains("no-such"), "{error}");
    }

    #[test]
    fn the_bill_names_the_cpp_runtime_that_a_program_contains() {
        let version_of_runtime = |program: &str, libraries: &[PathBuf]| {
            let bill = bill("x", "1", &[program], libraries).expect("a bill");
            let components = bill["components"].as_array().expect("components");
            let runtime = components.iter().find(|it| it["name"] == "libstdc++")?;
            Some(runtime["version"].as_str().expect("a version").to_owned())
        };
        let version = version_of_runtime("dtkv-node", &[]).expect("the runtime of RocksDB");
        let numbers: Result<Vec<u32>, _> = version.split('.').map(str::parse).collect();
        assert_eq!(numbers.expect("numbers").len(), 3, "{version}");
        assert_eq!(version_of_runtime("dtkv-operator", &[]), None, "the operator has no C++");

        let directory = tempfile::tempdir().expect("a directory");
        let shared = directory.path().join("libstdc++.so.6");
        std::fs::write(&shared, "").expect("written");
        assert_eq!(version_of_runtime("dtkv-node", &[shared]), None, "this node loads its runtime");
    }

    #[test]
    fn only_the_bill_of_the_node_has_the_library_of_the_console_and_its_license() {
        for (program, has_console) in [("dtkv-node", true), ("dtkv-operator", false)] {
            let text = bill("x", "1", &[program], &[]).expect("a bill").to_string();
            assert_eq!(text.contains("pkg:npm/diff@"), has_console, "{program}");
            assert_eq!(text.contains("Redistribution and use in source"), has_console, "{program}");
        }
    }

    #[test]
    fn a_bill_of_programs_names_the_crates_of_each() {
        let bill = bill_of_programs("1", &["dtkv-node", "kubectl-dtkv"]).expect("a bill");
        assert_eq!(bill["metadata"]["component"]["type"], "application");
        let text = bill.to_string();
        assert!(text.contains("pkg:cargo/rocksdb@") && text.contains("pkg:cargo/kube@"), "{text:.500}");
    }

    #[test]
    fn a_program_has_the_dependencies_that_cargo_printed_for_another() {
        let tree = "0 a v1 (/a)|MIT\n1 shared v2|MIT\n2 deep v3|\n1 other v4|MIT\n\n0 b v1 (/b)|MIT\n1 shared v2|MIT (*)\n";
        let linked = linked(&parse_tree(tree).expect("a graph"), &["b"]);
        let names: Vec<&str> = linked.iter().map(|it| it.name.as_str()).collect();
        assert_eq!(names, ["b", "deep", "shared"]);
    }
}
