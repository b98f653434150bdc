//! Warns before a recursive remove that cannot be rolled back.

use crate::commands::admin::confirm::confirm;
use crate::output::{self, edits::key_text};
use bytes::Bytes;
use dtkv_cli::error::CommandError;
use dtkv_cli::exit::Exit;
use dtkv_client::keyspace::partition;
use dtkv_client::v1::Keyspace;
use dtkv_client::{Error, Group, ListOptions};
use futures::{StreamExt, TryStreamExt, stream};
use std::io::{IsTerminal, stdin};

/// The most partitions to check. Each takes one call.
const PARTITIONS_MAX: usize = 1_000;
const CHECKS_AT_ONCE: usize = 4;

/// Warns if the history cannot hold what is removed. It asks for confirmation only at a terminal, because a script must
/// not break when a keyspace gains a history.
pub async fn warn(group: &Group, keys: &[String], yes: bool) -> Result<(), CommandError> {
    let Some(keyspace) = group.keyspace().await?.filter(Keyspace::keeps_history) else { return Ok(()) };
    let mut warnings = Vec::new();
    for key in keys.iter().filter(|key| !key.is_empty()) {
        match warning(group, key, keyspace.partition_depth).await.map_err(CommandError::from) {
            Ok(warning) => warnings.extend(warning),
            // The removal reports a wrong key itself, and does not need the right to read.
            Err(error) if matches!(error.exit, Exit::Refused | Exit::Usage) => {}
            Err(error) => return Err(error.at(key)),
        }
    }
    if warnings.is_empty() || yes || !stdin().is_terminal() {
        warnings.iter().for_each(|warning| output::log(&format!("warning: {warning}")));
        return Ok(());
    }
    confirm(false, &warnings.join("\n"))
}

/// The warning to show if the removal may be impossible to roll back; `None` if the history can hold all of it.
async fn warning(group: &Group, key: &str, depth: u32) -> Result<Option<String>, Error> {
    let shown = key_text(key.as_bytes());
    let Some(parts) = parts(group, key, depth).await? else {
        let why = format!("it has more than {PARTITIONS_MAX} partitions");
        return Ok(Some(format!("The history may not hold all of {shown}, so a rollback may fail: {why}.")));
    };
    let checks = stream::iter(parts).map(|part| group.history_holds_removal(part));
    let is_held = checks.buffer_unordered(CHECKS_AT_ONCE).try_all(async |is_held| is_held).await?;
    Ok((!is_held)
        .then(|| format!("The history cannot hold all of {shown}, so its removal cannot be rolled back.")))
}

/// The partition keys at or below `key`, each of which is removed atomically. Returns `None` if there are too many.
async fn parts(group: &Group, key: &str, depth: u32) -> Result<Option<Vec<Bytes>>, Error> {
    let mut parts = Vec::new();
    let mut open = vec![Bytes::copy_from_slice(key.as_bytes())];
    while let Some(key) = open.pop() {
        if partition::of(&key, depth).is_some() {
            parts.push(key);
            continue;
        }
        let mut children = group.list_all(&key, ListOptions { keys_only: true, ..ListOptions::default() });
        while let Some(child) = children.try_next().await? {
            open.push(child.key);
            if parts.len() + open.len() > PARTITIONS_MAX {
                return Ok(None);
            }
        }
    }
    Ok(Some(parts))
}
