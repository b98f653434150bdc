//! The text of a file, piece by piece, with all line ends turned into `\n`. It does not buffer whole lines, because etcd
//! prints all keys on one.

use super::ReadOptions;
use super::comments::Comments;
use crate::error::{Error, Result};
use dtkv_text::input::Decoder;
use std::io::Read;

const PIECE_BYTES: usize = 256 << 10;
/// Enough for the longest value, even if each of its bytes is escaped.
const ITEM_BYTES_MAX: usize = 8 << 20;

pub struct Text<'a> {
    from: &'a mut dyn Read,
    options: &'a ReadOptions,
    decoder: Decoder,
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
    pub fn new(from: &'a mut dyn Read, options: &'a ReadOptions) -> Result<Text<'a>> {
        let mut text = Text {
            from,
            options,
            decoder: Decoder::new(options.encoding),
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
        let (piece, is_valid) = self.decoder.decode(&bytes, self.is_at_end);
        let new: &str =
            if self.is_after_return { piece.strip_prefix('\n').unwrap_or(&piece) } else { &piece };
        let appended = self.append(&new.replace("\r\n", "\n").replace('\r', "\n"));
        self.is_after_return = piece.ends_with('\r');
        if let Some(at) = self.buffer.find('\0') {
            let cause = "a zero byte: the file is binary, UTF-32, or UTF-16 without a byte-order mark; save it as UTF-8";
            return Err(Error::at(self.line_at(at), cause));
        }
        if !is_valid {
            let cause = format!(
                "not valid {}: the file is binary, cut, or in another encoding; save it as UTF-8, or add an option like \
                 --encoding latin1",
                self.decoder.encoding()
            );
            return Err(Error::at(self.line_at(self.buffer.len()), cause));
        }
        appended.map(|()| true)
    }

    fn read_piece(&mut self) -> Result<Vec<u8>> {
        let mut bytes = Vec::with_capacity(PIECE_BYTES);
        self.is_at_end = self.from.take(PIECE_BYTES as u64).read_to_end(&mut bytes)? < PIECE_BYTES;
        self.bytes_read += bytes.len() as u64;
        self.options.check_size(self.bytes_read)?;
        Ok(bytes)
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
