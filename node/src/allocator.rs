//! Makes the C library return the large buffers of RocksDB to the system on a node with little memory.
//!
//! By default, glibc keeps them for the thread that used them: after writes of 8 MB, that was 36 MiB which no removal could
//! free. Safe code can change this only through the environment, which glibc reads when the program starts. Returning the
//! buffers costs page faults, so nodes with much memory keep the default.

use dtkv_node_base::config::Config;
use dtkv_node_base::memory::{is_small, is_tiny, memory_limit};
use std::os::unix::process::CommandExt;
use std::process::Command;
use std::{env, io};

const THRESHOLD: &str = "MALLOC_MMAP_THRESHOLD_";

/// Replaces this process by the same program with these settings, unless it needs none or has them.
pub(crate) fn tune(config: &Config) -> io::Result<()> {
    let limit = config.node.memory_bytes.map_or_else(|| memory_limit().unwrap_or(0), |size| size.0 as u64);
    if !is_small(limit) || env::var_os(THRESHOLD).is_some() {
        return Ok(());
    }
    let (mut command, mut args) = (Command::new(env::current_exe()?), env::args_os());
    command.arg0(args.next().unwrap_or_default()).args(args);
    if is_tiny(limit) {
        // mimalloc would keep the pages of large entries for a moment, which is too long here.
        command.env("MIMALLOC_PURGE_DELAY", "0");
    }
    Err(command.env(THRESHOLD, "262144").env("MALLOC_ARENA_MAX", "2").exec())
}
