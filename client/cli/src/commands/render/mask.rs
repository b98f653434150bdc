//! Redacts values from the messages of other programs, so that secrets do not reach the log.

use super::filters::{from_base64, nginx, yaml_text};
use crate::commands::follow::name_of;
use base64::prelude::{BASE64_STANDARD, Engine};
use dtkv_client::selection::Nodes;
use std::collections::BTreeSet;
use std::ops::Range;

/// Shorter texts, like `80` or `on`, are not secrets, and occur everywhere.
const BYTES_MIN: usize = 4;
/// Words of a value are masked from this length on: parsers quote the word that they stumble over.
const WORD_BYTES_MIN: usize = 8;

/// Replaces each line and each long word of a value by the name of its key.
pub fn mask(message: &str, snapshot: &Nodes) -> String {
    let mut found: Vec<(Range<usize>, &[u8])> = Vec::new();
    // Many keys can have the same value.
    let mut is_masked = vec![false; message.len()];
    for node in snapshot.nodes() {
        let value = String::from_utf8_lossy(node.value.as_deref().unwrap_or_default());
        let bytes = node
            .value
            .as_ref()
            .filter(|bytes| bytes.len() >= BYTES_MIN && value != "true" && value != "false");
        for part in parts(&value).into_iter().chain(bytes.map(|bytes| BASE64_STANDARD.encode(bytes))) {
            for (start, _) in message.match_indices(&part) {
                let range = start..start + part.len();
                if is_masked[range.clone()].contains(&false) {
                    is_masked[range.clone()].fill(true);
                    found.push((range, &node.key));
                }
            }
        }
    }
    found.sort_by_key(|(range, _)| (range.start, std::cmp::Reverse(range.end)));
    let mut masked = String::new();
    let mut done = 0;
    for (range, key) in found {
        if range.end > done {
            masked += &format!("{}<value of {}>", &message[done..range.start.max(done)], name_of(key));
            done = range.end;
        }
    }
    masked + &message[done..]
}

/// The fragments by which a value is recognized, both as it is and as the filters for other formats write it.
fn parts(value: &str) -> BTreeSet<String> {
    let mut parts = BTreeSet::new();
    if matches!(value, "true" | "false") {
        return parts;
    }
    for text in [value.to_owned()].into_iter().chain(from_base64(value)) {
        // The filter `nginx` puts a variable in place of each `$`.
        let lines = text.lines().chain(text.split(['\n', '$'])).map(str::trim);
        let words = text.split(|c: char| c.is_whitespace() || "\"';,{}".contains(c));
        let lines = lines.filter(|line| line.len() >= BYTES_MIN);
        for part in lines.chain(words.filter(|word| word.len() >= WORD_BYTES_MIN)) {
            let quoted = [yaml_text(part)].into_iter().chain(nginx(part, None));
            parts.extend(quoted.map(|quoted| quoted[1..quoted.len() - 1].to_owned()));
            parts.extend([part.to_owned(), as_in_json(part)]);
        }
    }
    parts
}

/// As the filter `tojson` writes it, without the quotes.
fn as_in_json(text: &str) -> String {
    let quoted = serde_json::Value::from(text).to_string();
    let escape =
        |c: char| if "<>&'".contains(c) { format!("\\u{:04x}", u32::from(c)) } else { c.to_string() };
    quoted[1..quoted.len() - 1].chars().map(escape).collect()
}
