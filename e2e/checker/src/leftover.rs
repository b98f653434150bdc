//! Tolerates nodes that outlive their test.

use std::path::Path;
use std::time::Duration;

/// Handles the failure of a disk: stops the process, unless the directory disappears because its test has ended. Threads of
/// its nodes may write for a moment longer.
pub fn fail_unless_gone(directory: &Path) -> impl Fn(&str) + Send + Sync + 'static {
    let directory = directory.to_owned();
    move |cause| {
        let is_gone = |_| {
            std::thread::sleep(Duration::from_millis(10));
            !directory.exists()
        };
        if !(0..500).any(is_gone) {
            eprintln!("the disk of {} failed: {cause}", directory.display());
            std::process::abort();
        }
    }
}
