//! The process tree of a command: starts it, forwards signals, and stops it.

use super::{AnySignal, FRONT, descendants, exit_of_status};
use dtkv_cli::error::CommandError;
use dtkv_cli::exit::Exit;
use nix::sys::signal::{SigSet, Signal};
use nix::unistd::{Pid, getpgrp, setpgid};
use std::io::{self, ErrorKind};
use std::os::unix::process::CommandExt;
use std::process::{Command, ExitStatus};
use std::time::Duration;
use tokio::signal::unix::{self, SignalKind};
use tokio::time::timeout;

/// How long to wait for killed processes before checking for new ones.
const KILL_INTERVAL: Duration = Duration::from_millis(100);
const NOT_RUN: Exit = Exit::Program(126);
const NOT_FOUND: Exit = Exit::Program(127);

pub struct ProcessTree {
    command: Pid,
    /// The process group in which `dtkv` was started.
    group: Pid,
    child_exits: unix::Signal,
    /// The result of the command, once it has ended.
    status: Option<ExitStatus>,
}

impl ProcessTree {
    /// Starts the command in this process's group, and moves this process into a new one. Terminal signals then reach
    /// only the command, and Ctrl-Z does not stop the renewals of a lock.
    pub fn start(command: &mut Command) -> Result<ProcessTree, CommandError> {
        descendants::adopt_orphans().map_err(io::Error::from)?;
        let child_exits = unix::signal(SignalKind::child())?;
        let group = getpgrp();
        setpgid(Pid::from_raw(0), Pid::from_raw(0)).map_err(io::Error::from)?;
        Ok(ProcessTree { command: spawn(command, group)?, group, child_exits, status: None })
    }

    /// Starts another command, after all processes have ended.
    pub fn start_again(&mut self, command: &mut Command) -> Result<(), CommandError> {
        self.command = spawn(command, self.group)?;
        self.status = None;
        Ok(())
    }

    /// Waits until the command itself has ended, and returns its result.
    pub async fn ended(&mut self) -> Exit {
        while !descendants::reap(self.command, &mut self.status) && self.status.is_none() {
            self.child_exits.recv().await;
        }
        exit_of_status(self.status)
    }

    /// Waits until all processes have ended. Returns the result of the command.
    pub async fn gone(&mut self) -> Exit {
        while !descendants::reap(self.command, &mut self.status) {
            self.child_exits.recv().await;
        }
        exit_of_status(self.status)
    }

    /// Sends a signal to the command only.
    pub fn signal(&self, signal: AnySignal) {
        if self.status.is_none() {
            signal.send(self.command);
        }
    }

    /// Forwards a signal. Termination signals go to all processes, as they would from a terminal. Other signals go to
    /// the command only.
    pub fn forward(&self, signal: AnySignal) {
        use Signal::{SIGHUP, SIGINT, SIGQUIT, SIGTERM};
        if let AnySignal::Named(signal @ (SIGHUP | SIGINT | SIGQUIT | SIGTERM)) = signal {
            descendants::signal_all(signal);
        } else {
            self.signal(signal);
        }
    }

    /// Sends SIGTERM to all processes, and SIGKILL after the grace period. Returns the result of the command.
    pub async fn stop(&mut self, grace: Duration) -> Exit {
        descendants::signal_all(Signal::SIGTERM);
        let mut wait = grace;
        loop {
            if let Ok(exit) = timeout(wait, self.gone()).await {
                return exit;
            }
            // This also finds processes that were started meanwhile.
            descendants::signal_all(Signal::SIGKILL);
            wait = KILL_INTERVAL;
        }
    }
}

impl Drop for ProcessTree {
    fn drop(&mut self) {
        // The front assumes that a keeper which exits by itself has left no process behind.
        if std::thread::panicking() {
            descendants::kill_all();
        }
    }
}

fn spawn(command: &mut Command, group: Pid) -> Result<Pid, CommandError> {
    // Block SIGTTOU, or a terminal with `tostop` would stop this background process when it logs. Unblock it during the
    // spawn, so that the command does not inherit the mask.
    let background_output = SigSet::from(Signal::SIGTTOU);
    let _ = background_output.thread_unblock();
    let child = command.env_remove(FRONT).process_group(group.as_raw()).spawn();
    let _ = background_output.thread_block();
    child.map(|child| Pid::from_raw(child.id().cast_signed())).map_err(|e| {
        let exit = if e.kind() == ErrorKind::NotFound { NOT_FOUND } else { NOT_RUN };
        CommandError { exit, message: format!("cannot run {}: {e}", command.get_program().display()) }
    })
}
