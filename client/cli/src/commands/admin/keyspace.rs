//! `dtkv keyspace`. The procedures are in the client library, which the operator uses too.

mod history;
mod rate_limits;

use super::confirm::confirm;
use super::report::Confirmation;
use super::{admin_for_changes, admin_with_operator_epoch, lost_option};
use crate::args::{KeyspaceCommand, RateLimitArgs};
use crate::commands::overview::warn_of_silent_nodes;
use crate::context::Context;
use crate::output::{count, size};
use dtkv_cli::error::CommandError;
use dtkv_cli::exit::Exit;
use dtkv_client::Error;
use dtkv_client::admin::health::{self, Reports};
use dtkv_client::admin::{Admin, GiveUp, HistoryView, KeyspaceView, NewKeyspace, RateLimitsView};
use dtkv_client::keyspace::{CATALOG_GROUP, SHARDS_MAX, check_name};
use dtkv_client::v1::failure::Reason;
use dtkv_client::v1::keyspace::State;
use dtkv_client::v1::{HistoryLimits, Keyspace, RateLimits};
use serde_json::{Value, json};
use std::time::SystemTime;

type Outcome = Result<Confirmation, CommandError>;

/// A smaller quota is probably a number whose unit was forgotten.
const USUAL_QUOTA_BYTES_MIN: u64 = 1 << 20;

const FIXED: &str = "the partition depth is fixed; to change it, create another keyspace and \
                     copy the keys with dtkv backup put-back --from-keyspace";

pub async fn keyspace(context: &Context, command: KeyspaceCommand) -> Result<Exit, CommandError> {
    let report = match command {
        KeyspaceCommand::Create {
            name,
            partition_depth,
            shards,
            max_shards,
            quota,
            history,
            history_size,
            unrecoverable_removes,
            rate_limits,
            replicas,
        } => {
            let mut new = NewKeyspace::new(name)
                .partition_depth(partition_depth)
                .shards(shards)
                .max_shards(max_shards)
                .quota_bytes(quota);
            let options = history::Options { age_ms: history, size_bytes: history_size };
            if let Some(limits) = history::limits(options, None)? {
                new = new.history(limits);
            }
            if let Some(replicas) = replicas {
                new = new.replicas(usize::from(replicas));
            }
            if unrecoverable_removes.is_some() && history.is_none_or(|age_ms| age_ms == 0) {
                return Err(CommandError::usage(
                    "--unrecoverable-removes needs a history; add an age, like --history 90d",
                ));
            }
            create(context, new, rate_limits, unrecoverable_removes).await?
        }
        KeyspaceCommand::Ls => ls(context).await?,
        KeyspaceCommand::Show { name } => {
            let unnamed = || CommandError::usage("name the keyspace; dtkv keyspace ls lists them");
            let view =
                find(context, &name.or(context.settings.keyspace.clone()).ok_or_else(unnamed)?).await?;
            Confirmation::new(view.describe().trim_end(), json!(view))
        }
        KeyspaceCommand::Set {
            name,
            quota,
            history,
            history_size,
            unrecoverable_removes,
            rate_limits,
            replicas,
            shards,
            max_shards,
            yes,
            partition_depth: None,
        } => {
            let options = history::Options { age_ms: history, size_bytes: history_size };
            let history = confirmed_history(context, &name, quota, shards, options, yes).await?;
            let changes = Changes {
                quota,
                rates: rate_limits,
                history,
                refuses_unrecoverable: unrecoverable_removes,
                replicas,
                shards,
                max_shards,
            };
            set(context, &name, changes).await?
        }
        KeyspaceCommand::Set { .. } => return Err(CommandError::usage(FIXED)),
        KeyspaceCommand::Destroy { name, yes, despite_operator } => {
            destroy(context, &name, yes, despite_operator).await?
        }
        KeyspaceCommand::Repair { lost, give_up, accept_loss, shard } => {
            repair(context, &lost, &give_up, accept_loss.as_deref(), &shard).await?
        }
    };
    context.print(&report)?;
    Ok(Exit::Done)
}

async fn create(
    context: &Context,
    new: NewKeyspace,
    rates: RateLimitArgs,
    refuses_unrecoverable: Option<bool>,
) -> Outcome {
    let admin = admin_for_changes(context);
    let (mut entry, is_new) = admin.keyspace_create(&new).await.map_err(explained)?;
    warn_of_small_quota(&entry);
    let name = entry.name.clone();
    let unfinished = |error: Error| explained(error.after(format!("keyspace {name} is ready")));
    if let Some(refuses) = refuses_unrecoverable {
        entry = admin.keyspace_set_refuses_unrecoverable(&name, refuses).await.map_err(unfinished)?;
    }
    let limits = rate_limits::set(&admin, &name, rates).await.map_err(unfinished)?;
    let depth = entry.partition_depth;
    let rule = "its partition; a transaction or lock stays within one";
    let meaning = match depth {
        0 => "one tree on one shard for good; a transaction or lock can cover any keys".to_owned(),
        1 => format!("the first segment of a key is {rule}"),
        _ => format!("the first {depth} segments of a key are {rule}"),
    };
    let state = if is_new { "is ready" } else { "exists and is ready" };
    let text = format!(
        "keyspace {} {state}, with {}\npartition depth {depth}: {meaning}{}{}{}",
        entry.name,
        summary(&entry),
        rate_limits::line(limits),
        history_line(&entry),
        growth(&entry)
    );
    let mut json = json_with_limits(&entry, limits);
    json["created"] = is_new.into();
    Ok(Confirmation::new(text, json))
}

/// Returns the history limits to set, if any. Asks for confirmation if the new limits, quota or shard count would erase
/// changes.
async fn confirmed_history(
    context: &Context,
    name: &str,
    quota: Option<u64>,
    shards: Option<u32>,
    options: history::Options,
    yes: bool,
) -> Result<Option<HistoryLimits>, CommandError> {
    if quota.is_none() && shards.is_none() && options == history::Options::default() {
        return Ok(None);
    }
    check_name(name).map_err(CommandError::usage)?;
    let entries = admin_for_changes(context).keyspaces(true).await.map_err(explained)?.keyspaces;
    let before = entries.into_iter().find(|entry| entry.name == name).ok_or_else(|| missing(name))?;
    let limits = history::limits(options, before.history)?;
    let quota_bytes = quota.unwrap_or(before.quota_bytes);
    let shards = shards.filter(|shards| *shards <= SHARDS_MAX).unwrap_or(0).max(before.shards);
    let after = Keyspace { quota_bytes, shards, history: limits.or(before.history), ..before };
    if !yes
        && after.history.is_some()
        && let Some(loss) = history::loss(&find(context, name).await?, &after, limits.is_some())
    {
        confirm(false, &loss)?;
    }
    Ok(limits)
}

/// The settings that `keyspace set` changes.
struct Changes {
    quota: Option<u64>,
    rates: RateLimitArgs,
    history: Option<HistoryLimits>,
    refuses_unrecoverable: Option<bool>,
    replicas: Option<u8>,
    shards: Option<u32>,
    max_shards: Option<u32>,
}

async fn set(context: &Context, name: &str, changes: Changes) -> Outcome {
    let Changes { quota, rates, history, refuses_unrecoverable, replicas, shards, max_shards } = changes;
    let admin = admin_for_changes(context);
    let mut entry = Keyspace::default();
    // `entry` has a name once a step has succeeded.
    let failed = |error: Error, entry: &Keyspace| {
        if entry.name.is_empty() {
            explained(error)
        } else {
            explained(error).with_advice("Other settings have changed; see dtkv keyspace show.")
        }
    };
    if let Some(max_shards) = max_shards {
        entry = admin.keyspace_set_max_shards(name, max_shards).await.map_err(explained)?;
    }
    if let Some(replicas) = replicas.map(usize::from) {
        entry = admin.keyspace_set_replicas(name, replicas).await.map_err(|error| failed(error, &entry))?;
    }
    if let Some(quota) = quota {
        entry = admin.keyspace_set_quota(name, quota).await.map_err(|error| failed(error, &entry))?;
        warn_of_small_quota(&entry);
    }
    if let Some(limits) = history {
        entry = admin.keyspace_set_history(name, limits).await.map_err(|error| failed(error, &entry))?;
    }
    if let Some(refuses) = refuses_unrecoverable {
        entry = admin
            .keyspace_set_refuses_unrecoverable(name, refuses)
            .await
            .map_err(|error| failed(error, &entry))?;
    }
    let limits = rate_limits::set(&admin, name, rates).await.map_err(|error| failed(error, &entry))?;
    if entry.name.is_empty() && limits.is_some() {
        let unread = |error: Error| explained(error.after("the rate limits have changed"));
        let entries = admin.keyspaces(true).await.map_err(unread)?.keyspaces;
        entry = entries.into_iter().find(|entry| entry.name == name).ok_or_else(|| missing(name))?;
    }
    if let Some(shards) = shards {
        let progress = |entry: &Keyspace| eprintln!("{} of {shards} shards", entry.shards);
        entry =
            admin.keyspace_set_shards(name, shards, progress).await.map_err(|error| failed(error, &entry))?;
    }
    let details = [rate_limits::line(limits), history_line(&entry), growth(&entry), replicas_line(replicas)];
    let text = format!("keyspace {name} has {}{}", summary(&entry), details.concat());
    let mut json = json_with_limits(&entry, limits);
    if let Some(replicas) = replicas {
        json["replicas"] = replicas.into();
    }
    Ok(Confirmation::new(text, json))
}

fn replicas_line(replicas: Option<u8>) -> String {
    replicas.map_or(String::new(), |replicas| {
        let voters = count(usize::from(replicas), "voter");
        format!("\neach shard should have {voters}; dtkv cluster rebalance adds or removes voters to match")
    })
}

fn warn_of_small_quota(Keyspace { name, quota_bytes, .. }: &Keyspace) {
    if (1..USUAL_QUOTA_BYTES_MIN).contains(quota_bytes) {
        eprintln!(
            "dtkv: warning: the quota is only {}, and each key takes about 200 bytes beside its value. A number without a \
             unit is bytes; to change the quota, run for example dtkv keyspace set {name} --quota 1GiB",
            count(*quota_bytes as usize, "byte")
        );
    }
}

fn history_line(entry: &Keyspace) -> String {
    match (entry.history, HistoryView::new(entry, &[])) {
        (None, _) => String::new(),
        (_, None) => "\nit keeps no history".into(),
        (_, Some(history)) => {
            let removes = match entry.refuses_unrecoverable {
                None => "",
                Some(true) => ", and refuses unrecoverable removes",
                Some(false) => ", and allows unrecoverable removes",
            };
            format!("\nit keeps a history of {}{removes}", history.limits())
        }
    }
}

fn growth(entry: &Keyspace) -> String {
    if entry.max_shards > entry.shards {
        format!(
            "\nit grows to at most {} shards while dtkv cluster rebalance --follow runs",
            entry.max_shards
        )
    } else {
        String::new()
    }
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
    let admin =
        if despite_operator { admin_with_operator_epoch(context).await? } else { admin_for_changes(context) };
    if admin.keyspace_destroy(name).await.map_err(explained)? {
        Ok(Confirmation::new(format!("keyspace {name} destroyed"), json!({ "name": name })))
    } else {
        Err(not_found(name))
    }
}

async fn repair(
    context: &Context,
    lost: &[u64],
    given_up: &[GiveUp],
    accept_loss: Option<&str>,
    shards: &[u32],
) -> Outcome {
    if let Some(name) = accept_loss {
        // Check that the keyspace exists first, so that a mistyped name removes no node.
        find(context, name).await?;
    }
    let admin = admin_with_operator_epoch(context).await?;
    if !lost.is_empty() {
        let replaced = replaced_by_repair(&admin, accept_loss, shards).await?;
        let mut endangered = admin.endangered_by_removal(lost).await?;
        check_catalog_continues(&admin, lost).await?;
        endangered.missing.retain(|(id, _)| !replaced.contains(id));
        endangered.check(lost, given_up).map_err(CommandError::refused)?;
        admin.remove_lost(lost).await?;
    }
    let failed = |error: Error| match lost {
        [] => explained(error),
        _ => explained(error.after("the lost nodes are removed for good")),
    };
    let written = admin.catalog_repair().await.map_err(failed)?;
    let mut lines: Vec<String> = written.iter().map(repaired).collect();
    lines.push("the catalog lists every keyspace that the nodes have".into());
    let mut json = json!({ "repaired": written.iter().map(json_of).collect::<Value>() });
    if let Some(name) = accept_loss {
        let replaced = admin.keyspace_replace_lost_shards(name, shards).await;
        let replaced = replaced.map_err(|error| {
            if written.is_empty() { failed(error) } else { explained(error.after("the catalog is repaired")) }
        })?;
        lines.extend(replaced.iter().map(|it| match it.recovered_from {
            Some(ancestor) => format!(
                "shard {} of {name} was recovered from shard {ancestor}, with its keys as they were before their split",
                it.shard
            ),
            None => format!("shard {} of {name} starts again without keys", it.shard),
        }));
        lines.extend(replaced.is_empty().then(|| format!("no shard of {name} had to be given up")));
        let numbers = |is_recovered: bool| -> Value {
            replaced
                .iter()
                .filter(|it| it.recovered_from.is_some() == is_recovered)
                .map(|it| it.shard)
                .collect()
        };
        json["given_up_shards"] = numbers(false);
        json["recovered_shards"] = numbers(true);
    }
    warn_of_lost_shards(context).await;
    Ok(Confirmation::new(lines.join("\n"), json))
}

/// Refuses if the catalog has replicas but no quorum. A repair needs that quorum, and removing nodes does not bring it
/// back.
async fn check_catalog_continues(admin: &Admin, lost: &[u64]) -> Result<(), CommandError> {
    let removed = admin.nodes().await?.into_iter().filter(|node| node.tombstone);
    let gone: Vec<u64> = removed.map(|node| node.address.node_id).chain(lost.iter().copied()).collect();
    let proposal = admin.propose_revival(&gone, &[CATALOG_GROUP]).await?;
    if proposal.revivals.is_empty() {
        return Ok(());
    }
    Err(CommandError::refused(format!(
        "the catalog has replicas, but no majority; nothing was changed. Start the nodes that are away. If their data is \
         gone for good, run dtkv group revive {}, which also repairs the catalog",
        lost_option(&proposal.lost_nodes)
    )))
}

/// The groups that a repair creates again if they have no replica: the catalog, and the shards whose loss is accepted.
async fn replaced_by_repair(
    admin: &Admin,
    accept_loss: Option<&str>,
    shards: &[u32],
) -> Result<Vec<u32>, Error> {
    let mut ids = vec![CATALOG_GROUP];
    let entries = admin.keyspaces(false).await?.keyspaces;
    if let Some(entry) = entries.iter().find(|entry| accept_loss == Some(entry.name.as_str())) {
        let accepted = (0..entry.shards).filter(|shard| shards.is_empty() || shards.contains(shard));
        ids.extend(accepted.map(|shard| entry.group_id(shard)));
    }
    Ok(ids)
}

/// Warns about shards that are still lost. Errors are ignored, because the repair has already succeeded.
async fn warn_of_lost_shards(context: &Context) {
    let admin = context.admin().with_shards();
    let Ok((report, listed)) = tokio::try_join!(admin.groups(), admin.keyspaces(false)) else { return };
    let is_lost = |id: u32| report.groups.binary_search_by_key(&id, |group| group.group_id).is_err();
    for entry in listed.keyspaces.iter().filter(|entry| entry.state() == State::Ready) {
        let name = &entry.name;
        let lost = entry.group_ids().filter(|id| is_lost(*id)).count();
        if lost > 0 {
            eprintln!(
                "dtkv: note: {name} has lost {}; restore them with dtkv backup restore URL --keyspaces {name}, or give \
                 up their keys with --accept-loss {name}",
                count(lost, "shard")
            );
        }
    }
}

/// Describes an entry that a repair has written.
pub(super) fn repaired(entry: &Keyspace) -> String {
    let history = HistoryView::new(entry, &[]).map(|it| format!("; it keeps a history of {}", it.limits()));
    format!("{} is back, with {}{}", entry.name, summary(entry), history.unwrap_or_default())
}

/// Lists the keyspaces from the nodes' copies of the catalog, which works without its quorum. Also returns the number
/// of keyspaces hidden from the caller.
async fn views(context: &Context) -> Result<(Vec<KeyspaceView>, u32), CommandError> {
    let admin = context.admin().with_shards();
    let (nodes, groups, listed) = tokio::try_join!(admin.nodes(), admin.groups(), admin.keyspaces(false))?;
    warn_of_silent_nodes(&groups);
    let hidden = listed.hidden;
    let reports = Reports::new(&nodes, &groups).with_keyspaces(listed);
    let reports = reports.at(SystemTime::now());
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

fn missing(name: &str) -> CommandError {
    CommandError::refused(format!("keyspace {name} does not exist; dtkv keyspace ls lists all keyspaces"))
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
    let history = HistoryView::new(entry, &[]).map(|it| {
        json!({ "age_ms": it.age_ms, "size_bytes": it.size_bytes, "is_limited_by_quota": it.is_limited_by_quota })
    });
    json!({
        "name": entry.name, "number": entry.number, "partition_depth": entry.partition_depth, "shards": entry.shards,
        "max_shards": Some(entry.max_shards).filter(|shards| *shards > 0),
        "quota_bytes": Some(entry.quota_bytes).filter(|bytes| *bytes > 0), "history": history,
    })
}

/// The JSON for a keyspace, with the rate limits if the command has set them.
fn json_with_limits(entry: &Keyspace, limits: Option<RateLimits>) -> Value {
    let mut json = json_of(entry);
    if let Some(limits) = limits {
        json["rate_limits"] = json!(RateLimitsView::new(limits));
    }
    json
}

/// Converts an error of a keyspace procedure. The generic advice does not fit: every step is safe to repeat, and
/// retrying a refusal is pointless.
pub(super) fn explained(error: Error) -> CommandError {
    match error.reason() {
        _ if !error.is_definite() => CommandError { exit: Exit::Unknown, message: error.message().into() }
            .with_advice("It is safe to repeat the command."),
        Reason::Precondition | Reason::KeyspaceNotFound => CommandError::refused(error.message()),
        _ => error.into(),
    }
}
