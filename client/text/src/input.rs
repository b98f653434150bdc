//! Reads text files written by users: configuration, batches, transactions. For the programs of DtKV.
//!
//! Accepts UTF-8 and UTF-16, with or without a byte-order mark as the encoding requires, and both kinds of line ends.
//! Refuses other encodings instead of guessing, because a wrong guess would change values.

use std::fs::File;
use std::io::{self, BufRead, BufReader, Read};
use std::path::Path;

/// Maximum size of a text that is read at once, and of a line, in bytes.
pub const TEXT_BYTES_MAX: usize = 16 << 20;

/// Why a text cannot be read. Show it after the name of the file and a colon.
#[derive(Debug, thiserror::Error)]
pub enum Unreadable {
    /// The file does not exist, is a directory, or is not readable.
    #[error("cannot be read: {0}")]
    Io(#[from] io::Error),
    /// The text is not UTF-8 and has no other byte-order mark.
    #[error(
        "line {line} is not UTF-8 (byte 0x{byte:02x}); the text seems to be in a legacy encoding such as \
         Windows-1252. Save it as UTF-8"
    )]
    NotUtf8 {
        /// Line, counted from 1.
        line: usize,
        /// The first invalid byte.
        byte: u8,
    },
    /// The text has the byte-order mark of UTF-16, but is invalid.
    #[error("line {line} is not valid UTF-16, although the text is marked as such. Save it as UTF-8")]
    NotUtf16 {
        /// Line, counted from 1.
        line: usize,
    },
    /// The text has another Unicode encoding.
    #[error("the text is in {0}. Save it as UTF-8")]
    Encoding(&'static str),
    /// The text exceeds [`TEXT_BYTES_MAX`].
    #[error("the text, or a line of it, is longer than {} MiB; split it", TEXT_BYTES_MAX >> 20)]
    TooLong,
}

/// Reads a whole file, and converts line ends to `\n`.
///
/// # Errors
/// See [`Unreadable`].
pub fn read_file(path: &Path) -> Result<String, Unreadable> {
    read(BufReader::new(File::open(path)?))
}

/// Like [`read_file`], from any reader.
///
/// # Errors
/// See [`Unreadable`].
pub fn read(from: impl BufRead) -> Result<String, Unreadable> {
    let mut text = String::new();
    for line in Lines::new(from) {
        text += &line?;
        text.push('\n');
        if text.len() > TEXT_BYTES_MAX {
            return Err(Unreadable::TooLong);
        }
    }
    Ok(text)
}

/// Iterates over the lines of a text, without their ends.
pub struct Lines<R> {
    from: R,
    decoder: Decoder,
}

impl<R: BufRead> Lines<R> {
    /// Creates the iterator, without reading anything yet.
    pub fn new(from: R) -> Lines<R> {
        Lines { from, decoder: Decoder::default() }
    }
}

impl<R: BufRead> Iterator for Lines<R> {
    type Item = Result<String, Unreadable>;

    fn next(&mut self) -> Option<Self::Item> {
        self.decoder.read_line(&mut self.from).transpose()
    }
}

#[derive(Clone, Copy, Debug)]
enum Encoding {
    Utf8,
    Utf16(fn([u8; 2]) -> u16),
}

/// Reads single lines from a shared reader, without consuming more than a line.
#[derive(Debug, Default)]
pub struct Decoder {
    /// Set with the first line.
    encoding: Option<Encoding>,
    line: usize,
}

impl Decoder {
    /// Returns the next line, without its end; `None` at the end of the text.
    ///
    /// # Errors
    /// See [`Unreadable`].
    pub fn read_line(&mut self, mut from: impl BufRead) -> Result<Option<String>, Unreadable> {
        self.line += 1;
        let mut bytes = Vec::new();
        if read_until_line_end(&mut from, &mut bytes)? == 0 {
            return Ok(None);
        }
        let encoding = match self.encoding {
            Some(encoding) => encoding,
            None => *self.encoding.insert(take_mark(&mut bytes)?),
        };
        let line = match encoding {
            Encoding::Utf8 => String::from_utf8(bytes).map_err(|error| {
                let byte = error.as_bytes()[error.utf8_error().valid_up_to()];
                Unreadable::NotUtf8 { line: self.line, byte }
            })?,
            Encoding::Utf16(unit) => self.read_utf16(from, bytes, unit)?,
        };
        let end = line.strip_suffix('\n').unwrap_or(&line).trim_end_matches('\r').len();
        Ok(Some(line[..end].to_string()))
    }

    /// Reads the rest of a line. `bytes` ends with 0x0A, which can be half of another character.
    fn read_utf16(
        &self,
        mut from: impl BufRead,
        mut bytes: Vec<u8>,
        unit: fn([u8; 2]) -> u16,
    ) -> Result<String, Unreadable> {
        let broken = || Unreadable::NotUtf16 { line: self.line };
        loop {
            if !bytes.len().is_multiple_of(2) && from.by_ref().take(1).read_to_end(&mut bytes)? == 0 {
                return Err(broken());
            }
            let is_line = bytes.last_chunk().is_some_and(|last| unit(*last) == u16::from(b'\n'));
            if is_line || read_until_line_end(&mut from, &mut bytes)? == 0 {
                break;
            }
        }
        let (pairs, _) = bytes.as_chunks::<2>();
        let units: Vec<u16> = pairs.iter().map(|&pair| unit(pair)).collect();
        String::from_utf16(&units).map_err(|_| broken())
    }
}

fn read_until_line_end(from: &mut impl BufRead, bytes: &mut Vec<u8>) -> Result<usize, Unreadable> {
    let read = from.by_ref().take(TEXT_BYTES_MAX as u64 + 1).read_until(b'\n', bytes)?;
    if bytes.len() > TEXT_BYTES_MAX { Err(Unreadable::TooLong) } else { Ok(read) }
}

/// Detects the encoding by the first bytes of a text, and removes the byte-order mark.
fn take_mark(bytes: &mut Vec<u8>) -> Result<Encoding, Unreadable> {
    let (encoding, mark) = match bytes.as_slice() {
        [0xFF, 0xFE, 0, 0, ..] | [0, 0, 0xFE, 0xFF, ..] => return Err(Unreadable::Encoding("UTF-32")),
        [0xFF, 0xFE, ..] => (Encoding::Utf16(u16::from_le_bytes), 2),
        [0xFE, 0xFF, ..] => (Encoding::Utf16(u16::from_be_bytes), 2),
        [1..=255, 0, 1..=255, ..] | [0, 1..=255, 0, ..] => {
            return Err(Unreadable::Encoding("UTF-16 without a byte-order mark"));
        }
        [0xEF, 0xBB, 0xBF, ..] => (Encoding::Utf8, 3),
        _ => (Encoding::Utf8, 0),
    };
    bytes.drain(..mark);
    Ok(encoding)
}

#[cfg(test)]
mod tests {
    use super::*;

    const TEXT: &str = "put a é\nput b 😀\n\nĊ਀\n";

    fn encoded(text: &str, bytes: fn(u16) -> [u8; 2]) -> Vec<u8> {
        text.encode_utf16().flat_map(bytes).collect()
    }

    #[test]
    fn byte_order_marks_encodings_and_line_ends_make_no_difference() {
        let windows = TEXT.replace('\n', "\r\n");
        let marked = format!("\u{feff}{TEXT}");
        let marked_windows = format!("\u{feff}{windows}");
        for bytes in [
            TEXT.into(),
            TEXT.trim_end().into(),
            windows.clone().into_bytes(),
            marked.clone().into_bytes(),
            marked_windows.clone().into_bytes(),
            encoded(&marked, u16::to_le_bytes),
            encoded(&marked, u16::to_be_bytes),
            encoded(&marked_windows, u16::to_le_bytes),
        ] {
            assert_eq!(read(bytes.as_slice()).unwrap(), TEXT, "{bytes:x?}");
        }
        assert_eq!(read(&b""[..]).unwrap(), "");
    }

    #[test]
    fn other_encodings_are_named() {
        let cut = encoded("\u{feff}ab", u16::to_le_bytes);
        for (bytes, wanted) in [
            (b"a\nput b caf\xE9\n".to_vec(), "line 2 is not UTF-8 (byte 0xe9)"),
            (b"a \xE9".to_vec(), "line 1 is not UTF-8"),
            (encoded(TEXT, u16::to_le_bytes), "UTF-16 without a byte-order mark"),
            (encoded(TEXT, u16::to_be_bytes), "UTF-16 without a byte-order mark"),
            (b"\xFF\xFE\0\0a\0\0\0".to_vec(), "UTF-32"),
            (cut[..cut.len() - 1].to_vec(), "line 1 is not valid UTF-16"),
            (b"\xFF\xFE\x00\xD8a\0".to_vec(), "line 1 is not valid UTF-16"),
        ] {
            let error = read(bytes.as_slice()).unwrap_err().to_string();
            assert!(error.contains(wanted), "{error}");
        }
    }

    #[test]
    fn endless_text_is_refused() {
        let endless = || BufReader::new(io::repeat(b'x'));
        assert!(matches!(read(endless()), Err(Unreadable::TooLong)));
        let many_lines = ("x".repeat(1 << 20) + "\n").repeat(16);
        assert!(matches!(read(many_lines.as_bytes()), Err(Unreadable::TooLong)));
        assert!(matches!(read((&b"\xFF\xFE"[..]).chain(endless())), Err(Unreadable::TooLong)));
        let cut_in_a_character = "a".to_owned() + &"é".repeat(TEXT_BYTES_MAX / 2);
        assert!(matches!(read(cut_in_a_character.as_bytes()), Err(Unreadable::TooLong)));
    }
}
