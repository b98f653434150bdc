//! Quotes names and values.

use base64::prelude::{BASE64_STANDARD, Engine};

/// Quotes a string so that it is valid in both JSON and YAML, which allows fewer characters.
pub fn json(text: &str) -> String {
    let is_coded = |c: char| matches!(c, '\u{2028}' | '\u{2029}' | '\u{feff}' | '\u{fffe}' | '\u{ffff}');
    format!("\"{}\"", escape(text, |_, c| c == '"', is_coded))
}

/// A field of JSON Lines.
pub fn field(name: &str, bytes: &[u8]) -> String {
    match str::from_utf8(bytes) {
        Ok(text) => format!(r#""{name}":{}"#, json(text)),
        Err(_) => format!(r#""{name}_base64":"{}""#, BASE64_STANDARD.encode(bytes)),
    }
}

/// A line in ASCII, because Java reads properties as Latin-1 or as UTF-8, depending on the call.
pub fn property(name: &str, value: &str) -> String {
    let name = escape(name, |_, c| " =:#!;".contains(c), |c| !c.is_ascii());
    format!("{name}={}\n", escape(value, |at, c| at == 0 && c == ' ', |c| !c.is_ascii()))
}

/// Puts a backslash before special characters, and writes control characters and those that match `is_coded` as
/// `\uXXXX`.
fn escape(text: &str, is_special: impl Fn(usize, char) -> bool, is_coded: impl Fn(char) -> bool) -> String {
    let mut escaped = String::with_capacity(text.len());
    for (at, c) in text.char_indices() {
        match c {
            '\n' => escaped += r"\n",
            '\r' => escaped += r"\r",
            '\t' => escaped += r"\t",
            c if c == '\\' || is_special(at, c) => escaped.extend(['\\', c]),
            c if c.is_control() || is_coded(c) => {
                escaped.extend(c.encode_utf16(&mut [0; 2]).iter().map(|unit| format!(r"\u{unit:04x}")));
            }
            c => escaped.push(c),
        }
    }
    escaped
}
