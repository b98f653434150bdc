//! `dtkv render`: writes a file from a template and keys, and keeps it up to date.

mod adapt;
mod file;
mod filters;
mod functions;
mod hook;
mod list;
mod mask;
mod source;
mod template;
mod turn;
mod typed;

use super::follow::Follower;
use super::process::{self, Signals};
use crate::args::{Layout, RenderArgs};
use crate::output::{self, log};
use crate::settings::Settings;
use dtkv_cli::error::CommandError;
use dtkv_cli::exit::Exit;
use dtkv_client::selection::Selection;
use file::Target;
use nix::sys::signal::Signal;
use serde_json::json;
use std::convert::Infallible;
use std::path::Path;
use template::Rendered;
use tokio::sync::{Mutex, Notify};
use turn::Turn;

pub async fn run(settings: Settings, args: &RenderArgs) -> Result<Exit, CommandError> {
    let mut signals = Signals::new()?;
    let text = tokio::select! {
        text = source::read(&args.template, args.follow) => text?,
        signal = signals.fatal() => return Ok(process::exit_of_signal(signal)),
    };
    let reloading = &Mutex::new(());
    let mut job = Job { args, layout: settings.layout, text, wanted: Selection::default(), reloading };
    let mut follower = Follower::new(settings, args.pace);
    if let Some(file) = &args.file {
        Target::find(file)?.refuse_template(&args.template)?;
    }
    let Some(file) = args.file.as_deref().filter(|_| args.follow) else {
        return tokio::select! {
            result = follower.first(async |follower| job.once(follower).await) => result,
            exit = until_stopped(&mut signals, None, reloading) => Ok(exit),
        };
    };
    let changes = follower.changes();
    // This comes first, so that it sees the template before the job does.
    let edits = source::watch(&args.template, &changes);
    tokio::select! {
        biased;
        never = edits => match never {},
        exit = until_stopped(&mut signals, Some(&changes), reloading) => Ok(exit),
        never = job.follow(follower, file) => match never {},
    }
}

/// A reload that is killed halfway could leave its server stopped, so only a second signal ends one.
async fn until_stopped(signals: &mut Signals, changes: Option<&Notify>, reloading: &Mutex<()>) -> Exit {
    let exit = next_stop(signals, changes).await;
    tokio::select! {
        _ = reloading.lock() => {}
        _ = next_stop(signals, changes) => {}
    }
    exit
}

/// A command that follows `changes` renders on SIGHUP, and is meant to end by SIGTERM or SIGINT.
async fn next_stop(signals: &mut Signals, changes: Option<&Notify>) -> Exit {
    loop {
        match (signals.fatal().await, changes) {
            (Signal::SIGHUP, Some(changes)) => changes.notify_one(),
            (Signal::SIGTERM | Signal::SIGINT, Some(_)) => return Exit::Done,
            (signal, _) => return process::exit_of_signal(signal),
        }
    }
}

struct Job<'a> {
    args: &'a RenderArgs,
    layout: Layout,
    /// The template.
    text: String,
    /// The keys that it has read last.
    wanted: Selection,
    /// Locked while a reload runs.
    reloading: &'a Mutex<()>,
}

/// What an attempt has done.
#[derive(Clone, Copy, Default, PartialEq)]
struct Done {
    changed: bool,
    reloaded: bool,
}

impl Job<'_> {
    async fn once(&mut self, follower: &mut Follower) -> Result<Exit, CommandError> {
        let args = self.args;
        match args.file.as_deref() {
            Some(file) => {
                let done = self.update(follower, file).await?;
                self.report(file, done);
            }
            None => output::write(output::for_reader(&self.render(follower).await?.text))?,
        }
        Ok(Exit::Done)
    }

    async fn follow(&mut self, mut follower: Follower, file: &Path) -> Infallible {
        let mut is_first = true;
        loop {
            match self.update(&mut follower, file).await {
                Ok(done) => {
                    if follower.succeeded() {
                        log(&format!("{} follows the keys again", file.display()));
                    }
                    if std::mem::take(&mut is_first) || done != Done::default() {
                        self.report(file, done);
                    }
                }
                Err(error) => follower.failed(&error),
            }
            follower.due().await;
        }
    }

    /// Brings the file up to date, and runs the reload that this or an earlier change needs.
    async fn update(&mut self, follower: &mut Follower, file: &Path) -> Result<Done, CommandError> {
        let target = Target::find(file)?;
        let unchanged = |error: CommandError| error.at(format!("{} was not changed", file.display()));
        let turn = Turn::take(target.lock_path(), self.args.command_timeout).await.map_err(unchanged)?;
        if turn.is_some() {
            target.remove_leftovers();
        }
        let changed = self.replace(follower, &target).await;
        let reloaded = self.reload(&target, file).await;
        match (changed.map_err(unchanged), reloaded) {
            (Ok(changed), Ok(reloaded)) => Ok(Done { changed, reloaded }),
            (Err(error), Err(reload)) => Err(error.then(reload)),
            (Err(error), _) | (_, Err(error)) => Err(error),
        }
    }

    /// Returns whether the content has changed.
    async fn replace(&mut self, follower: &mut Follower, target: &Target) -> Result<bool, CommandError> {
        let args = self.args;
        let Rendered { text, snapshot } = self.render(follower).await?;
        if target.has(&text)? {
            target.set_mode(args.mode)?;
            return Ok(false);
        }
        let candidate = target.prepare(&text, args.mode)?;
        if let Some(check) = &args.check {
            hook::check(check, candidate.as_ref(), args.command_timeout, &snapshot).await?;
        }
        target.replace(candidate, args.reload.is_some())?;
        Ok(true)
    }

    /// Returns whether a reload was due.
    async fn reload(&self, target: &Target, file: &Path) -> Result<bool, CommandError> {
        let Some(reload) = self.args.reload.as_ref().filter(|_| target.needs_reload()) else {
            return Ok(false);
        };
        let _reloading = self.reloading.lock().await;
        hook::reload(reload, file, self.args.command_timeout).await?;
        target.reloaded()?;
        Ok(true)
    }

    async fn render(&mut self, follower: &mut Follower) -> Result<Rendered, CommandError> {
        let args = self.args;
        if args.follow {
            self.text = source::read(&args.template, true).await?;
        }
        let environment = template::compile(&self.text, args)?;
        let group = follower.group().await?;
        let rendered = template::render(&environment, &group, &mut self.wanted).await;
        // Also after a failure: a missing key may appear.
        if args.follow || !args.pace.wait.is_zero() {
            follower.watch(&self.wanted);
        }
        let rendered = rendered?;
        if rendered.text.trim().is_empty() && !args.allow_empty {
            return Err(CommandError::refused("the result is empty; if that is right, add --allow-empty"));
        }
        Ok(rendered)
    }

    fn report(&self, file: &Path, Done { changed, reloaded }: Done) {
        let file = file.display().to_string();
        let what = match (changed, reloaded) {
            (true, true) => "written and reloaded",
            (true, false) => "written",
            (false, true) => "reloaded",
            (false, false) => "is up to date",
        };
        output::log_result(&match self.layout {
            Layout::Table => format!("{file} {what}"),
            Layout::Json => json!({"file": file, "changed": changed, "reloaded": reloaded}).to_string(),
        });
    }
}
