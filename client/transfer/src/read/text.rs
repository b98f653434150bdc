//! A streaming decoder for UTF-8, UTF-16 and Latin-1, which turns all line ends into `\n`. Unlike `dtkv_text::input`,
//! it does not buffer whole lines, because etcd prints all keys on one.

use super::ReadOptions;
use super::comments::Comments;
use crate::error::{Error, Result};
use encoding_rs::{Decoder, DecoderResult, Encoding, UTF_8};
use std::io::Read;

const PIECE_BYTES: usize = 256 << 10;
/// Enough for the longest value, even if each of its bytes is escaped.
const ITEM_BYTES_MAX: usize = 8 << 20;

/// Whether the file is in Latin-1. The first non-ASCII characters decide.
#[derive(Clone, Copy, PartialEq)]
enum Latin1 {
    No,
    Perhaps,
    Yes,
}

pub struct Text<'a> {
    from: &'a mut dyn Read,
    options: &'a ReadOptions,
    decoder: Decoder,
    latin1: Latin1,
    comments: Option<Comments>,
    buffer: String,
    consumed: usize,
    bytes_read: u64,
    line: u32,
    is_after_return: bool,
    is_at_end: bool,
}

impl<'a> Text<'a> {
    /// Reads the first piece.
    pub fn new(from: &'a mut dyn Read, options: &'a ReadOptions, allows_latin1: bool) -> Result<Text<'a>> {
        let mut text = Text {
            from,
            options,
            // A byte-order mark overrides the encoding.
            decoder: UTF_8.new_decoder(),
            latin1: if allows_latin1 { Latin1::Perhaps } else { Latin1::No },
            comments: None,
            buffer: String::new(),
            consumed: 0,
            bytes_read: 0,
            line: 1,
            is_after_return: false,
            is_at_end: false,
        };
        text.fill()?;
        Ok(text)
    }

    /// Replaces the comments of JSON by blanks. Call it before anything is consumed.
    pub fn skip_comments(&mut self) -> Result<()> {
        self.comments = Some(Comments::default());
        let head = std::mem::take(&mut self.buffer);
        self.append(&head)
    }

    pub fn is_latin1(&self) -> bool {
        self.latin1 == Latin1::Yes
    }

    /// The text that has been read, but not yet consumed.
    pub fn rest(&self) -> &str {
        &self.buffer[self.consumed..]
    }

    /// The line on which the rest begins.
    pub fn line(&self) -> u32 {
        self.line
    }

    /// Whether the rest is all that is left of the file.
    pub fn is_at_end(&self) -> bool {
        self.is_at_end
    }

    pub fn consume(&mut self, bytes: usize) {
        self.line = self.line_at(bytes);
        self.consumed += bytes;
    }

    fn line_at(&self, offset: usize) -> u32 {
        self.line.saturating_add(self.rest()[..offset].matches('\n').count() as u32)
    }

    /// Reads another piece. Returns false at the end of the file.
    pub fn fill(&mut self) -> Result<bool> {
        if self.is_at_end {
            return Ok(false);
        }
        check_item(self.rest().len(), self.line)?;
        self.buffer.drain(..std::mem::take(&mut self.consumed));
        let bytes = self.read_piece()?;
        let (piece, is_valid) = self.decode(&bytes);
        let new: &str =
            if self.is_after_return { piece.strip_prefix('\n').unwrap_or(&piece) } else { &piece };
        let appended = self.append(&new.replace("\r\n", "\n").replace('\r', "\n"));
        self.is_after_return = piece.ends_with('\r');
        if let Some(at) = self.buffer.find('\0') {
            let cause = "a zero byte: the file is binary, UTF-32, or UTF-16 without a byte-order mark; save it as UTF-8";
            return Err(Error::at(self.line_at(at), cause));
        }
        if !is_valid {
            return Err(Error::at(self.line_at(self.buffer.len()), self.why_invalid()));
        }
        appended.map(|()| true)
    }

    fn read_piece(&mut self) -> Result<Vec<u8>> {
        let mut bytes = Vec::with_capacity(PIECE_BYTES);
        self.is_at_end = self.from.take(PIECE_BYTES as u64).read_to_end(&mut bytes)? < PIECE_BYTES;
        // Read a little further, because a UTF-8 character that is cut in half would look like Latin-1.
        if self.latin1 != Latin1::No && !self.is_at_end && !bytes[PIECE_BYTES - 1].is_ascii() {
            self.from.take(3).read_to_end(&mut bytes)?;
        }
        self.bytes_read += bytes.len() as u64;
        self.options.check_size(self.bytes_read)?;
        Ok(bytes)
    }

    /// Returns the text up to the first invalid byte, and whether that is all of it.
    fn decode(&mut self, bytes: &[u8]) -> (String, bool) {
        if self.latin1 == Latin1::Perhaps && !bytes.is_ascii() {
            let is_unicode = Encoding::for_bom(bytes).is_some() || first_utf8(bytes).is_some();
            self.latin1 = if is_unicode { Latin1::No } else { Latin1::Yes };
        }
        if self.is_latin1() {
            let end = first_utf8(bytes).unwrap_or(bytes.len());
            return (bytes[..end].iter().copied().map(char::from).collect(), end == bytes.len());
        }
        // Two bytes of UTF-16 become at most three, and a character may have begun in the last piece.
        let mut piece = String::with_capacity(2 * bytes.len() + 16);
        let (result, _) =
            self.decoder.decode_to_string_without_replacement(bytes, &mut piece, self.is_at_end);
        (piece, result == DecoderResult::InputEmpty)
    }

    fn why_invalid(&self) -> String {
        if self.is_latin1() {
            return "the file mixes Latin-1 and UTF-8; save it as UTF-8".to_owned();
        }
        let encoding = self.decoder.encoding().name();
        let is_unnamed = self.options.format.or(super::detect::by_name(&self.options.file_name)).is_none();
        let advice = if is_unnamed { ", or add --format properties if it is Java's" } else { "" };
        format!(
            "not valid {encoding}: the file is binary, cut, or has text in an encoding like Latin-1; save it as UTF-8{advice}"
        )
    }

    fn append(&mut self, piece: &str) -> Result<()> {
        let Some(comments) = &mut self.comments else {
            self.buffer += piece;
            return Ok(());
        };
        self.buffer += &comments.blank(piece);
        if self.is_at_end {
            self.buffer += comments.finish()?;
        }
        Ok(())
    }

    /// Mentions a nearby no-break space in an error, because editors do not show it. The previous line counts too,
    /// since a parser may fail one line late.
    pub fn name_no_break_space(&self, mut error: Error) -> Error {
        let Some(last) = error.line else { return error };
        let first = self.line.saturating_sub(self.buffer[..self.consumed].matches('\n').count() as u32);
        let near = (first..=last).zip(self.buffer.split('\n')).filter(|(line, _)| last - line <= 1);
        if let Some((line, _)) = near.filter(|(_, text)| text.contains('\u{a0}')).last() {
            error.cause += &format!(" (line {line} has a no-break space, U+00A0, which is no blank)");
        }
        error
    }

    /// The number and text of the next line, without its line end.
    pub fn next_line(&mut self) -> Result<Option<(u32, String)>> {
        while !self.rest().contains('\n') && self.fill()? {}
        let Some(whole) = self.rest().split_inclusive('\n').next() else { return Ok(None) };
        let line = (self.line, whole.trim_end_matches('\n').to_owned());
        self.consume(whole.len());
        Ok(Some(line))
    }

    pub fn next_char(&mut self) -> Result<Option<char>> {
        while self.rest().is_empty() && self.fill()? {}
        Ok(self.rest().chars().next().inspect(|c| {
            self.consumed += c.len_utf8();
            self.line = self.line.saturating_add(u32::from(*c == '\n'));
        }))
    }
}

/// The offset of the first valid non-ASCII UTF-8 character.
fn first_utf8(bytes: &[u8]) -> Option<usize> {
    let mut offset = 0;
    for chunk in bytes.utf8_chunks() {
        if let Some(at) = chunk.valid().bytes().position(|byte| !byte.is_ascii()) {
            return Some(offset + at);
        }
        offset += chunk.valid().len() + chunk.invalid().len();
    }
    None
}

/// Limits the bytes that a reader collects for one key.
pub fn check_item(bytes: usize, line: u32) -> Result<()> {
    if bytes > ITEM_BYTES_MAX {
        let cause =
            format!("an entry is longer than {} MiB; shorten it, or close its quote", ITEM_BYTES_MAX >> 20);
        return Err(Error::at(line, cause));
    }
    Ok(())
}

/// Removes indentation, and the byte-order mark that files keep when they are concatenated.
pub fn unindent(line: &str) -> &str {
    line.trim_start_matches([' ', '\t', '\x0c', '\u{feff}'])
}
