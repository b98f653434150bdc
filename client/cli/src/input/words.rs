//! Splits text into the words of commands, quoted as in a shell (bash). Nothing is expanded: outside quotes,
//! `$`, `*`, `~`, `<`, `;` and the like are ordinary characters.

use super::source;
use dtkv_client::input::{TEXT_BYTES_MAX, Unreadable};
use std::iter::Peekable;
use std::str::Chars;

const CARRIAGE_RETURN: &str = "a carriage return alone does not end a line. Save the text with Unix or Windows line ends; in a value, \
     write $'\\r'";
const NOT_TEXT: &str =
    "the escapes in a word produce bytes that are not UTF-8; use dtkv put KEY @FILE to store any bytes";

/// The quotes that are open at some point of the text.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Quotes {
    #[default]
    None,
    /// `'…'` has no escapes.
    Single,
    /// `"…"`: a backslash is literal unless `$`, a backquote, `"`, `\` or the end of the line follows.
    Double,
    /// `$'…'` has escapes as in C.
    Escaped,
}

/// Reads the lines of a command until it is complete: quotes may span lines, and a backslash at the end of a
/// line continues it.
#[derive(Default)]
pub struct Splitter {
    words: Vec<String>,
    word: Option<Vec<u8>>,
    quotes: Quotes,
    needs_more: bool,
}

/// The words of one command; empty for a blank line or a comment.
pub fn split(text: &str) -> Result<Vec<String>, String> {
    let mut splitter = Splitter::default();
    for line in text.lines() {
        splitter.take_line(line)?;
    }
    splitter.finish()
}

/// False if the command continues on the next line.
pub fn is_complete(text: &str) -> bool {
    let mut splitter = Splitter::default();
    text.lines().try_fold(true, |_, line| splitter.take_line(line)).unwrap_or(true)
}

impl Splitter {
    /// Reads one more line, without its line end. Returns whether the command is complete.
    pub fn take_line(&mut self, line: &str) -> Result<bool, String> {
        let mut chars = line.chars().peekable();
        self.needs_more = true;
        while let Some(c) = chars.next() {
            match (self.quotes, c) {
                (Quotes::Single | Quotes::Escaped, '\'') | (Quotes::Double, '"') => {
                    self.quotes = Quotes::None;
                }
                (Quotes::None | Quotes::Double, '\\') if chars.peek().is_none() => return Ok(false),
                (Quotes::Double, '\\') => {
                    let escaped = chars.next_if(|c| matches!(c, '$' | '`' | '"' | '\\'));
                    self.take(escaped.unwrap_or('\\'));
                }
                (Quotes::Escaped, '\\') => escape(&mut chars, self.word.get_or_insert_default())?,
                (Quotes::Single | Quotes::Double | Quotes::Escaped, c) => self.take(c),
                (Quotes::None, '\\') => chars.next().into_iter().for_each(|c| self.take(c)),
                (Quotes::None, ' ' | '\t') => self.end_word()?,
                (Quotes::None, '\'') => self.open(Quotes::Single),
                (Quotes::None, '"') => self.open(Quotes::Double),
                (Quotes::None, '$') if chars.next_if_eq(&'\'').is_some() => self.open(Quotes::Escaped),
                // `$"…"` marks text for translation in bash; here it is the same as `"…"`.
                (Quotes::None, '$') if chars.peek() == Some(&'"') => {}
                (Quotes::None, '\r') => return Err(CARRIAGE_RETURN.into()),
                (Quotes::None, '#') if self.word.is_none() => {
                    // Otherwise a text with the line ends of old Macs would be one long comment.
                    if chars.any(|c| c == '\r') {
                        return Err(CARRIAGE_RETURN.into());
                    }
                }
                (Quotes::None, c) => self.take(c),
            }
        }
        if self.quotes != Quotes::None {
            self.take('\n');
            return Ok(false);
        }
        self.needs_more = false;
        self.end_word()?;
        Ok(true)
    }

    /// The words of the command after its last line.
    pub fn finish(self) -> Result<Vec<String>, String> {
        match self.quotes {
            Quotes::None if self.needs_more => Err("the text ends with a backslash".into()),
            Quotes::None => Ok(self.words),
            Quotes::Single | Quotes::Escaped => Err("the closing ' is missing".into()),
            Quotes::Double => Err("the closing \" is missing".into()),
        }
    }

    fn open(&mut self, quotes: Quotes) {
        self.quotes = quotes;
        self.word.get_or_insert_default();
    }

    fn take(&mut self, c: char) {
        push(c, self.word.get_or_insert_default());
    }

    fn end_word(&mut self) -> Result<(), String> {
        if let Some(word) = self.word.take() {
            self.words.push(String::from_utf8(word).map_err(|_| NOT_TEXT)?);
        }
        Ok(())
    }
}

fn push(c: char, word: &mut Vec<u8>) {
    word.extend_from_slice(c.encode_utf8(&mut [0; 4]).as_bytes());
}

/// Reads the escape after a backslash in `$'…'`. Unknown escapes are kept as they are.
fn escape(chars: &mut Peekable<Chars<'_>>, word: &mut Vec<u8>) -> Result<(), String> {
    if let Some(byte) = number(chars, 8, 3) {
        word.push(byte as u8);
        return Ok(());
    }
    let Some(c) = chars.next() else {
        word.push(b'\\');
        return Ok(());
    };
    let byte = match c {
        'a' => Some(0x07),
        'b' => Some(0x08),
        't' => Some(0x09),
        'n' => Some(0x0A),
        'v' => Some(0x0B),
        'f' => Some(0x0C),
        'r' => Some(0x0D),
        'e' | 'E' => Some(0x1B),
        '\\' | '\'' | '"' | '?' => Some(c as u32),
        'x' => number(chars, 16, 2),
        'c' => chars.next_if(|c| c.is_ascii() && !matches!(c, '\'' | '\\')).map(control),
        'u' | 'U' => match number(chars, 16, if c == 'u' { 4 } else { 8 }) {
            Some(code) => {
                let c = char::from_u32(code).ok_or_else(|| format!("there is no character U+{code:04X}"))?;
                push(c, word);
                return Ok(());
            }
            None => None,
        },
        _ => None,
    };
    match byte {
        Some(byte) => word.push(byte as u8),
        None => {
            word.push(b'\\');
            push(c, word);
        }
    }
    Ok(())
}

/// The control character of a key pressed together with Ctrl.
fn control(key: char) -> u32 {
    if key == '?' { 0x7F } else { key as u32 & 0x1F }
}

/// Reads a number of at most `digits_max` digits; None if there is no digit.
fn number(chars: &mut Peekable<Chars<'_>>, radix: u32, digits_max: usize) -> Option<u32> {
    let digits = std::iter::from_fn(|| chars.next_if(|c| c.is_digit(radix))?.to_digit(radix));
    digits.take(digits_max).reduce(|number, digit| number * radix + digit)
}

/// The commands of a text with the numbers of their first lines. Lines are read as they are needed.
pub struct Commands<L> {
    lines: L,
    line: usize,
}

impl<L: Iterator<Item = Result<String, Unreadable>>> Commands<L> {
    pub fn new(lines: L) -> Commands<L> {
        Commands { lines, line: 0 }
    }

    /// The words of the next command; None at the end of the text.
    fn read(&mut self) -> Result<Option<Vec<String>>, String> {
        let first = self.line + 1;
        let at = |what: String| format!("line {first}: {what}");
        let mut splitter = Splitter::default();
        let mut bytes = 0;
        for line in self.lines.by_ref() {
            let line = line.map_err(source::explain)?;
            self.line += 1;
            bytes += line.len() + 1;
            if splitter.take_line(&line).map_err(at)? {
                break;
            }
            if bytes > TEXT_BYTES_MAX {
                return Err(at("the command is too long; is a closing quote missing?".into()));
            }
        }
        if bytes == 0 { Ok(None) } else { splitter.finish().map(Some).map_err(at) }
    }
}

impl<L: Iterator<Item = Result<String, Unreadable>>> Iterator for Commands<L> {
    type Item = Result<(usize, Vec<String>), String>;

    fn next(&mut self) -> Option<Self::Item> {
        loop {
            let first = self.line + 1;
            match self.read().transpose()? {
                Ok(words) if words.is_empty() => {}
                read => return Some(read.map(|words| (first, words))),
            }
        }
    }
}

#[cfg(test)]
mod tests;
