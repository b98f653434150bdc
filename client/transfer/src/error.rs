//! The error type of imports.

use std::{fmt, io};

pub type Result<T, E = Error> = std::result::Result<T, E>;

/// Why a file cannot be imported. Show it after the name of the file and a colon. It never quotes a value.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Error {
    /// The line, counted from 1, unless the cause is the file as a whole.
    pub line: Option<u32>,
    /// What is wrong, and what to do.
    pub cause: String,
}

impl Error {
    pub(crate) fn new(cause: impl Into<String>) -> Error {
        Error { line: None, cause: cause.into() }
    }

    pub(crate) fn at(line: u32, cause: impl Into<String>) -> Error {
        Error { line: Some(line), cause: cause.into() }
    }
}

impl fmt::Display for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.line {
            Some(line) => write!(f, "line {line}: {}", self.cause),
            None => f.write_str(&self.cause),
        }
    }
}

impl std::error::Error for Error {}

impl From<io::Error> for Error {
    fn from(error: io::Error) -> Error {
        Error::new(error.to_string())
    }
}
