//! The machine that runs the tests: paths of the programs under test, and excerpts of logs.

use anyhow::{Context, Result, bail};
use std::path::{Path, PathBuf};

/// Environment variable that limits a run to the tests that need only the shared cluster and unoptimized programs.
const SHARED_ONLY: &str = "DTKV_TEST_SHARED_ONLY";

/// Declares that this test needs more than the shared cluster and unoptimized programs, like "a separate cluster".
/// With `DTKV_TEST_SHARED_ONLY=1`, prints the reason and exits with code 0, so call it before starting anything.
///
/// Exiting ends only this test, because `dtkv-run-tests` runs each test in a separate process.
pub fn needs(what: &str) {
    if std::env::var_os(SHARED_ONLY).is_some_and(|value| value == "1") {
        // On one thread, the test harness has not ended the line with the name of the test.
        println!("\nleft out: it needs {what}");
        std::process::exit(0);
    }
}

/// Path of a program of this workspace, in the [`program_directory`].
///
/// # Errors
/// When it has not been built; the message contains the command that builds it.
pub fn program(name: &str) -> Result<PathBuf> {
    let path = program_directory()?.join(name);
    if !path.is_file() {
        bail!("{} is missing: run `cargo build --workspace --bins` first", path.display());
    }
    Ok(path)
}

/// The directory with the programs under test: `DTKV_BIN_DIR`, or else the one in which cargo built this program.
///
/// # Errors
/// When the path of this program is unknown.
pub fn program_directory() -> Result<PathBuf> {
    match std::env::var_os("DTKV_BIN_DIR") {
        // Tests run programs from other working directories.
        Some(directory) => std::path::absolute(directory).context("DTKV_BIN_DIR is not a path"),
        None => build_directory(),
    }
}

/// `target/debug` or `target/release`, where cargo puts programs. Test programs are below it, in
/// `build/CRATE/HASH/out`.
///
/// # Errors
/// When the path of this program is unknown.
pub fn build_directory() -> Result<PathBuf> {
    let own = std::env::current_exe().context("the path of this program")?;
    let parent = own.parent().context("this program has no directory")?;
    let build = parent.ancestors().nth(3).filter(|build| parent.ends_with("out") && build.ends_with("build"));
    Ok(build.and_then(Path::parent).unwrap_or(parent).to_path_buf())
}

/// `target/tmp`, for files that tests create.
///
/// # Errors
/// When the path of this program is unknown.
pub fn scratch_directory() -> Result<PathBuf> {
    let build = build_directory()?;
    Ok(build.parent().context("the build directory has no parent")?.join("tmp"))
}

/// The last lines of a log, preceded by earlier warnings and errors.
pub fn end_of_log(path: &Path, lines_max: usize) -> String {
    let text = std::fs::read_to_string(path).unwrap_or_else(|error| format!("(no log: {error})"));
    // openraft logs too much about unreachable peers.
    let lines: Vec<&str> = text.lines().filter(|line| !line.contains(" openraft::")).collect();
    let (early, late) = lines.split_at(lines.len().saturating_sub(lines_max));
    let errors = early.iter().filter(|line| ["ERROR", "WARN", "panicked"].iter().any(|w| line.contains(w)));
    errors.take(lines_max).chain(late).map(|line| format!("    {line}\n")).collect()
}

/// A file that this script installs in the cache of tools. Calls [`needs`].
///
/// # Errors
/// When it is missing.
pub fn installed(name: &str, script: &str) -> Result<PathBuf> {
    needs(&format!("what {script} installs"));
    let path = dtkv_image::tool_cache().join(name);
    path.canonicalize().with_context(|| format!("{} is missing: run {script}", path.display()))
}
