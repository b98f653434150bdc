//! Reads `.env` files. It does not use the crate `dotenvy`, which would expand `$NAME` from the environment of the
//! importing process.

use super::sink::Sink;
use super::text::{Text, check_item, unindent};
use crate::error::{Error, Result};

pub fn read(text: &mut Text, sink: &mut Sink, is_guess: bool) -> Result<()> {
    while let Some((line, content)) = text.next_line()? {
        let content = unindent(&content);
        if content.is_empty() || content.starts_with('#') {
            continue;
        }
        let Some((name, rest)) = assignment(content) else {
            return Err(Error::at(
                line,
                "expected NAME=value; begin a comment with #, and quote a value of several lines",
            ));
        };
        let start = rest.trim_ascii_start();
        let value = if start.starts_with(['\'', '"']) {
            quoted(start.to_owned(), line, text, sink)?
        } else if is_guess && rest.contains('\\') {
            return Err(super::detect::ambiguous(line));
        } else {
            let comment = rest.match_indices('#').find(|(at, _)| rest[..*at].ends_with([' ', '\t']));
            if rest.contains(';') {
                sink.note("a semicolon is part of the value", line);
            }
            let value = rest[..comment.map_or(rest.len(), |(at, _)| at)].trim_ascii();
            if value.ends_with('\\') || value.split_whitespace().skip(1).any(|word| word.contains('=')) {
                sink.note("unlike in a shell, a value without quotes is exactly the rest of its line", line);
            }
            value.to_owned()
        };
        if !start.starts_with('\'') && value.contains(['$', '`']) {
            sink.note("variables and commands are not expanded", line);
        }
        sink.pair(name, value, line)?;
    }
    Ok(())
}

/// The name, and what follows the equals sign.
pub fn assignment(line: &str) -> Option<(&str, &str)> {
    let (name, rest) = line.split_once('=')?;
    let name = name.trim_end();
    let name =
        name.strip_prefix("export").filter(|name| name.starts_with([' ', '\t'])).unwrap_or(name).trim_start();
    let is_name = !name.is_empty() && name.chars().all(|c| c.is_alphanumeric() || "_.-".contains(c));
    is_name.then_some((name, rest))
}

/// Reads adjacent quoted parts, like `'it'\''s'`, which can continue on the next lines.
fn quoted(mut content: String, line: u32, text: &mut Text, sink: &mut Sink) -> Result<String> {
    let mut value = String::new();
    let mut quote = None;
    let mut has_escapes = false;
    loop {
        content.push('\n');
        let mut chars = content.chars();
        while let Some(c) = chars.next() {
            match (quote, c) {
                (None, '\'' | '"') => quote = Some(c),
                (None, '\\') if chars.as_str().starts_with(['\'', '"']) => value.extend(chars.next()),
                (None, ' ' | '\t' | '\n') if is_end(chars.as_str()) => return Ok(value),
                (None, _) => {
                    return Err(Error::at(line, "text follows the closing quote; quote the whole value"));
                }
                (Some(open), _) if c == open => quote = None,
                (Some('\''), '\\') if escapes_quote(chars.as_str(), has_escapes) => {
                    sink.note(r"in single quotes, \' is a quote, as in Compose and python-dotenv", line);
                    has_escapes = true;
                    value.extend(chars.next());
                }
                (Some('"'), '\\') => match chars.next() {
                    Some('\n') | None => {}
                    Some(c @ ('"' | '\\' | '$' | '`')) => value.push(c),
                    Some(c) => match super::properties::control(c) {
                        Some(control) => {
                            sink.note(r"in double quotes, \n, \r, \t and \f are control characters", line);
                            value.push(control);
                        }
                        None => value.extend(['\\', c]),
                    },
                },
                (Some(_), _) => value.push(c),
            }
        }
        check_item(value.len(), line)?;
        (_, content) = text.next_line()?.ok_or_else(|| Error::at(line, "a quote is never closed"))?;
    }
}

/// Whether the rest of a line has at most a comment.
fn is_end(rest: &str) -> bool {
    matches!(rest.trim_start().chars().next(), None | Some('#'))
}

/// Whether a backslash in single quotes escapes the quote after it, as in `'it\'s'`. For a shell that quote ends the
/// string, so it does here too if the value can end or continue there, as in `'C:\'`.
fn escapes_quote(after: &str, has_escapes: bool) -> bool {
    let Some(rest) = after.strip_prefix('\'') else { return false };
    let is_last = rest.starts_with([' ', '\t', '\n']) && is_end(rest);
    let is_joined = rest.starts_with('"') || rest.starts_with(r"\'") || rest.starts_with("\\\"");
    has_escapes || !(is_last || is_joined)
}
