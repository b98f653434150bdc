//! The commands that read the history of a keyspace, roll it back or erase it.

mod ages;
mod changes;
pub mod diff;
pub mod exceptions;
mod forget;
pub mod removal;
pub mod rollback;

pub use ages::{correct_ages, is_past};

use crate::args::{HistoryArgs, HistoryCommand, When};
use crate::context::Context;
use crate::output::{self, edits::key_text};
use dtkv_cli::error::CommandError;
use dtkv_cli::exit::Exit;
use dtkv_client::history::HistoryOptions;
use dtkv_client::text::slash_hint;
use dtkv_client::v1::KeyChange;
use dtkv_client::{Error, Group};
use futures::TryStreamExt;

pub async fn run(context: &Context, mut args: HistoryArgs) -> Result<Exit, CommandError> {
    let Some(HistoryCommand::Forget(forget)) = args.command.take() else {
        return changes::run(context, args).await;
    };
    let has_range = args.since.is_some() || args.until.is_some() || args.index.is_some();
    let is_listing =
        has_range || args.unfold || args.removed || args.keys_only || args.continuation.is_some();
    let is_misused = args.key.is_some() || is_listing;
    let key = if is_misused { None } else { forget.key };
    let Some(key) = key else {
        return Err(CommandError::usage(
            "to erase earlier values, write dtkv history forget KEY [-r] [--yes]",
        )
        .with_advice("For the history of a key named forget, write dtkv history -- forget."));
    };
    forget::run(context, &key.0, forget.recursive || args.recursive, forget.yes).await
}

/// Logs how a moment was interpreted, for commands whose standard output has only the keys.
pub fn log_moment(at: Option<When>) {
    at.iter().for_each(|at| output::log(&format!("as of {at}")));
}

/// The newest change at or below a key.
async fn last_change(group: &Group, key: &str) -> Result<Option<KeyChange>, Error> {
    let options = HistoryOptions::default().recursive(true).keys_only(true).limit(1);
    group.history_all(key, options).try_next().await
}

/// Refuses a key that neither exists nor is in the history, so that a typo does not look like a key without
/// differences.
async fn check_known(group: &Group, key: &str) -> Result<(), CommandError> {
    if key.is_empty() || group.get(key).await?.is_some() || last_change(group, key).await?.is_some() {
        return Ok(());
    }
    let shown = key_text(key.as_bytes());
    let error = CommandError::refused(format!(
        "NOT_FOUND: {shown} neither exists nor is in the history; check the key"
    ));
    match slash_hint(key.as_bytes()) {
        Some(hint) => Err(error.with_advice(hint)),
        None => Err(error),
    }
}
