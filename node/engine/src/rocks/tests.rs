//! Tests the engine's assumptions about how RocksDB frees space, on the real library.

use super::accounting::everything;
use crate::crash::flip_bit;
use crate::{DiskProbe, DiskSize, Engine, EngineMetrics, EngineOptions, WriteOp};
use dtkv_checker::wait::eventually_blocking;
use dtkv_host::thread::block_on;
use dtkv_node_base::disk_format::{Family, group_state_range, state_key};
use dtkv_node_base::ids::GroupId;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;
use tempfile::TempDir;

const MIB: u64 = 1 << 20;
/// Also about the number of records in a table.
const RECORDS_PER_MIB: u32 = 16;
const SMALL: GroupId = GroupId(1);
const BIG: GroupId = GroupId(2);

/// An engine with tables of 1 MiB, on a disk whose capacity the test sets.
struct Disk {
    engine: Engine,
    capacity: Arc<AtomicU64>,
    failures: Arc<parking_lot::Mutex<Vec<String>>>,
    directory: TempDir,
}

fn files(folder: &Path, part_of_name: &str) -> Vec<(PathBuf, u64)> {
    let entries = std::fs::read_dir(folder).into_iter().flatten().flatten();
    let named = entries.filter(|entry| entry.file_name().to_string_lossy().contains(part_of_name));
    named.filter_map(|entry| Some((entry.path(), entry.metadata().ok()?.len()))).collect()
}

fn state_bytes(directory: &Path) -> u64 {
    files(&directory.join("state"), ".sst").iter().map(|(_, bytes)| bytes).sum()
}

fn key(group: GroupId, number: u32) -> Vec<u8> {
    state_key(group, 1, &number.to_be_bytes())
}

impl Disk {
    fn new() -> Disk {
        let directory = tempfile::tempdir().unwrap();
        let capacity = Arc::new(AtomicU64::new(1 << 30));
        let failures = Arc::<parking_lot::Mutex<Vec<String>>>::default();
        let limit = capacity.clone();
        let causes = failures.clone();
        let disk_probe: DiskProbe = Arc::new(move |path| {
            Ok(DiskSize {
                free: limit.load(Ordering::Relaxed).saturating_sub(state_bytes(path)),
                total: 64 * MIB,
            })
        });
        let fail_stop = Arc::new(move |cause: &str| causes.lock().push(cause.to_owned()));
        let options = EngineOptions { disk_probe, fail_stop, ..EngineOptions::new(directory.path()) };
        let engine = Engine::open(options, EngineMetrics::register(&prometheus::Registry::new())).unwrap();
        Disk { engine, capacity, failures, directory }
    }

    /// Stores `mib` MiB in the last level.
    fn fill(&self, group: GroupId, mib: u32) {
        self.put(group, 0..mib * RECORDS_PER_MIB);
        self.engine.rocks().flush_tables();
        assert!(self.engine.rocks().rewrite(Family::State, &everything()));
        self.wait_for_compactions();
    }

    fn put(&self, group: GroupId, numbers: Range<u32>) {
        let value = |number| format!("<{group}:{number}>{}", "x".repeat(64 << 10));
        let puts = numbers.map(|number| WriteOp::put(Family::State, key(group, number), value(number)));
        self.engine.write_state_blocking(puts).unwrap();
    }

    fn wait_for_compactions(&self) {
        self.engine.rocks().state.wait_for_compact(&Default::default()).unwrap();
    }

    fn used(&self) -> u64 {
        state_bytes(self.directory.path())
    }

    /// Another program takes the rest of the disk.
    fn leave_free(&self, bytes: u64) {
        self.capacity.store(self.used() + bytes, Ordering::Relaxed);
    }

    fn count(&self, group: GroupId) -> u32 {
        let (from, to) = group_state_range(group);
        self.engine.scan(Family::State, &from, &to).map(Result::unwrap).count() as u32
    }

    fn destroy(&self, group: GroupId) {
        let runtime = tokio::runtime::Builder::new_current_thread().build().unwrap();
        runtime.block_on(self.engine.destroy_state(group)).unwrap();
    }

    /// Makes writes to the next tables of the state find the disk full.
    fn fail_new_tables(&self) {
        self.redirect_new_tables("/dev/full");
    }

    fn redirect_new_tables(&self, target: &str) {
        let folder = self.directory.path().join("state");
        let number = |(path, _): (PathBuf, u64)| {
            path.file_name()?
                .to_str()?
                .trim_matches(|letter: char| !letter.is_ascii_digit())
                .parse::<u32>()
                .ok()
        };
        let next = files(&folder, "").into_iter().filter_map(number).max().unwrap() + 1;
        for number in next..next + 30 {
            std::os::unix::fs::symlink(target, folder.join(format!("{number:06}.sst"))).unwrap();
        }
    }
}

#[test]
fn a_destroy_beside_a_backup_copies_nothing_and_frees_its_space_when_the_backup_ends() {
    let disk = Disk::new();
    disk.fill(SMALL, 1);
    disk.fill(BIG, 20);
    let (from, to) = group_state_range(SMALL);
    let mut backup = disk.engine.snapshot_scan(Family::State, from, to).unwrap();
    assert!(backup.next().is_some());
    let before = disk.used();
    // Without dropped tables, as for an old epoch, so that the compaction has all of the group as its input.
    disk.engine.write_state_blocking([WriteOp::delete_range(Family::State, group_state_range(BIG))]).unwrap();
    assert!(disk.engine.rocks().compact(Family::State, &everything()));
    assert!(disk.used() < before + 2 * MIB, "{} after {before}", disk.used());
    assert_eq!(backup.count() as u32, RECORDS_PER_MIB - 1);
    eventually_blocking("the space is back", || disk.used() < 2 * MIB);
}

#[test]
fn a_destroy_needs_no_free_space_and_spares_neighbours_and_open_scans() {
    let disk = Disk::new();
    let after = GroupId(3);
    [(SMALL, 1), (BIG, 20), (after, 1)].into_iter().for_each(|(group, mib)| disk.fill(group, mib));
    disk.leave_free(0);
    let (from, to) = group_state_range(BIG);
    let backup = disk.engine.snapshot_scan(Family::State, from, to).unwrap();
    disk.destroy(BIG);
    assert!(disk.engine.rocks().pinned_bytes(Family::State) > 16 * MIB);
    assert_eq!(backup.map(Result::unwrap).count() as u32, 20 * RECORDS_PER_MIB);
    eventually_blocking("the space is back", || disk.used() < 3 * MIB);
    assert_eq!([SMALL, BIG, after].map(|group| disk.count(group)), [RECORDS_PER_MIB, 0, RECORDS_PER_MIB]);
}

#[test]
fn removed_records_are_freed_with_less_free_space_than_their_compaction_reads() {
    // With little free space, only the count of live records shows that the compaction fits. With more, one piece does.
    for (mib, removed_mib, free_mib) in [(12, 11, 3), (30, 10, 7)] {
        let disk = Disk::new();
        disk.fill(BIG, mib);
        disk.leave_free(free_mib * MIB);
        let capacity = disk.capacity.load(Ordering::Relaxed);
        let removals =
            (0..removed_mib * RECORDS_PER_MIB).map(|number| WriteOp::delete(Family::State, key(BIG, number)));
        disk.engine.write_state_blocking(removals).unwrap();
        eventually_blocking("the space is back", || {
            assert!(disk.used() < capacity, "a compaction has filled the disk");
            disk.used() < u64::from(mib - removed_mib + 1) * MIB
        });
        assert_eq!(disk.count(BIG), (mib - removed_mib) * RECORDS_PER_MIB);
    }
}

#[test]
fn automatic_compactions_wait_until_their_output_fits() {
    let disk = Disk::new();
    disk.fill(BIG, 3);
    disk.leave_free(MIB);
    let rocks = disk.engine.rocks();
    eventually_blocking("a pause", || rocks.paused.lock()[Family::State as usize]);
    for _ in 0..8 {
        disk.put(BIG, 0..1);
        rocks.flush_tables();
    }
    let new_tables = || rocks.state.live_files().unwrap().iter().filter(|file| file.level == 0).count();
    disk.wait_for_compactions();
    assert_eq!(new_tables(), 8);
    disk.leave_free(1 << 30);
    eventually_blocking("a compaction", || new_tables() < 6);
}

#[test]
fn a_compaction_without_space_is_reported_and_stops_neither_writes_nor_later_compactions() {
    let disk = Disk::new();
    disk.fill(BIG, 2);
    disk.put(BIG, 0..1);
    let rocks = disk.engine.rocks();
    rocks.flush_tables();
    assert_eq!(disk.engine.background_error(), None);
    disk.fail_new_tables();
    assert!(!rocks.compact(Family::State, &everything()));
    let error = disk.engine.background_error().unwrap();
    assert!(error.contains("a compaction has failed") && error.contains("No space left"), "{error}");
    assert_eq!(rocks.failures.current(dtkv_node_base::clock::now() + Duration::from_secs(61)), None);
    let links =
        files(&disk.directory.path().join("state"), ".sst").into_iter().filter(|(path, _)| path.is_symlink());
    links.for_each(|(path, _)| drop(std::fs::remove_file(path)));
    disk.put(BIG, 1..2);
    assert!(rocks.compact(Family::State, &everything()));
    assert!(disk.failures.lock().is_empty());
}

#[test]
fn an_io_error_in_a_compaction_stops_compactions_so_that_they_block_no_writes() {
    let disk = Disk::new();
    disk.fill(BIG, 2);
    disk.put(BIG, 0..1);
    let rocks = disk.engine.rocks();
    rocks.flush_tables();
    disk.redirect_new_tables("missing/table");
    assert!(!rocks.compact(Family::State, &everything()));
    let links =
        files(&disk.directory.path().join("state"), ".sst").into_iter().filter(|(path, _)| path.is_symlink());
    links.for_each(|(path, _)| drop(std::fs::remove_file(path)));
    eventually_blocking("a pause", || rocks.paused.lock()[Family::State as usize]);
    let error = rocks.failures.current(dtkv_node_base::clock::now() + Duration::from_secs(61)).unwrap();
    assert!(error.contains("compactions stay off"), "{error}");
    // RocksDB stops writes at 36 new tables, unless its compactions are off.
    for _ in 0..40 {
        disk.put(BIG, 0..1);
        rocks.flush_tables();
    }
    assert!(disk.failures.lock().is_empty());
}

#[test]
fn a_failed_flush_of_the_state_stops_the_node_and_is_never_reported_as_durable() {
    let disk = Disk::new();
    disk.fail_new_tables();
    let mark = disk.engine.write_state_blocking([WriteOp::put(Family::State, key(BIG, 0), "value")]).unwrap();
    assert!(block_on(disk.engine.flush_state(mark)).is_err());
    eventually_blocking("the node stops", || !disk.failures.lock().is_empty());
    let cause = disk.failures.lock()[0].clone();
    assert!(cause.starts_with("flush of the state") && cause.contains("No space left"), "{cause}");
}

#[test]
fn an_automatic_compaction_that_meets_damage_in_the_state_reports_it_and_writes_go_on() {
    let disk = Disk::new();
    disk.fill(BIG, 1);
    flip_bit(disk.directory.path(), "state", b"<g2:5>");
    for _ in 0..8 {
        disk.put(BIG, 0..8);
        disk.engine.rocks().flush_tables();
    }
    eventually_blocking("the damage is found", || disk.engine.damage(Family::State).is_some());
    assert!(disk.engine.background_error().unwrap().contains("Corruption"));
    let mark =
        disk.engine.write_state_blocking([WriteOp::put(Family::State, key(SMALL, 0), "value")]).unwrap();
    block_on(disk.engine.flush_state(mark)).unwrap();
    assert!(disk.failures.lock().is_empty());
}

#[test]
fn the_tables_with_the_deletions_of_destroyed_groups_do_not_pile_up() {
    let disk = Disk::new();
    for id in 1..=24 {
        let deletion = WriteOp::delete_range(Family::State1, group_state_range(GroupId(2 * id)));
        disk.engine.write_blocking(vec![deletion]).unwrap();
        disk.engine.rocks().flush_tables();
    }
    eventually_blocking("few tables", || files(&disk.directory.path().join("db"), ".sst").len() < 12);
}

#[test]
fn the_manifest_is_replaced_before_it_grows_large_and_the_engine_opens_again() {
    let Disk { engine, directory, .. } = Disk::new();
    let manifests = || files(&directory.path().join("state"), "MANIFEST");
    let first = manifests();
    // The MANIFEST has the first and the last key of each table.
    for _ in 0..40 {
        engine.write_state_blocking([WriteOp::put(Family::State, vec![1; 4_000], "value")]).unwrap();
        engine.rocks().flush_tables();
    }
    assert!(manifests().iter().all(|(path, _)| *path != first[0].0));
    drop(engine);
    let metrics = EngineMetrics::register(&prometheus::Registry::new());
    let engine = Engine::open(EngineOptions::new(directory.path()), metrics).unwrap();
    assert!(engine.get(Family::State, &[1; 4_000]).unwrap().is_some());
}
