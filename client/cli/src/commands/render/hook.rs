//! Runs the commands of `--check` and `--reload`. They get paths, and nothing from the store.

use super::files::Files;
use super::mask::mask;
use super::stage::Stage;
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
use std::path::PathBuf;
use std::process::Stdio;
use std::time::Duration;
use tokio::io::AsyncReadExt;
use tokio::net::unix::pipe;
use tokio::process::Command;
use tokio::time::timeout;

/// How much of the output of a failed check is shown.
const OUTPUT_BYTES_MAX: usize = 4096;
/// How long to wait for the end of that output, which a background process can keep open.
const OUTPUT_TIMEOUT: Duration = Duration::from_millis(200);

/// Runs the check. Its output is shown only after a failure, with any quoted values masked.
pub async fn check(line: &str, stage: &Stage, limit: Duration, snapshot: &Nodes) -> Result<(), CommandError> {
    let (writer, mut reader) = pipe::pipe()?;
    let mut output = Vec::new();
    let result = {
        let mut reading = std::pin::pin!(keep_start(&mut reader, &mut output));
        let mut running = std::pin::pin!(run(line, &stage.paths, limit, writer.into_blocking_fd()?));
        tokio::select! {
            result = &mut running => {
                let _ = timeout(OUTPUT_TIMEOUT, reading).await;
                result
            }
            _ = &mut reading => running.await,
        }
    };
    let Err(failure) = result else { return Ok(()) };
    if output.len() == OUTPUT_BYTES_MAX {
        // Drop the last word: a value that was cut in half would not be masked.
        output.truncate(output.iter().rposition(u8::is_ascii_whitespace).unwrap_or(0));
    }
    let output = mask(&stage.without_random_names(String::from_utf8_lossy(&output).trim()), snapshot);
    let error = CommandError::refused(format!("the check {failure}"));
    Err(if output.is_empty() { error } else { error.with_advice(output) })
}

/// Keeps the start of the output, and drains the rest so that the writer never blocks.
async fn keep_start(reader: &mut pipe::Receiver, output: &mut Vec<u8>) -> io::Result<()> {
    let mut start = reader.take(OUTPUT_BYTES_MAX as u64);
    while start.read_buf(output).await? > 0 {}
    tokio::io::copy(start.into_inner(), &mut tokio::io::sink()).await.map(drop)
}

/// Runs the reload. Its output goes straight to the log, not through a pipe, because a server that it starts inherits
/// the descriptor.
pub async fn reload(line: &str, files: &Files, limit: Duration) -> Result<(), CommandError> {
    let paths = files.iter().map(|file| std::path::absolute(&file.name)).collect::<io::Result<Vec<_>>>()?;
    run(line, &paths, limit, usable_log()?).await.map_err(|failure| {
        CommandError::unfinished(format!(
            "{} written, but the reload {failure}; it is still due",
            files.subject("is", "are")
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

/// Runs a shell command with a timeout. The error is a predicate like `failed (...)`, which continues a sentence about
/// the command.
async fn run(line: &str, paths: &[PathBuf], limit: Duration, output: OwnedFd) -> Result<(), String> {
    let not_run = |e: io::Error| format!("could not be run with /bin/sh: {e}");
    let mut child = Command::new("/bin/sh")
        .arg("-c")
        .arg(with_paths(line, paths))
        .env_remove(FRONT)
        .stdin(Stdio::null())
        .stdout(output.try_clone().map_err(not_run)?)
        .stderr(output)
        .process_group(0)
        .spawn()
        .map_err(not_run)?;
    let mut group = KillOnDrop(child.id().map(|id| Pid::from_raw(id.cast_signed())));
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

/// Replaces `{}` by the first path. If there are several, it also replaces `{1}`, `{2}` and so on, but not the shell's `${1}`.
fn with_paths(line: &str, paths: &[PathBuf]) -> String {
    let mut parts = line.split('{');
    let mut result = parts.next().unwrap_or_default().to_owned();
    for part in parts {
        let replaced = part.split_once('}').and_then(|(number, rest)| {
            let position = match number {
                "" => 0,
                _ if paths.len() == 1 || result.ends_with('$') => return None,
                _ => number.parse::<usize>().ok()?.checked_sub(1)?,
            };
            Some(shell_word(&paths.get(position)?.to_string_lossy()) + rest)
        });
        result += &replaced.unwrap_or_else(|| format!("{{{part}"));
    }
    result
}

/// The process group of a command, which is killed if the command takes too long or `dtkv` ends first.
struct KillOnDrop(Option<Pid>);

impl Drop for KillOnDrop {
    fn drop(&mut self) {
        if let Some(group) = self.0 {
            let _ = killpg(group, Signal::SIGKILL);
        }
    }
}
