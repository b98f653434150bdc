//! `dtkv lock`: runs a command while holding a lock. This code runs in the keeper, the child process that
//! `process::front` starts and supervises.

use super::process::{self, ProcessTree, Signals, descendants};
use crate::args::LockArgs;
use crate::context::Context;
use crate::output::log;
use crate::settings::Settings;
use dtkv_cli::error::CommandError;
use dtkv_cli::exit::Exit;
use dtkv_client::v1::Code;
use dtkv_client::{AcquireOptions, LockGuard, LockToken};
use std::process::Command;
use std::time::Duration;
use tokio::signal::unix::{self, SignalKind};
use tokio::sync::oneshot;

/// The lock was lost and the command was stopped.
const LOST: Exit = Exit::Program(123);
/// The lock was not granted in time.
const NOT_GRANTED: Exit = Exit::Program(124);
/// How long remaining processes may take to end after the command, before a message names them.
const LINGER_TIMEOUT: Duration = Duration::from_secs(1);
const REASON: &str = "DTKV_REASON";

/// The error to report if the keeper process was killed.
#[cfg(target_os = "linux")]
pub fn killed() -> CommandError {
    let message =
        "the process that holds the lock was killed, so the command was killed too. The lock will expire";
    CommandError { exit: LOST, message: message.into() }
}

pub async fn run(context: &Context, args: LockArgs) -> Result<Exit, CommandError> {
    let mut signals = Signals::new()?;
    // Use a random client id. Locks are reentrant per client id, so two runs with the same owner would both be granted
    // the lock.
    let alone = context.with_new_client_id().await?;
    let group = alone.group();
    // No safety margin is needed, because `ending` already leaves the command time to stop.
    let margin = Some(Duration::ZERO);
    let options = AcquireOptions { wait: args.wait, create_parents: args.create_parents, margin };
    let granted = tokio::select! {
        granted = group.acquire_with(&args.key, args.hold, options) => granted?,
        signal = signals.fatal() => {
            // The cancelled call leaves the lock's queue in the background. Unlocking waits until it has.
            group.lock(&args.key)?.unlock().await?;
            return Ok(process::exit_of_signal(signal));
        }
    };
    let Some(lock) = granted else {
        let message = format!("{} was not granted in time: another client holds it", args.key);
        return Err(CommandError { exit: NOT_GRANTED, message });
    };
    let result = match start(context, lock.token(), &args) {
        Ok(process_tree) => Ok(supervise(&lock, process_tree, &args, &mut signals).await),
        Err(error) => Err(error),
    };
    if let Err(error) = lock.release().await
        && error.code() != Some(Code::Fenced)
    {
        log(&format!("could not release {}; it stays locked until it expires: {error}", args.key));
    }
    result
}

/// Waits until all processes of the command have ended, and stops them if the lock cannot be kept.
async fn supervise(
    lock: &LockGuard,
    mut process_tree: ProcessTree,
    args: &LockArgs,
    signals: &mut Signals,
) -> Exit {
    let mut is_reported = false;
    loop {
        tokio::select! {
            exit = finished(&mut process_tree, &mut is_reported) => break exit,
            () = ending(lock, args) => {
                let message = format!("{} was lost or cannot be renewed in time; stopping the command", args.key);
                // Killed processes need a moment to end.
                let left = lock.time_left() * 3 / 4;
                let grace = if left.is_zero() { args.grace } else { left.min(args.grace) };
                tokio::join!(process_tree.stop(grace), log_from_thread(message));
                break LOST;
            }
            signal = signals.next() => {
                if process::is_front_gone() {
                    process_tree.stop(args.grace).await;
                    break LOST;
                }
                process_tree.forward(signal);
            }
        }
    }
}

/// Waits until all processes have ended. Logs once which of them outlive the command.
async fn finished(process_tree: &mut ProcessTree, is_reported: &mut bool) -> Exit {
    process_tree.ended().await;
    if !*is_reported && tokio::time::timeout(LINGER_TIMEOUT, process_tree.gone()).await.is_err() {
        let ids: Vec<String> = descendants::running().iter().map(|id| format!("process {id}")).collect();
        let ids = ids.join(", ");
        *is_reported = true;
        log_from_thread(format!(
            "the command has ended; holding the lock until the processes that it started end too: {ids}"
        ))
        .await;
    }
    process_tree.gone().await
}

/// Logs from another thread, with a timeout. Standard error may be a full pipe, which must not block stopping the
/// command.
async fn log_from_thread(message: String) {
    let (done, written) = oneshot::channel();
    std::thread::spawn(move || {
        log(&message);
        let _ = done.send(());
    });
    let _ = tokio::time::timeout(LINGER_TIMEOUT, written).await;
}

/// Waits until the lock is lost, or so close to expiry that the command needs the remaining time to stop.
async fn ending(lock: &LockGuard, args: &LockArgs) {
    let needed = args.grace.min(args.hold / 4);
    while let Some(time) = lock.time_left().checked_sub(needed).filter(|time| !time.is_zero()) {
        tokio::select! {
            _ = lock.lost() => return,
            () = tokio::time::sleep(time) => {}
        }
    }
}

fn start(context: &Context, token: &LockToken, args: &LockArgs) -> Result<ProcessTree, CommandError> {
    let [program, arguments @ ..] = args.command.as_slice() else {
        return Err(CommandError::usage("the command is missing"));
    };
    let number = token.fencing_token();
    let mut command = Command::new(program);
    command
        .envs(context.settings.owner.as_ref().map(|owner| ("DTKV_OWNER", owner.to_string())))
        .envs(context.settings.credentials.variables())
        .envs(reason_variable(&context.settings))
        .args(arguments)
        .env("DTKV_LOCK", &args.key)
        .env("DTKV_FENCING_TOKEN", number.to_string())
        .env("DTKV_GUARD", format!("{}:{number}", args.key));
    // The guard is valid only where the lock is.
    if let Some(keyspace) = &context.settings.keyspace {
        command.env("DTKV_KEYSPACE", keyspace).env_remove("DTKV_GROUP");
    } else {
        command.env("DTKV_GROUP", context.settings.group_id().to_string()).env_remove("DTKV_KEYSPACE");
    }
    ProcessTree::start(&mut command)
}

/// The `DTKV_REASON` for a child process. An empty reason is passed too if it must override an inherited one, as after
/// `--reason ''`.
fn reason_variable(settings: &Settings) -> Option<(&'static str, &str)> {
    let is_needed = !settings.reason.is_empty() || std::env::var_os(REASON).is_some();
    is_needed.then_some((REASON, &settings.reason))
}

/// Runs `dtkv lock` as a separate process, for the shell.
pub async fn run_in_subprocess(settings: &Settings, args: &LockArgs) -> Result<Exit, CommandError> {
    // An interrupt from the terminal also reaches the command, which decides what to do with it.
    let _interrupts = unix::signal(SignalKind::interrupt())?;
    let owner = settings.owner.as_ref().map(|owner| ("DTKV_OWNER", owner.to_string()));
    let mut program = tokio::process::Command::new(std::env::current_exe()?);
    program.envs(settings.credentials.variables()).envs(reason_variable(settings));
    Ok(process::ended(program.args(settings.flags()).args(args.words()).envs(owner).status().await?))
}
