//! Runs `dtkv console` or `kubectl dtkv console`, and calls its relay with curl.

use anyhow::{Context, Result, bail};
use rustix::process::{Pid, Signal, kill_process};
use std::process::{ExitStatus, Stdio};
use std::time::Duration;
use tokio::io::{AsyncBufReadExt, BufReader};
use tokio::process::{Child, Command};
use tokio::time::timeout;

const RELAY_TIMEOUT: Duration = Duration::from_secs(60);

/// A running command, which is killed when this is dropped.
pub struct Relay {
    process: Child,
    /// The URL of the console.
    pub url: String,
    /// The port on 127.0.0.1.
    pub port: u64,
    /// The relay's secret; empty if the command has no credentials.
    pub token: String,
}

impl Relay {
    /// Starts the command, and waits until it prints its URL.
    ///
    /// # Errors
    /// When it exits first, or takes too long.
    pub async fn start(command: &mut Command) -> Result<Relay> {
        let mut process = command.args(["-o", "json"]).stdout(Stdio::piped()).kill_on_drop(true).spawn()?;
        let mut output = BufReader::new(process.stdout.take().context("standard output")?);
        let mut text = String::new();
        while timeout(RELAY_TIMEOUT, output.read_line(&mut text)).await?? > 0 {
            let Ok(printed) = serde_json::from_str::<serde_json::Value>(&text) else { continue };
            let [url, token] =
                ["url", "token"].map(|name| printed[name].as_str().unwrap_or_default().to_owned());
            return Ok(Relay { process, url, token, port: printed["port"].as_u64().context("a port")? });
        }
        bail!("the command printed no URL: {}", process.wait().await?)
    }

    /// A curl command for a path of the relay.
    pub fn curl(&self, path: &str) -> Command {
        let mut curl = Command::new("curl");
        curl.args(["-q", "--silent", "--no-buffer", "--noproxy", "*", "--max-time", "60"]);
        curl.arg(format!("http://127.0.0.1:{}{path}", self.port)).stdout(Stdio::piped()).kill_on_drop(true);
        curl
    }

    /// Calls a path with these options of curl, and returns the body.
    ///
    /// # Errors
    /// When the response has another status.
    pub async fn expect(&self, status: u16, path: &str, options: &[&str]) -> Result<String> {
        let output = self.curl(path).args(options).args(["--write-out", " %{http_code}"]).output().await?;
        let text = String::from_utf8_lossy(&output.stdout);
        let body = text.strip_suffix(&format!(" {status}"));
        Ok(body.with_context(|| format!("{path} {options:?}: expected {status}: {text}"))?.to_owned())
    }

    /// Interrupts the command like Ctrl-C, and waits until it exits.
    ///
    /// # Errors
    /// When it keeps running.
    pub async fn interrupt(mut self) -> Result<ExitStatus> {
        let pid = self.process.id().and_then(|id| Pid::from_raw(id.cast_signed()));
        kill_process(pid.context("a running command")?, Signal::INT)?;
        Ok(timeout(RELAY_TIMEOUT, self.process.wait()).await??)
    }
}
