//! The front: the process that the user starts. It starts the keeper, which does the work and runs the command. The
//! front forwards signals to the keeper, and exits with its exit code. As PID 1, it also reaps every orphan.
//!
//! There are two processes so that the command never outlives `dtkv`, or its lock. If this process is killed,
//! the keeper stops the command before it ends. If the keeper is killed, this process kills the command.

use super::AnySignal::{self, Named};
use super::{FRONT, INTERRUPTED, descendants, exit_of_status, signals};
use dtkv_cli::error::CommandError;
use dtkv_cli::exit::Exit;
use nix::errno::Errno;
use nix::sys::prctl;
use nix::sys::signal::{SigSet, Signal, raise};
use nix::sys::signalfd::{SfdFlags, SignalFd, siginfo};
use nix::unistd::{Pid, getpid, getppid, getsid};
use std::io;
use std::process::{Command, ExitStatus};

/// Whether this process is the keeper. If so, it also arranges to get SIGTERM when the front dies.
pub fn is_keeper() -> Result<bool, CommandError> {
    let Ok(front) = std::env::var(FRONT) else { return Ok(false) };
    prctl::set_pdeathsig(Signal::SIGTERM).map_err(io::Error::from)?;
    // With a name of its own, the keeper survives `killall dtkv`, which would otherwise kill both processes at once.
    prctl::set_name(c"keeper").map_err(io::Error::from)?;
    if front == getppid().to_string() {
        Ok(true)
    } else {
        Err(CommandError::failed(format!(
            "the process that started this one has ended; unset {FRONT} and try again"
        )))
    }
}

/// Re-executes the command line as the keeper, and supervises it. `killed` is returned if the keeper dies and the
/// command has to be killed.
pub fn run(killed: CommandError) -> Result<Exit, CommandError> {
    descendants::adopt_orphans().map_err(io::Error::from)?;
    let mut again = Command::new(std::env::current_exe()?);
    let again = again.args(std::env::args_os().skip(1)).env(FRONT, std::process::id().to_string());
    let keeper = Pid::from_raw(again.spawn()?.id().cast_signed());
    // Block the signals only after the spawn, or the keeper would inherit the mask.
    let signals = block_signals().map_err(io::Error::from)?;
    let mut status = None;
    let mut has_forwarded_stop = false;
    loop {
        if descendants::reap(keeper, &mut status) || status.is_some() {
            return end_as(status).ok_or(killed);
        }
        let arrived = match signals.read_signal() {
            Err(Errno::EINTR) | Ok(None) => continue,
            Err(error) => return Err(io::Error::from(error).into()),
            Ok(Some(arrived)) => arrived,
        };
        let signal = AnySignal::from_number(arrived.ssi_signo.cast_signed());
        match signal {
            Named(stop @ (Signal::SIGTTIN | Signal::SIGTTOU)) if is_job_control(&arrived) => {
                suspend(stop).map_err(io::Error::from)?;
                continue;
            }
            Named(Signal::SIGTTIN | Signal::SIGTTOU) => has_forwarded_stop = true,
            // A shell continues the whole job by itself.
            Named(Signal::SIGCONT) if !std::mem::take(&mut has_forwarded_stop) => continue,
            _ => {}
        }
        if let Some(signal) = for_keeper(signal, arrived.ssi_code == nix::libc::SI_KERNEL) {
            signal.send(keeper);
        }
    }
}

/// Whether the whole job is being stopped: by its terminal, or by a shell in it that finds itself in the background.
fn is_job_control(arrived: &siginfo) -> bool {
    arrived.ssi_code == nix::libc::SI_KERNEL
        || descendants::running().contains(&Pid::from_raw(arrived.ssi_pid.cast_signed()))
}

/// Stops this process as if the signal were not blocked, because the shell watches only this process.
fn suspend(signal: Signal) -> nix::Result<()> {
    raise(signal)?;
    SigSet::from(signal).thread_unblock()?;
    SigSet::from(signal).thread_block()
}

/// The signal to forward to the keeper, if any. Most terminal signals already reach the command, and must not reach it
/// twice.
fn for_keeper(signal: AnySignal, is_from_terminal: bool) -> Option<AnySignal> {
    match signal {
        Named(Signal::SIGCHLD) => None,
        _ if !is_from_terminal => Some(signal),
        Named(Signal::SIGINT | Signal::SIGQUIT) => Some(Named(INTERRUPTED)),
        // A hang-up first goes only to the session leader.
        Named(Signal::SIGHUP) if getsid(None) == Ok(getpid()) => Some(signal),
        _ => None,
    }
}

fn block_signals() -> nix::Result<SignalFd> {
    // Only the full set has the real-time signals.
    let mut signals = SigSet::all();
    Signal::iterator().for_each(|named| signals.remove(named));
    signals.extend(signals::forwarded().chain([Signal::SIGCHLD]));
    signals.thread_block()?;
    SignalFd::with_flags(&signals, SfdFlags::SFD_CLOEXEC)
}

/// The keeper's exit code; `None` if it was killed and has left processes behind, which are then killed too.
fn end_as(keeper: Option<ExitStatus>) -> Option<Exit> {
    if keeper.is_some_and(|status| status.code().is_some()) || descendants::running().is_empty() {
        return Some(exit_of_status(keeper));
    }
    descendants::kill_all();
    None
}
