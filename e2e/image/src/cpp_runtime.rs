//! The static C++ runtime. `e2e/tools/rocksdb.sh` links it into programs with RocksDB, where neither cargo nor `ldd`
//! shows it.

use anyhow::{Context, Result};
use serde_json::{Value, json};
use std::ffi::OsStr;
use std::path::Path;
use std::process::Command;

/// The runtime as a component of a bill of materials. Returns `None` if the compiler has no static runtime, because
/// programs then load a shared one.
///
/// # Errors
/// When no GCC reports the version of that runtime.
pub(super) fn component() -> Result<Option<Value>> {
    let compiler = std::env::var_os("CXX").unwrap_or_else(|| "g++".into());
    let archive = query(&compiler, "-print-file-name=libstdc++.a");
    if !archive.is_some_and(|archive| Path::new(&archive).is_file()) {
        return Ok(None);
    }
    // Only GCC has this option. Clang links the runtime of the system's GCC.
    let version = query(&compiler, "-dumpfullversion");
    let version = version.or_else(|| query("g++".as_ref(), "-dumpfullversion"));
    let version = version.context("cannot find the version of the C++ runtime: install the package g++")?;
    let url = format!("pkg:generic/libstdc%2B%2B@{version}");
    Ok(Some(json!({
        "type": "library", "bom-ref": url, "name": "libstdc++", "version": version, "purl": url,
        "cpe": format!("cpe:2.3:a:gnu:gcc:{version}:*:*:*:*:*:*:*"),
        "licenses": [{ "expression": "GPL-3.0-or-later WITH GCC-exception-3.1" }],
    })))
}

/// The line that a compiler prints for this option, or `None` if the compiler is missing or fails.
fn query(compiler: &OsStr, option: &str) -> Option<String> {
    let output = Command::new(compiler).arg(option).output().ok()?;
    if !output.status.success() {
        return None;
    }
    Some(String::from_utf8_lossy(&output.stdout).trim().to_owned())
}
