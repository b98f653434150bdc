//! An advisory file lock, so that only one `dtkv render` at a time works on a file. Otherwise an older result could
//! replace a newer one, and one render's reload could be mistaken for the other's.

use dtkv_cli::error::CommandError;
use std::fs::{self, File, Metadata, TryLockError};
use std::os::unix::fs::{MetadataExt, OpenOptionsExt};
use std::path::PathBuf;
use std::time::Duration;
use tokio::time::{Instant, sleep};

const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// A held lock. Dropping it removes the lock file.
pub struct FileLock {
    path: PathBuf,
    _locked: File,
}

impl FileLock {
    /// Waits for the lock. Returns `None` if the directory or its file system does not allow locking; if the cause also
    /// prevents writing, the write reports it.
    pub async fn take(path: PathBuf, timeout: Duration) -> Result<Option<FileLock>, CommandError> {
        let began = Instant::now();
        let mut options = File::options();
        options.append(true).create(true).mode(0o600).custom_flags(nix::libc::O_NOFOLLOW);
        let inode = |metadata: std::io::Result<Metadata>| metadata.ok().map(|metadata| metadata.ino());
        loop {
            let Ok(file) = options.open(&path) else { return Ok(None) };
            match file.try_lock() {
                // The last holder may have removed the file since it was opened.
                Ok(()) if inode(file.metadata()) == inode(path.metadata()) => {
                    return Ok(Some(FileLock { path, _locked: file }));
                }
                Ok(()) | Err(TryLockError::WouldBlock) if began.elapsed() >= timeout => break,
                Ok(()) | Err(TryLockError::WouldBlock) => sleep(POLL_INTERVAL).await,
                Err(TryLockError::Error(_)) => return Ok(None),
            }
        }
        Err(CommandError::failed(format!(
            "another dtkv render has worked on it for longer than --command-timeout ({timeout:?}); try again"
        )))
    }
}

impl Drop for FileLock {
    fn drop(&mut self) {
        // A leftover lock file is harmless.
        let _ = fs::remove_file(&self.path);
    }
}
