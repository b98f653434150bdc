//! Supervises a user's command for `dtkv lock`, `run` and `render`: signals, exit codes and descendants.
//!
//! `dtkv` runs as two processes for this. The *front* is the one that the user starts. Its child, the *keeper*, does
//! the work and runs the command. If either is killed, the other ends the command.

mod any_signal;
pub mod descendants;
#[cfg(target_os = "linux")]
pub mod front;
mod process_tree;
mod signals;

pub use any_signal::AnySignal;
pub use process_tree::ProcessTree;
pub use signals::Signals;

use dtkv_cli::exit::Exit;
use nix::sys::signal::Signal;
use nix::unistd::getppid;
use std::os::unix::process::ExitStatusExt;
use std::process::ExitStatus;

/// The environment variable that gives the keeper the process id of the front. Commands must not inherit it.
pub const FRONT: &str = "DTKV_FRONT";

/// Notifies the keeper that the terminal has asked the command to end. SIGURG is ignored by default, so it is harmless
/// unless caught.
pub const INTERRUPTED: Signal = Signal::SIGURG;

/// Whether the front process was killed.
pub fn is_front_gone() -> bool {
    std::env::var(FRONT).is_ok_and(|front| front != getppid().to_string())
}

/// The error to report if the keeper process was killed.
#[cfg(target_os = "linux")]
pub fn killed() -> dtkv_cli::error::CommandError {
    let message = "the second process of dtkv was killed, so the processes that it started were killed too";
    dtkv_cli::error::CommandError {
        exit: exit_of_signal(AnySignal::Named(Signal::SIGKILL)),
        message: message.into(),
    }
}

/// The exit code as in shells: that of the program, or 128 plus the number of the signal that ended it.
pub fn ended(status: ExitStatus) -> Exit {
    exit_of(status.code().unwrap_or_else(|| 128 + status.signal().unwrap_or(0)))
}

pub fn exit_of_signal(signal: AnySignal) -> Exit {
    exit_of(128 + signal.number())
}

fn exit_of_status(status: Option<ExitStatus>) -> Exit {
    status.map_or(Exit::Failed, ended)
}

fn exit_of(code: i32) -> Exit {
    Exit::Program(u8::try_from(code).unwrap_or(u8::MAX))
}
