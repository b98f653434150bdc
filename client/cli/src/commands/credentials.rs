//! The commands for credentials, and the directories that they read and write.

pub mod cert;
pub mod token;
pub mod whoami;

use dtkv_cli::error::CommandError;
use dtkv_credentials::inspect::Certificate;
use dtkv_credentials::{CERTIFICATE, Files, Problem};
use std::path::Path;

fn in_directory(directory: &Path) -> impl Fn(Problem) -> CommandError {
    move |problem| CommandError::from(problem).at(directory.display())
}

/// The files of a directory that need not exist yet.
fn existing(directory: &Path) -> Result<Files, CommandError> {
    if directory.exists() {
        Files::read(directory).map_err(in_directory(directory))
    } else {
        Ok(Files::default())
    }
}

/// The files and the certificate in the directory of a node or client. Refuses that of a CA, whose key must be
/// neither lost nor handed out.
fn of_holder(directory: &Path) -> Result<(Files, Option<Certificate>), CommandError> {
    let files = existing(directory)?;
    let chain = files.certificate.as_ref().and_then(|pem| Certificate::all(CERTIFICATE, pem).ok());
    match chain.into_iter().flatten().next() {
        Some(own) if own.is_ca => {
            Err(CommandError::usage(format!("{} holds a CA; name another directory", directory.display())))
        }
        own => Ok((files, own)),
    }
}

fn write(files: &Files, directory: &Path) -> Result<(), CommandError> {
    files
        .write(directory)
        .map_err(|error| CommandError::failed(format!("cannot write to {}: {error}", directory.display())))
}
