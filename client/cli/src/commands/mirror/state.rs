//! The lock and checkpoint that a mirror keeps in the target, and comparisons of cursors.

use dtkv_cli::error::CommandError;
use dtkv_client::keyspace::cursor::Position;
use dtkv_client::keyspace::partition;
use dtkv_client::limits::check_lock_key;
use dtkv_client::{Node, WatchCursor, names};
use jiff::Timestamp;
use serde::{Deserialize, Serialize};
use std::fmt;

/// The key segment for the mirrors' own keys. Escaping a name never yields it.
const RESERVED: &str = "%mirror";

/// Whether a key belongs to a mirror, and so is never mirrored.
pub fn is_reserved(key: &[u8]) -> bool {
    key.contains(&b'%') && key.split(|byte| *byte == b'.').any(|segment| segment == RESERVED.as_bytes())
}

/// The keys of the lock and the checkpoint, shared by all mirrors of one directory.
#[derive(Debug, PartialEq)]
pub struct OwnKeys {
    pub lock: Vec<u8>,
    pub state: Vec<u8>,
    /// Whether the lock is in the same partition as all mirrored keys, so that its fencing token can guard their
    /// writes.
    pub is_fencing: bool,
}

impl OwnKeys {
    pub fn of(dir: &[u8], depth: u32) -> Result<OwnKeys, CommandError> {
        // Never use the directory itself, where these keys would appear among the mirrored ones.
        let shared = partition::of(dir, depth).filter(|partition| depth == 0 || partition.len() < dir.len());
        let name = names::escape(dir);
        let mut segments = Vec::from_iter(shared.filter(|partition| !partition.is_empty()));
        segments.extend([RESERVED.as_bytes(), name.as_bytes()]);
        if shared.is_none() {
            segments.resize(segments.len().max(depth as usize), b"%");
        }
        let key = |last: &str| [&segments.join(&b'.'), last.as_bytes()].join(&b'.');
        let lock = key("lock");
        let state = key("state");
        check_lock_key(&lock).map_err(|_| {
            CommandError::usage("the key is too long to name a lock; mirror a directory above it")
        })?;
        Ok(OwnKeys { lock, state, is_fencing: shared.is_some() })
    }
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Identity {
    pub cluster: String,
    pub keyspace: String,
}

impl fmt::Display for Identity {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "keyspace {} of cluster {}", self.keyspace, self.cluster)
    }
}

/// A checkpoint. Later releases may add fields.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct State {
    pub source: Identity,
    /// The target has the source's writes up to this cursor. Its generations also identify the source.
    #[serde(with = "as_text")]
    pub cursor: WatchCursor,
    /// All changes of the target up to this cursor have been audited.
    #[serde(with = "as_text")]
    pub target_cursor: WatchCursor,
    /// Whether a comparison is unfinished, so that the next mirror must start one too.
    pub comparing: bool,
    /// The target has every write from before this time, by the clock of the mirror. Absent during the first copy.
    pub complete_at: Option<String>,
}

impl State {
    pub fn read(node: &Node) -> Option<State> {
        serde_json::from_slice(node.value.as_ref()?).ok()
    }

    pub fn complete_at(&self) -> Option<Timestamp> {
        self.complete_at.as_ref()?.parse().ok()
    }
}

mod as_text {
    use dtkv_client::WatchCursor;
    use serde::{Deserialize, Deserializer, Serializer, de};

    pub fn serialize<S: Serializer>(cursor: &WatchCursor, to: S) -> Result<S::Ok, S::Error> {
        to.collect_str(cursor)
    }

    pub fn deserialize<'de, D: Deserializer<'de>>(from: D) -> Result<WatchCursor, D::Error> {
        String::deserialize(from)?.parse().map_err(de::Error::custom)
    }
}

/// Whether `check` holds for every pair of positions whose shards overlap.
fn holds(one: &WatchCursor, other: &WatchCursor, check: impl Fn(&Position, &Position) -> bool) -> bool {
    let one = one.positions();
    let other = other.positions();
    let holds_for = |own: &Position| other.iter().all(|theirs| !own.overlaps(theirs) || check(own, theirs));
    !one.is_empty() && !other.is_empty() && one.iter().all(holds_for)
}

/// Whether `later` continues `earlier`: no shard was recreated, restored, revived or given up in between. A split keeps
/// the generation. A rollback of all disks keeps it too, and shows only as a lower index.
pub fn is_continued_by(earlier: &WatchCursor, later: &WatchCursor) -> bool {
    holds(earlier, later, |earlier, later| {
        earlier.generation == later.generation && earlier.index <= later.index
    })
}

/// Whether a feed has delivered every event before the goal. A feed's cursor is never in the middle of a log entry.
pub fn has_reached(cursor: &WatchCursor, goal: &WatchCursor) -> bool {
    holds(cursor, goal, |own, wanted| own.index + u64::from(own.skip > 0) >= wanted.index)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::output::hex;
    use dtkv_client::keyspace::cursor::Cursor;

    /// Mirrors of later releases must find these keys.
    #[test]
    fn the_lock_is_outside_the_directory_and_in_its_partition_if_possible() {
        for (dir, depth, lock, is_fencing) in [
            ("", 0, "%mirror.%.lock", true),
            ("app.db", 0, "%mirror.app%2Edb.lock", true),
            ("", 1, "%mirror.%.lock", false),
            ("acme", 1, "%mirror.acme.lock", false),
            ("acme.users", 1, "acme.%mirror.acme%2Eusers.lock", true),
            ("cart", 4, "%mirror.cart.%.%.lock", false),
        ] {
            let own_keys = OwnKeys::of(dir.as_bytes(), depth).unwrap();
            assert_eq!((str::from_utf8(&own_keys.lock).unwrap(), own_keys.is_fencing), (lock, is_fencing));
            assert!(is_reserved(&own_keys.state) && !is_reserved(dir.as_bytes()));
            assert_eq!(partition::of(&own_keys.lock, depth), partition::of(&own_keys.state, depth));
        }
        assert!(OwnKeys::of(&[b'%'; 3_000], 0).is_err());
    }

    /// Builds a cursor from tuples of shard, level, generation and index.
    fn cursor(positions: &[(u32, u32, u64, u64)]) -> WatchCursor {
        let position =
            |&(shard, level, generation, index)| Position { shard, level, generation, index, skip: 0 };
        let cursor = Cursor { positions: positions.iter().map(position).collect() };
        format!("k{}", hex(&cursor.to_bytes())).parse().unwrap()
    }

    #[test]
    fn both_halves_of_a_split_are_compared_with_their_parent() {
        let before = cursor(&[(0, 1, 7, 50), (1, 1, 8, 90)]);
        let after = |generation, index| cursor(&[(0, 2, 7, 50), (1, 1, 8, 90), (2, 2, generation, index)]);
        assert!(is_continued_by(&before, &after(7, 60)) && !is_continued_by(&before, &after(8, 60)));
        assert!(is_continued_by(&before, &after(7, 50)) && !is_continued_by(&before, &after(7, 49)));
        assert!(has_reached(&before, &after(7, 50)) && !has_reached(&before, &after(7, 51)));
    }
}
