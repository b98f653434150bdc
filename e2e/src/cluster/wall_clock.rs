//! Changes the wall clocks of nodes, as if an administrator had set the time of a machine. Nodes run with libfaketime,
//! which leaves their monotonic clocks alone.

use super::host;
use anyhow::{Context, Result};
use std::path::{Path, PathBuf};
use std::process::Command;

/// The wall clock of one node.
#[derive(Clone, Debug)]
pub struct WallClock {
    library: PathBuf,
    file: PathBuf,
}

impl WallClock {
    /// A clock that is correct at first. libfaketime reads its offset from a file in `directory`.
    pub(super) fn new(library: &Path, directory: &Path) -> Result<WallClock> {
        let clock = WallClock { library: library.to_owned(), file: directory.join("wall-clock") };
        clock.set("+0")?;
        Ok(clock)
    }

    /// Sets the offset from the correct time, like `+100d`, `-100d` or `+0`.
    ///
    /// # Errors
    /// When the file cannot be written.
    pub fn set(&self, offset: &str) -> Result<()> {
        // The node may read the file at any moment, so replace it atomically.
        let new = self.file.with_extension("new");
        std::fs::write(&new, offset)
            .and_then(|()| std::fs::rename(&new, &self.file))
            .context("set the wall clock")
    }

    pub(super) fn install(&self, command: &mut Command) {
        command.env("LD_PRELOAD", &self.library);
        command.env("FAKETIME_TIMESTAMP_FILE", &self.file);
        command.env("FAKETIME_NO_CACHE", "1").env("FAKETIME_DONT_FAKE_MONOTONIC", "1");
    }
}

/// Path of libfaketime, if it is installed. Calls [`host::needs`].
pub fn library() -> Option<PathBuf> {
    host::needs("libfaketime");
    let names = |directory: PathBuf| directory.join("faketime/libfaketime.so.1");
    let below = std::fs::read_dir("/usr/lib").ok()?.flatten().map(|entry| entry.path());
    below.chain(["/usr/lib", "/usr/lib64"].map(PathBuf::from)).map(names).find(|path| path.is_file())
}
