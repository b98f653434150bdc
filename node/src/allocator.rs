//! Tunes the allocators for the memory that the node has. Safe code can do that only through the environment, which they read
//! when the program starts.
//!
//! Returning freed memory to the system costs page faults when it is needed again. So a node with much memory keeps it for a
//! second, and a small one returns it sooner than by default. glibc would keep the large buffers of RocksDB for the thread
//! that used them: after writes of 8 MB, that was 36 MiB which no removal could free.

use dtkv_node_base::memory::{is_small, is_tiny, memory_limit};
use std::ffi::OsStr;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::{env, fs, io};

/// The variable for how long mimalloc keeps freed memory, in ms.
const PURGE_DELAY: &str = "MIMALLOC_PURGE_DELAY";

/// Replaces this process by the same program with the settings that the environment lacks, if there are any. Without
/// a `limit`, the process has the memory of its container or machine.
pub(crate) fn tune(limit: Option<u64>) {
    let mut missing = settings(limit.or_else(memory_limit).unwrap_or(0));
    missing.retain(|(name, _)| env::var_os(name).is_none());
    if !missing.is_empty()
        && let Err(error) = exec_self(missing)
    {
        tracing::warn!(%error, "cannot tune the allocator; the node may be slower, or keep more memory than it needs");
    }
}

/// Executes the original command line again. Unlike the program's arguments, that includes a loader like `ld.so`.
fn exec_self(settings: Vec<(&str, &str)>) -> io::Result<()> {
    let line = fs::read("/proc/self/cmdline")?;
    let mut words = line.strip_suffix(b"\0").unwrap_or(&line).split(|byte| *byte == 0).map(OsStr::from_bytes);
    let mut command = Command::new(program()?);
    dtkv_host::stderr::flush();
    Err(command.arg0(words.next().unwrap_or_default()).args(words).envs(settings).exec())
}

/// The path to execute. A program that was started through a link keeps that link, and so its process name.
fn program() -> io::Result<PathBuf> {
    let file = env::current_exe()?;
    let called = Path::new(".").join(OsStr::from_bytes(rustix::param::linux_execfn().to_bytes()));
    Ok(if called.canonicalize().is_ok_and(|target| target == file) { called } else { file })
}

fn settings(limit: u64) -> Vec<(&'static str, &'static str)> {
    if !is_small(limit) {
        // By default, large blocks would be kept ten times as long.
        return vec![(PURGE_DELAY, "1000"), ("MIMALLOC_ARENA_PURGE_MULT", "1")];
    }
    let mut settings = vec![("MALLOC_MMAP_THRESHOLD_", "262144"), ("MALLOC_ARENA_MAX", "2")];
    if is_tiny(limit) {
        // mimalloc would keep the pages of large entries for a moment, which is too long here.
        settings.push((PURGE_DELAY, "0"));
    }
    settings
}
