//! `dtkv history`: lists changes.

use crate::args::{HistoryArgs, When};
use crate::context::Context;
use crate::output::edits::{EditView, key_text, one_line};
use crate::output::{self, Report};
use dtkv_cli::error::CommandError;
use dtkv_cli::exit::Exit;
use dtkv_client::history::{HistoryOptions, Moment};
use dtkv_client::text::slash_hint;
use dtkv_client::v1::key_state::Kind;
use dtkv_client::v1::{FoldedWrite, KeyChange, ListChangesResponse, OwnerLabel};
use dtkv_client::{Error, Group};
use serde::Serialize;

/// A write with more changes is folded into one line, or it would push the other writes off the screen.
const FOLD_ABOVE: u32 = 20;

#[derive(Serialize)]
struct Changes<'a> {
    key: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    since: Option<When>,
    #[serde(skip_serializing_if = "Option::is_none")]
    until: Option<When>,
    #[serde(skip)]
    index: Option<u64>,
    horizon: Horizon,
    changes: Vec<ChangeView<'a>>,
    #[serde(rename = "continue")]
    continuation: Option<String>,
}

/// The oldest moment that the history still covers.
#[derive(Serialize)]
struct Horizon {
    /// Absent for a key that spans partitions, which have no common index.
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
    #[serde(skip)]
    folded: Option<&'a FoldedWrite>,
}

pub async fn run(context: &Context, mut args: HistoryArgs) -> Result<Exit, CommandError> {
    let group = context.group();
    let key = args.key.as_ref().map_or("", |key| &key.0);
    // The root itself never changes.
    let is_recursive = args.recursive || key.is_empty();
    super::correct_ages(&group, key, args.since.iter_mut().chain(&mut args.until)).await?;
    check_order(args.since, args.until)?;
    let is_folded = context.is_for_people() && !args.unfold && args.index.is_none();
    let options = HistoryOptions::default()
        .recursive(is_recursive)
        .keys_only(args.keys_only)
        .removals_only(args.removed)
        .fold_above(if is_folded { FOLD_ABOVE } else { 0 });
    let found = read(&group, key, options, &args).await?;
    let has_index = [args.since, args.until].iter().any(|moment| matches!(moment, Some(When::Index(_))));
    if has_index && spans_partitions(&found) {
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
        let which = if args.index.is_some() { "more" } else { "older" };
        output::log(&format!("there may be {which} changes; raise --limit, or add --continue {token}"));
    }
    if !is_recursive && is_directory(&group, key, &found.changes).await {
        output::log(&format!("{} is a directory; add -r for the changes below it", report.key));
    }
    if found.changes.is_empty()
        && let Some(hint) = slash_hint(key.as_bytes())
    {
        output::log(hint);
    }
    Ok(Exit::Done)
}

/// Whether the key spans partitions. They have no common Raft index, so the answer has the index 0.
fn spans_partitions(page: &ListChangesResponse) -> bool {
    page.index == 0
}

/// Refuses swapped bounds, which would otherwise look like a period without changes.
fn check_order(since: Option<When>, until: Option<When>) -> Result<(), CommandError> {
    let (Some(since), Some(until)) = (since, until) else { return Ok(()) };
    let is_swapped = match (since.into(), until.into()) {
        (Moment::Index(since), Moment::Index(until)) => since > until,
        (Moment::Time(since), Moment::Time(until)) => since > until,
        _ => false,
    };
    if is_swapped {
        return Err(CommandError::usage(format!("--since {since} is later than --until {until}; swap them")));
    }
    Ok(())
}

/// The exclusive start and the inclusive end of what is listed.
fn bounds(args: &HistoryArgs) -> [Option<When>; 2] {
    match args.index {
        Some(index) => [index - 1, index].map(|index| Some(When::Index(index))),
        None => [args.since, args.until],
    }
}

fn is_after(change: &KeyChange, moment: When) -> bool {
    match moment {
        When::Now => false,
        When::Index(index) => change.index > index,
        When::Time(ms) | When::TimeFromAge(ms) => change.time_ms > ms,
    }
}

/// Adds the bounds to the request, so that the nodes filter the changes.
fn within(options: HistoryOptions, [since, until]: [Option<When>; 2]) -> HistoryOptions {
    let first = if let Some(When::Index(index)) = since { index.saturating_add(1) } else { 0 };
    match until.map(Moment::from) {
        Some(Moment::Index(last)) => options.indexes(first..=last),
        Some(Moment::Time(time)) => options.indexes(first..=u64::MAX).until(time),
        _ => options.indexes(first..=u64::MAX),
    }
}

/// Reads pages, newest first, until the limit or the start of the range.
async fn read(
    group: &Group,
    key: &str,
    options: HistoryOptions,
    args: &HistoryArgs,
) -> Result<ListChangesResponse, Error> {
    let [since, until] = bounds(args);
    let is_too_early = |change: &KeyChange| since.is_some_and(|since| !is_after(change, since));
    let is_too_late = |change: &KeyChange| until.is_some_and(|until| is_after(change, until));
    let mut options = within(options, [since, until]);
    if let Some(continuation) = &args.continuation {
        options = options.after(continuation.clone());
    }
    let mut changes = Vec::new();
    loop {
        let left = args.limit - changes.len() as u32;
        let mut page = group.history(key, options.clone().limit(left)).await?;
        // Nodes up to 0.25.0 ignore the index bounds, so stop early here. That needs a sorted page, and the indexes of
        // several shards are not sorted.
        let is_sorted = !spans_partitions(&page) || !matches!(since, Some(When::Index(_)));
        if is_sorted && page.changes.last().is_some_and(is_too_early) {
            page.continuation.clear();
        }
        changes.extend(page.changes.drain(..).filter(|change| !is_too_early(change) && !is_too_late(change)));
        if page.continuation.is_empty() || changes.len() >= args.limit as usize {
            return Ok(ListChangesResponse { changes, ..page });
        }
        options = options.after(page.continuation);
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
            folded: change.folded.as_ref(),
        };
        let index = Some(found.horizon_index).filter(|index| *index > 0);
        let time_ms = found.horizon_ms;
        Changes {
            key: key_text(key.as_bytes()),
            since: args.since,
            until: args.until,
            index: args.index,
            horizon: Horizon { index, time: When::Time(time_ms).word(), time_ms },
            changes: found.changes.iter().map(view).collect(),
            continuation: (!found.continuation.is_empty()).then(|| output::hex(&found.continuation)),
        }
    }
}

impl ChangeView<'_> {
    /// The lines with the time, index, author and reason.
    fn heading(&self) -> String {
        let author = self.author.as_ref().map(OwnerLabel::to_string).filter(|author| !author.is_empty());
        let author = one_line(author.as_deref().unwrap_or("(unknown)").as_bytes());
        let mut text = format!("{}  index {}  {author}\n", When::Time(self.time_ms), self.index);
        if !self.reason.is_empty() {
            text += &format!("reason: {}\n", one_line(self.reason.as_bytes()));
        }
        text
    }

    /// The changed key, or the counts of a folded write.
    fn body(&self) -> String {
        let Some(FoldedWrite { directory, created, changed, removed }) = self.folded else {
            return self.edit.text();
        };
        let place = if directory.is_empty() { String::new() } else { format!(" in {}", key_text(directory)) };
        let keys = created + changed + removed;
        let index = self.index;
        format!(
            "* {keys} keys{place}: {created} created, {changed} changed, {removed} removed; --index {index} lists them\n"
        )
    }
}

impl Changes<'_> {
    /// The range as it was understood, like " after 17:00"; empty if there is none.
    fn range(&self) -> String {
        let since = self.since.map(|since| format!(" after {since}"));
        let until = self.until.map(|until| format!(" up to {until}"));
        let index = self.index.map(|index| format!(" at index {index}"));
        Vec::from_iter([since, until, index].into_iter().flatten()).join(" and")
    }
}

impl Report for Changes<'_> {
    fn text(&self) -> String {
        let is_same_write = |a: &ChangeView<'_>, b: &ChangeView<'_>| {
            (a.index, a.time_ms, &a.author, a.reason) == (b.index, b.time_ms, &b.author, b.reason)
        };
        let mut text = String::new();
        for write in self.changes.chunk_by(is_same_write) {
            text += &write[0].heading();
            text.extend(write.iter().map(ChangeView::body));
            text.push('\n');
        }
        let range = self.range();
        if self.changes.is_empty() {
            text += &format!("No changes of {} were found{range}.\n", self.key);
        } else if !range.is_empty() {
            text += &format!("These changes are{range}.\n");
        }
        let index = self.horizon.index.map(|index| format!(" (index {index})")).unwrap_or_default();
        text + &format!("The history begins at {}{index}.\n", When::Time(self.horizon.time_ms))
    }
}
