//! Estimates the output of compactions from the tables in each level of the LSM tree.
//!
//! A compaction deletes its input only after it has written all of its output. So it needs free space for the records that
//! it keeps, which after a removal is much less than it reads.

use dtkv_node_base::disk_format::KeyRange;
use rocksdb::LiveFile;

/// RocksDB's default number of levels. It fills the last one first.
const LEVELS: usize = 7;
const LAST: usize = LEVELS - 1;
/// What a table adds to a record: its sequence number, its lengths, and its share of the index.
const RECORD_OVERHEAD_BYTES: u64 = 24;

struct Table {
    first: Vec<u8>,
    last: Vec<u8>,
    bytes: u64,
    /// The bytes of tombstones, which compactions must keep until they reach the last level.
    tombstone_bytes: u64,
}

/// A histogram of the records that are not deleted or replaced, by key.
pub(crate) struct LiveBytes {
    /// Sampled keys, each with the cumulative size of all records up to it.
    marks: Vec<(Box<[u8]>, u64)>,
    step: u64,
    total: u64,
}

impl LiveBytes {
    /// An empty histogram with a resolution of `step` bytes.
    pub(super) fn new(step: u64) -> LiveBytes {
        LiveBytes { marks: Vec::new(), step, total: 0 }
    }

    /// Adds a record. Records must come in key order.
    pub(super) fn add(&mut self, key: &[u8], value: &[u8]) {
        self.total += (key.len() + value.len()) as u64 + RECORD_OVERHEAD_BYTES;
        if self.total >= self.marks.last().map_or(0, |(_, sum)| *sum) + self.step {
            self.marks.push((key.into(), self.total));
        }
    }

    /// An upper bound for the live bytes of the keys `first..=last`.
    fn between(&self, first: &[u8], last: &[u8]) -> u64 {
        let marks_before = |bound: &[u8]| self.marks.partition_point(|(key, _)| **key < *bound);
        let start = self.marks[..marks_before(first)].last().map_or(0, |(_, sum)| *sum);
        let end = self.marks.get(marks_before(last)).map_or(self.total, |(_, sum)| *sum);
        end - start
    }
}

/// The tables of each level, in the order of their keys. Only those of level 0 overlap.
pub(super) struct Levels {
    tables: [Vec<Table>; LEVELS],
    /// The level into which level 0 is merged.
    base: usize,
}

impl Levels {
    pub(super) fn new(files: Vec<LiveFile>, base: usize) -> Levels {
        let mut tables: [Vec<Table>; LEVELS] = Default::default();
        for file in files {
            let level = LAST.min(file.level as usize);
            let bytes = file.size as u64;
            // After a start, RocksDB has not read the counts of all tables.
            let share = (bytes * file.num_deletions).checked_div(file.num_entries).unwrap_or(bytes);
            tables[level].push(Table {
                first: file.start_key.unwrap_or_default(),
                last: file.end_key.unwrap_or_default(),
                bytes,
                tombstone_bytes: if level == LAST { 0 } else { share },
            });
        }
        tables.iter_mut().for_each(|level| level.sort_by(|a, b| a.first.cmp(&b.first)));
        Levels { tables, base: base.clamp(1, LAST) }
    }

    /// The size of the largest table.
    pub(super) fn largest_bytes(&self) -> u64 {
        self.tables.iter().flatten().map(|table| table.bytes).max().unwrap_or(0)
    }

    /// Whether tables are compacted again after their merge into the base level.
    pub(super) fn has_middle_levels(&self) -> bool {
        self.base < LAST || self.tables[1..LAST].iter().any(|level| !level.is_empty())
    }

    /// The output size of a compaction of all tables. In all `output_of_*` methods, every record counts as live if
    /// `live` is `None`.
    pub(super) fn output_of_all(&self, live: Option<&LiveBytes>) -> u64 {
        output(self.tables.iter().flatten(), live)
    }

    /// The output size of merging level 0 into the base level. New tables overlap nearly all of that level.
    pub(super) fn output_of_base(&self, live: Option<&LiveBytes>) -> u64 {
        output(self.tables[0].iter().chain(&self.tables[self.base]), live)
    }

    /// The largest output of merging one table with keys in `from..=to` into the next level, from the base level on.
    pub(super) fn output_of_widest(&self, (from, to): &KeyRange, live: Option<&LiveBytes>) -> u64 {
        let merges = (1..LAST).flat_map(|level| {
            let below = move |table: &Table| self.overlapping(level + 1, &table.first, &table.last);
            let merge = move |table| output(std::iter::once(table).chain(below(table)), live);
            self.overlapping(level, from, to).iter().map(merge)
        });
        merges.max().unwrap_or(0)
    }

    /// The last keys of the tables of the lowest level that has any.
    pub(super) fn bottom_ends(&self) -> impl Iterator<Item = &[u8]> {
        let bottom = self.tables[1..].iter().rfind(|level| !level.is_empty());
        bottom.into_iter().flatten().map(|table| &table.last[..])
    }

    /// The key range of the first run of at least `count` adjacent tables in the last level that are each smaller than
    /// `bytes`.
    pub(super) fn small_run(&self, count: usize, bytes: u64) -> Option<KeyRange> {
        let mut runs = self.tables[LAST].split(|table| table.bytes >= bytes);
        let run = runs.find(|run| run.len() >= count)?;
        Some((run.first()?.first.clone(), run.last()?.last.clone()))
    }

    fn overlapping(&self, level: usize, first: &[u8], last: &[u8]) -> &[Table] {
        let tables = &self.tables[level];
        let tables = &tables[tables.partition_point(|table| *table.last < *first)..];
        &tables[..tables.partition_point(|table| *table.first <= *last)]
    }
}

fn output<'a>(tables: impl Iterator<Item = &'a Table> + Clone, live: Option<&LiveBytes>) -> u64 {
    let Some(live) = live else { return tables.map(|table| table.bytes).sum() };
    let kept =
        |table: &Table| table.bytes.min(live.between(&table.first, &table.last) + table.tombstone_bytes);
    // A record is kept once, however many tables cover its key.
    let all_kept = live.total + tables.clone().map(|table| table.tombstone_bytes).sum::<u64>();
    all_kept.min(tables.map(kept).sum())
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A table of 1,000 bytes and 10 entries.
    fn file(level: i32, first: u8, last: u8, num_deletions: u64) -> LiveFile {
        LiveFile {
            column_family_name: String::new(),
            name: String::new(),
            size: 1_000,
            level,
            start_key: Some(vec![first]),
            end_key: Some(vec![last]),
            num_entries: 10,
            num_deletions,
        }
    }

    #[test]
    fn a_compaction_writes_the_live_records_and_the_tombstones_of_its_input() {
        let bottom = (0..5).map(|at| file(6, 10 * at, 10 * at + 9, 0));
        let levels = Levels::new(bottom.chain([file(5, 5, 25, 1), file(0, 0, 49, 10)]).collect(), 5);
        // Records of 100 bytes are left from key 40 on.
        let mut live = LiveBytes::new(1);
        (40..50).for_each(|key| live.add(&[key], &[0; 75]));
        let everything = (vec![], vec![255]);
        assert_eq!([None, Some(&live)].map(|live| levels.output_of_all(live)), [7_000, 2_100]);
        assert_eq!([None, Some(&live)].map(|live| levels.output_of_base(live)), [2_000, 1_200]);
        assert_eq!([None, Some(&live)].map(|live| levels.output_of_widest(&everything, live)), [4_000, 500]);
        assert_eq!(levels.output_of_widest(&(vec![26], vec![49]), None), 0);
    }
}
