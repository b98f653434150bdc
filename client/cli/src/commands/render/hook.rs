//! Runs the commands of `--check` and `--reload`. They get a path, and nothing from the store.

use super::mask::mask;
use crate::commands::process::FRONT;
use crate::output::shell_word;
use dtkv_cli::error::CommandError;
use dtkv_client::selection::Nodes;
use nix::poll::{PollFd, PollFlags, PollTimeout, poll};
use nix::sys::signal::{Signal, killpg};
use nix::unistd::Pid;
use std::fs::File;
use std::io;
use std::os::fd::{AsFd, OwnedFd};
use std::path::Path;
use std::process::Stdio;
use std::time::Duration;
use tokio::io::AsyncReadExt;
use tokio::net::unix::pipe;
use tokio::process::Command;
use tokio::time::timeout;

/// How much of the output of a failed check is shown.
const OUTPUT_BYTES_MAX: usize = 4096;
/// How long to wait for the end of that output, which a background process can keep open.
const OUTPUT_PATIENCE: Duration = Duration::from_millis(200);

/// Shows the output only after a failure, and without the values that it quotes.
pub async fn check(line: &str, file: &Path, limit: Duration, snapshot: &Nodes) -> Result<(), CommandError> {
    let (writer, mut reader) = pipe::pipe()?;
    let mut output = Vec::new();
    let result = {
        let mut reading = std::pin::pin!(keep_start(&mut reader, &mut output));
        let mut running = std::pin::pin!(run(line, file, limit, writer.into_blocking_fd()?));
        tokio::select! {
            result = &mut running => {
                let _ = timeout(OUTPUT_PATIENCE, reading).await;
                result
            }
            _ = &mut reading => running.await,
        }
    };
    let Err(failure) = result else { return Ok(()) };
    if output.len() == OUTPUT_BYTES_MAX {
        // Half of a value would not be masked.
        output.truncate(output.iter().rposition(u8::is_ascii_whitespace).unwrap_or(0));
    }
    // The name differs each time, and the same failure is to be logged once.
    let name = file.file_name().unwrap_or_default().to_string_lossy();
    let output = mask(String::from_utf8_lossy(&output).trim(), snapshot).replace(&*name, "{}");
    let error = CommandError::refused(format!("the check {failure}"));
    Err(if output.is_empty() { error } else { error.then(output) })
}

/// Reads everything, so that the writer never blocks.
async fn keep_start(reader: &mut pipe::Receiver, output: &mut Vec<u8>) -> io::Result<()> {
    let mut start = reader.take(OUTPUT_BYTES_MAX as u64);
    while start.read_buf(output).await? > 0 {}
    tokio::io::copy(start.into_inner(), &mut tokio::io::sink()).await.map(drop)
}

/// The output goes straight to the log, because a server that the command starts inherits it.
pub async fn reload(line: &str, file: &Path, limit: Duration) -> Result<(), CommandError> {
    run(line, file, limit, usable_log()?).await.map_err(|failure| {
        CommandError::unfinished(format!(
            "{} is written, but the reload {failure}; it is still due",
            file.display()
        ))
    })
}

/// Standard error, or `/dev/null` while its reader hangs or is gone: a write would then block or kill the command.
fn usable_log() -> io::Result<OwnedFd> {
    let log = io::stderr();
    let mut polled = [PollFd::new(log.as_fd(), PollFlags::POLLOUT)];
    let is_known = poll(&mut polled, PollTimeout::ZERO).is_ok();
    if is_known && polled[0].revents() != Some(PollFlags::POLLOUT) {
        return File::options().write(true).open("/dev/null").map(OwnedFd::from);
    }
    log.as_fd().try_clone_to_owned()
}

/// The error continues a sentence about the command.
async fn run(line: &str, file: &Path, limit: Duration, output: OwnedFd) -> Result<(), String> {
    let not_run = |e: io::Error| format!("could not be run with /bin/sh: {e}");
    let mut child = Command::new("/bin/sh")
        .arg("-c")
        .arg(line.replace("{}", &shell_word(&std::path::absolute(file).map_err(not_run)?.to_string_lossy())))
        .env_remove(FRONT)
        .stdin(Stdio::null())
        .stdout(output.try_clone().map_err(not_run)?)
        .stderr(output)
        .process_group(0)
        .spawn()
        .map_err(not_run)?;
    let mut group = Unfinished(child.id().map(|id| Pid::from_raw(id.cast_signed())));
    let Ok(status) = timeout(limit, child.wait()).await else {
        drop(group);
        return Err(format!("took longer than --command-timeout ({limit:?}) and was killed"));
    };
    group.0 = None;
    match status.map_err(not_run)? {
        status if status.success() => Ok(()),
        status => Err(format!("failed ({status})")),
    }
}

/// The process group of a command, which is killed if the command takes too long or `dtkv` ends first.
struct Unfinished(Option<Pid>);

impl Drop for Unfinished {
    fn drop(&mut self) {
        if let Some(group) = self.0 {
            let _ = killpg(group, Signal::SIGKILL);
        }
    }
}
