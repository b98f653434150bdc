//! `dtkv mirror`: asynchronous one-way replication of a directory. `node/docs/design/mirror.md` argues why the target converges.

mod audit;
mod compare;
mod dry_run;
mod metrics;
mod probe;
mod side;
mod state;
mod term;
mod units;
mod write;

use crate::args::{Global, MirrorArgs};
use crate::context::{self, Context};
use crate::output::{self, Report, show};
use crate::settings::{Credentials, File, Settings};
use dtkv_cli::error::CommandError;
use dtkv_cli::exit::Exit;
use dtkv_client::limits::check_key_or_root;
use dtkv_client::v1::{Code, failure::Reason};
use dtkv_client::{Client, Error, Group, LockGuard, WatchCursor};
use metrics::Metrics;
use serde::Serialize;
use side::Side;
use state::{OwnKeys, State};
use std::cell::Cell;
use std::time::{Duration, Instant};
use term::Term;
use tokio::signal::unix::{Signal, SignalKind, signal};
use tokio::time::{sleep, timeout};

/// For each of the last two steps: saving the cursor, and releasing the lock.
const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(3);
const ACQUIRE_DELAY: Duration = Duration::from_millis(100);
/// How long writes may rely on having seen the state key in the target.
const STATE_CHECK_INTERVAL: Duration = Duration::from_secs(1);
const OVERWRITE_ADVICE: &str = "See the differences with --dry-run. To make the target equal to the source, run \
     the mirror with --once --overwrite.";

/// Why a mirror cannot continue.
enum Stop {
    /// Another mirror may have the lock.
    LockLost,
    Failed(CommandError),
}

impl From<Error> for Stop {
    fn from(error: Error) -> Stop {
        if error.code() == Some(Code::Fenced) { Stop::LockLost } else { Stop::Failed(failure(error)) }
    }
}

/// Converts an error. A missing keyspace or a wrong cluster needs an administrator, so its exit code must not invite a
/// retry.
fn failure(error: Error) -> CommandError {
    match error.reason() {
        Reason::KeyspaceNotFound | Reason::ClusterMismatch => CommandError::refused(error.message()),
        _ => error.into(),
    }
}

impl From<CommandError> for Stop {
    fn from(error: CommandError) -> Stop {
        Stop::Failed(error)
    }
}

/// What a mirror finds in the target when it begins.
enum Found {
    Empty,
    /// An earlier mirror of the same source has left this state.
    Mirrored(State),
    /// Why writing there needs `--overwrite`.
    Foreign(String),
}

/// What a run has done, or a dry run would do.
#[derive(Default, Serialize)]
struct Totals {
    dry_run: bool,
    /// This count and the next three come from comparisons and repairs.
    created: usize,
    changed: usize,
    same: usize,
    removed: usize,
    /// Changes that the watch has reported.
    followed: usize,
}

impl Report for Totals {
    fn text(&self) -> String {
        let Totals { dry_run, created, changed, same, removed, followed } = self;
        let end = if *dry_run {
            " (dry run: nothing was changed)".to_owned()
        } else {
            format!(", {followed} followed")
        };
        format!("{created} created, {changed} changed, {same} same, {removed} removed{end}\n")
    }
}

struct Mirror {
    source: Side,
    target: Side,
    own_keys: OwnKeys,
    metrics: Metrics,
    /// When the state key was last known to exist in the target.
    state_seen_at: Cell<Option<Instant>>,
}

pub async fn run(settings: Settings, args: &MirrorArgs) -> Result<Exit, CommandError> {
    let mirror = Mirror::connect(settings, args).await?;
    if args.dry_run {
        return dry_run::run(&mirror).await;
    }
    if let Found::Foreign(why) = mirror.inspect().await?.0
        && !args.overwrite
    {
        return Err(
            CommandError::refused(format!("{why}; nothing was changed")).with_advice(OVERWRITE_ADVICE)
        );
    }
    let listener = metrics::listen(args.metrics).await?;
    tokio::select! {
        result = mirror.compete(args) => result.map_err(after_writes),
        never = mirror.metrics.serve(listener) => match never {},
        never = mirror.metrics.log_lag() => match never {},
    }
}

/// Turns a failure into an unknown outcome once writes may have happened. The other exit codes would promise that
/// nothing has.
fn after_writes(error: CommandError) -> CommandError {
    let exit = if error.exit == Exit::Refused { Exit::Refused } else { Exit::Unknown };
    CommandError { exit, ..error }
}

/// Builds the settings for the target. Only options that are not specific to a cluster carry over, so the target never
/// gets the credentials of the source.
fn target_settings(source: &Settings, args: &MirrorArgs) -> Settings {
    let global = Global {
        endpoints: args.to.clone(),
        address_map: args.to_address_map.clone(),
        credentials: args.to_credentials.clone(),
        token_command: args.to_token_command.clone(),
        keyspace: args.to_keyspace.clone().or_else(|| source.keyspace.clone()),
        timeout: source.has_timeout.then_some(source.timeout),
        reason: Some(source.reason.clone()),
        ..Global::default()
    };
    let settings = Settings::resolve(&global, File::default());
    match settings.credentials {
        Credentials::Default => Settings { credentials: Credentials::None, ..settings },
        _ => settings,
    }
}

/// Connects with a random client id, even with `--owner`. Otherwise two mirrors could hold the lock together.
async fn connect(settings: &Settings) -> Result<Context, CommandError> {
    let settings = Settings { owner: None, ..settings.clone() };
    Ok(Context { client: context::connect(Client::builder().label("mirror"), &settings).await?, settings })
}

impl Mirror {
    async fn connect(settings: Settings, args: &MirrorArgs) -> Result<Mirror, CommandError> {
        let dir = args.key.0.as_bytes();
        check_key_or_root(dir).map_err(|code| Error::refused(code).context(show(dir)))?;
        if settings.keyspace.is_none() {
            return Err(CommandError::usage("a mirror needs a keyspace; name it with -K or DTKV_KEYSPACE"));
        }
        if state::is_reserved(dir) {
            return Err(CommandError::usage("%mirror has the state of mirrors; choose another directory"));
        }
        let retry_limit = (args.once || args.dry_run).then_some(settings.change_timeout);
        let source = connect(&settings).await.map_err(|error| error.at("source"))?;
        let source = Side::open("source", source, dir, retry_limit).await.map_err(failure)?;
        let target = connect(&target_settings(&settings, args)).await.map_err(|error| {
            error.at("target").with_advice("For the target, these options are --to and --to-credentials.")
        })?;
        let target = Side::open("target", target, dir, retry_limit).await.map_err(failure)?;
        let own_keys = OwnKeys::of(dir, target.depth)?;
        let mirror =
            Mirror { source, target, own_keys, metrics: Metrics::new()?, state_seen_at: Cell::default() };
        mirror.check_sides().await?;
        Ok(mirror)
    }

    async fn check_sides(&self) -> Result<(), CommandError> {
        let Mirror { source, target, .. } = self;
        if source.identity == target.identity {
            let advice = "Name another cluster with --to, or another keyspace with --to-keyspace.";
            return Err(CommandError::usage(format!("{} is both source and target", source.identity))
                .with_advice(advice));
        }
        if source.depth != target.depth {
            let wanted = source.depth;
            let found = target.depth;
            let message = format!("the source has the partition depth {wanted}, but the target has {found}");
            let advice = format!("Create the target's keyspace with --partition-depth {wanted}.");
            return Err(CommandError::refused(message).with_advice(advice));
        }
        if let Some(node) = source.unmarking_node {
            return Err(unmarked(&format!("node {node} of the source")));
        }
        // Refuse a cycle, in which two mirrors would echo each write forever. Ignore errors, because the source need
        // not let us read this key.
        let reverse = source.group.get(&self.own_keys.state).await.ok().flatten();
        if reverse.and_then(|node| State::read(&node)).is_some_and(|state| state.source == target.identity) {
            let advice =
                format!("Stop that mirror, and remove {} in the source.", show(&self.own_keys.state));
            return Err(
                CommandError::refused("the source is itself a mirror of the target").with_advice(advice)
            );
        }
        Ok(())
    }

    /// Classifies the contents of the target. Also returns the source's latest cursor, against which the saved state
    /// was checked.
    async fn inspect(&self) -> Result<(Found, WatchCursor), Error> {
        let Mirror { source, target, .. } = self;
        // Look for keys before reading the state, because another mirror writes its state before its first key.
        let first_key = compare::first_key(target).await?;
        let stored = target.retry(|| target.group.get(&self.own_keys.state)).await?;
        let latest = source.latest_cursor().await?;
        let found = match (stored.as_ref().map(State::read), first_key) {
            (Some(Some(state)), _) if state.source != source.identity => Found::Foreign(format!(
                "the target mirrors {}, but the source is {}",
                state.source, source.identity
            )),
            (Some(Some(state)), _) if !state::is_continued_by(&state.cursor, &latest) => {
                Found::Foreign(side::REPLACED.to_owned())
            }
            (Some(Some(state)), _) => Found::Mirrored(state),
            (Some(None), _) => {
                Found::Foreign(format!("{} is not the state of a mirror", show(&self.own_keys.state)))
            }
            (None, Some(key)) => Found::Foreign(format!("the target has other keys, like {}", show(&key))),
            (None, None) => Found::Empty,
        };
        Ok((found, latest))
    }

    /// Checks before writing that the state key still exists. If it was removed, the target has new writers, whose keys
    /// must not be overwritten.
    async fn require_state(&self) -> Result<(), Stop> {
        if self.state_seen_at.get().is_none_or(|at| at.elapsed() >= STATE_CHECK_INTERVAL) {
            let asked_at = Instant::now();
            self.target.get(&self.own_keys.state).await?.ok_or_else(|| self.state_removed())?;
            self.state_seen_at.set(Some(asked_at));
        }
        Ok(())
    }

    fn state_removed(&self) -> CommandError {
        let key = show(&self.own_keys.state);
        CommandError::refused(format!("{key} was removed, so the target is no longer a mirror"))
    }

    /// Competes for the lock, and mirrors whenever this process holds it.
    async fn compete(&self, args: &MirrorArgs) -> Result<Exit, CommandError> {
        let mut signals = Signals([signal(SignalKind::terminate())?, signal(SignalKind::interrupt())?]);
        // Use a separate connection for the lock, so that renewals do not queue behind the writes.
        let locks = connect(&self.target.context.settings).await?.group();
        let interrupted = || {
            if args.once {
                Err(CommandError::unfinished("interrupted before the target had caught up; run it again"))
            } else {
                Ok(Exit::Done)
            }
        };
        let mut totals = Totals::default();
        let mut may_overwrite = args.overwrite;
        loop {
            let lock = tokio::select! {
                lock = self.acquire(&locks, args) => lock?,
                () = signals.next() => return interrupted(),
            };
            let mut term = None;
            let work = async {
                let begun = Term::begin(self, lock.token(), std::mem::take(&mut may_overwrite)).await?;
                term.insert(begun).run(args.once, &mut totals).await
            };
            let end = tokio::select! {
                biased;
                _ = lock.lost() => Some(Err(Stop::LockLost)),
                () = signals.next() => None,
                result = work => Some(result),
            };
            // Saving the cursor and releasing the lock are best effort: without them, the next mirror only waits longer
            // and repeats more.
            if let (None, Some(term)) = (&end, &mut term) {
                let _ = timeout(SHUTDOWN_TIMEOUT, term.finish()).await;
            }
            drop(term);
            self.metrics.deactivate();
            let _ = timeout(SHUTDOWN_TIMEOUT, lock.release()).await;
            match end {
                None => return interrupted(),
                Some(Ok(())) => return self.source.context.print(&totals).map(|()| Exit::Done),
                Some(Err(Stop::Failed(error))) => return Err(error),
                Some(Err(Stop::LockLost)) => output::log("the lock was lost"),
            }
        }
    }

    async fn acquire(&self, locks: &Group, args: &MirrorArgs) -> Result<LockGuard, CommandError> {
        let Mirror { target, own_keys, .. } = self;
        loop {
            let lock =
                target.retry(|| locks.try_acquire(&own_keys.lock, args.hold)).await.map_err(failure)?;
            if let Some(lock) = lock {
                return Ok(lock);
            }
            // During an outage, the attempt also fails while this client still releases its former grant.
            if target.get(&own_keys.lock).await.map_err(failure)?.is_some() {
                break;
            }
            sleep(ACQUIRE_DELAY).await;
        }
        self.metrics.stand_by();
        output::log(&format!("standing by: another mirror holds {}", show(&own_keys.lock)));
        let granted = target.retry(|| locks.acquire(&own_keys.lock, args.hold));
        let Some(limit) = target.retry_limit else { return granted.await.map_err(failure) };
        let busy = |_| CommandError::refused("another mirror still runs; stop it, and try again");
        timeout(limit.saturating_add(args.hold), granted).await.map_err(busy)?.map_err(failure)
    }
}

fn unmarked(what: &str) -> CommandError {
    CommandError::refused(format!(
        "{what} does not mark the events of temporary nodes, so a mirror would copy them"
    ))
    .with_advice("Upgrade all nodes of the source to a release after 0.25.0.")
}

/// The signals that stop a mirror.
struct Signals([Signal; 2]);

impl Signals {
    async fn next(&mut self) {
        let [one, other] = &mut self.0;
        tokio::select! {
            _ = one.recv() => {}
            _ = other.recv() => {}
        }
    }
}
