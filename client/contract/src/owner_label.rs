//! Owner labels: readable descriptions of the caller behind a client id, sanitized for terminals.

use crate::v1::OwnerLabel;
use std::fmt;

/// Each part is cut to this length, so that a whole label is encoded in less than 256 bytes.
pub const PART_BYTES_MAX: usize = 80;

impl OwnerLabel {
    /// Builds a label from untrusted texts. Truncates them, and replaces characters that could disturb a terminal.
    #[doc(hidden)]
    pub fn new(name: &str, identity: &str, host: &str) -> OwnerLabel {
        let [name, identity, host] = [name, identity, host].map(part);
        OwnerLabel { name, identity, host }
    }
}

fn part(text: &str) -> String {
    let is_cut = text.len() > PART_BYTES_MAX;
    let kept = if is_cut { &text[..text.floor_char_boundary(PART_BYTES_MAX - 3)] } else { text };
    printable(kept) + if is_cut { "..." } else { "" }
}

/// Replaces control characters and bidirectional overrides, which could disturb a terminal.
pub(crate) fn printable(text: &str) -> String {
    let changes_direction = |c| matches!(c, '\u{202a}'..='\u{202e}' | '\u{2066}'..='\u{2069}');
    text.replace(|c: char| c.is_control() || changes_direction(c), "?")
}

/// Quotes an untrusted text so that it cannot spoof an identity. Many characters look like a closing quote, so
/// non-ASCII characters other than letters and digits are escaped. Some letters look like one too, so all are escaped
/// if the text has a colon, which an imitated identity needs.
fn quoted(text: &str) -> String {
    let is_modifier = |c| matches!(c, '\u{2b0}'..='\u{2ff}' | '\u{374}' | '\u{ff9e}');
    let keeps_letters = !text.contains(':');
    let is_plain = |c: char| c.is_ascii() || keeps_letters && c.is_alphanumeric() && !is_modifier(c);
    let escape = |c: char| if is_plain(c) { c.to_string() } else { c.escape_unicode().to_string() };
    format!("{text:?}").chars().map(escape).collect()
}

impl fmt::Display for OwnerLabel {
    /// Like `"nightly" as token:backup on "host-a"`. Texts that the caller chose are in quotes, so that they cannot
    /// pass for an identity.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let OwnerLabel { name, identity, host } = self;
        let parts = [
            (name, quoted(name)),
            (identity, format!("as {identity}")),
            (host, format!("on {}", quoted(host))),
        ];
        let shown = parts.into_iter().filter(|(part, _)| !part.is_empty()).map(|(_, text)| text);
        f.write_str(&Vec::from_iter(shown).join(" "))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use prost::Message;

    #[test]
    fn labels_are_short_and_harmless() {
        let long = "张".repeat(100);
        assert!(OwnerLabel::new(&long, &"i".repeat(81), &"h".repeat(80)).encoded_len() < 256);
        assert_eq!(OwnerLabel::new("a\x1b[2J\" as x", "", "b\n").to_string(), r#""a?[2J\" as x" on "b?""#);
    }

    #[test]
    fn a_name_cannot_close_its_quotes_with_a_look_alike() {
        let shown = |name| OwnerLabel::new(name, "", "").to_string();
        assert_eq!(shown("Zoë” as deploy on ʺh"), r#""Zoë\u{201d} as deploy on \u{2ba}h""#);
        assert_eq!(shown("aᐦ as token:deploy on ᐦh"), r#""a\u{1426} as token:deploy on \u{1426}h""#);
    }
}
