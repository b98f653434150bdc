//! `mirror --dry-run`: prints the differences as they are found, without the lock.

use super::compare::Comparison;
use super::{Found, Mirror, Stop, Totals};
use crate::commands::import::report::line;
use crate::output::{self, JsonBytes};
use dtkv_cli::error::CommandError;
use dtkv_cli::exit::Exit;
use dtkv_transfer::{Action, Change};
use serde::Serialize;

#[derive(Serialize)]
struct Item<'a> {
    action: Action,
    key: JsonBytes<'a>,
    #[serde(skip_serializing_if = "Option::is_none")]
    value: Option<JsonBytes<'a>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    old: Option<JsonBytes<'a>>,
}

pub async fn run(mirror: &Mirror) -> Result<Exit, CommandError> {
    let context = &mirror.source.context;
    let (found, cursor) = mirror.inspect().await?;
    if let Found::Foreign(why) = found {
        output::log(&format!("note: {why}, so these changes need --once --overwrite"));
    }
    let text = |change: &Change| {
        if context.is_for_people() {
            line(change, None, true) + "\n"
        } else {
            let [value, old] = [&change.value, &change.old].map(|bytes| bytes.as_deref().map(JsonBytes));
            json_line(&Item { action: change.action, key: JsonBytes(&change.key), value, old })
        }
    };
    let mut totals = Totals { dry_run: true, ..Totals::default() };
    let mut comparison = Comparison::new(&mirror.source, &mirror.target, cursor);
    while !comparison.is_complete() {
        let print = async |changes: Vec<Change>| {
            Ok(output::write(String::from_iter(changes.iter().map(text))).map_err(CommandError::from)?)
        };
        if let Err(Stop::Failed(error)) = comparison.step(&mut totals, print).await {
            return Err(error.io_as_definite_failure());
        }
    }
    if context.is_for_people() {
        context.print(&totals)?
    } else {
        output::write(json_line(&totals))?
    }
    Ok(Exit::Done)
}

fn json_line(item: &impl Serialize) -> String {
    serde_json::to_string(item).unwrap_or_default() + "\n"
}
