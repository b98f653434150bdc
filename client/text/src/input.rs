//! Reads text files written by users: configuration, batches, transactions. For the programs of DtKV.
//!
//! [`Decoder`] turns bytes into text. A byte-order mark decides the encoding; without one it is UTF-8, unless the user
//! names another. Invalid bytes are an error, because a guess or a replacement character would change values.

use encoding_rs::{DecoderResult, UTF_8};
use std::fmt;
use std::fs::File;
use std::io::{self, BufRead, BufReader, Read};
use std::path::Path;
use std::str::FromStr;

/// Maximum size of a text that is read at once, and of a line, in bytes.
pub const TEXT_BYTES_MAX: usize = 16 << 20;

/// Why a text cannot be read. Show it after the name of the file and a colon.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum Unreadable {
    /// The file does not exist, is a directory, or is not readable.
    #[error("cannot be read: {0}")]
    Io(#[from] io::Error),
    /// A line has bytes that are invalid in the encoding.
    #[error("line {line} is not {encoding}; save the text as UTF-8")]
    Malformed {
        /// Line, counted from 1.
        line: usize,
        /// The encoding in which the text was read.
        encoding: Encoding,
    },
    /// One of the first two characters is zero. That is valid UTF-8, but no format begins so.
    #[error(
        "line 1 has a zero byte: the text is binary, UTF-32, or UTF-16 without a byte-order mark; save it as UTF-8"
    )]
    ZeroByte,
    /// The text exceeds [`TEXT_BYTES_MAX`].
    #[error("the text, or a line of it, is longer than {} MiB; split it", TEXT_BYTES_MAX >> 20)]
    TooLong,
}

/// The encoding of a text without a byte-order mark, by its label in the WHATWG Encoding Standard. The default is UTF-8.
#[derive(Clone, Copy, Debug)]
pub struct Encoding(&'static encoding_rs::Encoding);

impl Default for Encoding {
    fn default() -> Encoding {
        Encoding(UTF_8)
    }
}

impl FromStr for Encoding {
    type Err = &'static str;

    fn from_str(label: &str) -> Result<Encoding, &'static str> {
        let encoding = encoding_rs::Encoding::for_label_no_replacement(label.as_bytes());
        encoding
            .map(Encoding)
            .ok_or("expected an encoding like utf-8, latin1, windows-1251, shift_jis or utf-16le")
    }
}

impl fmt::Display for Encoding {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.0.name())
    }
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
    read_with_encoding(from, Encoding::default())
}

/// Like [`read`], in the encoding that the user has named.
///
/// # Errors
/// See [`Unreadable`].
pub fn read_with_encoding(from: impl BufRead, encoding: Encoding) -> Result<String, Unreadable> {
    let mut text = String::new();
    for line in Lines::with_encoding(from, encoding) {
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
        Lines::with_encoding(from, Encoding::default())
    }

    /// Like [`Lines::new`], in the encoding that the user has named.
    pub fn with_encoding(from: R, encoding: Encoding) -> Lines<R> {
        Lines { from, decoder: Decoder::new(encoding) }
    }
}

impl<R: BufRead> Iterator for Lines<R> {
    type Item = Result<String, Unreadable>;

    fn next(&mut self) -> Option<Self::Item> {
        self.decoder.read_line(&mut self.from).transpose()
    }
}

/// A streaming decoder for one text.
#[derive(Debug)]
pub struct Decoder {
    inner: encoding_rs::Decoder,
    line: usize,
    is_at_end: bool,
}

impl Default for Decoder {
    fn default() -> Decoder {
        Decoder::new(Encoding::default())
    }
}

impl Decoder {
    /// A byte-order mark overrides `encoding`.
    pub fn new(encoding: Encoding) -> Decoder {
        Decoder { inner: encoding.0.new_decoder(), line: 0, is_at_end: false }
    }

    /// Decodes the next piece, which may end inside a character. Returns the text up to the first invalid byte, and
    /// whether that is all of it.
    ///
    /// # Panics
    /// If an earlier piece was the last one.
    pub fn decode(&mut self, bytes: &[u8], is_last: bool) -> (String, bool) {
        let capacity = self.inner.max_utf8_buffer_length_without_replacement(bytes.len());
        let mut text =
            String::with_capacity(capacity.expect("pieces are far smaller than the address space"));
        let (result, _) = self.inner.decode_to_string_without_replacement(bytes, &mut text, is_last);
        (text, result == DecoderResult::InputEmpty)
    }

    /// The encoding in effect, after the byte-order mark.
    pub fn encoding(&self) -> Encoding {
        Encoding(self.inner.encoding())
    }

    /// Returns the next line, without its end; `None` at the end of the text. Consumes no more than that line, so the
    /// reader can be shared.
    ///
    /// # Errors
    /// See [`Unreadable`].
    pub fn read_line(&mut self, mut from: impl BufRead) -> Result<Option<String>, Unreadable> {
        self.line += 1;
        let mut bytes = Vec::new();
        let mut text = String::new();
        while !self.is_at_end && !text.ends_with('\n') {
            let start = bytes.len();
            // In UTF-16, 0x0A is half of a character, and the next byte may complete the line end.
            let limit = if bytes.ends_with(b"\n") { 1 } else { TEXT_BYTES_MAX as u64 + 1 };
            self.is_at_end = from.by_ref().take(limit).read_until(b'\n', &mut bytes)? == 0;
            if bytes.len() > TEXT_BYTES_MAX {
                return Err(Unreadable::TooLong);
            }
            let (piece, is_valid) = self.decode(&bytes[start..], self.is_at_end);
            text += &piece;
            if self.line == 1 && text.chars().take(2).any(|c| c == '\0') {
                return Err(Unreadable::ZeroByte);
            }
            if !is_valid {
                return Err(Unreadable::Malformed { line: self.line, encoding: self.encoding() });
            }
        }
        Ok((!text.is_empty()).then(|| text.trim_end_matches(['\r', '\n']).to_owned()))
    }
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
            (b"a\nput b caf\xE9\n".to_vec(), "line 2 is not UTF-8; save the text as UTF-8"),
            (b"a \xE9".to_vec(), "line 1 is not UTF-8"),
            (encoded(TEXT, u16::to_le_bytes), "UTF-16 without a byte-order mark"),
            (encoded(TEXT, u16::to_be_bytes), "UTF-16 without a byte-order mark"),
            (b"\xFF\xFE\0\0a\0\0\0".to_vec(), "UTF-32"),
            (cut[..cut.len() - 1].to_vec(), "line 1 is not UTF-16LE"),
            (b"\xFF\xFE\x00\xD8a\0".to_vec(), "line 1 is not UTF-16LE"),
        ] {
            let error = read(bytes.as_slice()).unwrap_err().to_string();
            assert!(error.contains(wanted), "{error}");
        }
    }

    #[test]
    fn a_named_encoding_applies_unless_the_text_has_a_byte_order_mark() {
        let read = |bytes: &[u8], label: &str| {
            let encoding = label.parse().expect("a label");
            read_with_encoding(bytes, encoding).unwrap_or_else(|error| error.to_string())
        };
        assert_eq!(read(b"caf\xE9 \x80\r\n", "latin1"), "café €\n");
        assert_eq!(read(b"\x93\xFA\x96\x7B", "Shift_JIS"), "日本\n");
        assert_eq!(read(&encoded(TEXT, u16::to_le_bytes), "utf-16le"), TEXT);
        assert_eq!(read("\u{feff}café".as_bytes(), "latin1"), "café\n");
        assert_eq!(read(b"a\n\x93\n", "shift_jis"), "line 2 is not Shift_JIS; save the text as UTF-8");
        assert!("utf-32".parse::<Encoding>().is_err());
    }

    #[test]
    fn a_line_is_read_without_the_bytes_after_it() {
        let first = "\u{feff}\u{a0a}\u{10a}\n";
        for line in [first.into(), encoded(first, u16::to_le_bytes), encoded(first, u16::to_be_bytes)] {
            let bytes = [line, b"\xFFrest".to_vec()].concat();
            let mut rest = bytes.as_slice();
            assert_eq!(Decoder::default().read_line(&mut rest).unwrap().as_deref(), Some("\u{a0a}\u{10a}"));
            assert_eq!(rest, b"\xFFrest");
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
