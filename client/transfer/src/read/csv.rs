//! Tables with a column of keys and one of values.

use super::sink::Sink;
use super::text::{Text, check_item, unindent};
use crate::error::{Error, Result};
use csv_core::{ReadFieldResult, Reader, ReaderBuilder};

/// The header must be among the first lines.
const HEADER_LINE_MAX: usize = 20;
const COLUMNS_MAX: usize = 16_384;

/// Finds the number of lines above the header, and the delimiter.
pub fn find_header(head: &str) -> Option<(usize, u8)> {
    head.lines().take(HEADER_LINE_MAX).enumerate().find_map(|(above, line)| {
        let is_delimiter = |delimiter: &u8| columns(&names(line, *delimiter)).is_some();
        b",;\t|".iter().copied().find(is_delimiter).map(|delimiter| (above, delimiter))
    })
}

fn names(header: &str, delimiter: u8) -> Vec<String> {
    header.split(char::from(delimiter)).map(|name| name.replace('"', "")).collect()
}

/// The characters to trim from cells. There are none, unless the header is padded too, like `key, value`.
fn padding(header: &str, delimiter: u8) -> &'static [char] {
    let names = names(header, delimiter);
    let is_padded = columns(&names).is_some_and(|(key, value)| {
        names[value].trim() != names[value] || (key > 0 && names[key].starts_with(' '))
    });
    match (is_padded, delimiter) {
        (false, _) => &[],
        (true, b'\t') => &[' '],
        (true, _) => &[' ', '\t'],
    }
}

/// The positions of the key and of the value.
fn columns(header: &[String]) -> Option<(usize, usize)> {
    let only = |name: &str| {
        let mut all = (0..header.len()).filter(|at| unindent(&header[*at]).trim().eq_ignore_ascii_case(name));
        let first = all.next()?;
        if all.next().is_none() { Some(first) } else { None }
    };
    only("key").or_else(|| only("name")).zip(only("value"))
}

pub fn read(text: &mut Text, sink: &mut Sink) -> Result<()> {
    let no_header = || {
        let cause = format!(
            "none of the first {HEADER_LINE_MAX} lines is a header with one column key and one column value; add one"
        );
        Error::at(1, cause)
    };
    let (above, delimiter) = find_header(text.rest()).ok_or_else(no_header)?;
    for _ in 0..above {
        if let Some((line, _)) = text.next_line()?.filter(|(_, title)| !title.is_empty()) {
            sink.note("lines above the header are skipped", line);
        }
    }
    let mut parser = ReaderBuilder::new().delimiter(delimiter).build();
    let padding = padding(text.rest().lines().next().unwrap_or_default(), delimiter);
    let (line, header) = row(text, &mut parser, padding)?.ok_or_else(no_header)?;
    let (key, value) = columns(&header).ok_or_else(no_header)?;
    if header[value].trim() != header[value] {
        return Err(Error::at(line, "blanks around the cells would become part of the values; remove them"));
    }
    if !padding.is_empty() {
        sink.note("the header has blanks around its cells, so all rows lose theirs; quotes keep them", line);
    }
    if header.iter().filter(|name| !name.is_empty()).count() > 2 {
        sink.note("columns other than key and value are ignored", line);
    }
    while let Some((line, cells)) = row(text, &mut parser, padding)? {
        if cells.iter().all(|cell| cell.trim().is_empty()) {
            continue;
        }
        let is_stray = |(at, cell): (usize, &String)| {
            at > value && !cell.is_empty() && header.get(at).is_none_or(String::is_empty)
        };
        let is_shifted = cells.len() > header.len() && value + 1 < header.len();
        if cells.len() <= key.max(value) || is_shifted || cells.iter().enumerate().any(is_stray) {
            let delimiter = char::from(delimiter);
            let cause = format!(
                "the cells do not match the header; separate them by {delimiter:?}, and quote those that contain it"
            );
            return Err(Error::at(line, cause));
        }
        let name = cells[key].trim_start_matches('\u{feff}');
        let content = &cells[value];
        if name.is_empty() || name.trim() != name {
            return Err(Error::at(
                line,
                "the key is empty, or has blanks around it; write an intended blank as %20",
            ));
        }
        if name == header[key] && *content == header[value] {
            sink.note("a repeated header is skipped", line);
            continue;
        }
        if columns(&cells).is_some_and(|other| other == (value, key)) {
            return Err(Error::at(line, "a second header swaps the columns; import each table separately"));
        }
        if name.starts_with('#') {
            sink.note("CSV has no comments, so # is part of the key", line);
        }
        if content.trim_matches([' ', '\u{a0}']) != content {
            sink.note("blanks around a value are part of it", line);
        }
        sink.pair(name, content, line)?;
    }
    Ok(())
}

/// Reads the next row, and returns the number of its first line and its cells.
fn row(text: &mut Text, parser: &mut Reader, padding: &[char]) -> Result<Option<(u32, Vec<String>)>> {
    let Some((line, mut raw)) = text.next_line()? else { return Ok(None) };
    if raw.trim_matches(padding).is_empty() {
        return Ok(Some((line, Vec::new())));
    }
    raw.push('\n');
    let unbalanced =
        || Error::at(line, "a quote is not closed at the end of its cell; double the quotes within a cell");
    let mut cells = Vec::new();
    let mut cell = Vec::new();
    let mut start = 0;
    let mut at = 0;
    let mut piece = [0; 1024];
    while cells.len() < COLUMNS_MAX {
        if at == raw.len() {
            check_item(at, line)?;
            raw += &text.next_line()?.ok_or_else(unbalanced)?.1;
            raw.push('\n');
        }
        if at == start {
            at = raw.len() - raw[at..].trim_start_matches(padding).len();
            start = at;
        }
        let (result, read, written) = parser.read_field(&raw.as_bytes()[at..], &mut piece);
        at += read;
        cell.extend_from_slice(&piece[..written]);
        let ReadFieldResult::Field { record_end } = result else { continue };
        let source = raw[start..at - 1].trim_end_matches(padding);
        cell.truncate(cell.len().saturating_sub(at - 1 - start - source.len()));
        let content = String::from_utf8_lossy(&cell).into_owned();
        // Check the quoting ourselves: the parser accepts anything, and would join the rows between two stray quotes.
        if source.starts_with('"') && source != format!("\"{}\"", content.replace('"', "\"\"")) {
            return Err(unbalanced());
        }
        cells.push(content);
        if record_end {
            return Ok(Some((line, cells)));
        }
        cell.clear();
        start = at;
    }
    Err(Error::at(line, format!("the row has more than {COLUMNS_MAX} cells; keep only key and value")))
}
