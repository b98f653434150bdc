//! Failures of commands and their exit codes.

pub use dtkv_cli::exit::Exit;
use dtkv_client::Error;
use dtkv_client::v1::Code;
use std::fmt;

/// Advice about a missing parent directory: many names have dots that are not meant as separators.
pub const LEVELS: &str = "A dot separates levels: a.b is b in the directory a. Create missing directories with -p \
     (dtkv mkdir -p), or use another character in the name, for example 10-0-0-7.";

/// A command that did not succeed.
#[derive(Debug)]
pub struct Fault {
    pub exit: Exit,
    pub message: String,
}

impl Fault {
    /// The store refused the operation.
    pub fn refused(message: impl Into<String>) -> Fault {
        Fault { exit: Exit::Refused, message: message.into() }
    }

    /// The command line or the request is not valid.
    pub fn usage(message: impl Into<String>) -> Fault {
        Fault { exit: Exit::Usage, message: message.into() }
    }

    /// It definitely did not happen.
    pub fn failed(message: impl Into<String>) -> Fault {
        Fault { exit: Exit::Failed, message: message.into() }
    }

    /// Puts the place of the failure in front of the message.
    #[must_use]
    pub fn at(self, place: impl fmt::Display) -> Fault {
        Fault { exit: self.exit, message: format!("{place}: {}", self.message) }
    }
}

impl From<Error> for Fault {
    fn from(error: Error) -> Fault {
        let message = match error.code() {
            Some(Code::ParentDirNotExists) => format!("{error}\n{LEVELS}"),
            _ => error.to_string(),
        };
        Fault { exit: Exit::from(&error), message }
    }
}

impl From<dtkv_credentials::Problem> for Fault {
    fn from(problem: dtkv_credentials::Problem) -> Fault {
        Fault::usage(problem.0)
    }
}

impl From<std::io::Error> for Fault {
    fn from(error: std::io::Error) -> Fault {
        Fault::failed(format!("input or output failed: {error}"))
    }
}

impl fmt::Display for Fault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.message)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use dtkv_client::v1::failure::Reason;

    #[test]
    fn every_kind_of_error_has_its_exit_code() {
        let exit = |error: Error| Fault::from(error).exit;
        assert_eq!(exit(Error::refused(Code::NotFound)), Exit::Refused);
        assert_eq!(exit(Error::invalid("too long")), Exit::Usage);
        assert_eq!(exit(Error::did_not_happen(Reason::NotLeader, "no leader")), Exit::Failed);
        assert_eq!(exit(Error::outcome_unknown(Reason::Timeout, "late")), Exit::Unknown);
        assert_eq!(exit(Error::refused(Code::Forbidden)), Exit::Refused);
        assert_eq!(exit(Error::did_not_happen(Reason::Forbidden, "no rule")), Exit::Refused);
        assert_eq!(exit(Error::outcome_unknown(Reason::Forbidden, "a retry")), Exit::Unknown);
    }
}
