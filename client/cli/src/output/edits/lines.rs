//! A line diff of two values.

use super::{VALUE_WIDTH, one_line};
use similar::{Change, ChangeTag, TextDiff};
use std::time::Duration;

/// Unchanged lines before and after each change.
const CONTEXT: usize = 2;
/// The most lines to show of one value.
const SHOWN_MAX: usize = 200;
/// After this time, the diff is still correct, but may not be minimal.
const DIFF_TIMEOUT: Duration = Duration::from_secs(1);

type Hunk<'a> = Vec<Change<&'a str>>;

/// Renders the changed lines with context, each preceded by a newline. Returns `None` if a line diff would not show the
/// difference well.
pub fn between(old: Option<&[u8]>, new: Option<&[u8]>) -> Option<String> {
    let [old, new] = [old, new].map(|value| value.map(str::from_utf8).transpose());
    let texts = [old.ok()?, new.ok()?];
    if !texts.iter().flatten().any(|text| text.trim_end_matches('\n').contains('\n')) {
        return None;
    }
    let remark = match texts.map(|text| text.map(|text| text.ends_with('\n'))) {
        [Some(true), Some(false)] => "\n    the last line end is removed",
        [Some(false), Some(true)] => "\n    a last line end is added",
        _ => "",
    };
    let [old, new] = texts.map(|text| Vec::from_iter(text.unwrap_or_default().split_terminator('\n')));
    let diff = TextDiff::configure().timeout(DIFF_TIMEOUT).diff_slices(old.as_slice(), new.as_slice());
    let mut hunks: Vec<Hunk<'_>> = Vec::new();
    for ops in diff.grouped_ops(CONTEXT) {
        hunks.push(ops.iter().flat_map(|op| diff.iter_changes(op)).collect());
    }
    let mut changed = hunks.iter().flatten().filter(|line| line.tag() != ChangeTag::Equal);
    let is_readable = changed.all(|line| line.value().len() <= VALUE_WIDTH);
    is_readable.then(|| render(&hunks) + remark)
}

fn render(hunks: &[Hunk<'_>]) -> String {
    let mut text = String::new();
    for (at, change) in hunks.iter().flat_map(|hunk| hunk.iter().enumerate()).take(SHOWN_MAX) {
        if let (0, Some(index @ 1..)) = (at, change.old_index()) {
            text += &format!("\n    @ line {}", index + 1);
        }
        let line = change.value();
        let start = &line[..line.floor_char_boundary(VALUE_WIDTH)];
        let cut = if start.len() < line.len() { "…" } else { "" };
        text += &format!("\n    {} {}{cut}", change.tag(), one_line(start.as_bytes()));
    }
    let total: usize = hunks.iter().map(Vec::len).sum();
    if total > SHOWN_MAX {
        text += &format!("\n    and {} more lines; -o json has the whole values", total - SHOWN_MAX);
    }
    text
}
