//! Differences in keys, for the history, diffs and the plans of steps.

mod lines;

use super::{JsonBytes, show};
use dtkv_client::v1::key_state::{Gap, Kind};
use dtkv_client::v1::{Edit, KeyState};
use dtkv_transfer::{Action, Difference};
use serde::Serialize;

/// A longer value is truncated, unless it has several lines.
const VALUE_WIDTH: usize = 200;

/// The state of a key before and after a change.
#[derive(Serialize)]
pub struct EditView<'a> {
    action: Action,
    key: JsonBytes<'a>,
    before: Option<StateView<'a>>,
    after: Option<StateView<'a>>,
}

#[derive(Serialize)]
struct StateView<'a> {
    kind: &'static str,
    #[serde(skip_serializing_if = "Option::is_none")]
    value: Option<JsonBytes<'a>>,
    /// Why the history lacks the value or the contents.
    #[serde(skip_serializing_if = "Option::is_none")]
    gap: Option<&'static str>,
    /// The placeholder that text output shows instead of a value.
    #[serde(skip)]
    remark: Option<&'static str>,
}

impl<'a> StateView<'a> {
    fn new(state: &'a KeyState, has_values: bool) -> Option<StateView<'a>> {
        let (kind, remark) = match (state.kind(), state.gap()) {
            (Kind::Absent | Kind::Temporary, _) => return None,
            (Kind::Value, Gap::None) => ("value", None),
            (Kind::Value, Gap::Forgotten) => ("value", Some("(forgotten)")),
            (Kind::Value, Gap::TooLarge) => ("value", Some("(too large for the history)")),
            (Kind::Directory, Gap::None) => ("dir", Some("(directory)")),
            (Kind::Directory, _) => ("dir", Some("(directory, too large for the history)")),
            (Kind::Unknown, _) => ("unknown", Some("(unknown: its directory was too large for the history)")),
        };
        let gap = match state.gap() {
            Gap::None => None,
            Gap::Forgotten => Some("forgotten"),
            Gap::TooLarge => Some("too_large"),
        };
        let value = (has_values && remark.is_none()).then_some(JsonBytes(&state.value));
        Some(StateView { kind, value, gap, remark })
    }

    fn bytes(&self) -> Option<&'a [u8]> {
        self.value.as_ref().map(|value| value.0)
    }

    fn text(&self) -> String {
        self.bytes().map_or_else(|| self.remark.unwrap_or("(value)").to_owned(), quoted)
    }
}

impl<'a> EditView<'a> {
    pub fn new(key: &'a [u8], states: [&'a Option<KeyState>; 2], has_values: bool) -> EditView<'a> {
        let [before, after] = states.map(|state| StateView::new(state.as_ref()?, has_values));
        let action = match (&before, &after) {
            (None, _) => Action::Created,
            (_, None) => Action::Removed,
            _ => Action::Changed,
        };
        EditView { action, key: JsonBytes(key), before, after }
    }

    pub fn of(edit: &'a Edit, has_values: bool) -> EditView<'a> {
        EditView::new(&edit.key, [&edit.before, &edit.after], has_values)
    }

    /// One line, or several for a value that has lines.
    pub fn text(&self) -> String {
        let sign = match self.action {
            Action::Created => '+',
            Action::Removed => '-',
            _ => '~',
        };
        format!("{sign} {}{}\n", key_text(self.key.0), self.values_text())
    }

    fn values_text(&self) -> String {
        let sides = || self.before.iter().chain(&self.after);
        let joined = || Vec::from_iter(sides().map(StateView::text)).join(" -> ");
        if sides().all(|side| side.value.is_none() && side.remark.is_none()) {
            return String::new();
        }
        if sides().any(|side| side.value.is_none()) {
            return format!(" {}", joined());
        }
        let [old, new] = [&self.before, &self.after].map(|side| side.as_ref().and_then(StateView::bytes));
        if old == new
            && let Some(same) = old
        {
            return format!(" = {} (written again)", quoted(same));
        }
        match (lines::between(old, new), old.zip(new)) {
            (Some(lines), _) => lines,
            (None, Some((old, new))) if old.len().max(new.len()) > VALUE_WIDTH => {
                format!(" = {}", excerpts(&Difference::between(old, new)))
            }
            (None, _) => format!(" = {}", joined()),
        }
    }
}

/// Some edits, with their totals.
#[derive(Serialize)]
pub struct Edits<'a> {
    created: usize,
    changed: usize,
    removed: usize,
    pub changes: Vec<EditView<'a>>,
}

impl<'a> Edits<'a> {
    pub fn new(edits: impl Iterator<Item = &'a Edit>, has_values: bool) -> Edits<'a> {
        let changes = Vec::from_iter(edits.map(|edit| EditView::of(edit, has_values)));
        let count = |action: Action| changes.iter().filter(|change| change.action == action).count();
        let [created, changed, removed] = [Action::Created, Action::Changed, Action::Removed].map(count);
        Edits { created, changed, removed, changes }
    }

    pub fn totals(&self) -> String {
        format!("{} created, {} changed, {} removed", self.created, self.changed, self.removed)
    }
}

/// A key as the user types it, with `.` for the root.
pub fn key_text(key: &[u8]) -> String {
    if key.is_empty() { ".".into() } else { one_line(key) }
}

/// Escapes untrusted text, so that it can neither start a new line nor reorder this one with bidirectional controls.
pub fn one_line(bytes: &[u8]) -> String {
    let escape = |c: char| match c {
        '\n' | '\r' | '\t' => c.escape_default().to_string(),
        '\u{2028}'..='\u{202e}' | '\u{2066}'..='\u{2069}' => format!("\\u{:04x}", c as u32),
        c => c.to_string(),
    };
    match str::from_utf8(bytes) {
        Ok(text) => show(String::from_iter(text.chars().map(escape)).as_bytes()),
        Err(_) => show(bytes),
    }
}

/// Escapes a value for display. Newlines and tabs are escaped too, because they may be the only difference.
fn escaped(text: &str) -> String {
    one_line(text.replace('\\', r"\\").as_bytes())
}

fn quoted(value: &[u8]) -> String {
    let (shown, end) = match str::from_utf8(value) {
        Ok(text) => {
            let end = text.floor_char_boundary(VALUE_WIDTH);
            (format!("\"{}\"", escaped(&text[..end])), end)
        }
        Err(_) => {
            let end = value.len().min(VALUE_WIDTH);
            (format!("0x{}", super::hex(&value[..end])), end)
        }
    };
    if end < value.len() { format!("{shown}… ({} bytes)", value.len()) } else { shown }
}

/// Both values around the first place where they differ.
pub fn excerpts(difference: &Difference) -> String {
    let place = match difference.line {
        1 => format!("byte {}", difference.offset + 1),
        line => format!("line {line}"),
    };
    let remark = match (difference.has_more, difference.is_far()) {
        (true, _) => format!(" (at {place}, and further on)"),
        (false, true) => format!(" (at {place})"),
        (false, false) => String::new(),
    };
    format!("\"{}\" -> \"{}\"{remark}", escaped(&difference.old), escaped(&difference.new))
}

#[cfg(test)]
mod tests {
    use super::*;
    use bytes::Bytes;

    fn text(old: Option<&[u8]>, new: Option<&[u8]>) -> String {
        let state = |value: &[u8]| KeyState::new(Some(Bytes::copy_from_slice(value)));
        EditView::new(b"k", [&old.map(state), &new.map(state)], true).text()
    }

    #[test]
    fn short_values_take_one_line_that_cannot_disturb_a_terminal() {
        assert_eq!(text(Some(b"a"), Some(b"a\n")), "~ k = \"a\" -> \"a\\n\"\n");
        assert_eq!(text(None, Some("\x1b[2J\r\u{202e}".as_bytes())), "+ k = \"\\x1b[2J\\r\\u202e\"\n");
        assert_eq!(text(Some(b"\xff\n\n"), None), "- k = 0xff0a0a\n");
        assert_eq!(text(Some(b""), Some(b"")), "~ k = \"\" (written again)\n");
    }

    #[test]
    fn long_lines_are_shown_where_they_differ() {
        let [old, new] = ["1", "2"].map(|end| format!("first\n{}{end}", "x".repeat(500)));
        let shown = text(Some(old.as_bytes()), Some(new.as_bytes()));
        assert!(shown.contains("x1\" -> \"…") && shown.ends_with("x2\" (at line 2)\n"), "{shown}");
        assert!(text(None, Some(new.as_bytes())).ends_with("x\"… (507 bytes)\n"));
    }

    #[test]
    fn values_with_lines_are_compared_by_line() {
        let old = b"1\n2\n3\n4\n5\n6\n7\n8\n9\n10\n";
        let shown = text(Some(old), Some(b"1\n2\n3\nfour\n5\n6\n7\n8\n9\n10\n11\r\n"));
        let wanted = "~ k\n    @ line 2\n      2\n      3\n    - 4\n    + four\n      5\n      6\n    \
                      @ line 9\n      9\n      10\n    + 11\\r\n";
        assert_eq!(shown, wanted);
        assert_eq!(text(None, Some(b"a\nb\n")), "+ k\n    + a\n    + b\n");
        assert_eq!(text(Some(b"a\nb\n"), Some(b"a\nb")), "~ k\n    the last line end is removed\n");
        let [old, new] = ["a\n", "b\n"].map(|line| line.repeat(5_000));
        assert!(text(Some(old.as_bytes()), Some(new.as_bytes())).contains("and 9800 more lines"));
    }
}
