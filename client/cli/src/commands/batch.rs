//! `dtkv batch`: writes many items with few log entries.

use crate::args::BatchArgs;
use crate::context::Context;
use crate::input::source;
use crate::input::words::Commands;
use crate::output::{self, Report, count};
use dtkv_cli::error::{CommandError, LEVELS};
use dtkv_cli::exit::Exit;
use dtkv_client::input::{Lines, Unreadable};
use dtkv_client::limits::{BATCH_BYTES_MAX, check_key, check_value_with};
use dtkv_client::v1::Code;
use dtkv_client::{BatchWritten, Group, PutOptions};
use serde::Serialize;

const WITHOUT_PARENT: &str = "PARENT_DIR_NOT_EXISTS";

/// One command of the input.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Item {
    line: usize,
    key: String,
    /// The value to put, or `None` to remove the key.
    value: Option<String>,
}

impl Item {
    fn parse(line: usize, words: &[String]) -> Result<Item, String> {
        let bad = |what: String| format!("line {line}: {what}; use `put KEY VALUE` or `rm KEY`");
        let words: Vec<&str> = words.iter().map(String::as_str).collect();
        match words.as_slice() {
            ["put", key, value] => Ok(Item { line, key: key.to_string(), value: Some(value.to_string()) }),
            ["rm", key] => Ok(Item { line, key: key.to_string(), value: None }),
            ["put", ..] => {
                Err(bad(format!("put takes a key and a value, not {}", count(words.len() - 1, "word"))))
            }
            ["rm", ..] => Err(bad(format!("rm takes one key, not {}", count(words.len() - 1, "word")))),
            _ => Err(bad(format!("unknown operation `{}`", words.first().unwrap_or(&"")))),
        }
    }

    fn verb(&self) -> &'static str {
        if self.value.is_some() { "put" } else { "rm" }
    }

    fn bytes(&self) -> usize {
        self.key.len() + self.value.as_ref().map_or(0, String::len)
    }

    /// Validates the item locally. Invalid items are not sent.
    fn check(&self, allow_empty: bool) -> Result<(), Code> {
        check_key(self.key.as_bytes())?;
        self.value.as_ref().map_or(Ok(()), |value| check_value_with(value.as_bytes(), allow_empty))
    }
}

/// Splits the items into log entries: consecutive items of one kind share one, up to its limits.
struct Entries<L> {
    commands: Commands<L>,
    items_max: usize,
    next: Option<Item>,
}

impl<L: Iterator<Item = Result<String, Unreadable>>> Entries<L> {
    fn new(lines: L, items_max: usize) -> Entries<L> {
        Entries { commands: Commands::new(lines), items_max, next: None }
    }

    fn item(&mut self) -> Result<Option<Item>, String> {
        if self.next.is_some() {
            return Ok(self.next.take());
        }
        let Some(command) = self.commands.next() else { return Ok(None) };
        let (line, words) = command?;
        Item::parse(line, &words).map(Some)
    }

    /// The items of the next log entry; empty at the end.
    fn entry(&mut self) -> Result<Vec<Item>, String> {
        let mut entry: Vec<Item> = Vec::new();
        let mut bytes = 0;
        while let Some(item) = self.item()? {
            bytes += item.bytes();
            let fits = entry.first().is_none_or(|first| {
                first.verb() == item.verb() && entry.len() < self.items_max && bytes <= BATCH_BYTES_MAX
            });
            if !fits {
                self.next = Some(item);
                break;
            }
            entry.push(item);
        }
        Ok(entry)
    }
}

/// The answer to one log entry.
#[derive(Serialize)]
struct EntryReport {
    /// The log index, or `None` if no item was valid and nothing was sent.
    index: Option<u64>,
    items: Vec<ItemReport>,
    #[serde(skip)]
    quiet: bool,
}

#[derive(Serialize)]
struct ItemReport {
    line: usize,
    op: &'static str,
    key: String,
    code: &'static str,
    #[serde(skip)]
    done: bool,
}

impl Report for EntryReport {
    fn text(&self) -> String {
        let row =
            |item: &ItemReport| format!("{:>6}  {:3}  {:24}  {}\n", item.line, item.op, item.code, item.key);
        self.items.iter().filter(|item| !(self.quiet && item.done)).map(row).collect()
    }
}

#[derive(Default)]
struct Totals {
    items: usize,
    entries: usize,
    refused: usize,
    without_parent: usize,
    is_any_above: bool,
}

pub async fn run(context: &Context, args: BatchArgs) -> Result<Exit, CommandError> {
    let bad = |what| source::invalid(&args.file, what);
    let lines = Lines::with_encoding(source::open(&args.file)?, args.encoding);
    let mut entries = Entries::new(lines, args.items as usize);
    let mut totals = Totals::default();
    loop {
        let entry = entries.entry().map_err(|what| with_progress(bad(what), &totals))?;
        if entry.is_empty() {
            break;
        }
        let answer = send(&context.writing(&args.guarded, args.allow_empty), entry, &args)
            .await
            .map_err(|error| with_progress(error, &totals))?;
        totals.items += answer.items.len();
        totals.entries += usize::from(answer.index.is_some());
        totals.refused += answer.items.iter().filter(|item| !item.done).count();
        totals.without_parent += answer.items.iter().filter(|item| item.code == WITHOUT_PARENT).count();
        totals.is_any_above |=
            answer.items.iter().any(|item| item.code == Code::AbovePartition.as_str_name());
        context.print(&answer)?;
        if args.stop_on_refusal && totals.refused > 0 {
            break;
        }
    }
    if context.is_for_people() {
        output::write(summary(&totals))?;
        if totals.is_any_above {
            eprintln!("dtkv: {}", dtkv_client::Error::refused(Code::AbovePartition));
        }
        if totals.without_parent > 0 {
            eprintln!("dtkv: {WITHOUT_PARENT}: {LEVELS}");
        }
    }
    Ok(if totals.refused > 0 { Exit::Refused } else { Exit::Done })
}

fn summary(totals: &Totals) -> String {
    let entries = output::count_of(totals.entries as u64, "log entry", "log entries");
    format!("{} in {entries}, {} refused\n", count(totals.items, "item"), totals.refused)
}

/// Appends the progress so far to an error.
fn with_progress(error: CommandError, totals: &Totals) -> CommandError {
    let message = format!("{}\nDone before this failure: {}", error.message, summary(totals).trim_end());
    if totals.items == 0 { error } else { CommandError { message, ..error } }
}

/// Sends the valid items and answers the others locally.
async fn send(group: &Group, entry: Vec<Item>, args: &BatchArgs) -> Result<EntryReport, CommandError> {
    let mut codes: Vec<Code> =
        entry.iter().map(|item| item.check(args.allow_empty).err().unwrap_or(Code::Success)).collect();
    let valid: Vec<usize> = (0..entry.len()).filter(|&at| codes[at] == Code::Success).collect();
    let mut index = None;
    if !valid.is_empty() {
        let written = write(group, valid.iter().map(|&at| &entry[at]), args).await;
        let written = written.or_else(BatchWritten::from_error);
        let written = written.map_err(|e| CommandError::from(e).at(place(&entry)))?;
        index = Some(written.index);
        for (&at, code) in valid.iter().zip(written.codes) {
            codes[at] = code;
        }
    }
    let items = entry.into_iter().zip(codes).map(|(item, code)| answer(item, code)).collect();
    Ok(EntryReport { index, items, quiet: args.quiet })
}

async fn write<'a>(
    group: &Group,
    items: impl Iterator<Item = &'a Item> + Clone,
    args: &BatchArgs,
) -> Result<BatchWritten, dtkv_client::Error> {
    if items.clone().any(|item| item.value.is_none()) {
        return group.batch_remove(items.map(|item| &item.key)).await;
    }
    let options = PutOptions { create_parents: args.create_parents, expect_index: None };
    let pairs = items.filter_map(|item| item.value.as_ref().map(|value| (&item.key, value)));
    group.batch_put_with(pairs, options).await
}

fn answer(item: Item, code: Code) -> ItemReport {
    let done = matches!(code, Code::Success | Code::SuccessOverwrite);
    ItemReport { line: item.line, op: item.verb(), key: item.key, code: code.as_str_name(), done }
}

fn place(entry: &[Item]) -> String {
    match entry {
        [first, .., last] => format!("lines {} to {}", first.line, last.line),
        [only] => format!("line {}", only.line),
        [] => String::new(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::input::words::split;

    fn item(line: usize, text: &str) -> Result<Item, String> {
        Item::parse(line, &split(text)?)
    }

    fn entries(text: &str, items_max: usize) -> Vec<Vec<usize>> {
        let mut entries = Entries::new(text.lines().map(|line| Ok(line.to_string())), items_max);
        let next = || entries.entry().unwrap();
        let numbers = |entry: Vec<Item>| entry.iter().map(|item| item.line).collect();
        std::iter::repeat_with(next).take_while(|entry| !entry.is_empty()).map(numbers).collect()
    }

    #[test]
    fn consecutive_items_of_one_kind_share_a_log_entry() {
        let text = "put a 1\n# c\nput b 2\nrm a\n\nrm b\nput c 3";
        assert_eq!(entries(text, 1024), [vec![1, 3], vec![4, 6], vec![7]]);
        assert_eq!(entries("rm a\nrm b\nrm c", 2), [vec![1, 2], vec![3]]);
    }

    #[test]
    fn entries_stay_below_the_byte_limit() {
        let line = format!("put a {}\n", "x".repeat(1 << 20));
        assert_eq!(entries(&line.repeat(5), 1024), [vec![1, 2, 3], vec![4, 5]]);
    }

    #[test]
    fn bad_lines_are_named() {
        for (text, what) in [("puy a b", "puy"), ("put a", "1 word"), ("rm a b", "2 words")] {
            let error = item(7, text).unwrap_err();
            assert!(error.contains("line 7") && error.contains(what), "{error}");
        }
    }

    #[test]
    fn invalid_items_are_refused_without_a_node() {
        let item = |text| item(1, text).unwrap();
        assert_eq!(item("put a..b 1").check(false), Err(Code::InvalidKey));
        assert_eq!(item("put a ''").check(false), Err(Code::InvalidValue));
        assert_eq!(item("rm a").check(false), Ok(()));
    }

    #[test]
    fn answers_are_lines_and_objects() {
        let items = vec![
            answer(Item { line: 3, key: "a".into(), value: Some("1".into()) }, Code::Success),
            answer(Item { line: 12, key: "b.c".into(), value: None }, Code::NotFound),
        ];
        let mut report = EntryReport { index: Some(9), items, quiet: false };
        let text = "     3  put  SUCCESS                   a\n    12  rm   NOT_FOUND                 b.c\n";
        assert_eq!(report.text(), text);
        report.quiet = true;
        assert_eq!(report.text(), "    12  rm   NOT_FOUND                 b.c\n");
        let json = serde_json::to_value(&report).unwrap();
        assert_eq!(json["index"], 9);
        assert_eq!(json["items"][1]["code"], "NOT_FOUND");
    }
}
