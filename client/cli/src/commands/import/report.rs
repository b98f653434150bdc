//! Prints the differences and totals of an import. There can be millions, so they are not collected first.

use super::quota::Quota;
use crate::output::edits::excerpts;
use crate::output::{JsonBytes, Layout, show, show_short};
use dtkv_transfer::{Action, Change, Counts, Difference, Plan};
use serde::ser::{Error, SerializeSeq};
use serde::{Serialize, Serializer};
use std::collections::HashMap;
use std::io::{self, BufWriter, Write};

/// How many keys of each kind a real run shows.
const SHOWN_MAX: usize = 20;
const VALUE_WIDTH: usize = 60;

#[derive(Serialize)]
pub struct Report<'a> {
    format: &'static str,
    dry_run: bool,
    #[serde(flatten)]
    pub counts: Counts,
    pub notes: Vec<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub quota: Option<Quota>,
    /// The index at which an atomic import was written.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub index: Option<u64>,
    changes: Changes<'a>,
}

struct Changes<'a> {
    plan: &'a Plan,
    has_values: bool,
}

impl<'a> Report<'a> {
    pub fn new(plan: &'a Plan, format: &'static str, dry_run: bool) -> Report<'a> {
        let changes = Changes { plan, has_values: dry_run };
        Report {
            format,
            dry_run,
            counts: plan.counts(),
            notes: plan.notes(),
            quota: None,
            index: None,
            changes,
        }
    }

    /// Prints the changes. Only a dry run shows values, so that no secrets end up in deployment logs.
    pub fn print_changes(&self) -> io::Result<()> {
        to_stdout(|out| {
            let mut seen = HashMap::new();
            let mut hidden = 0;
            for change in self.changes.plan.changes() {
                let change = change?;
                let nth = *seen.entry(change.action).and_modify(|nth| *nth += 1).or_insert(1);
                if self.dry_run || nth <= SHOWN_MAX {
                    let difference = self.changes.plan.difference(&change.key)?;
                    writeln!(out, "{}", line(&change, difference, self.dry_run))?;
                } else {
                    hidden += 1;
                }
            }
            if hidden > 0 { writeln!(out, "and {hidden} more; --dry-run shows all") } else { Ok(()) }
        })
    }

    pub fn print(&self, layout: Layout) -> io::Result<()> {
        to_stdout(|out| {
            if layout == Layout::Json {
                serde_json::to_writer_pretty(&mut *out, self)?;
                return writeln!(out);
            }
            if self.dry_run
                && let Some(quota) = &self.quota
            {
                writeln!(out, "quota: {}", quota.usage())?;
            }
            let Counts { created, changed, same, kept, moved, removed } = self.counts;
            write!(
                out,
                "{}: {created} created, {changed} changed, {same} same, {removed} removed",
                self.format
            )?;
            for (count, word) in
                [(moved, "moved"), (kept, "kept")].into_iter().filter(|(count, _)| *count > 0)
            {
                write!(out, ", {count} {word}")?;
            }
            if let Some(index) = self.index {
                write!(out, " (index {index})")?;
            }
            writeln!(out, "{}", if self.dry_run { " (dry run: nothing was changed)" } else { "" })
        })
    }
}

pub fn line(change: &Change, difference: Option<Difference>, has_values: bool) -> String {
    let key = show(&change.key);
    let own = dtkv_client::names::OWN_VALUE;
    let sign = match change.action {
        Action::Moved => return format!("> {key} moves to {key}.{own}"),
        Action::Collapsed => return format!("> {key}.{own} moves to {key}"),
        Action::Created => '+',
        Action::Changed => '~',
        Action::Removed => '-',
        Action::Same | Action::Kept => '=',
    };
    if let Some(difference) = difference {
        return format!("{sign} {key} = {}", excerpts(&difference));
    }
    let quoted = |value: &Vec<u8>| format!("\"{}\"", show_short(value, VALUE_WIDTH));
    let values: Vec<String> = change.old.iter().chain(&change.value).map(quoted).collect();
    match (values.is_empty(), has_values) {
        (true, _) => format!("{sign} {key} (directory)"),
        (false, true) => format!("{sign} {key} = {}", values.join(" -> ")),
        (false, false) => format!("{sign} {key}"),
    }
}

impl Serialize for Changes<'_> {
    fn serialize<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
        #[derive(Serialize)]
        struct Item<'a> {
            action: Action,
            key: JsonBytes<'a>,
            #[serde(skip_serializing_if = "Option::is_none")]
            value: Option<JsonBytes<'a>>,
            #[serde(skip_serializing_if = "Option::is_none")]
            old: Option<JsonBytes<'a>>,
            #[serde(skip_serializing_if = "Option::is_none")]
            difference: Option<Difference>,
        }
        let mut list = to.serialize_seq(None)?;
        for change in self.plan.changes() {
            let Change { action, key, value, old } = change.map_err(S::Error::custom)?;
            let difference = self.plan.difference(&key).map_err(S::Error::custom)?;
            let value = if self.has_values { value.as_deref().map(JsonBytes) } else { None };
            let old = if self.has_values { old.as_deref().map(JsonBytes) } else { None };
            list.serialize_element(&Item { action, key: JsonBytes(&key), value, old, difference })?;
        }
        list.end()
    }
}

/// Prints through a buffer to standard output, and ignores a closed pipe.
fn to_stdout(print: impl FnOnce(&mut dyn Write) -> io::Result<()>) -> io::Result<()> {
    let mut out = BufWriter::new(io::stdout().lock());
    match print(&mut out).and_then(|()| out.flush()) {
        Err(error) if error.kind() == io::ErrorKind::BrokenPipe => Ok(()),
        other => other,
    }
}
