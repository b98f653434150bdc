//! Runs what `e2e/tools/languages.sh` has installed: the drivers and examples of the libraries, and grpcurl.

mod balancer;
pub mod counting;
mod driver;
mod process;

pub use balancer::{Balancer, Network};
pub use driver::{Driver, Failed, Object, Pending};
pub use dtkv_image::BUNDLES_IN_IMAGE;
pub use process::{Process, WAIT_TIMEOUT};

use crate::cluster::host;
use anyhow::{Context, Result};
use std::fmt;
use std::path::{Path, PathBuf};

/// A language with a library.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Language {
    /// With its own gRPC, or with grpcio.
    Python,
    /// With grpc-go.
    Go,
    /// With grpc-java.
    Java,
    /// The Rust driver and examples are among the programs under test, not in a bundle.
    Rust,
}

impl Language {
    /// Every language with a bundle, once.
    pub const ALL: [Language; 3] = [Language::Python, Language::Go, Language::Java];

    /// The language that `DTKV_LANGUAGE` names, or else all.
    ///
    /// # Errors
    /// When there is no such language.
    pub fn selected() -> Result<Vec<Language>> {
        let mut all = Language::ALL.into_iter().chain([Language::Rust]);
        let Ok(name) = std::env::var("DTKV_LANGUAGE") else { return Ok(all.collect()) };
        let named = all.find(|language| language.to_string() == name);
        Ok(vec![named.context("DTKV_LANGUAGE must be python, go, java or rust")?])
    }

    /// Starts an example from the [`bundles`] or the [`projects`].
    ///
    /// # Errors
    /// When it has not been built.
    pub fn start(self, from: &Path, example: &str, environment: &[(&str, &str)]) -> Result<Process> {
        Process::start(&self.local_command(from, example)?, environment)
    }

    fn local_command(self, from: &Path, example: &str) -> Result<Vec<String>> {
        let directory = if self == Language::Rust { host::program_directory()? } else { from.to_owned() };
        Ok(self.command(&directory.display().to_string(), example))
    }

    /// The command for an example with its arguments, like `watch app`. `LANGUAGE` in an argument stands for the name
    /// of the language, which keeps their keys apart.
    pub fn command(self, bundles: &str, example: &str) -> Vec<String> {
        let (name, arguments) = example.split_once(' ').unwrap_or((example, ""));
        let home = format!("{bundles}/{self}");
        let package = if name == "driver" { name } else { "example" };
        let mut command = match self {
            Language::Python => vec![format!("{home}/bin/python3"), format!("{home}/app/{name}.py")],
            Language::Rust if name == "driver" => vec![format!("{bundles}/dtkv-driver")],
            Language::Rust => vec![format!("{bundles}/{name}")],
            Language::Go => vec![format!("{home}/{name}")],
            Language::Java => vec![
                format!("{home}/jre/bin/java"),
                // These two options save CPU time, which concurrent tests need.
                "-XX:TieredStopAtLevel=1".to_owned(),
                "-XX:+UseSerialGC".to_owned(),
                "-cp".to_owned(),
                format!("{home}/lib/*"),
                format!("{package}.{}{}", name[..1].to_uppercase(), &name[1..]),
            ],
        };
        command.extend(arguments.split_whitespace().map(|word| word.replace("LANGUAGE", &self.to_string())));
        command
    }
}

impl fmt::Display for Language {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str(&format!("{self:?}").to_lowercase())
    }
}

/// Starts `grpcurl -plaintext` with these arguments.
///
/// # Errors
/// When it is not installed.
pub fn grpcurl(arguments: &[&str]) -> Result<Process> {
    start_grpcurl(&[&["-plaintext"], arguments].concat(), &[])
}

/// Starts grpcurl with the CA and the token in a directory.
///
/// # Errors
/// When it is not installed, or there is no token.
pub fn grpcurl_as(credentials: &Path, arguments: &[&str]) -> Result<Process> {
    let ca = credentials.join("ca.crt").display().to_string();
    let token = std::fs::read_to_string(credentials.join("token"))?;
    let options = ["-cacert", &ca, "-expand-headers", "-H", "authorization: Bearer ${TOKEN}"];
    start_grpcurl(&[&options, arguments].concat(), &[("TOKEN", token.trim())])
}

fn start_grpcurl(arguments: &[&str], environment: &[(&str, &str)]) -> Result<Process> {
    let mut command = vec![installed("grpcurl")?.display().to_string()];
    command.extend(arguments.iter().map(|&argument| argument.to_owned()));
    Process::start(&command, environment)
}

/// The directory with the driver, the examples and the runtime of each language.
///
/// # Errors
/// When the examples have not been built.
pub fn bundles() -> Result<PathBuf> {
    installed("run")
}

/// The directory with a user's project in each language: the examples `counter` and `service`, which got the library
/// from a wheel, by `go get`, or as a Maven dependency.
///
/// # Errors
/// When they have not been built.
pub fn projects() -> Result<PathBuf> {
    installed("projects")
}

fn installed(name: &str) -> Result<PathBuf> {
    host::installed(&format!("languages/{name}"), "e2e/tools/languages.sh")
}
