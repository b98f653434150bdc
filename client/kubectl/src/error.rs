//! Failures of commands and their exit codes.

pub use dtkv_cli::exit::Exit;
use dtkv_client::Error;
use std::fmt;

/// A command that did not succeed.
#[derive(Debug)]
pub struct CommandError {
    pub exit: Exit,
    pub message: String,
}

impl CommandError {
    pub fn refused(message: impl Into<String>) -> CommandError {
        CommandError { exit: Exit::Refused, message: message.into() }
    }

    pub fn usage(message: impl Into<String>) -> CommandError {
        CommandError { exit: Exit::Usage, message: message.into() }
    }

    pub fn failed(message: impl Into<String>) -> CommandError {
        CommandError { exit: Exit::Failed, message: message.into() }
    }

    /// Puts the place of the failure in front of the message.
    #[must_use]
    pub fn at(self, place: impl fmt::Display) -> CommandError {
        CommandError { message: format!("{place}: {}", self.message), ..self }
    }

    /// Appends advice on a new line.
    #[must_use]
    pub fn then(self, advice: impl fmt::Display) -> CommandError {
        CommandError { message: format!("{}\n{advice}", self.message), ..self }
    }
}

impl fmt::Display for CommandError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.message)
    }
}

impl From<Error> for CommandError {
    fn from(error: Error) -> CommandError {
        CommandError { exit: Exit::from(&error), message: error.to_string() }
    }
}

impl From<std::io::Error> for CommandError {
    fn from(error: std::io::Error) -> CommandError {
        CommandError::failed(format!("input or output failed: {error}"))
    }
}

impl From<kube::Error> for CommandError {
    fn from(error: kube::Error) -> CommandError {
        match error {
            kube::Error::Api(status) => from_server(&status),
            other => CommandError::failed(format!("cannot reach the API server: {}", deepest(&other)))
                .then("Check it with kubectl version. Use --context or --kubeconfig to select another one."),
        }
    }
}

fn from_server(status: &kube::core::Status) -> CommandError {
    let message = match status.message.trim() {
        "" => format!("HTTP {}", status.code),
        message => message.to_owned(),
    };
    match status.code {
        401 => CommandError::failed(format!("the API server does not accept your credentials: {message}"))
            .then("Renew the credentials in your kubeconfig, or use another --context."),
        403 => CommandError::refused(format!("you do not have permission: {message}"))
            .then("Ask for a role with this permission in the namespace."),
        409 => CommandError::refused(format!("the object was changed at the same time: {message}"))
            .then("Nothing was changed. Try again."),
        400 | 422 => CommandError::refused(format!("the API server refused the request: {message}")),
        _ => CommandError::failed(format!("the API server failed: {message}")),
    }
}

/// The innermost cause, because the outer ones only say that something failed.
pub fn deepest(error: &dyn std::error::Error) -> String {
    let mut error = error;
    while let Some(source) = error.source() {
        error = source;
    }
    error.to_string()
}
