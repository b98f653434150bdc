use super::crash::copy_unsynced_lost;
use super::*;
use dtkv_checker::wait::eventually_blocking;
use dtkv_node_base::disk_format::log_key;
use dtkv_node_base::ids::GroupId;
use parking_lot::Mutex;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::sync::mpsc::channel;
use std::time::Duration;

fn metrics() -> EngineMetrics {
    EngineMetrics::register(&prometheus::Registry::new())
}

fn options(path: &Path) -> EngineOptions {
    EngineOptions { write_buffer_bytes: 1 << 20, ..EngineOptions::new(path) }
}

fn open(path: &Path) -> Engine {
    Engine::open(options(path), metrics()).unwrap()
}

fn put(index: u64, value: &[u8]) -> WriteOp {
    WriteOp::put(Family::Log, log_key(GroupId(1), index), value.to_vec())
}

fn get(engine: &Engine, index: u64) -> Option<Vec<u8>> {
    engine.get(Family::Log, &log_key(GroupId(1), index)).unwrap()
}

/// Writes to any family.
fn write(engine: &Engine, ops: Vec<WriteOp>) {
    let (state, logged): (Vec<_>, Vec<_>) = ops.into_iter().partition(|op| op.family() == Family::State);
    engine.write_blocking(logged).unwrap();
    engine.write_state_blocking(state).unwrap();
}

fn log_files(path: &Path) -> Vec<std::path::PathBuf> {
    let files = std::fs::read_dir(path.join("db")).unwrap().map(|entry| entry.unwrap().path());
    files.filter(|file| file.extension().is_some_and(|e| e == "log")).collect()
}

#[test]
fn compactions_have_the_same_priority_as_the_writes_that_wait_for_them() {
    let dir = tempfile::tempdir().unwrap();
    let engine = open(dir.path());
    for _ in 0..2 {
        engine.write_blocking(vec![put(1, b"x")]).unwrap();
        engine.rocks().flush_tables();
    }
    engine.rocks().compact(Family::Log, &dtkv_node_base::disk_format::group_log_range(GroupId(1)));
    let niceness = |stat: &str| stat.rsplit_once(") ").unwrap().1.split(' ').nth(16).unwrap().to_owned();
    let own = niceness(&std::fs::read_to_string("/proc/thread-self/stat").unwrap());
    let threads = std::fs::read_dir("/proc/self/task").unwrap();
    let stats = threads.filter_map(|thread| std::fs::read_to_string(thread.ok()?.path().join("stat")).ok());
    let compacting: Vec<String> = stats.filter(|stat| stat.contains("(rocksdb:low")).collect();
    assert!(!compacting.is_empty() && compacting.iter().all(|stat| niceness(stat) == own), "{compacting:?}");
}

#[test]
fn writes_of_all_kinds_survive_a_reopen() {
    let dir = tempfile::tempdir().unwrap();
    let engine = open(dir.path());
    for family in Family::ALL {
        let ops = [b"a", b"b", b"c", b"d"].map(|key| WriteOp::put(family, *key, "value"));
        write(&engine, ops.into());
        let range = (b"b".to_vec(), b"d".to_vec());
        write(&engine, vec![WriteOp::delete(family, *b"a"), WriteOp::delete_range(family, range)]);
    }
    engine.shutdown();
    drop(engine);
    let engine = open(dir.path());
    for family in Family::ALL {
        let records: Vec<_> = engine.scan(family, b"", b"\xff").map(Result::unwrap).collect();
        assert_eq!(records, [(Box::from(*b"d"), Box::from(*b"value"))]);
    }
}

#[test]
fn an_acknowledged_write_survives_a_crash() {
    let dir = tempfile::tempdir().unwrap();
    let after = tempfile::tempdir().unwrap();
    let engine = open(dir.path());
    // Several memtables and recycled log files.
    for index in 0..400 {
        engine.write_blocking(vec![put(index, &[index as u8; 20_000])]).unwrap();
    }
    copy_unsynced_lost(dir.path(), after.path());
    let crashed = open(after.path());
    for index in 0..400 {
        assert_eq!(get(&crashed, index).unwrap(), [index as u8; 20_000], "{index}");
    }
}

#[test]
fn completions_come_in_order_and_after_the_write() {
    let dir = tempfile::tempdir().unwrap();
    let engine = open(dir.path());
    let (sender, receiver) = channel();
    let count = 20_000;
    for index in 0..count {
        let sender = sender.clone();
        let reader = engine.clone();
        let done: Completion = Box::new(move |result| {
            result.unwrap();
            assert!(index % 100 > 0 || get(&reader, index).is_some());
            sender.send(index).unwrap();
        });
        engine.submit(super::Write { ops: vec![put(index, b"x")], done: Some(done) });
    }
    engine.write_blocking(Vec::new()).unwrap();
    drop(sender);
    assert!(receiver.iter().eq(0..count));
    // The queue shrinks only after the last caller has been notified.
    eventually_blocking("the queue is empty", || engine.queue_bytes() == 0);
}

#[test]
fn shutdown_finishes_what_is_queued_and_refuses_what_comes_later() {
    let dir = tempfile::tempdir().unwrap();
    let engine = open(dir.path());
    let (sender, receiver) = channel();
    for index in 0..1000 {
        let sender = sender.clone();
        let done: Completion = Box::new(move |result| sender.send(result.is_ok()).unwrap());
        engine.submit(super::Write { ops: vec![put(index, &[7; 1000])], done: Some(done) });
    }
    engine.shutdown();
    drop(sender);
    assert_eq!(receiver.iter().filter(|ok| *ok).count(), 1000);
    let late = engine.write_blocking(vec![put(1, b"late")]).unwrap_err();
    assert!(late.to_string().contains("not done"), "{late}");
    let late = engine.write_state_blocking([state(1, b"late")]).unwrap_err();
    assert!(late.to_string().contains("not done"), "{late}");
}

#[test]
fn writes_with_durability_of_the_operating_system_survive_the_process() {
    let dir = tempfile::tempdir().unwrap();
    let after = tempfile::tempdir().unwrap();
    let engine =
        Engine::open(EngineOptions { durability: Durability::Os, ..options(dir.path()) }, metrics()).unwrap();
    for index in 0..50 {
        engine.write_blocking(vec![put(index, b"x")]).unwrap();
        assert!(get(&engine, index).is_some());
    }
    copy_unsynced_lost(dir.path(), after.path());
    assert!((0..50).all(|index| get(&open(after.path()), index).is_some()));
}

#[test]
fn a_lost_log_file_is_found_and_refused() {
    let dir = tempfile::tempdir().unwrap();
    let engine = open(dir.path());
    engine.write_blocking(vec![put(1, b"x"), put(2, b"y")]).unwrap();
    engine.shutdown();
    drop(engine);
    log_files(dir.path()).into_iter().for_each(|file| std::fs::remove_file(file).unwrap());
    let error = Engine::open(options(dir.path()), metrics()).err().unwrap();
    assert!(matches!(error, EngineError::LostWrites { durable: 2, .. }), "{error}");
    assert!(error.to_string().contains("must not vote"), "{error}");
}

#[test]
fn a_cut_log_file_is_found_and_refused() {
    let dir = tempfile::tempdir().unwrap();
    let engine = open(dir.path());
    engine.write_blocking(vec![put(1, &[1; 40_000])]).unwrap();
    engine.write_blocking(vec![put(2, &[2; 40_000])]).unwrap();
    engine.shutdown();
    drop(engine);
    for file in log_files(dir.path()) {
        let file = std::fs::OpenOptions::new().write(true).open(file).unwrap();
        file.set_len(50_000).unwrap();
    }
    let error = Engine::open(options(dir.path()), metrics()).err().unwrap();
    assert!(matches!(error, EngineError::LostWrites { found: 1, durable: 2, .. }), "{error}");
}

#[test]
fn a_torn_tail_behind_the_watermark_is_no_loss() {
    let dir = tempfile::tempdir().unwrap();
    let after = tempfile::tempdir().unwrap();
    let engine = open(dir.path());
    engine.write_blocking(vec![put(1, &[1; 40_000])]).unwrap();
    copy_unsynced_lost(dir.path(), after.path());
    let watermark = std::fs::read(after.path().join("WATERMARK")).unwrap();
    engine.write_blocking(vec![put(2, &[2; 40_000])]).unwrap();
    copy_unsynced_lost(dir.path(), after.path());
    std::fs::write(after.path().join("WATERMARK"), watermark).unwrap();
    for file in log_files(after.path()) {
        std::fs::OpenOptions::new().write(true).open(file).unwrap().set_len(50_000).unwrap();
    }
    let crashed = open(after.path());
    assert_eq!(get(&crashed, 1).unwrap(), [1; 40_000]);
    assert_eq!(get(&crashed, 2), None);
}

#[test]
fn the_watermark_follows_and_stays_true_over_many_memtables() {
    let dir = tempfile::tempdir().unwrap();
    let after = tempfile::tempdir().unwrap();
    let engine = open(dir.path());
    for index in 0..200 {
        let ops = vec![put(index, &[9; 30_000]), WriteOp::delete(Family::Meta, *b"k"), put(index, b"z")];
        engine.write_blocking(ops).unwrap();
    }
    let stored = || {
        copy_unsynced_lost(dir.path(), after.path());
        watermark::WatermarkFile::open(after.path(), false).unwrap().stored().durable
    };
    eventually_blocking("the watermark is stored", || stored() == 600);
    assert_eq!(open(after.path()).sequence(), 600);
}

#[test]
fn data_without_a_format_is_refused() {
    let dir = tempfile::tempdir().unwrap();
    let engine = open(dir.path());
    engine.write_blocking(vec![put(1, b"x")]).unwrap();
    drop(engine);
    std::fs::remove_file(dir.path().join("FORMAT")).unwrap();
    let error = Engine::open(options(dir.path()), metrics()).err().unwrap();
    assert!(matches!(error, EngineError::NoFormat { .. }), "{error}");
}

#[test]
fn a_directory_whose_creation_was_interrupted_is_created_again() {
    let dir = tempfile::tempdir().unwrap();
    drop(open(dir.path()));
    std::fs::remove_file(dir.path().join("FORMAT")).unwrap();
    let engine = open(dir.path());
    engine.write_blocking(vec![put(1, b"x")]).unwrap();
}

#[test]
fn a_newer_format_is_refused_before_anything_is_touched() {
    let dir = tempfile::tempdir().unwrap();
    drop(open(dir.path()));
    format::write(dir.path(), dtkv_node_base::disk_format::FORMAT_VERSION + 1).unwrap();
    let error = Engine::open(options(dir.path()), metrics()).err().unwrap();
    assert!(matches!(error, EngineError::NewerFormat { .. }), "{error}");
}

#[test]
fn a_directory_in_use_is_refused() {
    let dir = tempfile::tempdir().unwrap();
    let _first = open(dir.path());
    let error = Engine::open(options(dir.path()), metrics()).err().unwrap();
    assert!(matches!(error, EngineError::Locked { .. }), "{error}");
    assert!(error.to_string().contains("in use by another process"), "{error}");
}

fn refused(path: &Path) -> EngineError {
    Engine::open(options(path), metrics()).err().expect("it must not open")
}

/// The names in a directory and its subdirectories.
fn names(path: &Path) -> Vec<std::path::PathBuf> {
    let found = std::fs::read_dir(path).unwrap().map(|entry| entry.unwrap().path());
    let mut all: Vec<_> = found
        .flat_map(|path| if path.is_dir() { [names(&path), vec![path]].concat() } else { vec![path] })
        .collect();
    all.sort();
    all
}

#[test]
fn a_directory_of_somebody_else_is_refused_and_nothing_written() {
    for (files, named) in [
        (&["passwd", "lost+found/x"][..], "passwd"),
        (&["n1/FORMAT", "dev.json"], "dev.json, n1"),
        (&["db/WiredTiger", "db/mongod.lock"], "WiredTiger, mongod.lock"),
    ] {
        let dir = tempfile::tempdir().unwrap();
        for file in files {
            let file = dir.path().join(file);
            std::fs::create_dir_all(file.parent().unwrap()).unwrap();
            std::fs::write(file, "theirs").unwrap();
        }
        let before = names(dir.path());
        let error = refused(dir.path());
        assert!(matches!(error, EngineError::Foreign { .. }), "{error}");
        assert!(error.to_string().contains(&format!("other files ({named}): set node.data_dir")), "{error}");
        assert_eq!(names(dir.path()), before);
    }
}

#[test]
fn an_empty_volume_and_a_directory_that_a_node_has_made_are_taken_with_what_else_they_hold() {
    let dir = tempfile::tempdir().unwrap();
    std::fs::create_dir(dir.path().join("lost+found")).unwrap();
    std::fs::write(dir.path().join("dtkv.toml"), "").unwrap();
    drop(open(dir.path()));
    std::fs::write(dir.path().join("notes of an operator"), "").unwrap();
    drop(open(dir.path()));
}

fn mode(path: &Path) -> u32 {
    path.metadata().unwrap().permissions().mode() & 0o7777
}

fn directory_with_mode(mode: u32) -> tempfile::TempDir {
    let dir = tempfile::tempdir().unwrap();
    std::fs::set_permissions(dir.path(), std::fs::Permissions::from_mode(mode)).unwrap();
    dir
}

#[test]
fn new_directories_are_private_to_their_owner() {
    let dir = directory_with_mode(0o755);
    drop(open(&dir.path().join("nodes/n1")));
    for created in ["nodes", "nodes/n1", "nodes/n1/db", "nodes/n1/state"] {
        assert_eq!(mode(&dir.path().join(created)) & 0o777, 0o700, "{created}");
    }
    assert_eq!(mode(dir.path()), 0o755);
}

#[test]
fn new_directories_on_a_set_gid_volume_stay_private_to_its_group() {
    let volume = directory_with_mode(0o2777);
    // The umask decides what the group may do.
    let usual = volume.path().join("usual");
    std::fs::create_dir(&usual).unwrap();
    drop(open(&volume.path().join("data")));
    for created in ["data", "data/db", "data/state"] {
        assert_eq!(mode(&volume.path().join(created)), mode(&usual) & !0o007, "{created}");
    }
}

#[test]
fn an_existing_directory_becomes_private_to_its_owner_and_group_unless_it_is_refused() {
    for (before, after) in [(0o755, 0o750), (0o2775, 0o2770)] {
        let dir = directory_with_mode(before);
        let theirs = dir.path().join("passwd");
        std::fs::write(&theirs, "").unwrap();
        assert!(matches!(refused(dir.path()), EngineError::Foreign { .. }));
        assert_eq!(mode(dir.path()), before);
        std::fs::remove_file(theirs).unwrap();
        drop(open(dir.path()));
        assert_eq!(mode(dir.path()), after);
    }
}

/// Every write to this file finds the disk full.
const FULL: &str = "/dev/full";

#[test]
fn a_full_disk_at_the_start_costs_no_data_and_the_error_says_so() {
    for file in ["db/000000.dbtmp", "WATERMARK", "FORMAT.new"] {
        let dir = tempfile::tempdir().unwrap();
        std::fs::create_dir(dir.path().join("db")).unwrap();
        std::os::unix::fs::symlink(FULL, dir.path().join(file)).unwrap();
        let error = refused(dir.path()).to_string();
        assert!(error.contains("No space left on device") && error.contains("Free space"), "{file}: {error}");
        assert!(!error.contains("new id"), "{file}: {error}");
    }
}

#[test]
fn a_file_in_place_of_the_directory_and_damaged_data_need_other_things_than_space() {
    let file = tempfile::NamedTempFile::new().unwrap();
    let error = refused(file.path()).to_string();
    assert!(error.contains("Set node.data_dir to a directory"), "{error}");
    let dir = tempfile::tempdir().unwrap();
    drop(open(dir.path()));
    std::fs::write(dir.path().join("db/CURRENT"), "damaged").unwrap();
    let error = refused(dir.path()).to_string();
    assert!(error.contains("CURRENT") && error.contains("must not vote"), "{error}");
}

#[test]
fn writes_go_on_while_rocksdb_has_no_room_for_a_flush_of_the_log() {
    let dir = tempfile::tempdir().unwrap();
    let engine = open(dir.path());
    engine.write_blocking(vec![put(1, b"x")]).unwrap();
    engine.rocks().flush_tables();
    engine.rocks().hold_log_flushes(true);
    let (sender, receiver) = channel();
    // Almost a full memtable, then a purge, which triggers a flush, and more writes.
    let purge = WriteOp::delete_range(Family::Log, dtkv_node_base::disk_format::group_log_range(GroupId(2)));
    for ops in [vec![put(2, &[1; 820_000])], vec![purge], vec![put(3, b"x")], vec![put(4, b"x")]] {
        let sender = sender.clone();
        let done: Completion = Box::new(move |result| {
            let _ = sender.send(result.is_ok());
        });
        engine.submit(super::Write { ops, done: Some(done) });
    }
    let done: Vec<_> = (0..4).map(|_| receiver.recv_timeout(Duration::from_secs(20))).collect();
    engine.rocks().hold_log_flushes(false);
    assert_eq!(done, [Ok(true); 4]);
}

#[test]
fn a_scan_that_is_dropped_unread_lets_the_databases_close() {
    let dir = tempfile::tempdir().unwrap();
    let engine = open(dir.path());
    engine.write_blocking(vec![put(1, b"x")]).unwrap();
    let databases = std::sync::Arc::downgrade(&engine.0.databases);
    drop(engine.snapshot_scan(Family::Log, vec![0], vec![255]).unwrap());
    drop(engine);
    eventually_blocking("the thread of the scan has ended", || databases.strong_count() == 0);
}

#[test]
fn small_records_are_flushed_with_the_log_after_a_purge_and_when_it_is_full() {
    let purge = WriteOp::delete_range(Family::Log, dtkv_node_base::disk_format::group_log_range(GroupId(2)));
    for (bytes, last) in [(700_000, purge), (1_200_000, put(2, b"x"))] {
        let dir = tempfile::tempdir().unwrap();
        let engine = open(dir.path());
        for op in [WriteOp::put(Family::Meta, *b"small", "x"), put(1, &vec![1; bytes]), last] {
            engine.write_blocking(vec![op]).unwrap();
        }
        let has_table = |family| engine.rocks().sizes(family).1 > 0;
        eventually_blocking("both have a table", || has_table(Family::Log) && has_table(Family::Meta));
    }
}

#[test]
fn no_family_stops_writes_before_the_log_that_it_is_flushed_with() {
    let dir = tempfile::tempdir().unwrap();
    let _engine =
        Engine::open(EngineOptions { write_buffers_max: 5, ..options(dir.path()) }, metrics()).unwrap();
    let files = std::fs::read_dir(dir.path().join("db")).unwrap().map(|entry| entry.unwrap().path());
    let latest = files.filter(|file| file.to_string_lossy().contains("OPTIONS-")).max().unwrap();
    let in_effect = std::fs::read_to_string(latest).unwrap();
    for limit in
        ["max_write_buffer_number=5", "level0_slowdown_writes_trigger=40", "level0_stop_writes_trigger=64"]
    {
        assert_eq!(in_effect.matches(limit).count(), Family::LOGGED.len(), "{limit}");
    }
}

fn failing(fault: impl Fn(&Engine)) -> (Vec<String>, io::Error, io::Error) {
    let dir = tempfile::tempdir().unwrap();
    let causes = Arc::new(Mutex::new(Vec::new()));
    let noted = causes.clone();
    let fail_stop: FailStop = Arc::new(move |cause| noted.lock().push(cause.to_owned()));
    let engine = Engine::open(EngineOptions { fail_stop, ..options(dir.path()) }, metrics()).unwrap();
    engine.write_blocking(vec![put(1, b"x")]).unwrap();
    fault(&engine);
    let first = engine.write_blocking(vec![put(2, b"x")]).unwrap_err();
    let second = engine.write_blocking(vec![put(3, b"x")]).unwrap_err();
    engine.shutdown();
    (causes.lock().clone(), first, second)
}

#[test]
fn a_failed_write_stops_the_node_and_no_write_is_acknowledged_again() {
    let (causes, first, second) = failing(|e| e.0.commit.faults.fail_write.store(true, Ordering::SeqCst));
    assert_eq!(causes.len(), 1);
    assert!(causes[0].starts_with("write of"), "{causes:?}");
    assert!(first.to_string().contains("unknown"), "{first}");
    assert!(second.to_string().contains("not done"), "{second}");
}

#[test]
fn a_failed_sync_stops_the_node_and_no_write_is_acknowledged_again() {
    let (causes, first, _) = failing(|e| e.0.commit.faults.fail_sync.store(true, Ordering::SeqCst));
    assert_eq!(causes, ["sync of the write-ahead log: injected"]);
    assert!(first.to_string().contains("unknown"), "{first}");
}

#[test]
fn a_panic_in_a_completion_stops_the_node() {
    let (causes, ..) = failing(|engine| {
        let (begin, begun) = std::sync::mpsc::channel();
        let done = move |_| {
            begin.send(()).unwrap();
            panic!("on purpose");
        };
        engine.submit(super::Write { ops: Vec::new(), done: Some(Box::new(done)) });
        // A write in the same batch would fail as the thread unwinds, before the engine has stopped.
        begun.recv().unwrap();
        while engine.write_blocking(Vec::new()).is_ok() {}
    });
    assert_eq!(causes, ["a thread of the engine panicked"]);
}

#[test]
fn a_snapshot_scan_shows_its_moment_however_late_it_is_read() {
    let dir = tempfile::tempdir().unwrap();
    let engine = open(dir.path());
    let keys: Vec<_> = (0..3000).map(|index| log_key(GroupId(1), index)).collect();
    for chunk in keys.chunks(100) {
        write(&engine, chunk.iter().map(|k| WriteOp::put(Family::State, *k, vec![1; 1000])).collect());
    }
    let (from, to) = dtkv_node_base::disk_format::group_log_range(GroupId(1));
    let scan = engine.snapshot_scan(Family::State, from.clone(), to.clone()).unwrap();
    write(&engine, vec![WriteOp::delete_range(Family::State, (from, to))]);
    engine.rocks().flush_tables();
    let seen: Vec<_> = scan.map(|record| record.unwrap().0).collect();
    assert!(seen.iter().map(|key| &key[..]).eq(keys.iter().map(|key| &key[..])));
    assert_eq!(engine.scan(Family::State, b"", b"\xff").count(), 0);
}

#[test]
fn a_dropped_snapshot_scan_ends_its_thread() {
    let dir = tempfile::tempdir().unwrap();
    let engine = open(dir.path());
    let ops = (0..2000).map(|index| put(index, &[1; 1000])).collect();
    engine.write_blocking(ops).unwrap();
    let mut scan = engine.snapshot_scan(Family::Log, vec![0], vec![0xff]).unwrap();
    assert!(scan.next().is_some());
    drop(scan);
    drop(engine);
    // The database closes only when the thread has released it.
    eventually_blocking("the database is closed", || Engine::open(options(dir.path()), metrics()).map(drop));
}

#[test]
fn reversed_and_empty_ranges_hold_nothing() {
    let dir = tempfile::tempdir().unwrap();
    let engine = open(dir.path());
    engine.write_blocking(vec![put(1, b"x")]).unwrap();
    let reversed = (log_key(GroupId(2), 0).to_vec(), log_key(GroupId(1), 0).to_vec());
    engine.write_blocking(vec![WriteOp::delete_range(Family::Log, reversed.clone())]).unwrap();
    assert_eq!(engine.scan(Family::Log, &reversed.0, &reversed.1).count(), 0);
    assert_eq!(engine.snapshot_scan(Family::Log, reversed.0, reversed.1).unwrap().count(), 0);
    assert!(get(&engine, 1).is_some());
}

#[test]
fn a_full_queue_makes_callers_wait_for_room() {
    let dir = tempfile::tempdir().unwrap();
    let engine =
        Engine::open(EngineOptions { queue_bytes_max: 100_000, ..options(dir.path()) }, metrics()).unwrap();
    let runtime = tokio::runtime::Builder::new_current_thread().build().unwrap();
    runtime.block_on(async {
        for index in 0..200 {
            engine.wait_for_queue_capacity().await;
            assert!(engine.queue_bytes() < 100_000);
            engine.submit(super::Write { ops: vec![put(index, &[1; 50_000])], done: None });
        }
    });
    engine.write_blocking(Vec::new()).unwrap();
    assert!(get(&engine, 199).is_some());
}

#[test]
fn a_sync_holds_up_only_the_writes_that_wait_for_it() {
    for durability in [Durability::Fsync, Durability::Os] {
        let dir = tempfile::tempdir().unwrap();
        let options = EngineOptions { durability, batch_bytes_max: 10_000, ..options(dir.path()) };
        let engine = Engine::open(options, metrics()).unwrap();
        let submit = |index| engine.submit(super::Write { ops: vec![put(index, &[1; 5_000])], done: None });
        let long = Duration::from_millis(300);
        let wait_for =
            |condition: &dyn Fn() -> bool| eventually_blocking(&format!("{durability:?}"), condition);
        engine.hold_syncs(true);
        submit(0);
        wait_for(&|| {
            engine.disk_busy_for() > long
                && engine.disk_blocks_writes_for().is_zero() == (durability == Durability::Os)
        });
        (1..100).for_each(submit);
        wait_for(&|| engine.disk_blocks_writes_for() > long);
        engine.hold_syncs(false);
    }
}

#[test]
fn a_small_write_is_done_before_the_backlog_of_another_flow_but_a_barrier_is_not() {
    let dir = tempfile::tempdir().unwrap();
    let options = EngineOptions { batch_bytes_max: 10_000, ..options(dir.path()) };
    let engine = Engine::open(options, metrics()).unwrap();
    let (sender, receiver) = channel();
    let write = |name: &'static str, ops: Vec<WriteOp>| {
        let sender = sender.clone();
        super::Write { ops, done: Some(Box::new(move |_| sender.send(name).unwrap())) }
    };
    engine.hold_syncs(true);
    for index in 0..100 {
        engine.submit_in(FlowId::of(1), write("import", vec![put(index, &[1; 5_000])]));
    }
    engine.submit(write("barrier", Vec::new()));
    engine.submit_in(FlowId::of(2), write("small", vec![put(100, b"v")]));
    engine.hold_syncs(false);
    let done = Vec::from_iter(receiver.iter().take(102));
    assert!(done[..50].contains(&"small"), "{done:?}");
    assert_eq!(done.last(), Some(&"barrier"));
}

#[test]
fn before_a_write_stop_large_writes_let_small_ones_pass_but_wait_only_once() {
    let dir = tempfile::tempdir().unwrap();
    let engine = open(dir.path());
    let (sender, receiver) = channel();
    let submit = |flow: u32, bytes: usize| {
        let sender = sender.clone();
        let done: Completion = Box::new(move |_| sender.send(flow).unwrap());
        let ops = vec![put(flow.into(), &vec![1; bytes])];
        engine.submit_in(FlowId::of(flow), super::Write { ops, done: Some(done) });
    };
    engine.0.commit.faults.near_write_stop.store(true, Ordering::SeqCst);
    for expected in [[2, 1], [1, 2]] {
        submit(1, 200_000);
        submit(2, 1);
        assert_eq!(Vec::from_iter(receiver.iter().take(2)), expected);
        // A batch without a backlog must not begin the wait again.
        engine.write_blocking(Vec::new()).unwrap();
    }
}

#[test]
fn small_writes_wait_for_the_end_of_a_sync() {
    let dir = tempfile::tempdir().unwrap();
    let metrics = metrics();
    let engine = Engine::open(options(dir.path()), metrics.clone()).unwrap();
    let submit = |index| engine.submit(super::Write { ops: vec![put(index, b"small")], done: None });
    engine.hold_syncs(true);
    let before = metrics.write_seconds.get_sample_count();
    for index in 1..=10 {
        submit(index);
        let held = engine.disk_busy_for().min(Duration::from_secs(5)) + Duration::from_millis(20);
        eventually_blocking("a thread has had time to write it", || engine.disk_busy_for() > held);
    }
    let batches = metrics.write_seconds.get_sample_count() - before;
    engine.hold_syncs(false);
    assert!(batches <= 2, "{batches} batches");
    eventually_blocking("they are written after the sync", || get(&engine, 10).is_some());
}

#[test]
fn slow_syncs_show_in_the_recent_sync_time() {
    let dir = tempfile::tempdir().unwrap();
    let engine = open(dir.path());
    let slow = Duration::from_millis(30);
    for index in 0..3 {
        assert!(engine.recent_sync_time().is_zero());
        engine.hold_syncs(true);
        engine.submit(super::Write { ops: vec![put(index, b"x")], done: None });
        eventually_blocking("a sync has begun", || {
            get(&engine, index).is_some() && engine.disk_busy_for() > slow
        });
        engine.hold_syncs(false);
        eventually_blocking("it has ended", || engine.queue_bytes() == 0);
    }
    assert!(!engine.recent_sync_time().is_zero());
}

#[test]
fn a_failed_sync_completes_every_write() {
    let dir = tempfile::tempdir().unwrap();
    let fail_stop: FailStop = Arc::new(|_| {});
    let engine = Engine::open(EngineOptions { fail_stop, ..options(dir.path()) }, metrics()).unwrap();
    engine.hold_syncs(true);
    let (sender, receiver) = channel();
    for group in 0..200 {
        let sender = sender.clone();
        let done: Completion = Box::new(move |result| sender.send(result.is_err()).unwrap());
        let op = WriteOp::put(Family::Log, log_key(GroupId(group), 1), vec![1; 100_000]);
        let ops = if group % 50 == 0 { Vec::new() } else { vec![op] };
        engine.submit(super::Write { ops, done: Some(done) });
    }
    engine.0.commit.faults.fail_sync.store(true, Ordering::SeqCst);
    engine.hold_syncs(false);
    drop(sender);
    assert_eq!(receiver.iter().filter(|has_failed| *has_failed).count(), 200);
}

fn state(index: u64, value: &[u8]) -> WriteOp {
    WriteOp::put(Family::State, log_key(GroupId(1), index), value.to_vec())
}

#[tokio::test]
async fn state_survives_a_crash_as_soon_as_it_is_settled_and_each_write_as_a_whole() {
    let dir = tempfile::tempdir().unwrap();
    let after = tempfile::tempdir().unwrap();
    let never = EngineOptions { state_flush_interval: Duration::from_hours(1), ..options(dir.path()) };
    let engine = Engine::open(never, metrics()).unwrap();
    let first = engine.write_state(vec![state(1, b"settled")]).await.unwrap();
    assert!(engine.durable_mark() < first);
    engine.flush_state(first).await.unwrap();
    assert!(engine.durable_mark() >= first);
    let later = engine.write_state(vec![state(1, b"later"), state(2, b"later")]).await.unwrap();
    assert!(engine.durable_mark() < later);
    copy_unsynced_lost(dir.path(), after.path());
    let found = |index| {
        let engine = open(after.path());
        engine.get(Family::State, &log_key(GroupId(1), index)).unwrap()
    };
    assert_eq!((found(1), found(2)), (Some(b"settled".to_vec()), None));
    // A clean shutdown flushes all state.
    engine.shutdown();
    drop(engine);
    copy_unsynced_lost(dir.path(), after.path());
    assert_eq!((found(1), found(2)), (Some(b"later".to_vec()), Some(b"later".to_vec())));
}

#[test]
fn state_settles_by_itself_when_there_is_much_of_it_or_of_the_log_and_after_a_time() {
    for (interval, log, state_bytes) in [(20, 1, 1), (3_600_000, 300_000, 1), (3_600_000, 1, 300_000)] {
        let dir = tempfile::tempdir().unwrap();
        let interval = Duration::from_millis(interval);
        let engine =
            Engine::open(EngineOptions { state_flush_interval: interval, ..options(dir.path()) }, metrics())
                .unwrap();
        let mark = engine.write_state_blocking([state(1, &vec![1; state_bytes])]).unwrap();
        engine.write_blocking(vec![put(1, &vec![1; log])]).unwrap();
        let what = format!("the state is durable with {interval:?}, {log} and {state_bytes}");
        eventually_blocking(&what, || engine.durable_mark() >= mark);
    }
}

#[test]
fn the_disk_space_of_a_destroyed_group_is_given_back() {
    let dir = tempfile::tempdir().unwrap();
    let engine = open(dir.path());
    let group = GroupId(5);
    let families = [Family::Log, Family::State1, Family::State];
    let fill = |group, index| {
        let op = |family| WriteOp::put(family, log_key(group, index), vec![index as u8; 500_000]);
        write(&engine, families.map(op).into());
    };
    (0..40).for_each(|index| fill(group, index));
    fill(GroupId(4), 1);
    engine.rocks().flush_tables();
    let bytes = || families.map(|family| engine.rocks().sizes(family).1);
    assert!(bytes().iter().all(|bytes| *bytes > 20_000_000), "{:?}", bytes());
    // The keys of log and state are alike.
    let range = dtkv_node_base::disk_format::group_log_range(group);
    write(&engine, families.map(|family| WriteOp::delete_range(family, range.clone())).into());
    engine.reclaim(group);
    // The group is created again at once.
    fill(group, 7);
    eventually_blocking("the tables have shrunk", || bytes().iter().all(|bytes| *bytes <= 3_000_000));
    for (group, index) in [(GroupId(4), 1), (group, 7)] {
        for family in families {
            let value = engine.get(family, &log_key(group, index)).unwrap();
            assert_eq!(value, Some(vec![index as u8; 500_000]), "{group} {family:?}");
        }
    }
}

#[test]
fn write_ahead_files_shrink_after_a_group_was_destroyed_and_lose_no_write() {
    let dir = tempfile::tempdir().unwrap();
    let engine = open(dir.path());
    (0..40).for_each(|index| engine.write_blocking(vec![put(index, &vec![1; 500_000])]).unwrap());
    let bytes =
        || log_files(dir.path()).iter().flat_map(std::fs::metadata).map(|file| file.len()).sum::<u64>();
    engine.reclaim(GroupId(5));
    let mut written = 40;
    eventually_blocking("the log files have shrunk", || {
        engine.write_blocking(vec![put(written, b"meanwhile")]).unwrap();
        written += 1;
        written >= 50 && bytes() <= 200_000
    });
    drop(engine);
    let engine = open(dir.path());
    assert!((0..written).all(|index| get(&engine, index).is_some()));
}

#[test]
fn metrics_count_what_was_written() {
    let dir = tempfile::tempdir().unwrap();
    let registry = prometheus::Registry::new();
    let engine = Engine::open(options(dir.path()), EngineMetrics::register(&registry)).unwrap();
    for index in 0..10 {
        engine.write_blocking(vec![put(index, &[1; 100])]).unwrap();
    }
    engine.shutdown();
    let text = prometheus::TextEncoder::new().encode_to_string(&registry.gather()).unwrap();
    assert!(text.contains("dtkv_engine_writes_total 10"), "{text}");
    assert!(text.contains("dtkv_engine_sync_seconds_count 10"), "{text}");
    assert!(text.contains("dtkv_engine_queue_bytes 0"), "{text}");
    assert!(text.contains("dtkv_engine_memtable_bytes{family=\"log\"}"), "{text}");
}
