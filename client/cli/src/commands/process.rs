//! Runs the commands of users, for `dtkv lock`, `run` and `render`: signals, exit codes and descendants.

mod any_signal;
pub mod descendants;
mod family;
#[cfg(target_os = "linux")]
pub mod front;
mod signals;

pub use any_signal::AnySignal;
pub use family::Family;
pub use signals::Signals;

use dtkv_cli::exit::Exit;
use nix::sys::signal::Signal;
use nix::unistd::getppid;
use std::os::unix::process::ExitStatusExt;
use std::process::ExitStatus;

/// Environment variable of the keeper: the id of the process that started it. Commands must not inherit it.
pub const FRONT: &str = "DTKV_FRONT";

/// Notifies the keeper that a terminal has asked the command to end. Unless it is caught, this signal does nothing.
pub const INTERRUPTED: Signal = Signal::SIGURG;

/// Whether the process that the user started was killed.
pub fn is_front_gone() -> bool {
    std::env::var(FRONT).is_ok_and(|front| front != getppid().to_string())
}

/// The result if the keeper was killed.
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
