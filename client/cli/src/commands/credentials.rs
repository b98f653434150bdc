//! The commands for credentials, and the directories that they read and write.

pub mod cert;
pub mod token;
pub mod whoami;

use dtkv_cli::error::CommandError;
use dtkv_credentials::chain::with_roots;
use dtkv_credentials::inspect::Certificate;
use dtkv_credentials::{CERTIFICATE, Files, Problem, write_file};
use std::path::Path;

const CA_WITH_ROOTS: &str = "ca-with-roots.crt";

fn in_directory(directory: &Path) -> impl Fn(Problem) -> CommandError {
    move |problem| CommandError::from(problem).at(directory.display())
}

/// Reads the credential files in a directory, which need not exist yet.
fn existing(directory: &Path) -> Result<Files, CommandError> {
    if directory.exists() {
        Files::read(directory).map_err(in_directory(directory))
    } else {
        Ok(Files::default())
    }
}

/// Reads the files and the certificate in the directory of a node or client. Refuses the directory of a CA, whose key
/// must be neither overwritten nor handed out.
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
    files.write(directory).map_err(not_written(directory))
}

/// Writes a CA bundle that includes the roots of `chain`, if `trusted` lacks them, because OpenSSL-based clients need
/// the root. The bundle is a separate file, because a client that trusts a root accepts nodes from every CA below it.
fn write_roots(trusted: &str, chain: Option<&str>, directory: &Path) -> Result<(), CommandError> {
    let path = directory.join(CA_WITH_ROOTS);
    let pem = with_roots(trusted, chain)?;
    if pem != trusted || path.exists() {
        write_file(&path, &pem, false).map_err(not_written(directory))?;
        eprintln!("dtkv: note: give {} to clients like Python and Node.js", path.display());
    }
    Ok(())
}

fn not_written(directory: &Path) -> impl Fn(std::io::Error) -> CommandError {
    move |error| CommandError::failed(format!("cannot write to {}: {error}", directory.display()))
}
