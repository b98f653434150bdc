//! Failures of commands and their exit codes.

use crate::exit::Exit;
use dtkv_client::Error;
use dtkv_client::v1::{Code, failure::Reason};
use std::fmt;

/// Advice about a missing parent directory: many names have dots that are not meant as separators.
pub const LEVELS: &str = "A dot separates levels: a.b is b in the directory a. Create missing directories with -p \
     (dtkv mkdir -p), or use another character in the name, for example 10-0-0-7.";

/// A command that did not succeed.
#[derive(Debug)]
pub struct CommandError {
    /// The exit code.
    pub exit: Exit,
    /// The text for standard error.
    pub message: String,
}

impl CommandError {
    /// The store or Kubernetes refused the operation.
    pub fn refused(message: impl Into<String>) -> CommandError {
        CommandError { exit: Exit::Refused, message: message.into() }
    }

    /// The command line or the request is not valid.
    pub fn usage(message: impl Into<String>) -> CommandError {
        CommandError { exit: Exit::Usage, message: message.into() }
    }

    /// A definite failure: nothing has happened.
    pub fn failed(message: impl Into<String>) -> CommandError {
        CommandError { exit: Exit::Failed, message: message.into() }
    }

    /// An unknown outcome: part of the work has happened, or may still happen.
    pub fn unfinished(message: impl Into<String>) -> CommandError {
        CommandError { exit: Exit::Unknown, message: message.into() }
    }

    /// A step has failed after earlier ones succeeded. `done` describes those.
    pub fn after(error: &Error, done: impl fmt::Display) -> CommandError {
        CommandError::unfinished(error.message()).at(done)
    }

    /// Turns an I/O error into a definite failure, for callers that know that no change was sent.
    #[must_use]
    pub fn io_as_definite_failure(self) -> CommandError {
        if self.exit == Exit::Io { CommandError::failed(self.message) } else { self }
    }

    /// Finalizes a command's error. An I/O error is a definite failure if the command only reads, and gets a warning
    /// otherwise.
    #[must_use]
    pub fn classify_io_error(self, only_reads: bool) -> CommandError {
        if self.exit == Exit::Io && !only_reads {
            return self
                .with_advice("The command may have made its changes. Check that before you repeat it.");
        }
        self.io_as_definite_failure()
    }

    /// Prefixes the message with where it failed.
    #[must_use]
    pub fn at(self, place: impl fmt::Display) -> CommandError {
        CommandError { exit: self.exit, message: format!("{place}: {}", self.message) }
    }

    /// Appends advice, or a further cause, on a new line.
    #[must_use]
    pub fn with_advice(self, advice: impl fmt::Display) -> CommandError {
        CommandError { message: format!("{}\n{advice}", self.message), ..self }
    }
}

impl From<Error> for CommandError {
    fn from(error: Error) -> CommandError {
        let message = match error.code() {
            Some(Code::ParentDirNotExists) => format!("{error}\n{LEVELS}"),
            Some(Code::InvalidValue) => {
                format!("{error}\nIf a value is meant to be empty, add --allow-empty.")
            }
            Some(Code::Unrecoverable) => format!("{error}\nTo remove them for good, add --unrecoverable."),
            // Omit the generic advice to retry, which would not help.
            _ if error.reason() == Reason::NoHistory && error.is_definite() => {
                with_local_times(error.message())
            }
            _ if error.message().contains("is in the future") => with_local_times(&error.to_string()),
            _ => error.to_string(),
        };
        CommandError { exit: Exit::from(&error), message }
    }
}

/// Rewrites the UTC times in a node's message to the time zone of this machine.
fn with_local_times(message: &str) -> String {
    let localize = |word: &str| {
        let text = word.trim_end_matches([' ', ';', ',']);
        if !text.ends_with('Z') {
            return None;
        }
        let time = text.parse::<jiff::Timestamp>().ok()?;
        let local = time.to_zoned(jiff::tz::TimeZone::system());
        Some(format!("{}{}", local.strftime("%Y-%m-%d %H:%M:%S%.3f %:z"), &word[text.len()..]))
    };
    message.split_inclusive(' ').map(|word| localize(word).unwrap_or_else(|| word.to_owned())).collect()
}

impl From<dtkv_backup::Error> for CommandError {
    fn from(error: dtkv_backup::Error) -> CommandError {
        match error {
            dtkv_backup::Error::Invalid(message) => CommandError::usage(message),
            dtkv_backup::Error::Refused(message) => CommandError::refused(message),
            dtkv_backup::Error::Failed(message) => CommandError::failed(message),
            dtkv_backup::Error::Cluster(error) => error.into(),
        }
    }
}

impl From<dtkv_credentials::Problem> for CommandError {
    fn from(problem: dtkv_credentials::Problem) -> CommandError {
        CommandError::usage(problem.0)
    }
}

impl From<std::io::Error> for CommandError {
    fn from(error: std::io::Error) -> CommandError {
        CommandError { exit: Exit::Io, message: format!("input or output failed: {error}") }
    }
}

impl fmt::Display for CommandError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.message)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_kind_of_error_has_its_exit_code() {
        let exit = |error: Error| CommandError::from(error).exit;
        assert_eq!(exit(Error::refused(Code::NotFound)), Exit::Refused);
        assert_eq!(exit(Error::invalid("too long")), Exit::Usage);
        assert_eq!(exit(Error::did_not_happen(Reason::NotLeader, "no leader")), Exit::Failed);
        assert_eq!(exit(Error::outcome_unknown(Reason::Timeout, "late")), Exit::Unknown);
        assert_eq!(exit(Error::refused(Code::Forbidden)), Exit::Refused);
        assert_eq!(exit(Error::did_not_happen(Reason::Forbidden, "no rule")), Exit::Refused);
        assert_eq!(exit(Error::outcome_unknown(Reason::Forbidden, "a retry")), Exit::Unknown);
    }
}
