//! Reads TOML. Its parser needs the whole file, and many times the file's size in memory, so the limits are low.

use super::detect::INI;
use super::sink::{Path, Sink};
use super::text::Text;
use crate::error::{Error, Result};
use toml::Spanned;
use toml::de::{DeTable, DeValue};

const BYTES_MAX: usize = 1 << 20;
/// A TOML file may have at most the general size limit divided by this.
const LIMIT_DIVISOR: usize = 64;
/// Each dot or bracket can begin a table, which costs the parser about a kilobyte.
const TABLES_MAX: usize = 100_000;

struct Source<'a> {
    text: &'a str,
    line_ends: Vec<usize>,
}

pub fn read(text: &mut Text, sink: &mut Sink, is_guess: bool) -> Result<()> {
    let too_large =
        |limit: String| Error::new(format!("TOML is limited to {limit}; split the file, or use JSON"));
    let bytes_max = BYTES_MAX.min(sink.options.bytes_max / LIMIT_DIVISOR);
    while text.rest().len() <= bytes_max && text.fill()? {}
    let text = text.rest();
    if text.len() > bytes_max {
        return Err(too_large(dtkv_text::text::size(bytes_max as u64)));
    }
    if text.matches(['.', '[', '{']).count() > TABLES_MAX {
        return Err(too_large(format!("{TABLES_MAX} dots and opening brackets")));
    }
    let source = Source { text, line_ends: text.match_indices('\n').map(|(at, _)| at).collect() };
    let advice = if is_guess { format!(". {INI}") } else { String::new() };
    let table = DeTable::parse(text).map_err(|error| Error {
        line: error.span().map(|span| source.line_number(span.start)),
        cause: format!("not valid TOML: {}{advice}", error.message()),
    })?;
    source.table(table.get_ref(), &sink.root(1), sink)
}

impl Source<'_> {
    fn line_number(&self, offset: usize) -> u32 {
        self.line_ends.partition_point(|end| *end < offset) as u32 + 1
    }

    fn table(&self, table: &DeTable, path: &Path, sink: &mut Sink) -> Result<()> {
        sink.nest(path, |sink| {
            table.iter().try_for_each(|(name, value)| self.child(path, name.get_ref(), value, sink))
        })
    }

    fn child(&self, parent: &Path, name: &str, value: &Spanned<DeValue>, sink: &mut Sink) -> Result<()> {
        let path = &sink.child(parent, name, self.line_number(value.span().start))?;
        match value.get_ref() {
            DeValue::Table(table) => self.table(table, path, sink),
            DeValue::Array(items) => sink.nest(path, |sink| {
                items
                    .iter()
                    .enumerate()
                    .try_for_each(|(at, item)| self.child(path, &at.to_string(), item, sink))
            }),
            DeValue::String(text) => sink.value(path, text.as_bytes()),
            _ => sink.value(path, &self.text.as_bytes()[value.span()]),
        }
    }
}
