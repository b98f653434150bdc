//! A command and all its descendants.

use super::{exit_of, processes};
use dtkv_cli::exit::Exit;
use nix::sys::signal::{SigSet, Signal, kill};
use nix::sys::wait::{WaitPidFlag, WaitStatus, waitpid};
use nix::unistd::{Pid, getpgrp, setpgid};
use std::io;
use std::os::unix::process::CommandExt;
use std::process::Command;
use std::time::Duration;
use tokio::signal::unix::{self, SignalKind};
use tokio::time::timeout;

/// How long to wait for killed processes before checking for new ones.
const KILL_INTERVAL: Duration = Duration::from_millis(100);
/// How long remaining processes may take to end after the command, before a message names them.
const PATIENCE: Duration = Duration::from_secs(1);

pub struct Family {
    command: Pid,
    child_exits: unix::Signal,
    /// The result of the command, once it has ended.
    exit: Option<Exit>,
    is_reported: bool,
}

impl Family {
    /// Starts the command in the process group of this process, and leaves that group. So signals of a
    /// terminal reach only the command, and Ctrl-Z does not stop the renewals of the lock.
    pub fn start(command: &mut Command) -> io::Result<Family> {
        processes::adopt_orphans()?;
        let child_exits = unix::signal(SignalKind::child())?;
        let group = getpgrp();
        setpgid(Pid::from_raw(0), Pid::from_raw(0))?;
        let child = command.process_group(group.as_raw()).spawn()?;
        // Otherwise a terminal with the setting `tostop` would stop this process when it writes a message.
        let _ = SigSet::from(Signal::SIGTTOU).thread_block();
        let command = Pid::from_raw(child.id().cast_signed());
        Ok(Family { command, child_exits, exit: None, is_reported: false })
    }

    /// Waits until all processes have ended. Returns the result of the command.
    pub async fn gone(&mut self) -> Exit {
        while !self.reap() {
            if self.exit.is_none() || self.is_reported {
                self.child_exits.recv().await;
            } else if timeout(PATIENCE, self.child_exits.recv()).await.is_err() {
                let ids: Vec<String> =
                    processes::running().iter().map(|id| format!("process {id}")).collect();
                let ids = ids.join(", ");
                eprintln!(
                    "dtkv: the command has ended; holding the lock until the processes that it started end too: {ids}"
                );
                self.is_reported = true;
            }
        }
        self.exit.unwrap_or(Exit::Failed)
    }

    /// Collects the processes that have ended. Returns true if none is left: orphans become children of this
    /// process, so without children there are no descendants.
    fn reap(&mut self) -> bool {
        loop {
            match waitpid(Pid::from_raw(-1), Some(WaitPidFlag::WNOHANG)) {
                Ok(WaitStatus::StillAlive) => return false,
                Ok(WaitStatus::Exited(id, code)) if id == self.command => self.exit = Some(exit_of(code)),
                Ok(WaitStatus::Signaled(id, signal, _)) if id == self.command => {
                    self.exit = Some(exit_of(128 + signal as i32));
                }
                Ok(_) => {}
                Err(_) => return true,
            }
        }
    }

    /// Forwards a signal. As from a terminal, all processes get those that ask to end; others go to the
    /// command only.
    pub fn forward(&self, signal: Signal) {
        use Signal::{SIGHUP, SIGINT, SIGQUIT, SIGTERM};
        if matches!(signal, SIGHUP | SIGINT | SIGQUIT | SIGTERM) {
            processes::signal_all(signal);
        } else if self.exit.is_none() {
            let _ = kill(self.command, signal);
        }
    }

    /// Stops all processes.
    pub async fn stop(&mut self, grace: Duration) {
        processes::signal_all(Signal::SIGTERM);
        let mut stopped = timeout(grace, self.gone()).await;
        while stopped.is_err() {
            // This also finds processes that were started meanwhile.
            processes::signal_all(Signal::SIGKILL);
            stopped = timeout(KILL_INTERVAL, self.gone()).await;
        }
    }
}
