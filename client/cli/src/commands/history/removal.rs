//! Checks removals against the history before a command removes anything.

use crate::commands::admin::confirm::confirm;
use crate::commands::tree;
use crate::output::{self, edits::key_text};
use dtkv_cli::error::CommandError;
use dtkv_cli::exit::Exit;
use dtkv_client::history::HistoryOptions;
use dtkv_client::v1::{Code, Keyspace, ListChangesResponse};
use dtkv_client::{Consistency, Error, Group};
use futures::TryStreamExt;
use std::collections::HashMap;
use std::io::{IsTerminal, stdin};

/// Fails if the history refuses the recursive removal of these keys, alone or together. If it allows one that it cannot
/// hold, this warns. It asks only at a terminal, because such a keyspace must not stop a script.
pub async fn check(group: &Group, keys: &[String], yes: bool) -> Result<(), CommandError> {
    let Some(keyspace) = group.keyspace().await?.filter(Keyspace::keeps_history) else { return Ok(()) };
    let mut warnings = Vec::new();
    let mut checked = Vec::new();
    let mut refuses = false;
    for key in keys.iter().filter(|key| !key.is_empty()) {
        let Some(verdict) = ask_history(group, key.as_bytes()).await.map_err(|error| error.at(key))? else {
            continue;
        };
        checked.push(key.as_str());
        refuses = verdict.refuses_unrecoverable;
        if verdict.is_removal_too_large && refuses {
            return Err(refusal().at(key));
        }
        if verdict.is_removal_too_large {
            let shown = key_text(key.as_bytes());
            warnings.push(format!(
                "The history cannot hold all of {shown}, so its removal cannot be rolled back."
            ));
        }
    }
    if warnings.is_empty() && checked.len() > 1 && are_too_large(group, &keyspace, &checked).await? {
        if refuses {
            return Err(refusal().at("these keys together"));
        }
        warnings.push(
            "The history cannot hold these keys together, so their removal cannot be rolled back.".to_owned(),
        );
    }
    if warnings.is_empty() || yes || !stdin().is_terminal() {
        warnings.iter().for_each(|warning| output::log(&format!("warning: {warning}")));
        return Ok(());
    }
    confirm(false, &warnings.join("\n"))
}

/// Whether the removals could evict each other from the history. The store checks only one key at a time, so this reads
/// them. Each has passed that check, which bounds its size.
async fn are_too_large(group: &Group, keyspace: &Keyspace, keys: &[&str]) -> Result<bool, Error> {
    let group = group.clone().with_consistency(Consistency::Linearizable);
    // A map, because one key may be below another.
    let mut value_bytes = HashMap::new();
    for key in keys {
        let Some(top) = group.get(key).await? else { continue };
        let mut nodes = tree::page_by_page(&group, top, None);
        while let Some(node) = nodes.try_next().await? {
            if !node.temp && !node.lock {
                value_bytes.insert(node.key.to_vec(), node.value.map_or(0, |value| value.len()));
            }
        }
    }
    Ok(keyspace.history_shortfall(value_bytes).is_some())
}

/// For a change that removes, key by key, more than the history can hold: fails unless the keyspace allows that. `key` is
/// one that the caller may read.
pub async fn allow_too_large(group: &Group, key: &[u8]) -> Result<(), CommandError> {
    let verdict = ask_history(group, key).await?;
    if verdict.is_some_and(|verdict| verdict.refuses_unrecoverable) { Err(refusal()) } else { Ok(()) }
}

async fn ask_history(group: &Group, key: &[u8]) -> Result<Option<ListChangesResponse>, CommandError> {
    let group = group.clone().with_consistency(Consistency::Linearizable);
    match group.history(key, HistoryOptions::check_removal()).await.map_err(CommandError::from) {
        // A removal reports a wrong key itself, and does not need the right to read. The store then decides alone.
        Err(error) if matches!(error.exit, Exit::Refused | Exit::Usage) => Ok(None),
        verdict => verdict.map(Some),
    }
}

fn refusal() -> CommandError {
    CommandError::from(Error::refused(Code::Unrecoverable)).with_advice("Nothing was changed.")
}
