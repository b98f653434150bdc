//! The size and the rate of a small disk, and the files that RocksDB would have on it.
//!
//! Removed and replaced records keep their space until a compaction. A flush or a compaction writes its output before it
//! deletes its input, and fails without room for it.

use super::Part;
use crate::time::Ms;
use std::io;

/// The beginning of the error of a write that finds no room.
pub(crate) const NO_SPACE: &str = "No space left on device";
/// The log and the state are compacted when they have so many new tables.
const NEW_TABLES_MAX: [u32; 2] = [8, 6];
/// The state is compacted in pieces of so many buffers.
const PIECE_BUFFERS: u64 = 3;

#[derive(Clone, Copy, Debug)]
pub(crate) struct Volume {
    pub total_bytes: u64,
    pub bytes_per_second: u64,
}

impl Volume {
    pub(super) fn time_for(self, bytes: u64) -> Ms {
        bytes * 1_000 / self.bytes_per_second
    }
}

/// What the two databases have on a volume, and in their memtables.
#[derive(Clone)]
pub(super) struct Files {
    total_bytes: u64,
    /// The size of a full memtable of the log. The write-ahead file is as large as that memtable.
    pub buffer_bytes: u64,
    memtables: [u64; 2],
    tables: [u64; 2],
    new_tables: [u32; 2],
}

impl Files {
    pub fn new(volume: Volume) -> Files {
        let total_bytes = volume.total_bytes;
        Files { total_bytes, buffer_bytes: u64::MAX, memtables: [0; 2], tables: [0; 2], new_tables: [0; 2] }
    }

    pub fn free_bytes(&self) -> u64 {
        let used = self.memtables[Part::Log as usize] + self.tables.iter().sum::<u64>();
        self.total_bytes.saturating_sub(used)
    }

    /// Adds a batch to a memtable. Returns whether the database flushes it by itself now.
    pub fn write(&mut self, part: Part, bytes: u64) -> io::Result<bool> {
        if part == Part::Log {
            self.require(bytes, "the write-ahead file")?;
        }
        self.memtables[part as usize] += bytes;
        Ok(part == Part::Log && self.memtables[part as usize] >= self.buffer_bytes)
    }

    /// Writes a memtable to a table. `live_bytes` is the size of all records of its database.
    pub fn flush(&mut self, part: Part, live_bytes: u64) -> io::Result<()> {
        let at = part as usize;
        let table = self.memtables[at].min(live_bytes);
        self.require(table, &format!("a flush of the {part:?}"))?;
        self.memtables[at] = 0;
        self.tables[at] += table;
        self.new_tables[at] += 1;
        if self.new_tables[at] < NEW_TABLES_MAX[at] { Ok(()) } else { self.compact(part, live_bytes) }
    }

    pub fn reclaim(&mut self, part: Part, live_bytes: u64) -> io::Result<()> {
        self.flush(part, live_bytes)?;
        self.compact(part, live_bytes)
    }

    /// What the next flushes and compactions need at most.
    pub fn owed_bytes(&self, log_bytes: u64) -> u64 {
        let ([log, state], [log_tables, state_tables]) = (self.memtables, self.tables);
        let log_compaction = (log + log_tables).min(log_bytes.saturating_add(self.buffer_bytes));
        log + log_compaction + 2 * state + state_tables.min(self.piece_bytes())
    }

    fn compact(&mut self, part: Part, live_bytes: u64) -> io::Result<()> {
        let at = part as usize;
        let kept = self.tables[at].min(live_bytes);
        let at_once = if part == Part::Log { kept } else { kept.min(self.piece_bytes()) };
        self.require(at_once, &format!("a compaction of the {part:?}"))?;
        (self.tables[at], self.new_tables[at]) = (kept, 0);
        Ok(())
    }

    fn piece_bytes(&self) -> u64 {
        self.buffer_bytes.saturating_mul(PIECE_BUFFERS)
    }

    fn require(&self, bytes: u64, what: &str) -> io::Result<()> {
        let (free, total) = (self.free_bytes(), self.total_bytes);
        if bytes <= free {
            return Ok(());
        }
        Err(io::Error::other(format!("{NO_SPACE}: {what} needs {bytes} bytes, {free} of {total} are free")))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn records_need_room_twice_on_their_way_and_keep_it_until_a_compaction() {
        let mut files = Files::new(Volume { total_bytes: 100, bytes_per_second: 1 });
        files.write(Part::Log, 60).unwrap();
        assert!(files.write(Part::Log, 41).is_err() && files.flush(Part::Log, 60).is_err());
        files.flush(Part::Log, 30).unwrap();
        assert_eq!(files.free_bytes(), 70);
        files.write(Part::State, 60).unwrap();
        files.flush(Part::State, 60).unwrap();
        assert!(files.compact(Part::State, 60).is_err());
        files.compact(Part::State, 5).unwrap();
        assert_eq!(files.free_bytes(), 65);
    }
}
