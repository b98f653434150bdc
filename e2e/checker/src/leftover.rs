//! A disk-failure handler for in-process nodes that may outlive their test and its temporary directory.

use std::path::Path;
use std::time::Duration;

/// Returns a handler that aborts the process on a disk failure, unless the directory disappears within 5 s. Then the
/// test has ended, and threads of its nodes were only writing for a moment longer.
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
