//! Runs what `e2e/languages.sh` has installed: the examples in `client/examples`, and grpcurl.

mod balancer;
pub mod counting;
mod process;

pub use balancer::{Balancer, Network};
pub use process::{PATIENCE, Process};

use anyhow::Result;
use std::fmt;
use std::path::{Path, PathBuf};

/// Where the image of the examples has the [`bundles`].
pub const BUNDLES_IN_IMAGE: &str = "/opt/examples";

/// A language with examples.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Language {
    /// With grpcio.
    Python,
    /// With grpc-go.
    Go,
    /// With grpc-java.
    Java,
}

impl Language {
    /// Every language, once.
    pub const ALL: [Language; 3] = [Language::Python, Language::Go, Language::Java];

    /// The command for an example with its arguments, like `watch app`. `LANGUAGE` in an argument stands for the name
    /// of the language, which keeps their keys apart.
    pub fn command(self, bundles: &str, example: &str) -> Vec<String> {
        let (name, arguments) = example.split_once(' ').unwrap_or((example, ""));
        let home = format!("{bundles}/{self}");
        let mut command = match self {
            Language::Python => vec![format!("{home}/bin/python3"), format!("{home}/app/{name}.py")],
            Language::Go => vec![format!("{home}/{name}")],
            Language::Java => vec![
                format!("{home}/jre/bin/java"),
                // These two save processor time, which concurrent tests need.
                "-XX:TieredStopAtLevel=1".to_owned(),
                "-XX:+UseSerialGC".to_owned(),
                "-cp".to_owned(),
                format!("{home}/lib/*"),
                format!("example.{}{}", name[..1].to_uppercase(), &name[1..]),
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

/// Starts an example in each language, in the order of [`Language::ALL`].
///
/// # Errors
/// When the examples have not been built.
pub fn start(example: &str, address: &str, group: u32) -> Result<Vec<Process>> {
    start_as(None, example, address, group)
}

/// Like [`start`], with a directory of credentials.
///
/// # Errors
/// When the examples have not been built.
pub fn start_as(
    credentials: Option<&Path>,
    example: &str,
    address: &str,
    group: u32,
) -> Result<Vec<Process>> {
    let group = group.to_string();
    let mut environment = vec![("DTKV_ADDRESS", address), ("DTKV_GROUP", &group)];
    environment.extend(credentials.and_then(Path::to_str).map(|directory| ("DTKV_CREDENTIALS", directory)));
    start_with(example, &environment)
}

/// Like [`start`], in a keyspace.
///
/// # Errors
/// When the examples have not been built.
pub fn start_in(keyspace: &str, example: &str, address: &str) -> Result<Vec<Process>> {
    start_with(example, &[("DTKV_ADDRESS", address), ("DTKV_KEYSPACE", keyspace)])
}

fn start_with(example: &str, environment: &[(&str, &str)]) -> Result<Vec<Process>> {
    let bundles = bundles()?.display().to_string();
    Language::ALL.iter().map(|it| Process::start(&it.command(&bundles, example), environment)).collect()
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

/// The directory with the examples and the runtime of each language.
///
/// # Errors
/// When the examples have not been built.
pub fn bundles() -> Result<PathBuf> {
    installed("run")
}

fn installed(name: &str) -> Result<PathBuf> {
    crate::cluster::host::installed(&format!("languages/{name}"), "e2e/languages.sh")
}
