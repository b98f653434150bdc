//! `dtkv diff`.

use super::check_known;
use crate::args::{DiffArgs, When};
use crate::context::Context;
use crate::output::Report;
use crate::output::edits::{EditView, Edits, key_text};
use dtkv_cli::error::CommandError;
use dtkv_cli::exit::Exit;
use dtkv_client::v1::Edit;
use futures::TryStreamExt;
use serde::Serialize;

#[derive(Serialize)]
struct Diff<'a> {
    key: String,
    from: When,
    to: When,
    #[serde(flatten)]
    edits: Edits<'a>,
}

pub async fn run(context: &Context, args: DiffArgs) -> Result<Exit, CommandError> {
    let DiffArgs { key, mut from, mut to, keys_only } = args;
    let group = context.group();
    let shown = key_text(key.0.as_bytes());
    super::correct_ages(&group, &key.0, [&mut from, &mut to]).await?;
    let edits = group.diff(&key.0, from.into(), to.into()).try_collect::<Vec<Edit>>().await;
    let edits = edits.map_err(|error| error.context(format!("{shown} from {from} to {to}")))?;
    if edits.is_empty() {
        check_known(&group, &key.0).await?;
    }
    context.print(&Diff { key: shown, from, to, edits: Edits::new(edits.iter(), !keys_only) })?;
    Ok(Exit::Done)
}

impl Report for Diff<'_> {
    fn text(&self) -> String {
        let Diff { key, from, to, edits } = self;
        let changes = String::from_iter(edits.changes.iter().map(EditView::text));
        format!("{changes}{key} from {from} to {to}: {}\n", edits.totals())
    }
}
