//! Finds the place where two values differ, for a preview.

use crate::spool::{Spool, SpoolRef};
use serde::Serialize;
use std::io;

/// How many characters of each value are shown, and how many of them are before the difference.
const SHOWN_MAX: usize = 60;
const CONTEXT: usize = 20;
const CUT: &str = "…";

/// The first position at which a stored value and its replacement differ.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct Difference {
    /// The number of equal bytes before the difference.
    pub offset: usize,
    /// The line of the difference, counted from 1.
    pub line: usize,
    /// An excerpt of the stored value around the difference, with `…` where it is cut. It is in hex, after `0x`, if
    /// either value is not UTF-8.
    pub old: String,
    /// The corresponding excerpt of the new value.
    pub new: String,
    /// Whether the values also differ after these excerpts.
    pub has_more: bool,
}

/// A [`Difference`] with its excerpts in the spool, because there can be millions.
pub struct Spooled {
    offset: u32,
    line: u32,
    old: SpoolRef,
    new: SpoolRef,
    has_more: bool,
}

impl Spooled {
    pub fn between(old: &[u8], new: &[u8], spool: &mut Spool) -> io::Result<Spooled> {
        let Difference { offset, line, old, new, has_more } = Difference::between(old, new);
        let old = spool.push(old.as_bytes())?;
        let new = spool.push(new.as_bytes())?;
        Ok(Spooled { offset: offset as u32, line: line as u32, old, new, has_more })
    }

    pub fn get(&self, spool: &Spool) -> io::Result<Difference> {
        let text = |place: SpoolRef| String::from_utf8(spool.get(place)?).map_err(io::Error::other);
        let offset = self.offset as usize;
        let line = self.line as usize;
        Ok(Difference { offset, line, old: text(self.old)?, new: text(self.new)?, has_more: self.has_more })
    }
}

impl Difference {
    /// Compares two values that differ.
    pub fn between(old: &[u8], new: &[u8]) -> Difference {
        let offset = old.iter().zip(new).take_while(|(a, b)| a == b).count();
        let ends = old[offset..].iter().rev().zip(new[offset..].iter().rev());
        let equal_end = ends.take_while(|(a, b)| a == b).count();
        let [(old_text, old_end), (new_text, new_end)] = match (str::from_utf8(old), str::from_utf8(new)) {
            (Ok(old), Ok(new)) => [old, new].map(|value| text_excerpt(value, offset)),
            _ => [old, new].map(|value| hex_excerpt(value, offset)),
        };
        Difference {
            offset,
            line: old[..offset].iter().filter(|byte| **byte == b'\n').count() + 1,
            old: old_text,
            new: new_text,
            has_more: old_end + equal_end < old.len() || new_end + equal_end < new.len(),
        }
    }

    /// Whether the excerpts leave out the beginning of the values.
    pub fn is_far(&self) -> bool {
        self.old.starts_with(CUT) && self.offset > CONTEXT
    }
}

/// Returns an excerpt around `offset`, and the offset at which the excerpt ends.
fn text_excerpt(value: &str, offset: usize) -> (String, usize) {
    let before = |count: usize| value[..value.floor_char_boundary(offset)].char_indices().nth_back(count);
    let start = before(SHOWN_MAX - CONTEXT).and(before(CONTEXT - 1)).map_or(0, |(at, _)| at);
    let end = value[start..].char_indices().nth(SHOWN_MAX).map_or(value.len(), |(at, _)| start + at);
    (marked(&value[start..end], start > 0, end < value.len()), end)
}

fn hex_excerpt(value: &[u8], offset: usize) -> (String, usize) {
    let start = if offset > CONTEXT { offset - CONTEXT / 2 } else { 0 };
    let end = value.len().min(start + SHOWN_MAX / 2);
    let digits: String = value[start..end].iter().map(|byte| format!("{byte:02x}")).collect();
    (marked(&format!("0x{digits}"), start > 0, end < value.len()), end)
}

fn marked(text: &str, is_start_cut: bool, is_end_cut: bool) -> String {
    let mark = |is_cut: bool| if is_cut { CUT } else { "" };
    format!("{}{text}{}", mark(is_start_cut), mark(is_end_cut))
}
