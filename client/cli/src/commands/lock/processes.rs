//! The descendants of this process. They are found through `/proc`, not kept in their own process group,
//! because the command would then lose the terminal.

use nix::errno::Errno;
use nix::sys::signal::{Signal, kill};
use nix::sys::wait::wait;
use nix::unistd::{Pid, getpid};
use std::fs;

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
        let has_ended = matches!(words.next()?, "Z" | "X");
        Some(Process { id: id.parse().ok()?, parent: words.next()?.parse().ok()?, has_ended })
    }
}

fn all() -> Vec<Process> {
    let Ok(entries) = fs::read_dir("/proc") else { return Vec::new() };
    let stats = entries.flatten().filter_map(|entry| fs::read(entry.path().join("stat")).ok());
    stats.filter_map(|stat| Process::read(&String::from_utf8_lossy(&stat))).collect()
}

/// From now on, descendants whose parent ends become children of this process.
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
        // Children of an ended process now belong to this one.
        if wait() == Err(Errno::ECHILD) {
            return;
        }
    }
}

/// The signals that are forwarded to the command.
pub fn forwarded() -> impl Iterator<Item = Signal> {
    use Signal::{SIGALRM, SIGHUP, SIGINT, SIGQUIT, SIGTERM, SIGUSR1, SIGUSR2};
    // Under nohup, the command must ignore SIGHUP too. It inherits that only if the signal is not caught
    // here.
    let hang_up = (!ignores_hang_up()).then_some(SIGHUP);
    [SIGINT, SIGQUIT, SIGTERM, SIGUSR1, SIGUSR2, SIGALRM].into_iter().chain(hang_up)
}

fn ignores_hang_up() -> bool {
    let status = fs::read_to_string("/proc/self/status").unwrap_or_default();
    let ignored = status.lines().find_map(|line| line.strip_prefix("SigIgn:"));
    ignored.and_then(|mask| u64::from_str_radix(mask.trim(), 16).ok()).is_some_and(|mask| mask & 1 == 1)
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
}
