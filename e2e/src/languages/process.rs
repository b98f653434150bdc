//! A program whose output a test reads while it runs.

use crate::checker::wait::wait_until;
use crate::cluster::{Output, host};
use anyhow::{Context, Result, ensure};
use rustix::process::{Pid, Signal, kill_process};
use std::process::{Child, Command, Stdio};
use std::time::Duration;
use tempfile::NamedTempFile;

/// Time limit for each step of an example, on a busy machine.
pub const WAIT_TIMEOUT: Duration = Duration::from_secs(90);

/// A running program. Dropping it kills the process.
pub struct Process {
    command: String,
    child: Child,
    stdout: NamedTempFile,
    stderr: NamedTempFile,
}

impl Process {
    /// Starts a program with nothing but this environment.
    ///
    /// # Errors
    /// When it is missing.
    pub fn start(words: &[String], environment: &[(&str, &str)]) -> Result<Process> {
        let stdout = NamedTempFile::new()?;
        let stderr = NamedTempFile::new()?;
        let mut command = Command::new(&words[0]);
        // Variables for proxies and for the runtimes of this machine must not affect the program.
        command.args(&words[1..]).env_clear().envs(environment.iter().copied());
        command.stdin(Stdio::null()).stdout(stdout.reopen()?).stderr(stderr.reopen()?);
        let child = command.spawn().with_context(|| format!("start {}", words[0]))?;
        Ok(Process { command: words.join(" "), child, stdout, stderr })
    }

    /// The complete lines of standard output so far.
    ///
    /// # Errors
    /// When they are not UTF-8.
    pub fn output(&self) -> Result<String> {
        let mut text = std::fs::read_to_string(&self.stdout)?;
        text.truncate(text.rfind('\n').map_or(0, |end| end + 1));
        Ok(text)
    }

    /// Standard error so far.
    ///
    /// # Errors
    /// When it is not UTF-8.
    pub fn errors(&self) -> Result<String> {
        Ok(std::fs::read_to_string(&self.stderr)?)
    }

    /// Waits for a condition of the running program.
    ///
    /// # Errors
    /// When `is_met` fails, the program exits, or it takes too long.
    pub async fn wait(&mut self, what: &str, is_met: impl Fn(&Process) -> Result<bool>) -> Result<()> {
        let mut check = || {
            ensure!(self.child.try_wait()?.is_none(), "the program exited before {what}");
            is_met(self)
        };
        let ask = async || match check() {
            Ok(false) => Ok(Err("not yet")),
            // An error ends the wait at once.
            result => Ok(Ok(result.map(drop))),
        };
        wait_until(what, WAIT_TIMEOUT, ask).await.flatten().with_context(|| self.describe())
    }

    /// Waits until standard output contains a text.
    ///
    /// # Errors
    /// When the program exits, or it takes too long.
    pub async fn wait_for(&mut self, text: &str) -> Result<()> {
        self.wait(&format!("the output {text:?}"), |it| Ok(it.output()?.contains(text))).await
    }

    /// Sends a signal.
    ///
    /// # Errors
    /// When the program has exited.
    pub fn signal(&mut self, signal: Signal) -> Result<()> {
        ensure!(self.child.try_wait()?.is_none(), "exited: {}", self.describe());
        Ok(kill_process(Pid::from_child(&self.child), signal)?)
    }

    /// Waits until the program exits.
    ///
    /// # Errors
    /// When that takes too long.
    pub async fn exit(mut self) -> Result<Output> {
        let status =
            wait_until("the exit", WAIT_TIMEOUT, async || Ok(self.child.try_wait()?.ok_or("running"))).await;
        let code = status.with_context(|| self.describe())?.code();
        Ok(Output { code, stdout: self.output()?, stderr: self.errors()? })
    }

    fn describe(&self) -> String {
        let output = host::end_of_log(self.stdout.path(), 5);
        format!("{}\n{output:.1000}\n{}", self.command, host::end_of_log(self.stderr.path(), 25))
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        // Both fail only if the process is already gone.
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}
