//! `dtkv token`: makes a static token, and prints only its hash.

use super::{in_directory, of_holder, write, write_roots};
use crate::args::TokenArgs;
use crate::output::{self, Layout, Report};
use dtkv_cli::error::CommandError;
use dtkv_cli::exit::Exit;
use dtkv_credentials::inspect::Certificate;
use dtkv_credentials::{CA, CERTIFICATE, Files, Problem, token};
use serde::Serialize;
use std::path::Path;

#[derive(Serialize)]
struct Made {
    directory: String,
    identity: String,
    hash: String,
    /// The line to add below `[tokens]` in the access file.
    line: String,
}

impl Report for Made {
    fn text(&self) -> String {
        format!("{}\n", self.line)
    }
}

pub fn run(TokenArgs { name, dir, ca }: TokenArgs, layout: Layout) -> Result<Exit, CommandError> {
    let secret = token::generate(&name)?;
    let directory = dir.display().to_string();
    let (old, _) = of_holder(&dir)?;
    // Never overwrite a token: its clients would send the new one before any node knows it.
    if let Some(old) = old.token {
        return Err(CommandError::usage(format!(
            "{directory} has a token already, with the hash {}; dtkv token --help says how to replace it",
            token::hash(old.trim())
        )));
    }
    let (ca, chain) = ca.map(|ca| trusted(&ca).map_err(in_directory(&ca))).transpose()?.unzip();
    let identity = format!("token:{name}");
    let hash = token::hash(&secret);
    let files = Files { ca, token: Some(secret), ..Files::default() };
    write(&files, &dir)?;
    if let Some(trusted) = &files.ca {
        write_roots(trusted, chain.flatten().as_deref(), &dir)?;
    } else if old.ca.is_none() {
        eprintln!("dtkv: note: to connect with {directory}, copy the {CA} of the cluster there");
    }
    if layout == Layout::Table {
        eprintln!(
            "dtkv: note: add the line below [tokens] in the access file; rules name the holder {identity}"
        );
    }
    // In TOML, a bare key with a dot would be a table.
    let line = if name.contains('.') { format!("{name:?} = {hash:?}") } else { format!("{name} = {hash:?}") };
    output::print(&Made { directory, identity, hash, line }, layout)?;
    Ok(Exit::Done)
}

/// The CAs to trust, and the chain of the directory's own certificate.
fn trusted(directory: &Path) -> Result<(String, Option<String>), Problem> {
    let missing = || Problem(format!("{CA} is missing; give --ca a directory that has it"));
    let Files { ca, certificate, .. } = Files::read(directory)?;
    let chain = certificate.as_ref().map(|pem| Certificate::all(CERTIFICATE, pem)).transpose()?;
    let signer = chain.into_iter().flatten().next().filter(|own| own.is_ca);
    let trusted = ca.or(signer.map(|own| own.pem())).ok_or_else(missing)?;
    Certificate::all(CA, &trusted)?;
    Ok((trusted, certificate))
}
