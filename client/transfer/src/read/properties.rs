//! Reads Java's `.properties`. It does not use the crate `java-properties`, which refuses surrogate pairs, and comments
//! like `# C:\users`.

mod separators;

use super::env::check_expansions;
use super::profiles::Kind;
use super::sink::Sink;
use super::text::{Text, check_item, unindent};
use crate::error::{Error, Result};
use crate::format::PROPERTIES_MARK;
use separators::Separators;

const BLANKS: [char; 3] = [' ', '\t', '\x0c'];

pub fn read(text: &mut Text, sink: &mut Sink, is_guess: bool) -> Result<()> {
    let is_export = text.rest().starts_with(PROPERTIES_MARK);
    let is_guess = is_guess && !is_export;
    let mut separators = Separators::default();
    while let Some((line, content)) = logical_line(text, &mut separators)? {
        let is_first = separators.begins_document();
        if sink.options.document.is_some_and(|wanted| wanted != separators.count) {
            continue;
        }
        if is_first {
            sink.begin_document(line);
        }
        let mut ends = content.match_indices([' ', '\t', '\x0c', '=', ':']).map(|(at, _)| at);
        let end = ends.find(|at| !ends_with_escape(&content[..*at])).unwrap_or(content.len());
        let name = &content[..end];
        let rest = content[end..].trim_start_matches(BLANKS);
        let assigned = rest.strip_prefix(['=', ':']);
        // Java takes any line for a key, even a title, or a section or comment of an INI file.
        let is_title = assigned.is_none() || (name.is_empty() && !is_export);
        if (is_title || name.starts_with(';')) && sink.options.format.is_none() {
            let cause = "expected key=value; begin a comment with #, or read the line as Java does with --format properties";
            return Err(Error::at(line, cause));
        }
        let value = assigned.unwrap_or(rest).trim_start_matches(BLANKS);
        // Only a dotted name shows that `${NAME}` is Spring's placeholder, and not a variable of an `.env` file.
        let is_expanded =
            value.starts_with('`') || (!name.contains('.') && check_expansions(value, line).is_err());
        if is_guess && (is_expanded || value.ends_with(BLANKS)) {
            return Err(super::detect::ambiguous(line));
        }
        if value.starts_with(['"', '\'']) || value.contains(" #") || value.ends_with(';') {
            if is_guess {
                return Err(super::detect::ambiguous(line));
            }
            sink.note("quotes, # and semicolons are part of the value, as in Java", line);
        }
        if value.match_indices(['n', 'r', 't', 'f']).any(|(at, _)| ends_with_escape(&value[..at])) {
            if is_guess {
                return Err(super::detect::ambiguous(line));
            }
            if !is_export {
                sink.note(r"\n, \r, \t and \f are control characters, as in Java", line);
            }
        }
        if value.ends_with(BLANKS) {
            sink.note("blanks at the end of a line are part of the value, as in Java", line);
        }
        let name = unescape(name, line, sink, is_guess)?;
        let value = unescape(value, line, sink, is_guess)?;
        if let Some(ignored) = separators.ignored
            && Kind::of(&name).is_some_and(|kind| kind.is_condition())
        {
            let cause = format!(
                "Spring ignores this separator, so the condition on line {line} would also cover the keys above; write \
                 exactly #--- at the start of a line, without a comment next to it"
            );
            return Err(Error::at(ignored, cause));
        }
        sink.pair(name, value, line)?;
    }
    sink.check_document(separators.count)
}

/// Skips comments, and joins lines that end with a backslash.
fn logical_line(text: &mut Text, separators: &mut Separators) -> Result<Option<(u32, String)>> {
    while let Some((line, mut part)) = text.next_line()? {
        if matches!(unindent(&part).chars().next(), None | Some('#' | '!')) {
            separators.skip(&part, line);
            continue;
        }
        let mut content = unindent(&part).to_owned();
        while ends_with_escape(&part) {
            content.pop();
            (_, part) = text.next_line()?.unwrap_or_default();
            content += unindent(&part);
            check_item(content.len(), line)?;
        }
        if !content.is_empty() {
            return Ok(Some((line, content)));
        }
    }
    Ok(None)
}

fn ends_with_escape(text: &str) -> bool {
    (text.len() - text.trim_end_matches('\\').len()) % 2 == 1
}

/// The character that a letter stands for after a backslash.
fn control(letter: char) -> Option<char> {
    match letter {
        'n' => Some('\n'),
        'r' => Some('\r'),
        't' => Some('\t'),
        'f' => Some('\x0c'),
        _ => None,
    }
}

fn unescape(text: &str, line: u32, sink: &mut Sink, is_guess: bool) -> Result<String> {
    if !text.contains('\\') {
        return Ok(text.to_owned());
    }
    let invalid =
        || Error::at(line, r"\u needs the four hexadecimal digits of a character; write a backslash as \\");
    let mut units = Vec::new();
    let mut chars = text.chars();
    while let Some(mut c) = chars.next() {
        if c == '\\' {
            let escaped = chars.next().unwrap_or(c);
            if escaped == 'u' {
                let unit = (0..4).try_fold(0, |unit, _| Some(unit * 16 + chars.next()?.to_digit(16)?));
                units.push(unit.ok_or_else(invalid)? as u16);
                continue;
            }
            c = control(escaped).unwrap_or(escaped);
            if c.is_alphanumeric() {
                if is_guess {
                    return Err(super::detect::ambiguous(line));
                }
                sink.note(r"a single backslash is dropped, as in Java; write it as \\", line);
            }
        }
        units.extend_from_slice(c.encode_utf16(&mut [0; 2]));
    }
    String::from_utf16(&units).map_err(|_| invalid())
}
