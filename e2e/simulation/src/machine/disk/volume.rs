//! Models the space amplification of RocksDB on a small disk with limited bandwidth.
//!
//! Removed and replaced records keep their space until a compaction. A flush or a compaction writes its output before
//! it deletes its input, and fails if the output does not fit. The column families of a database are flushed together,
//! but each has its own tables. The log is compacted as a whole, and the state in pieces, also where the first data
//! format keeps it beside the log.

use super::Part;
use crate::time::Ms;
use dtkv_node_base::disk_format::Family;
use std::io;

/// The prefix of the error of a write that does not fit.
pub(crate) const NO_SPACE: &str = "No space left on device";
/// The numbers of new tables that trigger a compaction: of the log, and of any other column family.
const NEW_LOG_TABLES_MAX: u32 = 8;
const NEW_TABLES_MAX: u32 = 6;
/// A memtable of state has the size of the log's, divided by this.
const STATE_BUFFER_DIVISOR: u64 = 4;
/// The state is compacted in pieces of this many write buffers.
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

/// Bytes, by column family.
type Sizes = [u64; Family::ALL.len()];

/// The sizes of the tables and the memtables of both databases.
#[derive(Clone)]
pub(super) struct Files {
    pub total_bytes: u64,
    /// The size of a full memtable of the log. The WAL is as large as the memtables of its database.
    pub buffer_bytes: u64,
    memtables: Sizes,
    tables: Sizes,
    new_tables: [u32; Family::ALL.len()],
}

fn families(part: Part) -> impl Iterator<Item = Family> {
    Family::ALL.into_iter().filter(move |family| Part::of(*family) == part)
}

impl Files {
    pub fn new(volume: Volume) -> Files {
        let (memtables, tables, new_tables) = Default::default();
        Files { total_bytes: volume.total_bytes, buffer_bytes: u64::MAX, memtables, tables, new_tables }
    }

    pub fn free_bytes(&self) -> u64 {
        let write_ahead: u64 = families(Part::Log).map(|family| self.memtables[family as usize]).sum();
        self.total_bytes.saturating_sub(write_ahead + self.tables.iter().sum::<u64>())
    }

    /// The sizes of all memtables, and of all tables.
    pub fn footprint(&self) -> (u64, u64) {
        (self.memtables.iter().sum(), self.tables.iter().sum())
    }

    /// Adds an operation to a memtable.
    pub fn write(&mut self, family: Family, bytes: u64) -> io::Result<()> {
        if Part::of(family) == Part::Log {
            self.require(bytes, "the write-ahead file")?;
        }
        self.memtables[family as usize] += bytes;
        Ok(())
    }

    /// Whether the database of the log flushes its memtables by itself now.
    pub fn is_log_full(&self) -> bool {
        let bytes = |family| self.memtables[family as usize];
        bytes(Family::Log) + bytes(Family::Meta) >= self.buffer_bytes
            || bytes(Family::State1) >= self.buffer_bytes / STATE_BUFFER_DIVISOR
    }

    /// Writes the memtables of a database to tables. `live` has the size of its records.
    pub fn flush(&mut self, part: Part, live: Sizes) -> io::Result<()> {
        let memtables = self.memtables;
        let table = |family: Family| memtables[family as usize].min(live[family as usize]);
        self.require(families(part).map(table).sum(), &format!("a flush of the {part:?}"))?;
        for family in families(part) {
            let at = family as usize;
            self.tables[at] += table(family);
            self.new_tables[at] += u32::from(std::mem::take(&mut self.memtables[at]) > 0);
        }
        for family in families(part) {
            let most = if family == Family::Log { NEW_LOG_TABLES_MAX } else { NEW_TABLES_MAX };
            if self.new_tables[family as usize] >= most {
                // The engine pauses a compaction that does not fit.
                drop(self.compact(family, live));
            }
        }
        Ok(())
    }

    /// Flushes a database, and compacts its column families. A compaction that does not fit does not keep the others
    /// from freeing space.
    pub fn reclaim(&mut self, part: Part, live: Sizes) -> io::Result<()> {
        self.flush(part, live)?;
        families(part).for_each(|family| drop(self.compact(family, live)));
        Ok(())
    }

    /// The most space that the next flushes and compactions need, as the engine estimates it for RocksDB.
    pub fn pending_write_bytes(&self, log_bytes: u64) -> u64 {
        let memtable = |family| self.memtables[family as usize];
        let state = memtable(Family::State1) + memtable(Family::State);
        memtable(Family::Log) + 2 * state + self.compaction_bytes(log_bytes)
    }

    /// The part of [`Self::pending_write_bytes`] that is for compactions.
    pub fn compaction_bytes(&self, log_bytes: u64) -> u64 {
        let log = self.memtables[Family::Log as usize] + self.tables[Family::Log as usize];
        let state = |family| self.tables[family as usize].min(self.piece_bytes());
        log.min(log_bytes.saturating_add(self.buffer_bytes)) + state(Family::State1) + state(Family::State)
    }

    fn compact(&mut self, family: Family, live: Sizes) -> io::Result<()> {
        let at = family as usize;
        let kept = self.tables[at].min(live[at]);
        let at_once = if family == Family::Log { kept } else { kept.min(self.piece_bytes()) };
        self.require(at_once, &format!("a compaction of the {family:?}"))?;
        self.tables[at] = kept;
        self.new_tables[at] = 0;
        Ok(())
    }

    fn piece_bytes(&self) -> u64 {
        self.buffer_bytes.saturating_mul(PIECE_BUFFERS)
    }

    fn require(&self, bytes: u64, what: &str) -> io::Result<()> {
        let free = self.free_bytes();
        let total = self.total_bytes;
        if bytes <= free {
            return Ok(());
        }
        Err(io::Error::other(format!("{NO_SPACE}: {what} needs {bytes} bytes, {free} of {total} are free")))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn live(family: Family, bytes: u64) -> Sizes {
        let mut sizes = Sizes::default();
        sizes[family as usize] = bytes;
        sizes
    }

    #[test]
    fn records_need_room_twice_on_their_way_and_keep_it_until_a_compaction() {
        let mut files = Files::new(Volume { total_bytes: 100, bytes_per_second: 1 });
        files.write(Family::Log, 60).unwrap();
        assert!(files.write(Family::Log, 41).is_err());
        assert!(files.flush(Part::Log, live(Family::Log, 60)).is_err());
        files.flush(Part::Log, live(Family::Log, 30)).unwrap();
        assert_eq!(files.free_bytes(), 70);
        files.write(Family::State, 60).unwrap();
        files.flush(Part::State, live(Family::State, 60)).unwrap();
        assert!(files.compact(Family::State, live(Family::State, 60)).is_err());
        files.compact(Family::State, live(Family::State, 5)).unwrap();
        assert_eq!(files.free_bytes(), 65);
    }

    #[test]
    fn what_is_owed_is_enough_for_every_family() {
        for (family, least) in [(Family::Log, 400), (Family::State1, 900), (Family::State, 900)] {
            let volume = Volume { total_bytes: 1_000, bytes_per_second: 1 };
            let mut files = Files { buffer_bytes: 10, ..Files::new(volume) };
            let mut bytes = 0;
            while files.free_bytes()
                >= files.pending_write_bytes(if family == Family::Log { bytes } else { 0 }) + 30
            {
                bytes += 10;
                files.write(family, 10).unwrap();
                files.flush(Part::of(family), live(family, bytes)).unwrap();
            }
            files.compact(family, live(family, bytes)).unwrap();
            assert!(bytes >= least, "{family:?} {bytes}");
        }
    }
}
