//! `backup`. The crate `dtkv-backup` does the work.

mod keys;
mod prune;
mod put_back;
mod report;
mod restore;

use crate::args::{BackupArgs, BackupCommand, CreateArgs, StorageArgs};
use crate::context::Context;
use crate::output;
use crate::settings::Settings;
use dtkv_backup::catalog::{Catalog, LATEST};
use dtkv_backup::restore::{Options, begun_from};
use dtkv_backup::{Access, Backup, Key, Location, Progress, WAIT_BRIEFLY, WAIT_FOR_OUTAGE, create};
use dtkv_cli::error::CommandError;
use dtkv_cli::exit::Exit;
use dtkv_cli::report::Confirmation;
use dtkv_client::admin::Admin;
use dtkv_client::text::parse_duration;
use prune::{Pruned, WARNING, prune};
use serde_json::json;
use std::pin::pin;
use std::time::Duration;

const PROGRESS_INTERVAL: Duration = Duration::from_secs(3);
/// Limits the error in the result file, because Kubernetes keeps only 4 KiB of a container's termination message.
const ERROR_CHARS_MAX: usize = 1_000;
/// The variable that sets how long to wait for an object store that has not answered yet. It is not a flag, because the
/// operator sets it, and earlier releases would refuse an unknown flag.
const WAIT_VARIABLE: &str = "DTKV_BACKUP_WAIT";

type Outcome = Result<(Confirmation, Exit), CommandError>;

struct Run<'a> {
    settings: &'a Settings,
    access: Access,
    key: Option<Key>,
    progress: &'a Progress,
}

pub async fn run(settings: &Settings, args: BackupArgs) -> Result<Exit, CommandError> {
    let progress = Progress::default();
    let prints_keys = matches!(args.command, BackupCommand::LsKeys(_) | BackupCommand::Get(_));
    let mut work = pin!(dispatch(settings, &args, &progress));
    let outcome = loop {
        tokio::select! {
            biased;
            outcome = &mut work => break outcome,
            _ = tokio::time::timeout(PROGRESS_INTERVAL, progress.outage_begins()) => {}
        }
        if !prints_keys {
            eprintln!("{progress}");
        }
    };
    if let Some(file) = &args.result_file {
        let json = match &outcome {
            Ok((report, _)) => json!(report),
            Err(error) => json!({ "error": output::show_short(error.message.as_bytes(), ERROR_CHARS_MAX) }),
        };
        if let Err(error) = std::fs::write(file, json.to_string()) {
            eprintln!("dtkv: note: cannot write {}: {error}", file.display());
        }
    }
    let (report, exit) = outcome?;
    if !prints_keys {
        // Escape the output: manifests come from external storage, and may contain anything.
        output::write(output::for_reader(&output::render(&report, settings.layout)))?;
    }
    Ok(exit)
}

fn access(args: &StorageArgs) -> Access {
    let variables =
        std::env::vars_os().filter_map(|(name, value)| name.into_string().ok().zip(value.into_string().ok()));
    Access {
        endpoint: args.endpoint.clone(),
        region: args.region.clone(),
        allow_http: args.allow_http,
        instance_credentials: args.instance_credentials,
        variables: variables.collect(),
    }
}

/// Reads the manifest of a backup, as `backup show` does.
pub async fn open_backup(
    settings: &Settings,
    url: &str,
    storage: &StorageArgs,
) -> Result<Backup, CommandError> {
    Run { settings, access: access(storage), key: None, progress: &Progress::default() }.open(url, None).await
}

async fn dispatch(settings: &Settings, args: &BackupArgs, progress: &Progress) -> Outcome {
    let access = access(&args.storage);
    let run = Run { settings, access, key: args.key_file.as_deref().map(Key::read).transpose()?, progress };
    let report = match &args.command {
        BackupCommand::Create(args) => return run.create(args).await,
        BackupCommand::Ls { root } => return run.ls(root).await,
        BackupCommand::Show { url } => report::details(&run.open(url, None).await?),
        BackupCommand::Verify { url } => {
            let backup = run.open(url, None).await?;
            backup.verify(&Vec::from_iter(backup.manifest.groups_and_shards()), progress).await?;
            report::verified(&backup)
        }
        BackupCommand::Prune { root, keep, dry_run } => {
            let root = run.locate(root, if *dry_run { WAIT_BRIEFLY } else { WAIT_FOR_OUTAGE })?;
            let pruned = prune(&root, keep, *dry_run).await?;
            return Ok(prune::report(&pruned, *dry_run));
        }
        BackupCommand::Restore(args) if args.if_exists && run.has_no_backup(&args.url).await? => {
            Confirmation::new(
                "there is no backup yet; nothing was restored".to_owned(),
                json!({ "no_backup": true }),
            )
        }
        BackupCommand::Restore(args) => run.restore(args).await?,
        BackupCommand::FinishRestore(args) => run.finish_restore(args).await?,
        BackupCommand::LsKeys(args) => return run.ls_keys(args).await,
        BackupCommand::Get(args) => return run.get(args).await,
        BackupCommand::PutBack(args) => return run.put_back(args).await,
    };
    Ok((report, Exit::Done))
}

impl Run<'_> {
    async fn connect(&self) -> Result<Context, CommandError> {
        Context::connect(self.settings.clone(), false).await
    }

    /// Opens a location. `wait` is the command's default retry timeout, which [`WAIT_VARIABLE`] overrides.
    fn locate(&self, url: &str, wait: Duration) -> Result<Location, CommandError> {
        let named =
            self.access.variables.get(WAIT_VARIABLE).map(|text| text.trim()).filter(|text| !text.is_empty());
        let wait = named.map_or(Ok(wait), parse_duration);
        let wait = wait.map_err(|why| CommandError::usage(why).at(WAIT_VARIABLE))?;
        Ok(Location::open(url, &self.access)?.waiting(wait, self.progress))
    }

    /// Opens a backup, and resolves `latest`. For a cluster that is being restored, `latest` remains the backup that
    /// the restore began with.
    async fn open(&self, url: &str, restoring: Option<(&Admin, &Options)>) -> Result<Backup, CommandError> {
        let mut location = self.locate(url, WAIT_BRIEFLY)?;
        if location.name() == LATEST {
            let catalog = Catalog::read(&location.parent()).await?;
            let none =
                CommandError::refused(format!("{} has no complete backup of all groups", location.parent()));
            location = if let Some((admin, options)) = restoring
                && let Some(begun) = begun_from(admin, &catalog, options).await?
            {
                begun
            } else {
                catalog.latest()?.ok_or(none)?.location.clone()
            };
        }
        Ok(Backup::open(&location, self.key.as_ref()).await?)
    }

    /// Whether the root of `ROOT/latest` was read, and is empty.
    async fn has_no_backup(&self, url: &str) -> Result<bool, CommandError> {
        let location = self.locate(url, WAIT_BRIEFLY)?;
        if location.name() != LATEST {
            return Err(CommandError::usage("--if-exists needs a URL that ends with /latest"));
        }
        Ok(location.parent().is_vacant().await?)
    }

    async fn create(&self, args: &CreateArgs) -> Outcome {
        let root = self.locate(&args.root, WAIT_FOR_OUTAGE)?;
        if (1..create::RATE_MIN).contains(&(args.rate.0 as u64)) {
            return Err(CommandError::usage(
                "--rate must be 0, or at least 64KiB; give it a unit, like 100MiB",
            ));
        }
        let options = create::Options {
            groups: args.groups.iter().copied().collect(),
            keyspaces: args.keyspaces.iter().cloned().collect(),
            expected_groups: args.expect_groups.unwrap_or(0),
            accepted_losses: args.accept_loss.iter().cloned().collect(),
            rate: args.rate.0 as u64,
            key: self.key.clone(),
            allows_unencrypted: args.unencrypted,
        };
        // A node that pauses for a few seconds must not fail the backup.
        let admin = self.connect().await?.admin().with_change_timeout(self.settings.change_timeout);
        let created = create::create(&admin, &root, &options, self.progress).await;
        let backup = created.map_err(|error| CommandError::from(error).at("the backup has failed"))?;
        if let Some(id) = &backup.manifest.key_id {
            eprintln!(
                "dtkv: note: without the key {id}, this backup is lost; keep a copy of the key file elsewhere"
            );
        }
        if !backup.manifest.silent_nodes.is_empty() {
            let silent = output::nodes(&backup.manifest.silent_nodes);
            eprintln!(
                "dtkv: note: {silent} did not answer; a new group with all its replicas there would be missing"
            );
        }
        // A failed prune is only a warning: the backup is valid, and retrying the command would just add another one.
        let pruned = prune(&backup.location.parent(), &args.keep, false).await;
        let pruned =
            pruned.unwrap_or_else(|error| Pruned { error: Some(error.to_string()), ..Pruned::default() });
        let is_good = backup.manifest.missing.is_empty() && pruned.error.is_none();
        Ok((report::created(&backup, &pruned), if is_good { Exit::Done } else { WARNING }))
    }

    async fn ls(&self, root: &str) -> Outcome {
        let catalog = Catalog::read(&self.locate(root, WAIT_BRIEFLY)?).await?;
        for (_, error) in &catalog.unreadable {
            eprintln!("dtkv: note: {}", output::show(error.to_string().as_bytes()));
        }
        Ok((report::list(&catalog), if catalog.unreadable.is_empty() { Exit::Done } else { Exit::Refused }))
    }
}

/// Converts an error. Once the command has changed the cluster, a failure becomes an unknown outcome.
fn interrupted(error: dtkv_backup::Error, consequence: &str, progress: &Progress) -> CommandError {
    let error = match error {
        dtkv_backup::Error::Invalid(_) | dtkv_backup::Error::Refused(_) => return error.into(),
        dtkv_backup::Error::Cluster(error) if progress.has_changed() => {
            CommandError::unfinished(error.message())
        }
        dtkv_backup::Error::Failed(message) if progress.has_changed() => CommandError::unfinished(message),
        error => error.into(),
    };
    match error.exit {
        Exit::Unknown => error.with_advice(format!("{consequence}. It is safe to repeat the command.")),
        _ => error,
    }
}
