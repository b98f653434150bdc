use super::*;
use crate::crash::{copy_unsynced_lost, flip_bit};
use crate::rocks::log_ends;
use crate::{Completion, Engine, EngineError, EngineMetrics, Write, WriteOp, advice};
use dtkv_checker::wait::{eventually, eventually_blocking};
use dtkv_host::thread::block_on;
use std::sync::Arc;
use tempfile::TempDir;

const GROUPS: [GroupId; 3] = [GroupId(1), GroupId(2), GroupId(3)];
const RECORDS: u64 = 100;

fn options(path: &Path) -> EngineOptions {
    EngineOptions { fail_stop: Arc::new(|_| {}), ..EngineOptions::new(path) }
}

fn open(path: &Path) -> Result<Engine, EngineError> {
    Engine::open(options(path), EngineMetrics::register(&prometheus::Registry::new()))
}

/// A block holds about 16 of these values.
fn value(id: GroupId, number: u64) -> String {
    format!("<{id}:{number}>{}", "x".repeat(1_000))
}

/// Each family has one table, with the records of all groups.
fn filled() -> (TempDir, Engine) {
    let directory = tempfile::tempdir().unwrap();
    let engine = open(directory.path()).unwrap();
    let mut logged = vec![WriteOp::put(Family::Meta, MetaKey::Identity.encode(), "n1")];
    let mut state = Vec::new();
    for id in GROUPS {
        logged.push(WriteOp::put(Family::Meta, MetaKey::Group(id, GroupKind::Vote).encode(), "a vote"));
        state.push(WriteOp::put(Family::State, disk_format::progress_key(id), "progress"));
        for number in 0..RECORDS {
            let key = disk_format::state_key(id, 1, format!("key{number:03}").as_bytes());
            state.push(WriteOp::put(Family::State, key, value(id, number)));
            logged.push(WriteOp::put(Family::Log, disk_format::log_key(id, number), value(id, number)));
        }
    }
    engine.write_blocking(logged).unwrap();
    engine.write_state_blocking(state).unwrap();
    engine.rocks().flush_tables();
    (directory, engine)
}

/// For each group, the number of records that have their values, and the number of empty ones.
fn counts(engine: &Engine, family: Family) -> [(u64, u64); 3] {
    GROUPS.map(|id| {
        let (from, to) = disk_format::group_log_range(id);
        let records: Vec<_> = engine.scan(family, &from, &to).map(|item| item.unwrap().1).collect();
        let is_whole = |number: &u64| records.iter().any(|record| **record == *value(id, *number).as_bytes());
        let empty = records.iter().filter(|record| record.is_empty()).count();
        ((0..RECORDS).filter(is_whole).count() as u64, empty as u64)
    })
}

#[test]
fn a_start_loses_only_the_damaged_blocks_and_keeps_the_originals() {
    let (directory, engine) = filled();
    let path = directory.path();
    let sequence = engine.sequence();
    drop(engine);
    ["db", "state"].into_iter().for_each(|database| flip_bit(path, database, b"<g2:50>"));
    for _ in 0..2 {
        let engine = open(path).unwrap();
        let log = counts(&engine, Family::Log);
        let state = counts(&engine, Family::State);
        assert_eq!([log[0], log[2], state[0], state[2]], [(RECORDS, 0); 4]);
        assert!(matches!(state[1], (80..RECORDS, 0)), "{state:?}");
        assert!(matches!(log[1], (whole @ 80..RECORDS, empty) if whole + empty == RECORDS), "{log:?}");
        assert!(engine.sequence() >= sequence);
        assert_eq!(path.join(QUARANTINE_FOLDER).read_dir().unwrap().count(), 2);
        let permissions = path.join(QUARANTINE_FOLDER).metadata().unwrap().permissions();
        assert_eq!(std::os::unix::fs::PermissionsExt::mode(&permissions) & 0o777, 0o700);
    }
}

#[test]
fn a_block_between_two_groups_leaves_the_end_of_a_log_and_a_progress_unknown() {
    let (directory, engine) = filled();
    drop(engine);
    ["db", "state"].into_iter().for_each(|database| flip_bit(directory.path(), database, b"<g1:99>"));
    let engine = open(directory.path()).unwrap();
    assert_eq!(
        engine.get(Family::Log, &disk_format::log_key(GROUPS[0], u64::MAX)).unwrap(),
        Some(Vec::new())
    );
    assert_eq!(engine.get(Family::State, &disk_format::progress_key(GROUPS[1])).unwrap(), Some(Vec::new()));
    for family in [Family::Log, Family::State] {
        let counts = counts(&engine, family);
        assert!(matches!(counts, [(80..RECORDS, _), (80..RECORDS, 1..), (RECORDS, 0)]), "{counts:?}");
    }
}

/// A directory after a rescue. The block with the end of the first log is damaged. That log has received the entry
/// `last` since the start, and the next entry was refused.
fn rescued(last: u64) -> TempDir {
    let (directory, engine) = filled();
    drop(engine);
    let engine = open(directory.path()).unwrap();
    engine.set_rescue(Arc::new(|| {}));
    let id = GROUPS[0];
    let entry = |index| WriteOp::put(Family::Log, disk_format::log_key(id, index), value(id, index));
    engine.write_blocking(vec![entry(last)]).unwrap();
    flip_bit(directory.path(), "db", b"<g1:99>");
    engine.rocks().compact(Family::Log, &(vec![0], vec![1]));
    assert!(engine.write_blocking(vec![entry(last + 1)]).is_err());
    assert!(LogEnds::load(&engine.rocks().log).is_some());
    directory
}

#[test]
fn after_a_rescue_a_start_knows_where_a_damaged_log_ends() {
    let directory = rescued(RECORDS);
    let engine = open(directory.path()).unwrap();
    let counts = counts(&engine, Family::Log);
    // Each entry is there or is marked as lost, and nothing after them is.
    assert_eq!(counts.map(|(whole, empty)| whole + empty), [RECORDS; 3]);
    let last = engine.get(Family::Log, &disk_format::log_key(GROUPS[0], RECORDS)).unwrap();
    assert_eq!(last, Some(value(GROUPS[0], RECORDS).into_bytes()));
    assert!(counts[0].1 > 0 && counts[1].1 > 0, "{counts:?}");
    assert!(!directory.path().join("db").join(log_ends::FILE).exists());
}

#[test]
fn a_known_end_is_reached_after_any_number_of_unreadable_entries() {
    let id = GROUPS[0];
    let last = RECORDS + 2 * UNREADABLE_ENTRIES_MAX;
    let directory = rescued(last);
    let engine = open(directory.path()).unwrap();
    let entry = |index| engine.get(Family::Log, &disk_format::log_key(id, index)).unwrap();
    assert_eq!(entry(last), Some(value(id, last).into_bytes()));
    assert_eq!(entry(u64::MAX), None);
}

#[test]
fn an_end_that_no_log_can_reach_counts_as_unknown() {
    let directory = rescued(1 << 50);
    let unknown_end = disk_format::log_key(GROUPS[0], u64::MAX);
    assert_eq!(open(directory.path()).unwrap().get(Family::Log, &unknown_end).unwrap(), Some(Vec::new()));
}

#[test]
fn a_start_ignores_ends_of_logs_that_are_outdated_or_damaged() {
    for is_outdated in [true, false] {
        let directory = rescued(RECORDS);
        let path = directory.path();
        if is_outdated {
            let (folder, settings, families) =
                crate::rocks::layout(&options(path), Family::Log, &Cache::new_lru_cache(0)).unwrap();
            let log = DB::open_cf_descriptors(&settings, folder, families).unwrap();
            assert!(LogEnds::load(&log).is_some());
            log.put_cf(handle(&log, Family::Log), disk_format::log_key(GROUPS[2], RECORDS), "later").unwrap();
            log.flush_cf(handle(&log, Family::Log)).unwrap();
        } else {
            let file = path.join("db").join(log_ends::FILE);
            let mut bytes = fs::read(&file).unwrap();
            // Flip a bit in the recorded end of the first log.
            bytes[19] ^= 1;
            fs::write(file, bytes).unwrap();
        }
        let unknown_end = disk_format::log_key(GROUPS[0], u64::MAX);
        assert_eq!(open(path).unwrap().get(Family::Log, &unknown_end).unwrap(), Some(Vec::new()));
    }
}

#[test]
fn after_a_read_has_found_damage_no_compaction_stops_the_writes() {
    let (directory, engine) = filled();
    flip_bit(directory.path(), "state", b"<g2:50>");
    assert!(engine.scan(Family::State, &[0], &[1]).any(|item| item.is_err()));
    assert!(engine.damage(Family::State).is_some() && engine.damage(Family::Log).is_none());
    for _ in 0..8 {
        let op = WriteOp::put(
            Family::State,
            disk_format::progress_key(GROUPS[1]),
            value(GROUPS[1], 0).repeat(200),
        );
        engine.write_state_blocking([op]).unwrap();
        engine.rocks().flush_tables();
    }
    engine.rocks().compact(Family::State, &(vec![0], vec![1]));
    engine.rocks().state.wait_for_compact(&Default::default()).unwrap();
    engine.write_state_blocking([WriteOp::delete(Family::State, [0])]).unwrap();
}

#[tokio::test]
async fn a_low_disk_finds_damage_before_its_compaction_would_stop_the_writes() {
    let (directory, engine) = filled();
    drop(engine);
    let low = EngineOptions { disk_reserve_bytes: Some(1 << 60), ..options(directory.path()) };
    let engine = Engine::open(low, EngineMetrics::register(&prometheus::Registry::new())).unwrap();
    let write = || {
        engine.write_state_blocking([WriteOp::delete(Family::State, disk_format::progress_key(GROUPS[1]))])
    };
    write().unwrap();
    flip_bit(directory.path(), "state", b"<g2:50>");
    engine.rocks().keep_garbage(Family::State);
    eventually("the damage is found", || async { engine.damage(Family::State).is_some() }).await;
    write().unwrap();
}

/// No scan reads deleted records, so only the marker file keeps the next start from failing in the same way.
#[test]
fn a_compaction_that_finds_damage_among_deleted_records_fails_only_once() {
    for (database, family) in [("db", Family::Log), ("state", Family::State)] {
        let (directory, engine) = filled();
        flip_bit(directory.path(), database, b"<g2:50>");
        let delete_and_compact = |engine: &Engine| {
            let write = || {
                let op = WriteOp::delete_range(family, disk_format::group_log_range(GROUPS[1]));
                match family {
                    Family::State => engine.write_state_blocking([op]).map(drop),
                    _ => engine.write_blocking(vec![op]),
                }
            };
            write()?;
            engine.rocks().compact(family, &(vec![0], vec![1]));
            write()
        };
        let written = delete_and_compact(&engine);
        assert!(engine.damage(family).is_some() && engine.background_error().is_some());
        // Only the database of the log refuses writes then.
        assert_eq!(written.is_err(), family == Family::Log);
        if let Some(error) = written.err().map(|error| error.to_string()) {
            assert!(advice(&error).contains("Restart the node on the same directory"), "{error}");
        }
        drop(engine);
        let engine = open(directory.path()).unwrap();
        delete_and_compact(&engine).unwrap();
        assert_eq!(counts(&engine, family), [(RECORDS, 0), (0, 0), (RECORDS, 0)]);
        assert!(!directory.path().join(QUARANTINE_FOLDER).exists());
    }
}

#[test]
fn states_are_saved_after_an_automatic_compaction_has_made_the_log_refuse_writes() {
    let (directory, engine) = filled();
    flip_bit(directory.path(), "db", b"<g2:50>");
    let entry = |id, bytes| WriteOp::put(Family::Log, disk_format::log_key(id, RECORDS), vec![1u8; bytes]);
    // RocksDB merges all tables once the newer ones are twice as large as the oldest.
    let rocks = engine.rocks();
    let trigger = [("level0_file_num_compaction_trigger", "2")];
    rocks.log.set_options_cf(rocks.family(Family::Log), &trigger).unwrap();
    engine.write_blocking(vec![entry(GROUPS[0], 1 << 20)]).unwrap();
    // The flush may already return the error of the compaction.
    let _ = rocks.flush(Family::Log);
    eventually_blocking("the damage is found", || engine.damage(Family::Log).is_some());

    let (end_rescue, rescue_ended) = crossbeam_channel::bounded::<()>(0);
    engine.set_rescue(Arc::new(move || _ = rescue_ended.recv()));
    let (done, result) = crossbeam_channel::bounded(1);
    let done: Completion = Box::new(move |written| drop(done.send(written)));
    engine.submit(Write { ops: vec![entry(GROUPS[1], 1)], done: Some(done) });
    let save = |id, index| {
        let progress = WriteOp::put(Family::State, disk_format::progress_key(id), format!("up to {index}"));
        engine.write_state_after_log([progress], || Some(disk_format::log_key(id, index).to_vec()))
    };
    let mark = save(GROUPS[1], RECORDS - 1).unwrap();
    assert!(save(GROUPS[1], RECORDS).is_err(), "a state must not get ahead of its log");
    block_on(engine.flush_state(mark)).unwrap();
    assert!(result.is_empty());
    drop(end_rescue);
    assert!(result.recv().unwrap().is_err());

    drop(engine);
    let engine = open(directory.path()).unwrap();
    let progress = engine.get(Family::State, &disk_format::progress_key(GROUPS[1])).unwrap();
    assert_eq!(progress, Some(b"up to 99".to_vec()));
}

#[test]
fn a_start_continues_a_rewrite_that_a_crash_has_interrupted() {
    let (whole, engine) = filled();
    drop(engine);
    for family in [Family::Meta, Family::Log, Family::State] {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path();
        copy_unsynced_lost(whole.path(), path);
        let engine = open(path).unwrap();
        let database = engine.rocks().database(family);
        let replicas = replicas(&engine.rocks().log).unwrap();
        damage::mark(database.path()).unwrap();
        write_copy(database, family, &Options::default(), &replicas, path).unwrap();
        drop(engine);
        let (folder, settings, families) =
            crate::rocks::layout(&options(path), family, &Cache::new_lru_cache(0)).unwrap();
        DB::open_cf_descriptors(&settings, folder, families).unwrap().drop_cf(family.name()).unwrap();
        let engine = open(path).unwrap();
        assert_eq!(
            [Family::Log, Family::State].map(|family| counts(&engine, family)),
            [[(RECORDS, 0); 3]; 2]
        );
        assert!(engine.get(Family::Meta, &MetaKey::Identity.encode()).unwrap().is_some());
    }
}

#[test]
fn a_copy_does_not_undo_the_writes_that_came_after_it() {
    let (directory, engine) = filled();
    let path = directory.path();
    let key = disk_format::progress_key(GROUPS[0]);
    let database = &engine.rocks().state;
    let replicas = replicas(&engine.rocks().log).unwrap();
    damage::mark(database.path()).unwrap();
    write_copy(database, Family::State, &Options::default(), &replicas, path).unwrap();
    engine
        .write_state_blocking([WriteOp::put(Family::State, disk_format::progress_key(GROUPS[0]), "later")])
        .unwrap();
    engine.rocks().flush_tables();
    drop(engine);
    assert_eq!(open(path).unwrap().get(Family::State, &key).unwrap(), Some(b"later".to_vec()));
    assert!(path.join(QUARANTINE_FOLDER).join("1").is_file());
}

#[test]
fn a_node_with_a_damaged_vote_does_not_start() {
    let (directory, engine) = filled();
    drop(engine);
    flip_bit(directory.path(), "db", b"a vote");
    let error = open(directory.path()).err().unwrap().to_string();
    assert!(error.contains("must not vote") && error.contains("empty directory"), "{error}");
    assert!(!damage::is_marked(&directory.path().join("db")));
}
