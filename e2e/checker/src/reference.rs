//! Reference pages: an introduction that people write, and below it a part that is generated from the product.
//!
//! A test with access to the facts renders them and calls [`check`]. `e2e/generate` runs all these tests.

mod metrics;

pub use metrics::{metrics, undocumented_metrics};

use anyhow::{Context, Result, bail};
use std::path::Path;

/// If this environment variable is set, [`check`] rewrites the page.
const UPDATE: &str = "DTKV_UPDATE_GOLDEN";

/// The line between the two parts of a page.
const MARKER: &str = "<!-- e2e/generate writes everything below this line. -->\n";

/// Checks the generated part of a page, whose path is relative to the repository.
///
/// # Errors
/// When the page is out of date; the message shows the first difference.
pub fn check(page: &str, generated: &str) -> Result<()> {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("../..").join(page);
    let old = std::fs::read_to_string(&path).with_context(|| format!("read {page}"))?;
    let (introduction, _) =
        old.split_once(MARKER).with_context(|| format!("{page} lacks the line {MARKER}"))?;
    let new = format!("{introduction}{MARKER}\n{}\n", generated.trim());
    if std::env::var_os(UPDATE).is_some() {
        return std::fs::write(&path, new).with_context(|| format!("write {page}"));
    }
    if old != new {
        let same = old.lines().zip(new.lines()).take_while(|(old, new)| old == new).count();
        let [old, new] = [&old, &new].map(|text| text.lines().nth(same).unwrap_or_default());
        bail!(
            "{page}:{} is out of date. Change the product rather than the page, then run e2e/generate.\n   \
             the page: {old}\nthe product: {new}",
            same + 1
        );
    }
    Ok(())
}

/// Plain text as one line of Markdown. Text between backquotes stays code.
pub fn prose(text: &str) -> String {
    let mut line = String::new();
    let mut is_code = false;
    for c in text.split_whitespace().collect::<Vec<_>>().join(" ").chars() {
        is_code ^= c == '`';
        if !is_code && "\\<*$~".contains(c) {
            line.push('\\');
        }
        line.push(c);
    }
    line
}

/// Text as code; nothing if it is empty.
pub fn code(text: &str) -> String {
    if text.is_empty() { String::new() } else { format!("`{text}`") }
}

/// A table of cells in Markdown, followed by an empty line. Empty columns are left out, and so is an empty table.
pub fn table<const N: usize>(head: [&str; N], rows: impl IntoIterator<Item = [String; N]>) -> String {
    let rows: Vec<[String; N]> = rows.into_iter().collect();
    if rows.is_empty() {
        return String::new();
    }
    let columns: Vec<usize> = (0..N).filter(|&n| rows.iter().any(|row| !row[n].is_empty())).collect();
    let line = |row: &[String; N]| {
        let cells: Vec<String> = columns.iter().map(|&n| row[n].replace('|', "\\|")).collect();
        format!("| {} |\n", cells.join(" | "))
    };
    let head = line(&head.map(str::to_owned));
    let rule = "|---".repeat(columns.len());
    format!("{head}{rule}|\n{}\n", rows.iter().map(line).collect::<String>())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn text_cannot_break_a_table() {
        let row = [code("a|b"), code(""), prose("<A> or\n  `<B>`")];
        assert_eq!(table(["x", "y", "z"], [row]), "| x | z |\n|---|---|\n| `a\\|b` | \\<A> or `<B>` |\n\n");
    }
}
