//! Turns errors of the API server into failures of commands.

use crate::kubernetes::deadline::TimedOut;
pub use dtkv_cli::error::CommandError;
pub use dtkv_cli::exit::Exit;

/// The message and exit code for a failed request to the API server.
pub fn from_api(error: kube::Error) -> CommandError {
    match error {
        kube::Error::Api(status) => from_server(&status),
        kube::Error::Service(error) if error.downcast_ref().is_some_and(|it: &TimedOut| it.is_change) => {
            CommandError::unfinished(format!("the API server may have made the change: {error}"))
                .with_advice("Check the object with kubectl get, or raise --timeout.")
        }
        other => CommandError::failed(format!("cannot reach the API server: {}", root_cause(&other)))
            .with_advice(
                "Check it with kubectl version. Use --context or --kubeconfig to select another one.",
            ),
    }
}

/// Wraps an error that occurred after an earlier step had taken effect, so that the exit code does not claim that
/// nothing happened. `done` describes the earlier step.
pub fn after(error: CommandError, done: impl std::fmt::Display) -> CommandError {
    CommandError::unfinished(error.message).at(done)
}

fn from_server(status: &kube::core::Status) -> CommandError {
    let message = match status.message.trim() {
        "" => format!("HTTP {}", status.code),
        message => message.to_owned(),
    };
    match status.code {
        401 => CommandError::failed(format!("the API server does not accept your credentials: {message}"))
            .with_advice("Renew the credentials in your kubeconfig, or use another --context."),
        403 => CommandError::refused(format!("you do not have permission: {message}"))
            .with_advice("Ask for a role with this permission in the namespace."),
        409 if status.reason == "AlreadyExists" => {
            CommandError::refused(message).with_advice("Choose another name.")
        }
        409 => CommandError::refused(format!("the object was changed at the same time: {message}"))
            .with_advice("Nothing was changed. Try again."),
        400 | 422 => CommandError::refused(format!("the API server refused the request: {message}")),
        _ => CommandError::failed(format!("the API server failed: {message}")),
    }
}

/// The innermost cause, because the outer ones only say that something failed.
pub fn root_cause(error: &dyn std::error::Error) -> String {
    let mut error = error;
    while let Some(source) = error.source() {
        error = source;
    }
    error.to_string()
}
