//! Finds and signals the descendants of this process. It walks `/proc` instead of using a separate process group,
//! because a command in its own group would lose the terminal.

use nix::sys::signal::{Signal, kill};
use nix::unistd::{Pid, getpid};
use rustix::io::Errno;
use rustix::process::{WaitOptions, wait};
use std::fs;
use std::os::unix::process::ExitStatusExt;
use std::process::ExitStatus;

/// The number of fields in `/proc/ID/stat` between the parent id and the thread count.
const WORDS_BEFORE_THREADS: usize = 15;

struct Process {
    id: i32,
    parent: i32,
    has_ended: bool,
}

impl Process {
    /// Parses `/proc/ID/stat`: ID (NAME) STATE PARENT and more. The name may contain any characters.
    fn read(stat: &str) -> Option<Process> {
        let (id, _) = stat.split_once(' ')?;
        let mut words = stat.rsplit_once(')')?.1.split_whitespace();
        let state = words.next()?;
        let parent = words.next()?;
        // The state is that of the first thread, which others can outlive.
        let has_other_threads = words.nth(WORDS_BEFORE_THREADS).is_some_and(|threads| threads != "1");
        let has_ended = matches!(state, "Z" | "X") && !has_other_threads;
        Some(Process { id: id.parse().ok()?, parent: parent.parse().ok()?, has_ended })
    }
}

fn all() -> Vec<Process> {
    let Ok(entries) = fs::read_dir("/proc") else { return Vec::new() };
    let stats = entries.flatten().filter_map(|entry| fs::read(entry.path().join("stat")).ok());
    stats.filter_map(|stat| Process::read(&String::from_utf8_lossy(&stat))).collect()
}

/// Makes this process a subreaper: orphaned descendants become its children.
pub fn adopt_orphans() -> nix::Result<()> {
    #[cfg(target_os = "linux")]
    nix::sys::prctl::set_child_subreaper(true)?;
    Ok(())
}

/// All descendants that are running.
pub fn running() -> Vec<Pid> {
    let all = all();
    let mut parents = vec![getpid().as_raw()];
    let mut running = Vec::new();
    while let Some(parent) = parents.pop() {
        for child in all.iter().filter(|process| process.parent == parent && !process.has_ended) {
            parents.push(child.id);
            running.push(Pid::from_raw(child.id));
        }
    }
    running
}

/// Sends a signal to all descendants.
pub fn signal_all(signal: Signal) {
    for process in running() {
        // The process may have ended already.
        let _ = kill(process, signal);
    }
}

/// Kills all descendants, and waits until they have ended.
pub fn kill_all() {
    loop {
        signal_all(Signal::SIGKILL);
        // The children of a killed process are reparented to this one, so repeat until there are none.
        if matches!(wait(WaitOptions::empty()), Err(Errno::CHILD)) {
            return;
        }
    }
}

/// Reaps the children that have exited, and stores the status of `child` if it is among them. Returns true if no child
/// is left. As a subreaper, this process then has no descendants either.
pub fn reap(child: Pid, status: &mut Option<ExitStatus>) -> bool {
    loop {
        // The `wait` of nix would not report a child that a real-time signal has ended.
        match wait(WaitOptions::NOHANG) {
            Ok(None) => return false,
            Ok(Some((id, ended))) if id.as_raw_nonzero().get() == child.as_raw() => {
                *status = Some(ExitStatus::from_raw(ended.as_raw()));
            }
            Ok(Some(_)) => {}
            Err(_) => return true,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn process_names_may_contain_anything() {
        let process = Process::read("42 (a) Z 7 (b) S 41 42 42 0").unwrap();
        assert_eq!((process.id, process.parent, process.has_ended), (42, 41, false));
        assert!(Process::read("43 (c) Z 42 42").unwrap().has_ended);
        assert!(Process::read("").is_none());
    }

    #[test]
    fn a_process_has_ended_only_with_its_last_thread() {
        let stat =
            |threads: u32| format!("43 (c) Z 42 43 43 0 -1 4227084 9 0 0 0 1 0 0 0 20 0 {threads} 0 7");
        assert!(Process::read(&stat(1)).unwrap().has_ended);
        assert!(!Process::read(&stat(2)).unwrap().has_ended);
    }
}
