//! Reads `.env` files. They have no standard: shells, Docker Compose, python-dotenv and Node.js each have a dialect. A
//! value that one of them would expand or run is refused, because its text is not what the file means.
//!
//! This does not use the crate `dotenvy`, which would expand `$NAME` from the environment of the importing process.

use super::sink::Sink;
use super::text::{Text, check_item, unindent};
use crate::error::{Error, Result};

const SHELL_SYNTAX: [char; 12] = [' ', '\t', '\\', '\'', '"', ';', '&', '|', '<', '>', '(', ')'];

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
        let is_exported = without_export(content) != content;
        let start = rest.trim_ascii_start();
        let value = if start.starts_with(['\'', '"']) {
            quoted(start.to_owned(), is_exported, line, text, sink)?
        } else if is_guess && rest.contains('\\') {
            return Err(super::detect::ambiguous(line));
        } else {
            let comment = rest.match_indices('#').find(|(at, _)| rest[..*at].ends_with([' ', '\t']));
            let value = rest[..comment.map_or(rest.len(), |(at, _)| at)].trim_ascii();
            check_unquoted(value, is_exported, line)?;
            if value.contains(';') {
                sink.note("a semicolon is part of the value", line);
            }
            value.to_owned()
        };
        sink.pair(name, value, line)?;
    }
    Ok(())
}

/// The name, and what follows the equals sign.
pub fn assignment(line: &str) -> Option<(&str, &str)> {
    let (name, rest) = line.split_once('=')?;
    let name = without_export(name.trim_end()).trim_start();
    let is_name = !name.is_empty() && name.chars().all(|c| c.is_alphanumeric() || "_.-".contains(c));
    is_name.then_some((name, rest))
}

fn without_export(line: &str) -> &str {
    line.strip_prefix("export").filter(|rest| rest.starts_with([' ', '\t'])).unwrap_or(line)
}

/// Refuses a value without quotes that the dialects read differently. A line with `export` is written for shells too, so
/// their syntax counts there.
fn check_unquoted(value: &str, is_exported: bool, line: u32) -> Result<()> {
    check_expansions(value, line)?;
    let has_tilde = value.starts_with('~') || value.contains(":~");
    let is_assignment = |word| assignment(word).is_some_and(|(name, _)| is_upper_case_name(name));
    let cause = if value.ends_with('\\') {
        "shells continue a line after a backslash, and other programs keep it; quote the value"
    } else if value.split_whitespace().skip(1).any(is_assignment) {
        "shells read several variables here, and other programs one; give each a line, or quote the value"
    } else if is_exported && (has_tilde || value.contains(SHELL_SYNTAX)) {
        "shells read a blank, backslash, quote or one of ~;&|<>() differently from other programs; quote the whole value"
    } else {
        return Ok(());
    };
    Err(Error::at(line, cause))
}

fn is_upper_case_name(name: &str) -> bool {
    !name.starts_with(|c: char| c.is_ascii_digit())
        && name.chars().all(|c| c.is_ascii_uppercase() || c.is_ascii_digit() || c == '_')
}

/// Refuses a value without quotes that has a variable or a command.
pub fn check_expansions(value: &str, line: u32) -> Result<()> {
    value.char_indices().try_for_each(|(at, _)| check_expansion(&value[at..], line))
}

/// Refuses a text that begins with a variable or a command.
fn check_expansion(text: &str, line: u32) -> Result<()> {
    let is_variable =
        |after: &str| after.starts_with(|c: char| c.is_ascii_alphanumeric() || "_{($'!#@*?-".contains(c));
    let cause = if text.starts_with('`') {
        "backticks are quotes for Node.js, and run a command in a shell; write the value itself in single quotes"
    } else if text.strip_prefix('$').is_some_and(is_variable) {
        "shells and Compose expand the $ in this value, and an import cannot; write the result, or keep the text with \
         single quotes"
    } else {
        return Ok(());
    };
    Err(Error::at(line, cause))
}

/// Reads adjacent quoted parts, like `'it'\''s'`, which can continue on the next lines.
fn quoted(
    mut content: String,
    is_exported: bool,
    line: u32,
    text: &mut Text,
    sink: &mut Sink,
) -> Result<String> {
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
                (None, '#') => return Ok(value),
                (None, _) => {
                    return Err(Error::at(line, "text follows the closing quote; quote the whole value"));
                }
                (Some(open), _) if c == open => quote = None,
                (Some('\''), '\\') if chars.as_str().starts_with('\\') => {
                    let cause = r"python-dotenv reads \\ in single quotes as one backslash, and shells as two; use double quotes, and write each backslash as \\";
                    return Err(Error::at(line, cause));
                }
                (Some('\''), '\\') if escapes_quote(chars.as_str(), has_escapes) => {
                    sink.note(r"in single quotes, \' is a quote, as in Compose and python-dotenv", line);
                    has_escapes = true;
                    value.extend(chars.next());
                }
                (Some('"'), '\\') => match chars.next() {
                    Some('\n') | None => {}
                    Some(c @ ('"' | '\\' | '$' | '`')) => value.push(c),
                    Some(c @ ('n' | 'r')) if is_exported => {
                        let cause = format!(
                            r"shells keep \{c} in double quotes, and other programs decode it; remove export for a line end, or write the backslash as \\"
                        );
                        return Err(Error::at(line, cause));
                    }
                    Some(c @ ('n' | 'r')) => {
                        sink.note(r"in double quotes, \n and \r are line ends", line);
                        value.push(if c == 'n' { '\n' } else { '\r' });
                    }
                    Some(c @ ('a' | 'b' | 'f' | 't' | 'v' | '\'')) => {
                        let cause = format!(
                            r"python-dotenv decodes \{c} in double quotes, and shells and Node.js keep it; write the character itself, or a backslash as \\"
                        );
                        return Err(Error::at(line, cause));
                    }
                    Some(c) => value.extend(['\\', c]),
                },
                (Some('"'), '$' | '`') => {
                    check_expansion(&content[content.len() - chars.as_str().len() - 1..], line)?;
                    value.push(c);
                }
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
