//! `keyspace`. The steps are in the library, which the operator uses too.

use super::confirm::confirm;
use super::report::Confirmation;
use super::{overruling, patient};
use crate::args::KeyspaceCommand;
use crate::commands::overview::note_silence;
use crate::context::Context;
use crate::output::{count, size};
use dtkv_cli::error::CommandError;
use dtkv_cli::exit::Exit;
use dtkv_client::Error;
use dtkv_client::admin::health::{self, Reports};
use dtkv_client::admin::{KeyspaceView, NewKeyspace};
use dtkv_client::keyspace::check_name;
use dtkv_client::v1::Keyspace;
use dtkv_client::v1::failure::Reason;
use serde_json::{Value, json};

type Outcome = Result<Confirmation, CommandError>;

const FIXED: &str = "the number of shards and the partition depth are fixed; to change them, create another keyspace and \
                     copy the keys with dtkv backup put-back --from-keyspace";

pub async fn keyspace(context: &Context, command: KeyspaceCommand) -> Result<Exit, CommandError> {
    let report = match command {
        KeyspaceCommand::Create { name, partition_depth, shards, quota, replicas } => {
            let new =
                NewKeyspace::new(name).partition_depth(partition_depth).shards(shards).quota_bytes(quota);
            create(context, replicas.into_iter().map(usize::from).fold(new, NewKeyspace::replicas)).await?
        }
        KeyspaceCommand::Ls => ls(context).await?,
        KeyspaceCommand::Show { name } => {
            let unnamed = || CommandError::usage("name the keyspace; dtkv keyspace ls lists them");
            let view =
                find(context, &name.or(context.settings.keyspace.clone()).ok_or_else(unnamed)?).await?;
            Confirmation::new(view.describe().trim_end(), json!(view))
        }
        KeyspaceCommand::Set { name, quota: Some(quota), shards: None } => {
            let entry = patient(context).keyspace_set_quota(&name, quota).await.map_err(explained)?;
            Confirmation::new(format!("keyspace {name} has {}", summary(&entry)), json_of(&entry))
        }
        KeyspaceCommand::Set { .. } => return Err(CommandError::usage(FIXED)),
        KeyspaceCommand::Destroy { name, yes, despite_operator } => {
            destroy(context, &name, yes, despite_operator).await?
        }
        KeyspaceCommand::Repair { lost } => repair(context, &lost).await?,
    };
    context.print(&report)?;
    Ok(Exit::Done)
}

async fn create(context: &Context, new: NewKeyspace) -> Outcome {
    let (entry, is_new) = patient(context).keyspace_create(&new).await.map_err(explained)?;
    let (depth, rule) = (entry.partition_depth, "its partition; a transaction or lock stays within one");
    let meaning = match depth {
        0 => "one tree on one shard for good; a transaction or lock can cover any keys".to_owned(),
        1 => format!("the first segment of a key is {rule}"),
        _ => format!("the first {depth} segments of a key are {rule}"),
    };
    let state = if is_new { "is ready" } else { "exists and is ready" };
    let text = format!(
        "keyspace {} {state}, with {}\npartition depth {depth}: {meaning}",
        entry.name,
        summary(&entry)
    );
    let mut json = json_of(&entry);
    json["created"] = is_new.into();
    Ok(Confirmation::new(text, json))
}

async fn ls(context: &Context) -> Outcome {
    let (views, hidden) = views(context).await?;
    if hidden > 0 {
        eprintln!("dtkv: note: not shown: {} in which you have no right", count(hidden as usize, "keyspace"));
    }
    let text = if views.is_empty() {
        "no keyspaces; see dtkv keyspace create --help".into()
    } else {
        KeyspaceView::table(&views)
    };
    Ok(Confirmation::new(text.trim_end(), json!(views)))
}

async fn destroy(context: &Context, name: &str, yes: bool, despite_operator: bool) -> Outcome {
    if !yes {
        let view = find(context, name).await?;
        let keys = count(view.keys as usize, "key");
        confirm(false, &format!("This destroys keyspace {name} for good: {keys}, {}.", view.usage()))?;
    }
    let admin = if despite_operator { overruling(context).await? } else { patient(context) };
    match admin.keyspace_destroy(name).await.map_err(explained)? {
        true => Ok(Confirmation::new(format!("keyspace {name} destroyed"), json!({ "name": name }))),
        false => Err(not_found(name)),
    }
}

async fn repair(context: &Context, lost: &[u64]) -> Outcome {
    let admin = overruling(context).await?;
    if !lost.is_empty() {
        admin.remove_lost(lost).await?;
    }
    let written = admin.catalog_repair().await.map_err(explained)?;
    let lines: String = written.iter().map(|entry| repaired(entry) + "\n").collect();
    let json = json!({ "repaired": written.iter().map(json_of).collect::<Value>() });
    Ok(Confirmation::new(lines + "the catalog lists every keyspace that the nodes have", json))
}

/// Describes an entry that a repair has written.
pub(super) fn repaired(entry: &Keyspace) -> String {
    format!("{} is back, with {}", entry.name, summary(entry))
}

/// From the copies of the nodes, so that it works without the catalog's quorum. Also counts the hidden keyspaces.
async fn views(context: &Context) -> Result<(Vec<KeyspaceView>, u32), CommandError> {
    let admin = context.admin().with_shards();
    let (nodes, groups, listed) = tokio::try_join!(admin.nodes(), admin.groups(), admin.keyspaces(false))?;
    note_silence(&groups);
    let (hidden, reports) = (listed.hidden, Reports::new(&nodes, &groups).with_keyspaces(listed));
    Ok((KeyspaceView::all(&reports, &health::assess(&reports)), hidden))
}

async fn find(context: &Context, name: &str) -> Result<KeyspaceView, CommandError> {
    check_name(name).map_err(CommandError::usage)?;
    views(context).await?.0.into_iter().find(|view| view.name == name).ok_or_else(|| not_found(name))
}

fn not_found(name: &str) -> CommandError {
    CommandError::refused(format!(
        "keyspace {name} was not found; dtkv keyspace ls lists those in which you have a right"
    ))
}

fn summary(entry: &Keyspace) -> String {
    let quota = if entry.quota_bytes == 0 {
        "no quota".into()
    } else {
        format!("a quota of {}", size(entry.quota_bytes))
    };
    format!("{} and {quota}", count(entry.shards as usize, "shard"))
}

fn json_of(entry: &Keyspace) -> Value {
    json!({
        "name": entry.name, "number": entry.number, "partition_depth": entry.partition_depth, "shards": entry.shards,
        "quota_bytes": Some(entry.quota_bytes).filter(|bytes| *bytes > 0),
    })
}

/// The general advice of an error does not fit: every step can be repeated, and a refusal would only come again.
fn explained(error: Error) -> CommandError {
    match error.reason() {
        _ if !error.is_definite() => CommandError { exit: Exit::Unknown, message: error.message().into() }
            .then("It is safe to repeat the command."),
        Reason::Precondition | Reason::KeyspaceNotFound => CommandError::refused(error.message()),
        _ => error.into(),
    }
}
