use super::*;
use crate::crash::copy_unsynced_lost;
use crate::rocks::{self, tuning};
use crate::{Engine, EngineMetrics, EngineOptions, WriteOp};
use dtkv_node_base::disk_format::Family;
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use rocksdb::{DB, WriteBatch};
use std::collections::BTreeMap;
use std::fs;
use std::io::Write;
use std::path::PathBuf;
use tempfile::{TempDir, tempdir};

/// The type of a whole record in a file that is not recycled.
const OLDER_FULL: u8 = 1;
/// A type that RocksDB skips.
const IGNORED: u8 = 200;

fn options(path: &Path) -> EngineOptions {
    EngineOptions { write_buffer_bytes: 1 << 20, ..EngineOptions::new(path) }
}

fn open(path: &Path) -> Result<Engine, EngineError> {
    Engine::open(options(path), EngineMetrics::register(&prometheus::Registry::new()))
}

fn put(engine: &Engine, key: u32, value: &[u8]) {
    engine.write_blocking(vec![WriteOp::put(Family::Log, key.to_be_bytes(), value.to_vec())]).unwrap();
}

fn crashed(path: &Path) -> TempDir {
    let copy = tempdir().unwrap();
    copy_unsynced_lost(path, copy.path());
    copy
}

fn newest_file(path: &Path) -> (u32, PathBuf) {
    let files = path.join("db").read_dir().unwrap().map(|entry| entry.unwrap().path());
    files.filter_map(|file| Some((file_number(&file)?, file))).max().unwrap()
}

fn fragment(kind: u8, number: u32, payload: &[u8]) -> Vec<u8> {
    let number = if RECYCLABLE.contains(&kind) { &number.to_le_bytes()[..] } else { &[] };
    let checked = [&[kind], number, payload].concat();
    [&checksum(&checked).to_le_bytes()[..], &(payload.len() as u16).to_le_bytes(), &checked].concat()
}

/// A batch with one put, as a user could store it in a value.
fn forged_batch(sequence: u64, seal: Option<Seal>) -> Vec<u8> {
    let fill = |batch: &mut WriteBatch| batch.put("k", "v");
    let mut batch = WriteBatch::default();
    match seal {
        Some(seal) => batch = seal.batch(0, fill),
        None => fill(&mut batch),
    }
    [&sequence.to_le_bytes(), &batch.data()[8..]].concat()
}

/// Puts bytes behind the end of a log of three operations. RocksDB alone must be misled by them, and the engine must not.
#[track_caller]
fn assert_ignored(whole: &Path, case: &str, old_bytes: &[u8]) {
    let copy = crashed(whole);
    File::options().append(true).open(newest_file(copy.path()).1).unwrap().write_all(old_bytes).unwrap();
    let unguarded = rocks::read_only(&options(copy.path()), Family::Log);
    assert!(!unguarded.is_ok_and(|content| content.sequence == 3), "{case}: RocksDB ignores it by itself");
    let engine = open(copy.path()).unwrap_or_else(|error| panic!("{case}: {error}"));
    assert_eq!(engine.sequence(), 3, "{case}");
    assert_eq!(engine.scan(Family::Log, b"", b"\xff").count(), 3, "{case}");
}

#[test]
fn no_record_behind_the_end_of_the_log_is_replayed() {
    let directory = tempdir().unwrap();
    let engine = open(directory.path()).unwrap();
    (0..3).for_each(|key| put(&engine, key, &[7; 20_000]));
    let number = newest_file(directory.path()).0;
    let next = forged_batch(4, None);
    let cases = [
        ("an older type", fragment(OLDER_FULL, 0, &next)),
        ("a number that goes back", fragment(OLDER_FULL, 0, &forged_batch(1, None))),
        ("no seal", fragment(FULL, number, &next)),
        ("the seal of another node", fragment(FULL, number, &forged_batch(4, Some(Seal::random())))),
        ("fragments", [fragment(FIRST, number, &next[..5]), fragment(LAST, number, &next[5..])].concat()),
        ("an empty fragment", [fragment(FIRST, number, &[]), fragment(FULL, number, &next)].concat()),
        (
            "behind a type that is skipped",
            [fragment(IGNORED, 0, b"x"), fragment(FULL, number, &next)].concat(),
        ),
    ];
    for (case, old_bytes) in cases {
        assert_ignored(directory.path(), case, &old_bytes);
    }
}

#[test]
fn a_log_without_seals_is_replayed_up_to_its_end_and_no_further() {
    let directory = tempdir().unwrap();
    drop(open(directory.path()).unwrap());
    // The WAL as releases up to 0.24.0 write it.
    let options = options(directory.path());
    let settings = tuning::log_database(&options, &tuning::threads(&options).unwrap());
    let names = Family::LOGGED.map(Family::name);
    let database = DB::open_cf(&settings, directory.path().join("db"), names).unwrap();
    for key in 0..3 {
        database.put_cf(database.cf_handle(Family::Log.name()).unwrap(), [key], [7; 20_000]).unwrap();
    }
    database.flush_wal(true).unwrap();
    let number = newest_file(directory.path()).0;
    assert_ignored(directory.path(), "an older type", &fragment(OLDER_FULL, 0, &forged_batch(4, None)));
    assert_ignored(directory.path(), "a later number", &fragment(FULL, number, &forged_batch(900, None)));
}

#[test]
fn a_block_of_zeros_is_lost_writes_and_no_gap_that_is_skipped() {
    let directory = tempdir().unwrap();
    let engine = open(directory.path()).unwrap();
    let file = newest_file(directory.path()).1;
    // Fills the first block exactly, so that the second one begins with a whole record.
    put(&engine, 0, &[7; 1000]);
    let first = file.metadata().unwrap().len() as usize;
    put(&engine, 1, &[7; 1000]);
    let used = file.metadata().unwrap().len() as usize;
    // The length of the larger value takes one byte more.
    let overhead = used - first - 1000 + 1;
    put(&engine, 2, &vec![7; BLOCK_BYTES - used - overhead]);
    assert_eq!(file.metadata().unwrap().len(), BLOCK_BYTES as u64);
    put(&engine, 3, b"x");
    drop(engine);
    File::options().write(true).open(file).unwrap().write_all(&[0; BLOCK_BYTES]).unwrap();
    let error = open(directory.path()).err().expect("it must not open");
    assert!(matches!(error, EngineError::LostWrites { found: 0, durable: 4, .. }), "{error}");
}

#[test]
fn writes_beside_a_change_of_the_file_keep_their_seals() {
    let directory = tempdir().unwrap();
    let engine = open(directory.path()).unwrap();
    std::thread::scope(|scope| {
        let switching = scope.spawn(|| (0..20).for_each(|_| engine.rocks().switch_log_file().unwrap()));
        while !switching.is_finished() {
            put(&engine, 0, b"x");
        }
    });
    let copy = crashed(directory.path());
    for file in copy.path().join("db").read_dir().unwrap().map(|entry| entry.unwrap().path()) {
        let Some(number) = file_number(&file) else { continue };
        assert_eq!(find_foreign_record(File::open(&file).unwrap(), number).unwrap(), None, "{file:?}");
    }
    assert_eq!(open(copy.path()).unwrap().sequence(), engine.sequence());
}

/// Each round crashes at a moment at which a record in an old value follows the end of the log.
#[test]
fn a_node_whose_values_are_records_and_its_own_log_files_survives_every_crash() {
    let mut random = StdRng::seed_from_u64(1);
    let records = fragment(OLDER_FULL, 0, &forged_batch(1 << 40, None)).repeat(8_000);
    let mut acknowledged: BTreeMap<u32, Vec<u8>> = BTreeMap::new();
    let mut directory = tempdir().unwrap();
    let mut writes = 0;
    let mut engine = open(directory.path()).unwrap();
    for round in 0..4 {
        for attempt in 0.. {
            assert!(attempt < 20_000, "the log never ends before a record in a value");
            let (number, file) = newest_file(directory.path());
            let mut content = fs::read(file).unwrap_or_default();
            if find_foreign_record(&content[..], number).unwrap().is_some() {
                break;
            }
            content.truncate(50_000);
            let value = match attempt % 12 {
                0 => records.clone(),
                1 => content,
                _ => vec![round; random.random_range(1..200)],
            };
            let key = random.random_range(0..50);
            put(&engine, key, &value);
            acknowledged.insert(key, value);
            writes += 1;
        }
        let copy = crashed(directory.path());
        engine = open(copy.path()).unwrap();
        directory = copy;
        assert_eq!(engine.sequence(), writes, "round {round}");
        for (key, value) in &acknowledged {
            assert!(engine.get(Family::Log, &key.to_be_bytes()).unwrap().as_ref() == Some(value), "{key}");
        }
    }
}
