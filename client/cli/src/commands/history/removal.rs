//! Checks removals against the history before a command removes anything.

use crate::commands::admin::confirm::confirm;
use crate::output::{self, edits::key_text};
use dtkv_cli::error::CommandError;
use dtkv_cli::exit::Exit;
use dtkv_client::history::HistoryOptions;
use dtkv_client::v1::{Code, Keyspace, ListChangesResponse};
use dtkv_client::{Consistency, Error, Group};
use std::io::{IsTerminal, stdin};

/// Fails if the history refuses the recursive removal of one of these keys. If it allows one that it cannot hold, this
/// warns. It asks only at a terminal, because such a keyspace must not stop a script.
pub async fn check(group: &Group, keys: &[String], yes: bool) -> Result<(), CommandError> {
    if !group.keyspace().await?.as_ref().is_some_and(Keyspace::keeps_history) {
        return Ok(());
    }
    let mut warnings = Vec::new();
    for key in keys.iter().filter(|key| !key.is_empty()) {
        let verdict = ask_history(group, key.as_bytes()).await.map_err(|error| error.at(key))?;
        if verdict.is_removal_too_large && verdict.refuses_unrecoverable {
            return Err(refusal().at(key));
        }
        if verdict.is_removal_too_large {
            let shown = key_text(key.as_bytes());
            warnings.push(format!(
                "The history cannot hold all of {shown}, so its removal cannot be rolled back."
            ));
        }
    }
    if warnings.is_empty() || yes || !stdin().is_terminal() {
        warnings.iter().for_each(|warning| output::log(&format!("warning: {warning}")));
        return Ok(());
    }
    confirm(false, &warnings.join("\n"))
}

/// For a change that removes, key by key, more than the history can hold: fails unless the keyspace allows that. `key` is
/// one that the caller may read.
pub async fn allow_too_large(group: &Group, key: &[u8]) -> Result<(), CommandError> {
    if ask_history(group, key).await?.refuses_unrecoverable { Err(refusal()) } else { Ok(()) }
}

async fn ask_history(group: &Group, key: &[u8]) -> Result<ListChangesResponse, CommandError> {
    let group = group.clone().with_consistency(Consistency::Linearizable);
    match group.history(key, HistoryOptions::check_removal()).await.map_err(CommandError::from) {
        // A removal reports a wrong key itself, and does not need the right to read. The store then decides alone.
        Err(error) if matches!(error.exit, Exit::Refused | Exit::Usage) => Ok(ListChangesResponse::default()),
        verdict => verdict,
    }
}

fn refusal() -> CommandError {
    CommandError::from(Error::refused(Code::Unrecoverable)).with_advice("Nothing was changed.")
}
