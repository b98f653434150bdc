//! Keeps values out of the log when another program quotes them.

use crate::commands::follow::name_of;
use dtkv_client::selection::Nodes;
use std::ops::Range;

/// Shorter texts, like `80` or `on`, are no secrets and occur everywhere.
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
        let lines = value.lines().map(str::trim).filter(|line| line.len() >= BYTES_MIN);
        let words = value.split(|c: char| c.is_whitespace() || "\"';,{}".contains(c));
        let parts = lines.chain(words.filter(|word| word.len() >= WORD_BYTES_MIN));
        for part in parts.flat_map(|part| [part.to_owned(), as_in_json(part)]) {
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
    let (mut masked, mut done) = (String::new(), 0);
    for (range, key) in found {
        if range.end > done {
            masked += &format!("{}<value of {}>", &message[done..range.start.max(done)], name_of(key));
            done = range.end;
        }
    }
    masked + &message[done..]
}

/// As the filter `tojson` writes it, without the quotes.
fn as_in_json(text: &str) -> String {
    let quoted = serde_json::Value::from(text).to_string();
    let escape =
        |c: char| if "<>&'".contains(c) { format!("\\u{:04x}", u32::from(c)) } else { c.to_string() };
    quoted[1..quoted.len() - 1].chars().map(escape).collect()
}
