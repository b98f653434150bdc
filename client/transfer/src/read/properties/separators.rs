//! Finds the lines `#---` and `!---`, which separate documents for Spring Boot. Next to another comment, they are only
//! comments.

use crate::read::text::unindent;

/// The state of a scan over the lines of a file.
#[derive(Default)]
pub struct Separators {
    /// The number of the current document, counted from 1 without empty ones.
    pub count: u32,
    /// The last line in this document that only looks like a separator.
    pub ignored: Option<u32>,
    /// A separator that is not yet followed by a key or a comment.
    pending: Option<u32>,
    /// The first character of the last line, if that was a comment.
    comment: Option<char>,
}

impl Separators {
    /// Processes a comment or an empty line.
    pub fn skip(&mut self, content: &str, line: u32) {
        let sign = unindent(content).chars().next();
        let is_rule = matches!(content.trim_end(), "#---" | "!---");
        if is_rule && sign != self.comment {
            self.pending = Some(line);
            return;
        }
        if sign.is_some() {
            let is_like_a_rule = content.trim().trim_start_matches(['#', '!', ' ']).starts_with("---");
            self.ignored = self.pending.take().or(is_like_a_rule.then_some(line)).or(self.ignored);
        }
        self.comment = sign;
    }

    /// Processes a key, and returns whether it is the first of a document.
    pub fn begins_document(&mut self) -> bool {
        self.comment = None;
        let is_first = self.pending.take().is_some() || self.count == 0;
        if is_first {
            self.count += 1;
            self.ignored = None;
        }
        is_first
    }
}
