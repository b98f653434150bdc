//! The machine that runs the tests: paths of the programs under test, and excerpts of logs.

use anyhow::{Context, Result, bail};
use std::path::{Path, PathBuf};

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
        Some(directory) => Ok(PathBuf::from(directory)),
        None => build_directory(),
    }
}

/// `target/debug` or `target/release`, where cargo puts programs. Test programs are in its subdirectory `deps`.
fn build_directory() -> Result<PathBuf> {
    let own = std::env::current_exe().context("the path of this program")?;
    let parent = own.parent().context("this program has no directory")?;
    let in_deps = parent.file_name().is_some_and(|name| name == "deps");
    Ok(if in_deps { parent.parent().unwrap_or(parent) } else { parent }.to_path_buf())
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

/// A file that this script installs in the cache of tools.
///
/// # Errors
/// When it is missing.
pub fn installed(name: &str, script: &str) -> Result<PathBuf> {
    let in_home = || Some(std::env::home_dir()?.join(".cache"));
    let cache = std::env::var_os("XDG_CACHE_HOME").map(PathBuf::from).or_else(in_home);
    let path = cache.context("HOME is not set")?.join("dtkv").join(name);
    path.canonicalize().with_context(|| format!("{} is missing: run {script}", path.display()))
}
