//! `--except` of `rollback` and `export`.

use crate::args::{Rooted, When};
use crate::output::{edits::key_text, shell_word};
use dtkv_cli::error::CommandError;
use dtkv_client::history::Moment;
use dtkv_client::plan::Exceptions;
use dtkv_client::v1::failure::Reason;
use dtkv_client::{Error, Group};
use futures::{StreamExt, TryStreamExt, future};

/// How many keys a refusal names.
const NAMED_MAX: usize = 10;

pub fn read(dir: &str, keys: &[Rooted]) -> Result<Exceptions, CommandError> {
    Exceptions::new(dir, keys.iter().map(|key| &key.0))
        .map_err(|why| CommandError::usage(format!("--except: {why}")))
}

/// Converts an error. If the history lacks some values below `dir`, the message suggests the `--except` options that
/// skip them.
pub async fn with_except_advice(
    error: Error,
    group: &Group,
    dir: &str,
    at: When,
    exceptions: &Exceptions,
) -> CommandError {
    if error.reason() != Reason::NoHistory {
        return error.into();
    }
    let edits = group.diff(dir, Moment::Now, at.into());
    let gaps = edits.try_filter(|edit| future::ready(edit.has_gap() && !exceptions.covers(&edit.key)));
    let gaps: Vec<_> = gaps.take(NAMED_MAX + 1).try_collect().await.unwrap_or_default();
    if gaps.first().is_none_or(|edit| edit.key == dir) {
        return error.into();
    }
    let option = |key: &[u8]| {
        let separator = if key.starts_with(b"-") { '=' } else { ' ' };
        format!(" --except{separator}{}", shell_word(&key_text(key)))
    };
    let options = String::from_iter(gaps.iter().take(NAMED_MAX).map(|edit| option(&edit.key)));
    let more = if gaps.len() > NAMED_MAX { " and more, or --except with their directory" } else { "" };
    CommandError::from(error).with_advice(format!("For the other keys, add{options}{more}"))
}
