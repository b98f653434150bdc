//! Runs command-line programs and captures their output.

use super::{Cluster, host};
use anyhow::{Context, Result};
use std::path::Path;
use std::process::Stdio;
use std::time::Duration;
use tokio::io::AsyncWriteExt;
use tokio::process::Command;

const TIMEOUT: Duration = Duration::from_secs(60);

/// Exit code and output of a program.
#[derive(Clone, Debug)]
pub struct Output {
    /// The exit code, or `None` if a signal killed the program.
    pub code: Option<i32>,
    /// Invalid UTF-8 is replaced.
    pub stdout: String,
    /// Invalid UTF-8 is replaced.
    pub stderr: String,
}

impl Output {
    /// Returns standard output if the exit code is 0.
    ///
    /// # Errors
    /// With all output, if the exit code is different.
    pub fn success(self) -> Result<String> {
        anyhow::ensure!(self.code == Some(0), "exit code {:?}\n{}{}", self.code, self.stdout, self.stderr);
        Ok(self.stdout)
    }
}

/// Runs a program with `input` as standard input, and waits until it exits.
///
/// # Errors
/// When it does not start, or does not exit within a minute.
pub async fn run_program(program: &Path, arguments: &[&str], input: &str) -> Result<Output> {
    run_program_with(program, arguments, input, TIMEOUT, &[]).await
}

/// Like [`run_program`], with another timeout and with environment variables that contain paths.
///
/// # Errors
/// When it does not start, or does not exit within `within`.
pub async fn run_program_with(
    program: &Path,
    arguments: &[&str],
    input: &str,
    within: Duration,
    files: &[(&str, &Path)],
) -> Result<Output> {
    let mut command = Command::new(program);
    command.args(arguments).envs(files.iter().copied()).kill_on_drop(true);
    command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
    let mut child = command.spawn().with_context(|| format!("start {}", program.display()))?;
    let mut stdin = child.stdin.take().context("standard input")?;
    let write = async move {
        // Fails if the program exits without reading its input.
        let _ = stdin.write_all(input.as_bytes()).await;
    };
    let both = async { tokio::join!(write, child.wait_with_output()).1 };
    let output = tokio::time::timeout(within, both).await;
    let output =
        output.with_context(|| format!("{} {arguments:?} did not exit in time", program.display()))??;
    let text = |bytes: Vec<u8>| String::from_utf8_lossy(&bytes).into_owned();
    Ok(Output { code: output.status.code(), stdout: text(output.stdout), stderr: text(output.stderr) })
}

impl Cluster {
    /// Runs `dtkv` with the addresses of all nodes.
    ///
    /// # Errors
    /// When it does not start or exit.
    pub async fn dtkv(&self, arguments: &[&str]) -> Result<Output> {
        self.dtkv_with_input(arguments, "").await
    }

    /// Like [`Cluster::dtkv`], with standard input.
    ///
    /// # Errors
    /// When it does not start or exit.
    pub async fn dtkv_with_input(&self, arguments: &[&str], input: &str) -> Result<Output> {
        let endpoints = self.endpoints().join(",");
        let all: Vec<&str> = ["-e", &endpoints].into_iter().chain(arguments.iter().copied()).collect();
        let credentials = self.credentials().map(|directory| ("DTKV_CREDENTIALS", directory));
        run_program_with(&host::program("dtkv")?, &all, input, TIMEOUT, credentials.as_slice()).await
    }
}
