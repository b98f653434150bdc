//! The position of a watch as text, in the format that the libraries of all languages share. Pure.

use crate::error::Error;
use crate::keyspace::cursor::{Cursor, Position};
use crate::v1;
use bytes::Bytes;
use std::fmt;
use std::str::FromStr;

/// A position among the changes of a watched key, for [`Group::watch_writes_after`](crate::Group::watch_writes_after).
///
/// Save it with `to_string`, and read it with `parse`. The libraries for Go, Python and Java use the same text.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct WatchCursor(pub(super) Scope);

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Scope {
    /// Within a partition or a numbered group.
    Partition(v1::WatchCursor),
    /// Across partitions: an encoded [`Cursor`].
    Keyspace(Bytes),
}

impl WatchCursor {
    /// The position before the changes with this index. To continue after a write, pass its index plus 1. Only for a key
    /// within one partition.
    pub fn at(index: u64) -> WatchCursor {
        WatchCursor(Scope::Partition(v1::WatchCursor { index: index.max(1), skip: 0, generation: 0 }))
    }

    /// The position in each shard. A watch within a partition counts as one of shard 0.
    #[doc(hidden)]
    pub fn positions(&self) -> Vec<Position> {
        match &self.0 {
            Scope::Partition(cursor) => vec![Position::new(0, 0, *cursor)],
            Scope::Keyspace(bytes) => Cursor::read(bytes).unwrap_or_default().positions,
        }
    }

    /// Reverses [`WatchCursor::positions`].
    pub(crate) fn from_positions(cursor: &Cursor, spans_partitions: bool) -> WatchCursor {
        match cursor.positions.first() {
            Some(position) if !spans_partitions => WatchCursor(Scope::Partition(position.in_shard())),
            _ => WatchCursor(Scope::Keyspace(cursor.to_bytes())),
        }
    }

    /// The position after further events of one shard, which have these indexes.
    pub(super) fn after(&self, shard: u32, indexes: &[u64]) -> WatchCursor {
        self.changed(|cursor| indexes.iter().for_each(|index| cursor.pass(shard, *index)))
    }

    /// The position before the event of one shard that is the first with this index.
    pub(super) fn before(&self, shard: u32, index: u64) -> WatchCursor {
        self.changed(|cursor| {
            if let Some(position) = cursor.position(shard) {
                position.index = index;
                position.skip = 0;
            }
        })
    }

    fn changed(&self, change: impl FnOnce(&mut Cursor)) -> WatchCursor {
        let mut cursor = Cursor { positions: self.positions() };
        change(&mut cursor);
        match (&self.0, cursor.positions.first()) {
            (_, None) => self.clone(),
            (Scope::Partition(_), Some(position)) => WatchCursor(Scope::Partition(position.in_shard())),
            (Scope::Keyspace(_), Some(_)) => WatchCursor(Scope::Keyspace(cursor.to_bytes())),
        }
    }
}

impl fmt::Display for WatchCursor {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.0 {
            Scope::Partition(cursor) => write!(f, "{}.{}.{}", cursor.index, cursor.skip, cursor.generation),
            Scope::Keyspace(bytes) => write!(f, "k{bytes:x}"),
        }
    }
}

impl FromStr for WatchCursor {
    type Err = Error;

    fn from_str(text: &str) -> Result<WatchCursor, Error> {
        // A cursor is often read from a file.
        let text = text.trim_start_matches('\u{feff}').trim();
        let scope = match text.strip_prefix('k') {
            Some(digits) => parse_hex(digits).map(Scope::Keyspace),
            None => parse_numbers(text).map(Scope::Partition),
        };
        let invalid =
            || Error::invalid(format!("\"{text:.80}\" is not a cursor; pass one that a watch has returned"));
        scope.map(WatchCursor).ok_or_else(invalid)
    }
}

fn parse_hex(digits: &str) -> Option<Bytes> {
    let (pairs @ [_, ..], []) = digits.as_bytes().as_chunks::<2>() else { return None };
    let digit = |byte: u8| char::from(byte).to_digit(16);
    pairs.iter().map(|&[high, low]| Some((digit(high)? * 16 + digit(low)?) as u8)).collect()
}

fn parse_numbers(text: &str) -> Option<v1::WatchCursor> {
    let (index, rest) = text.split_once('.')?;
    let (skip, generation) = rest.split_once('.')?;
    Some(v1::WatchCursor {
        index: index.parse().ok()?,
        skip: skip.parse().ok()?,
        generation: generation.parse().ok()?,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn text_is_read_back_also_from_a_file() {
        for text in ["7.2.18446744073709551615", "k0a00ff"] {
            let cursor: WatchCursor = format!("\u{feff}{text}\r\n").parse().unwrap();
            assert_eq!(cursor.to_string(), text);
        }
        for text in ["", "k", "k0", "kzz", "kää", "7", "7.2", "7.2.1.0", "7.-2.1"] {
            assert!(text.parse::<WatchCursor>().is_err(), "{text}");
        }
    }

    #[test]
    fn events_of_one_index_are_counted() {
        assert_eq!(WatchCursor::at(5).after(0, &[5, 8, 8]).to_string(), "8.2.0");
    }
}
