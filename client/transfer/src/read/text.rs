//! Decodes UTF-8 or UTF-16 piece by piece, and turns all line ends into `\n`. Unlike `dtkv_text::input`, it does not
//! hold whole lines: etcd prints all keys on one.

use super::ReadOptions;
use crate::error::{Error, Result};
use encoding_rs::{Decoder, DecoderResult, UTF_8};
use std::io::Read;

const PIECE_BYTES: usize = 256 << 10;
/// Enough for the longest value, even if each of its bytes is escaped.
const ITEM_BYTES_MAX: usize = 8 << 20;

pub struct Text<'a> {
    from: &'a mut dyn Read,
    options: &'a ReadOptions,
    decoder: Decoder,
    buffer: String,
    consumed: usize,
    bytes_read: u64,
    line: u32,
    is_after_return: bool,
    is_at_end: bool,
}

impl<'a> Text<'a> {
    /// Reads the first piece.
    pub fn new(from: &'a mut dyn Read, options: &'a ReadOptions) -> Result<Text<'a>> {
        let mut text = Text {
            from,
            options,
            // A byte-order mark overrides the encoding.
            decoder: UTF_8.new_decoder(),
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

    /// What has been read, but not consumed.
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

    /// Adds a piece to the rest. Returns false if there was none.
    pub fn fill(&mut self) -> Result<bool> {
        if self.is_at_end {
            return Ok(false);
        }
        check_item(self.rest().len(), self.line)?;
        self.buffer.drain(..std::mem::take(&mut self.consumed));
        let mut bytes = Vec::with_capacity(PIECE_BYTES);
        self.bytes_read += self.from.take(PIECE_BYTES as u64).read_to_end(&mut bytes)? as u64;
        self.options.check_size(self.bytes_read)?;
        self.is_at_end = bytes.len() < PIECE_BYTES;

        // Two bytes of UTF-16 become at most three, and a character may have begun in the last piece.
        let mut piece = String::with_capacity(2 * bytes.len() + 16);
        let (result, _) =
            self.decoder.decode_to_string_without_replacement(&bytes, &mut piece, self.is_at_end);
        let new = piece.strip_prefix('\n').filter(|_| self.is_after_return).unwrap_or(&piece);
        self.buffer += &new.replace("\r\n", "\n").replace('\r', "\n");
        self.is_after_return = piece.ends_with('\r');
        if let Some(at) = self.buffer.find('\0') {
            let cause = "a zero byte: the file is binary, UTF-32, or UTF-16 without a byte-order mark; save it as UTF-8";
            return Err(Error::at(self.line_at(at), cause));
        }
        if result != DecoderResult::InputEmpty {
            let encoding = self.decoder.encoding().name();
            let cause = format!(
                "not valid {encoding}: the file is binary, cut, or in an encoding like Latin-1; save it as UTF-8"
            );
            return Err(Error::at(self.line_at(self.buffer.len()), cause));
        }
        Ok(true)
    }

    /// The next line without its end, after its number.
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

/// Limits what a reader collects for one key.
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
