//! `dtkv render`: writes files from templates and keys, and keeps them up to date.

mod access;
mod adapt;
mod ambiguity;
mod binary;
mod diff;
mod file;
mod file_lock;
mod files;
mod filters;
mod functions;
mod hook;
mod leaves;
mod list;
mod mask;
mod order;
mod printing;
mod source;
mod stage;
mod status;
mod store;
mod template;
mod typed;

use super::follow::KeyWatcher;
use super::process::{self, AnySignal::Named, Signals};
use crate::args::{Layout, RenderArgs};
use crate::output::{self, log};
use crate::settings::Settings;
use access::Access;
use dtkv_cli::error::CommandError;
use dtkv_cli::exit::Exit;
use dtkv_client::selection::Selection;
use files::Files;
use nix::sys::signal::Signal;
use serde_json::json;
use status::StatusFile;
use std::convert::Infallible;
use std::path::Path;
use store::Store;
use template::Rendered;
use tokio::sync::{Mutex, Notify};

pub async fn run(settings: Settings, args: &RenderArgs) -> Result<Exit, CommandError> {
    let mut signals = Signals::new()?;
    args.notes.iter().for_each(|note| log(note));
    let access = args.files().into_iter().map(|file| Access::of(file, args)).collect::<Result<_, _>>()?;
    let texts = tokio::select! {
        texts = source::read_all(args) => texts?,
        signal = signals.fatal() => return Ok(process::exit_of_signal(signal)),
    };
    let reloading = &Mutex::new(());
    let mut job =
        Job { args, layout: settings.layout, texts, access, wanted: Selection::default(), reloading };
    let mut watcher = KeyWatcher::new(Settings { owner: None, ..settings }, args.pace);
    // Fail at once on invalid file names, even with `--follow` or `--wait`.
    Files::find(args, &job.access)?;
    if !args.follow {
        return tokio::select! {
            result = watcher.first(async |watcher| job.once(watcher).await) => result,
            exit = until_stopped(&mut signals, None, reloading) => Ok(exit),
        };
    }
    let status =
        args.status_file.as_deref().map(|path| StatusFile::create(path, args.parents)).transpose()?;
    let changes = watcher.changes();
    // Poll this first, so that it records the versions of the templates before the job reads them.
    let edits = source::watch(args.templates(), &changes);
    tokio::select! {
        biased;
        never = edits => match never {},
        exit = until_stopped(&mut signals, Some(&changes), reloading) => Ok(exit),
        never = job.follow(watcher, status) => match never {},
    }
}

/// Waits for a signal to stop, and then for a running reload. Killing a reload halfway could leave its server stopped,
/// so only a second signal does that.
async fn until_stopped(signals: &mut Signals, changes: Option<&Notify>, reloading: &Mutex<()>) -> Exit {
    let exit = next_stop(signals, changes).await;
    tokio::select! {
        _ = reloading.lock() => {}
        _ = next_stop(signals, changes) => {}
    }
    exit
}

/// Waits for a signal that ends the command. With `--follow`, SIGHUP renders again, and SIGTERM and SIGINT are a normal
/// exit.
async fn next_stop(signals: &mut Signals, changes: Option<&Notify>) -> Exit {
    loop {
        match (signals.fatal().await, changes) {
            (Named(Signal::SIGHUP), Some(changes)) => changes.notify_one(),
            (Named(Signal::SIGTERM | Signal::SIGINT), Some(_)) => return Exit::Done,
            (signal, _) => return process::exit_of_signal(signal),
        }
    }
}

struct Job<'a> {
    args: &'a RenderArgs,
    layout: Layout,
    /// The source of each template.
    texts: Vec<String>,
    /// The mode and owner of each file.
    access: Vec<Access>,
    /// The keys that the templates read last time.
    wanted: Selection,
    /// Locked while a reload runs.
    reloading: &'a Mutex<()>,
}

/// The result of one attempt for one file.
#[derive(Clone, Copy, Default, PartialEq)]
struct Done {
    changed: bool,
    reloaded: bool,
}

impl Job<'_> {
    async fn once(&mut self, watcher: &mut KeyWatcher) -> Result<Exit, CommandError> {
        let args = self.args;
        if args.file.is_none() {
            output::write(binary::for_reader(&self.render(watcher).await?.contents.concat())?)?;
        } else if args.dry_run {
            let files = Files::find(args, &self.access)?;
            diff::print(&files, &self.render(watcher).await?.contents, args, self.layout)?;
        } else {
            let done = self.update(watcher).await?;
            args.files().into_iter().zip(done).for_each(|(file, done)| self.report(file, done));
        }
        Ok(Exit::Done)
    }

    async fn follow(&mut self, mut watcher: KeyWatcher, mut status: Option<StatusFile>) -> Infallible {
        let mut is_first = true;
        loop {
            let result = self.update(&mut watcher).await;
            if let Some(status) = &mut status {
                status.record(result.as_ref().err());
            }
            match result {
                Ok(done) => {
                    let has_recovered = watcher.succeeded();
                    for (file, done) in self.args.files().into_iter().zip(done) {
                        if has_recovered {
                            log(&format!("{} follows the keys again", file.display()));
                        }
                        if is_first || done != Done::default() {
                            self.report(file, done);
                        }
                    }
                    is_first = false;
                }
                Err(error) => watcher.failed(&error),
            }
            watcher.due_within(status.as_ref().map(|_| status::CONFIRM_INTERVAL)).await;
        }
    }

    /// Brings the files up to date, and runs the reload that this or an earlier change needs.
    async fn update(&mut self, watcher: &mut KeyWatcher) -> Result<Vec<Done>, CommandError> {
        let args = self.args;
        let files = Files::find(args, &self.access)?;
        let _locks = files.lock(args).await.map_err(|error| files.unchanged(error))?;
        let changed = self.replace(watcher, &files).await;
        // Skip the reload: a render that was killed between two files may have left a mix of old and new ones, which no
        // server may load.
        if files.len() > 1
            && let Err(error) = changed
        {
            return Err(error);
        }
        match (changed, self.reload(&files).await) {
            (Ok(changed), Ok(reloaded)) => Ok(changed
                .into_iter()
                .zip(reloaded)
                .map(|(changed, reloaded)| Done { changed, reloaded })
                .collect()),
            (Err(error), Err(reload)) => Err(error.with_advice(reload)),
            (Err(error), _) | (_, Err(error)) => Err(error),
        }
    }

    /// Returns for each file whether its content has changed.
    async fn replace(&mut self, watcher: &mut KeyWatcher, files: &Files) -> Result<Vec<bool>, CommandError> {
        let args = self.args;
        let checked = async {
            let Rendered { contents, snapshot, .. } = self.render(watcher).await?;
            let next = files.prepare(&contents)?;
            if let Some(check) = &args.check
                && next.iter().any(Option::is_some)
            {
                hook::check(check, &stage::Stage::new(files, &next)?, args.command_timeout, &snapshot)
                    .await?;
            }
            Ok(next)
        };
        let next = checked.await.map_err(|error| files.unchanged(error))?;
        let changed = next.iter().map(Option::is_some).collect();
        files.replace(next, args.reload.is_some())?;
        Ok(changed)
    }

    /// Runs the reload if one is due. Returns for each file whether it needed the reload.
    async fn reload(&self, files: &Files) -> Result<Vec<bool>, CommandError> {
        let args = self.args;
        let due =
            Vec::from_iter(files.iter().map(|file| args.reload.is_some() && file.target.needs_reload()));
        if let Some(reload) = &args.reload
            && due.contains(&true)
        {
            let _reloading = self.reloading.lock().await;
            hook::reload(reload, files, args.command_timeout).await?;
            files.iter().try_for_each(|file| file.target.reloaded())?;
        }
        Ok(due)
    }

    async fn render(&mut self, watcher: &mut KeyWatcher) -> Result<Rendered, CommandError> {
        let args = self.args;
        if args.follow {
            self.texts = source::read_all(args).await?;
        }
        let compile = |(path, text): (&Path, &String)| template::compile(path, text, args);
        let templates: Vec<_> =
            args.templates().into_iter().zip(&self.texts).map(compile).collect::<Result<_, _>>()?;
        let store = Store::new(watcher.group().await?, args.at);
        let rendered = template::render(&templates, &store, &mut self.wanted).await;
        // Watch after a failure too, because a missing key may appear.
        if args.follow || !args.pace.wait.is_zero() {
            watcher.watch(&self.wanted);
        }
        if args.dry_run
            && let Ok(Rendered { risks, .. }) = &rendered
        {
            risks.iter().for_each(|risk| log(risk));
        }
        rendered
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
