//! The process that the user starts as `dtkv lock`. It starts the keeper, which holds the lock and runs the
//! command, forwards signals to the keeper, and exits with its exit code.
//!
//! There are two processes so that the command never outlives its lock. If this process is killed, the keeper
//! stops the command before it releases the lock. If the keeper is killed, this process kills the command.

use super::{FRONT, LOST, ended, processes};
use dtkv_cli::error::CommandError;
use dtkv_cli::exit::Exit;
use nix::errno::Errno;
use nix::sys::prctl;
use nix::sys::signal::{SigSet, Signal, kill};
use nix::sys::signalfd::{SfdFlags, SignalFd};
use nix::unistd::{Pid, getppid};
use std::io;
use std::os::unix::process::ExitStatusExt;
use std::process::{Command, ExitStatus};

/// Whether this process is the keeper, which then gets SIGTERM when the front ends.
pub fn is_keeper() -> Result<bool, CommandError> {
    let Ok(front) = std::env::var(FRONT) else { return Ok(false) };
    prctl::set_pdeathsig(Signal::SIGTERM).map_err(io::Error::from)?;
    // With its own name it survives `killall dtkv`, which would otherwise kill both processes at once.
    prctl::set_name(c"lock-keeper").map_err(io::Error::from)?;
    if front == getppid().to_string() {
        Ok(true)
    } else {
        Err(CommandError::failed(format!(
            "the process that started this one has ended; unset {FRONT} and try again"
        )))
    }
}

/// Runs the same command line again as the keeper.
pub fn run() -> Result<Exit, CommandError> {
    processes::adopt_orphans().map_err(io::Error::from)?;
    let mut again = Command::new(std::env::current_exe()?);
    let again = again.args(std::env::args_os().skip(1)).env(FRONT, std::process::id().to_string());
    let mut keeper = again.spawn()?;
    let id = Pid::from_raw(keeper.id().cast_signed());
    // Only now, because the keeper would inherit the blocked signals.
    let signals = block_signals().map_err(io::Error::from)?;
    loop {
        if let Some(status) = keeper.try_wait()? {
            return Ok(end_as(status));
        }
        let arrived = match signals.read_signal() {
            Err(Errno::EINTR) | Ok(None) => continue,
            Err(error) => return Err(io::Error::from(error).into()),
            Ok(Some(arrived)) => arrived,
        };
        let signal = Signal::try_from(arrived.ssi_signo.cast_signed()).map_err(io::Error::from)?;
        // Signals from a terminal already reach the command.
        if signal != Signal::SIGCHLD && arrived.ssi_code != nix::libc::SI_KERNEL {
            // The keeper may have ended already.
            let _ = kill(id, signal);
        }
    }
}

fn block_signals() -> nix::Result<SignalFd> {
    let signals: SigSet = processes::forwarded().chain([Signal::SIGCHLD]).collect();
    signals.thread_block()?;
    SignalFd::with_flags(&signals, SfdFlags::SFD_CLOEXEC)
}

fn end_as(keeper: ExitStatus) -> Exit {
    if keeper.signal().is_none() || processes::running().is_empty() {
        return ended(keeper);
    }
    eprintln!("dtkv: the process that holds the lock was killed; killing the command. The lock will expire");
    processes::kill_all();
    LOST
}
