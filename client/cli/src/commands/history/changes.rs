//! `dtkv history`: lists changes.

use crate::args::{HistoryArgs, When};
use crate::context::Context;
use crate::output::edits::{EditView, key_text, one_line};
use crate::output::{self, Report};
use dtkv_cli::error::CommandError;
use dtkv_cli::exit::Exit;
use dtkv_client::history::HistoryOptions;
use dtkv_client::text::slash_hint;
use dtkv_client::v1::key_state::Kind;
use dtkv_client::v1::{KeyChange, ListChangesResponse, OwnerLabel};
use dtkv_client::{Error, Group};
use serde::Serialize;

#[derive(Serialize)]
struct Changes<'a> {
    key: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    since: Option<When>,
    horizon: Horizon,
    changes: Vec<ChangeView<'a>>,
    #[serde(rename = "continue")]
    continuation: Option<String>,
}

#[derive(Serialize)]
struct Horizon {
    /// Partitions have no common one.
    index: Option<u64>,
    time: String,
    time_ms: u64,
}

#[derive(Serialize)]
struct ChangeView<'a> {
    index: u64,
    time: String,
    time_ms: u64,
    #[serde(serialize_with = "output::keys::json_label")]
    author: Option<OwnerLabel>,
    reason: &'a str,
    #[serde(flatten)]
    edit: EditView<'a>,
}

pub async fn run(context: &Context, mut args: HistoryArgs) -> Result<Exit, CommandError> {
    let (group, key) = (context.group(), args.key.as_ref().map_or("", |key| &key.0));
    // The root itself never changes.
    let is_recursive = args.recursive || key.is_empty();
    super::correct_ages(&group, key, &mut args.since).await?;
    let found = read(&group, key, is_recursive, &args).await?;
    if matches!(args.since, Some(When::Index(_))) && found.index == 0 {
        let key = key_text(key.as_bytes());
        return Err(CommandError::usage(format!(
            "{key} spans partitions, which have no common index; give a time"
        )));
    }
    let report = Changes::new(key, &found, &args);
    context.print(&report)?;
    if !context.is_for_people() {
        return Ok(Exit::Done);
    }
    if let Some(token) = &report.continuation {
        output::log(&format!("there may be older changes; raise --limit, or add --continue {token}"));
    }
    if !is_recursive && is_directory(&group, key, &found.changes).await {
        output::log(&format!("{} is a directory; add -r for the changes below it", report.key));
    }
    slash_hint(key.as_bytes()).filter(|_| found.changes.is_empty()).into_iter().for_each(output::log);
    Ok(Exit::Done)
}

/// Joins pages up to the limit, or up to the moment of `--since`.
async fn read(
    group: &Group,
    key: &str,
    is_recursive: bool,
    args: &HistoryArgs,
) -> Result<ListChangesResponse, Error> {
    let options = HistoryOptions::default()
        .recursive(is_recursive)
        .keys_only(args.keys_only)
        .removals_only(args.removed);
    let is_wanted = |change: &KeyChange| match args.since {
        None => true,
        Some(When::Now) => false,
        Some(When::Index(index)) => change.index > index,
        Some(When::Time(ms) | When::Ago(ms)) => change.time_ms > ms,
    };
    let (mut changes, mut after) = (Vec::new(), args.continuation.clone().unwrap_or_default());
    loop {
        let left = args.limit - changes.len() as u32;
        let mut page = group.history(key, options.clone().limit(left).after(after)).await?;
        if !page.changes.iter().all(is_wanted) {
            page.continuation.clear();
        }
        changes.extend(page.changes.drain(..).take_while(is_wanted));
        if page.continuation.is_empty() || changes.len() >= args.limit as usize {
            return Ok(ListChangesResponse { changes, ..page });
        }
        after = page.continuation;
    }
}

async fn is_directory(group: &Group, key: &str, changes: &[KeyChange]) -> bool {
    let mut states = changes.iter().take(1).flat_map(|change| change.before.iter().chain(&change.after));
    states.any(|state| state.kind() == Kind::Directory)
        || changes.is_empty() && matches!(group.get(key).await, Ok(Some(node)) if node.dir)
}

impl<'a> Changes<'a> {
    fn new(key: &str, found: &'a ListChangesResponse, args: &HistoryArgs) -> Changes<'a> {
        let view = |change: &'a KeyChange| ChangeView {
            index: change.index,
            time: When::Time(change.time_ms).word(),
            time_ms: change.time_ms,
            author: change.author.clone(),
            reason: &change.reason,
            edit: EditView::new(&change.key, [&change.before, &change.after], !args.keys_only),
        };
        let (index, time_ms) = (Some(found.horizon_index).filter(|index| *index > 0), found.horizon_ms);
        Changes {
            key: key_text(key.as_bytes()),
            since: args.since,
            horizon: Horizon { index, time: When::Time(time_ms).word(), time_ms },
            changes: found.changes.iter().map(view).collect(),
            continuation: (!found.continuation.is_empty()).then(|| output::hex(&found.continuation)),
        }
    }
}

impl ChangeView<'_> {
    /// When, who and why.
    fn heading(&self) -> String {
        let author = self.author.as_ref().map(OwnerLabel::to_string).filter(|author| !author.is_empty());
        let author = one_line(author.as_deref().unwrap_or("(unknown)").as_bytes());
        let mut text = format!("{}  index {}  {author}\n", When::Time(self.time_ms), self.index);
        if !self.reason.is_empty() {
            text += &format!("reason: {}\n", one_line(self.reason.as_bytes()));
        }
        text
    }
}

impl Report for Changes<'_> {
    fn text(&self) -> String {
        let is_one_write = |a: &ChangeView<'_>, b: &ChangeView<'_>| {
            (a.index, a.time_ms, &a.author, a.reason) == (b.index, b.time_ms, &b.author, b.reason)
        };
        let mut text = String::new();
        for write in self.changes.chunk_by(is_one_write) {
            text += &write[0].heading();
            text.extend(write.iter().map(|change| change.edit.text()));
            text.push('\n');
        }
        match (self.changes.is_empty(), self.since) {
            (true, None) => text += &format!("No changes of {} were found.\n", self.key),
            (true, Some(since)) => text += &format!("No changes of {} were found after {since}.\n", self.key),
            (false, Some(since)) => text += &format!("These changes are after {since}.\n"),
            (false, None) => {}
        }
        let index = self.horizon.index.map(|index| format!(" (index {index})")).unwrap_or_default();
        text + &format!("The history begins at {}{index}.\n", When::Time(self.horizon.time_ms))
    }
}
