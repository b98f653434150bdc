//! Exit codes, the same for all commands.

use dtkv_client::v1::failure::Reason;
use dtkv_client::{Error, ErrorKind};
use std::process::ExitCode;

/// How a command ended. The `--help` of each program lists the codes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Exit {
    /// 0.
    Done,
    /// 1: the store or Kubernetes refused, or a report has warnings.
    Refused,
    /// 2: the command line or the request is not valid.
    Usage,
    /// 3: definite failure.
    Failed,
    /// 4: input or output has failed, perhaps after a change. See `CommandError::io_as_definite_failure`.
    Io,
    /// 4: unknown outcome.
    Unknown,
    /// The exit code of a program that the command ran.
    Program(u8),
}

impl From<Exit> for ExitCode {
    fn from(exit: Exit) -> ExitCode {
        ExitCode::from(match exit {
            Exit::Done => 0,
            Exit::Refused => 1,
            Exit::Usage => 2,
            Exit::Failed => 3,
            Exit::Io | Exit::Unknown => 4,
            Exit::Program(code) => code,
        })
    }
}

impl From<&Error> for Exit {
    fn from(error: &Error) -> Exit {
        match error.kind() {
            ErrorKind::Refused(_) => Exit::Refused,
            ErrorKind::InvalidRequest => Exit::Usage,
            ErrorKind::DidNotHappen
                if matches!(
                    error.reason(),
                    Reason::Forbidden | Reason::QuotaExceeded | Reason::NoHistory
                ) =>
            {
                Exit::Refused
            }
            ErrorKind::DidNotHappen => Exit::Failed,
            ErrorKind::OutcomeUnknown => Exit::Unknown,
        }
    }
}
