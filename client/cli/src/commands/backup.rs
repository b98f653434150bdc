//! `backup`. The crate `dtkv-backup` does the work.

mod report;

use crate::args::{BackupArgs, BackupCommand, CreateArgs, KeepArgs, PutBackArgs, RestoreArgs};
use crate::commands::admin::patient;
use crate::context::Context;
use crate::output;
use crate::settings::Settings;
use dtkv_backup::catalog::{self, Catalog, Keep, LATEST};
use dtkv_backup::{Access, Backup, Key, Location, Progress, create, put_back, restore};
use dtkv_cli::error::CommandError;
use dtkv_cli::exit::Exit;
use dtkv_cli::report::Confirmation;
use dtkv_client::admin::Admin;
use jiff::Timestamp;
use serde_json::json;
use std::pin::pin;
use std::time::Duration;

const PROGRESS_INTERVAL: Duration = Duration::from_secs(3);
/// Kubernetes keeps 4 KiB of the result of a container.
const ERROR_CHARS_MAX: usize = 1_000;

type Outcome = Result<(Confirmation, Exit), CommandError>;

struct Run<'a> {
    settings: &'a Settings,
    access: Access,
    key: Option<Key>,
    progress: &'a Progress,
}

pub async fn run(settings: &Settings, args: BackupArgs) -> Result<Exit, CommandError> {
    let progress = Progress::default();
    let mut work = pin!(dispatch(settings, &args, &progress));
    let outcome = loop {
        match tokio::time::timeout(PROGRESS_INTERVAL, &mut work).await {
            Ok(outcome) => break outcome,
            Err(_) => eprintln!("{progress}"),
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
    // Manifests come from a storage, and may contain anything.
    output::write(output::for_reader(&output::render(&report, settings.layout)))?;
    Ok(exit)
}

async fn dispatch(settings: &Settings, args: &BackupArgs, progress: &Progress) -> Outcome {
    let variables =
        std::env::vars_os().filter_map(|(name, value)| name.into_string().ok().zip(value.into_string().ok()));
    let access = Access {
        endpoint: args.endpoint.clone(),
        region: args.region.clone(),
        allow_http: args.allow_http,
        instance_credentials: args.instance_credentials,
        variables: variables.collect(),
    };
    let run = Run { settings, access, key: args.key_file.as_deref().map(Key::read).transpose()?, progress };
    let report = match &args.command {
        BackupCommand::Create(args) => run.create(args).await?,
        BackupCommand::Ls { root } => return run.ls(root).await,
        BackupCommand::Show { url } => report::details(&run.open(url, None).await?),
        BackupCommand::Verify { url } => {
            let backup = run.open(url, None).await?;
            backup.verify(&Vec::from_iter(backup.manifest.groups_and_shards()), progress).await?;
            report::verified(&backup)
        }
        BackupCommand::Prune { root, keep, dry_run } => {
            report::pruned(&prune(&Location::open(root, &run.access)?, keep, *dry_run).await?, *dry_run)
        }
        BackupCommand::Restore(args) => run.restore(args).await?,
        BackupCommand::PutBack(args) => return run.put_back(args).await,
    };
    Ok((report, Exit::Done))
}

async fn prune(root: &Location, keep: &KeepArgs, is_dry: bool) -> Result<Vec<Location>, CommandError> {
    if keep.keep_last.or(keep.keep_days).is_none() {
        return Ok(Vec::new());
    }
    let keep = Keep { last: keep.keep_last.unwrap_or(0), days: keep.keep_days.unwrap_or(0) };
    let expired = Catalog::read(root).await?.expired(keep, Timestamp::now()).await?;
    if !is_dry {
        catalog::remove(expired.clone()).await?;
    }
    Ok(expired)
}

impl Run<'_> {
    async fn connect(&self) -> Result<Context, CommandError> {
        Context::connect(self.settings.clone(), false).await
    }

    /// For a cluster that is being restored, `latest` stays the backup that it has begun with.
    async fn open(&self, url: &str, restoring: Option<&Admin>) -> Result<Backup, CommandError> {
        let mut location = Location::open(url, &self.access)?;
        if location.name() == LATEST {
            let catalog = Catalog::read(&location.parent()).await?;
            let none =
                CommandError::refused(format!("{} has no complete backup of all groups", location.parent()));
            location = if let Some(admin) = restoring
                && let Some(begun) = restore::begun_from(admin, &catalog).await?
            {
                begun
            } else {
                catalog.latest()?.ok_or(none)?.location.clone()
            };
        }
        Ok(Backup::open(&location, self.key.as_ref()).await?)
    }

    async fn create(&self, args: &CreateArgs) -> Result<Confirmation, CommandError> {
        let root = Location::open(&args.root, &self.access)?;
        if (1..create::RATE_MIN).contains(&(args.rate.0 as u64)) {
            return Err(CommandError::usage(
                "--rate must be 0, or at least 64KiB; give it a unit, like 100MiB",
            ));
        }
        let options = create::Options {
            groups: args.groups.iter().copied().collect(),
            keyspaces: args.keyspaces.iter().cloned().collect(),
            expected_groups: args.expect_groups.unwrap_or(0),
            rate: args.rate.0 as u64,
            key: self.key.clone(),
        };
        let created = create::create(&self.connect().await?.admin(), &root, &options, self.progress).await;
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
        // The backup is good all the same, and a retry would only add another one.
        let pruned = prune(&backup.location.parent(), &args.keep, false).await.map(|removed| removed.len());
        Ok(report::created(&backup, pruned.map_err(|error| error.message)))
    }

    async fn ls(&self, root: &str) -> Outcome {
        let catalog = Catalog::read(&Location::open(root, &self.access)?).await?;
        for (_, error) in &catalog.unreadable {
            eprintln!("dtkv: note: {}", output::show(error.to_string().as_bytes()));
        }
        Ok((report::list(&catalog), if catalog.unreadable.is_empty() { Exit::Done } else { Exit::Refused }))
    }

    async fn restore(&self, args: &RestoreArgs) -> Result<Confirmation, CommandError> {
        if args.new_id.is_some() && args.groups.len() != 1 {
            return Err(CommandError::usage("--as needs exactly one group; name it with -g"));
        }
        let options = restore::Options {
            groups: args.groups.iter().map(|id| (*id, args.new_id.unwrap_or(*id))).collect(),
            keyspaces: args.keyspaces.iter().cloned().collect(),
            nodes: args.nodes.iter().copied().collect(),
            replicas: if args.seeds_only { Some(1) } else { args.replicas.map(usize::from) },
            lost: args.lost.iter().copied().collect(),
            is_copy: args.copy,
        };
        let context = self.connect().await?;
        let admin = patient(&context);
        let backup = self.open(&args.url, options.is_whole().then_some(&admin)).await?;
        let groups = &backup.manifest.groups;
        if let Some(count) = args.group_count
            && !(backup.manifest.whole
                && groups.iter().map(|group| group.id).eq((1..=count).take(groups.len())))
        {
            return Err(CommandError::refused(format!(
                "{} has {} up to g{}, but a cluster of {count} needs a whole backup with at most that many, from g1 on \
                 without a gap",
                backup.location,
                output::count(groups.len(), "group"),
                groups.last().map_or(0, |group| group.id)
            )));
        }
        let restored = restore::restore(&context.client, &admin, &backup, &options, self.progress).await;
        let outcome = restored.map_err(|error| interrupted(error, "Some groups may have been restored"))?;
        Ok(report::restored(&backup, &outcome))
    }

    async fn put_back(&self, args: &PutBackArgs) -> Outcome {
        let (backup, Settings { group, keyspace, .. }) = (self.open(&args.url, None).await?, self.settings);
        let [prefix, to] =
            [&args.prefix, args.to.as_ref().unwrap_or(&args.prefix)].map(|key| key.0.clone().into_bytes());
        let options = put_back::Options {
            group: args.from_group.unwrap_or(*group),
            keyspace: args.from_keyspace.clone().or(keyspace.clone()).filter(|_| args.from_group.is_none()),
            prefix,
            to,
            overwrite: args.overwrite,
        };
        let context = self.connect().await?;
        let target = args.to_group.map_or_else(|| context.group(), |id| context.client.group(id));
        let outcome = put_back::put_back(&backup, &target, &options, self.progress).await;
        let outcome = outcome.map_err(|error| interrupted(error, "Some keys may have been written"))?;
        Ok((report::put_back(&outcome), if outcome.refused == 0 { Exit::Done } else { Exit::Refused }))
    }
}

fn interrupted(error: dtkv_backup::Error, consequence: &str) -> CommandError {
    match error {
        dtkv_backup::Error::Invalid(_) | dtkv_backup::Error::Refused(_) => error.into(),
        _ => CommandError::from(error).then(format!("{consequence}. It is safe to repeat the command.")),
    }
}
