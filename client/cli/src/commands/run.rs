//! `dtkv run`: runs a command with keys as its environment variables. This code runs in the keeper, the child process
//! that `process::front` starts and supervises.

mod fallback;
mod protected;
mod variables;

use super::follow::KeyWatcher;
use super::process::AnySignal::Named;
use super::process::{self, INTERRUPTED, ProcessTree, Signals};
use crate::args::{OnChange, RunArgs};
use crate::output::log;
use crate::settings::Settings;
use dtkv_cli::error::CommandError;
use dtkv_cli::exit::Exit;
use dtkv_client::selection::{Reach, Selection};
use fallback::Fallback;
use futures::FutureExt;
use nix::sys::signal::Signal::{SIGINT, SIGQUIT, SIGTERM};
use std::convert::Infallible;
use std::ffi::OsStr;
use std::os::unix::ffi::OsStrExt;
use std::process::Command;
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::{Instant, sleep_until, timeout};
use variables::Variables;

/// How long changes are held back after SIGINT or SIGQUIT. Most commands exit on these signals, but some continue.
const TIME_TO_END: Duration = Duration::from_secs(60);

pub async fn run(settings: Settings, args: &RunArgs) -> Result<Exit, CommandError> {
    let mut signals = Signals::new()?;
    args.notes.iter().for_each(|note| log(note));
    let mut fallback = Fallback::new(&settings, args);
    let mut watcher = KeyWatcher::new(settings, args.pace);
    let variables = tokio::select! {
        first = first_variables(&mut watcher, fallback.as_mut(), args) => {
            first.map_err(|error| error.at("the command was not run"))?
        }
        signal = signals.fatal() => return Ok(process::exit_of_signal(signal)),
    };
    signals.add(INTERRUPTED)?;
    let process_tree = ProcessTree::start(&mut command(args, &variables))?;
    let (sender, latest) = watch::channel(variables);
    tokio::select! {
        result = supervise(process_tree, args, latest, signals) => result,
        never = follow(watcher, fallback, args, &sender), if args.on_change != OnChange::Ignore => match never {},
    }
}

/// Reads the initial variables from the store, or from the fallback file during an outage.
async fn first_variables(
    watcher: &mut KeyWatcher,
    fallback: Option<&mut Fallback>,
    args: &RunArgs,
) -> Result<Variables, CommandError> {
    let result = watcher.first(async |watcher| read(watcher, args).await).await;
    match (result, fallback) {
        (Ok(variables), Some(fallback)) => {
            fallback.save(&variables).await;
            Ok(variables)
        }
        (Err(error), Some(fallback)) if watcher.saw_outage() => match fallback.load() {
            Ok((variables, news)) => {
                watcher.failed(&error.at(news));
                Ok(variables)
            }
            Err(cause) => Err(error.with_advice(cause)),
        },
        (result, _) => result,
    }
}

async fn read(watcher: &mut KeyWatcher, args: &RunArgs) -> Result<Variables, CommandError> {
    let mut wanted = Selection::default();
    args.directories.iter().for_each(|directory| wanted.add(directory.key.as_bytes(), Reach::Tree));
    args.key.iter().for_each(|(_, key)| wanted.add(key.0.as_bytes(), Reach::Node));
    watcher.group().await?;
    if args.on_change != OnChange::Ignore {
        watcher.watch(&wanted);
    }
    variables::from(&watcher.read(&wanted).await?, args).map_err(CommandError::refused)
}

/// Sends the variables after each change, if they are valid.
async fn follow(
    mut watcher: KeyWatcher,
    mut fallback: Option<Fallback>,
    args: &RunArgs,
    latest: &watch::Sender<Variables>,
) -> Infallible {
    let confirm_interval = fallback.as_ref().map(Fallback::confirm_interval);
    loop {
        watcher.due_within(confirm_interval).await;
        match read(&mut watcher, args).await {
            Ok(variables) => {
                if watcher.succeeded() {
                    log("the variables follow the keys again");
                }
                latest.send_replace(variables.clone());
                if let Some(fallback) = &mut fallback {
                    fallback.save(&variables).await;
                }
            }
            Err(error) => watcher.failed(&error.at("the command keeps its variables")),
        }
    }
}

/// Forwards signals and changes to the command until it ends.
async fn supervise(
    mut process_tree: ProcessTree,
    args: &RunArgs,
    mut latest: watch::Receiver<Variables>,
    mut signals: Signals,
) -> Result<Exit, CommandError> {
    let mut current = latest.borrow().clone();
    // A command that was asked to end must not be started again.
    let mut is_ending = false;
    let mut held_until = Instant::now();
    loop {
        tokio::select! {
            biased;
            _ = process_tree.ended() => return Ok(process_tree.stop(args.grace).await),
            signal = signals.next() => {
                if process::is_front_gone() {
                    return Ok(stop(&mut process_tree, args).await);
                }
                if signal != Named(INTERRUPTED) {
                    process_tree.signal(signal);
                }
                is_ending |= signal == Named(SIGTERM);
                if matches!(signal, Named(SIGINT | SIGQUIT | INTERRUPTED)) {
                    held_until = Instant::now() + TIME_TO_END;
                }
            }
            Some(next) = change(&mut latest, &current, held_until), if !is_ending => {
                let names = variables::differences(&current, &next);
                current = next;
                if let OnChange::Signal(signal) = args.on_change {
                    log(&format!("{names} changed; sending {signal} to the command"));
                    process_tree.signal(signal);
                    continue;
                }
                log(&format!("{names} changed; restarting the command"));
                let exit = stop(&mut process_tree, args).await;
                if is_asked_to_end(&mut signals) {
                    return Ok(exit);
                }
                current = latest.borrow().clone();
                process_tree.start_again(&mut command(args, &current))?;
            }
        }
    }
}

/// Waits until the variables differ from the current ones.
async fn change(
    latest: &mut watch::Receiver<Variables>,
    current: &Variables,
    not_before: Instant,
) -> Option<Variables> {
    sleep_until(not_before).await;
    latest.wait_for(|latest| latest != current).await.ok().map(|latest| latest.clone())
}

/// Signals only the command first, so that it can stop its own workers, and then stops the remaining processes.
async fn stop(process_tree: &mut ProcessTree, args: &RunArgs) -> Exit {
    let began = Instant::now();
    process_tree.signal(args.stop_signal);
    let _ = timeout(args.grace, process_tree.ended()).await;
    process_tree.stop(args.grace.saturating_sub(began.elapsed())).await
}

/// Drains the signals that arrived during a restart, and returns whether one asks to end. The others were meant for the
/// old command.
fn is_asked_to_end(signals: &mut Signals) -> bool {
    std::iter::from_fn(|| signals.next().now_or_never())
        .any(|signal| matches!(signal, Named(SIGINT | SIGQUIT | SIGTERM | INTERRUPTED)))
}

fn command(args: &RunArgs, variables: &Variables) -> Command {
    let mut words = args.command.iter();
    let mut command = Command::new(words.next().cloned().unwrap_or_default());
    command.args(words).envs(variables.iter().map(|(name, value)| (name, OsStr::from_bytes(value))));
    command
}
