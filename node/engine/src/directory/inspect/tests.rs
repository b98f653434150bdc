use super::*;
use crate::crash::copy_unsynced_lost;
use crate::{Engine, EngineMetrics, WriteOp};
use dtkv_node_base::disk_format::MetaKey;
use std::collections::BTreeMap;
use std::fs;
use std::os::unix::fs::FileExt;
use std::path::PathBuf;
use tempfile::TempDir;

fn open(path: &Path) -> Result<Engine, EngineError> {
    let options = EngineOptions { write_buffer_bytes: 1 << 20, ..EngineOptions::new(path) };
    Engine::open(options, EngineMetrics::register(&prometheus::Registry::new()))
}

/// A directory with several tables in each database, and later writes in the write-ahead log.
fn used_directory() -> TempDir {
    let directory = tempfile::tempdir().unwrap();
    let engine = open(directory.path()).unwrap();
    engine.write_blocking(vec![WriteOp::put(Family::Meta, MetaKey::Identity.encode(), "n1")]).unwrap();
    for key in 0..3 {
        engine.write_state_blocking([WriteOp::put(Family::State, [key], "state")]).unwrap();
        engine.rocks().flush_tables();
        engine.write_blocking(vec![WriteOp::put(Family::Log, [key], "entry")]).unwrap();
    }
    directory
}

/// Every file and folder, with its content.
fn contents(path: &Path) -> BTreeMap<PathBuf, Vec<u8>> {
    let mut all = BTreeMap::from([(path.to_owned(), fs::read(path).unwrap_or_default())]);
    all.extend(path.read_dir().into_iter().flatten().flat_map(|entry| contents(&entry.unwrap().path())));
    all
}

fn named(folder: &Path, part: &str) -> PathBuf {
    let mut files = folder.read_dir().unwrap().map(|entry| entry.unwrap());
    files.find(|file| file.file_name().to_string_lossy().contains(part)).unwrap().path()
}

fn cut(file: &Path, percent: u64) {
    let file = fs::File::options().write(true).open(file).unwrap();
    file.set_len(file.metadata().unwrap().len() * percent / 100).unwrap();
}

#[track_caller]
fn assert_refused_untouched(whole: &Path, case: &str, damage: impl FnOnce(&Path)) {
    let copy = tempfile::tempdir().unwrap();
    copy_unsynced_lost(whole, copy.path());
    damage(copy.path());
    let before = contents(copy.path());
    let error = open(copy.path()).err().unwrap_or_else(|| panic!("{case}: it opens")).to_string();
    assert!(error.contains("empty directory"), "{case}: {error}");
    assert!(contents(copy.path()) == before, "{case}: the directory has changed");
}

#[test]
fn a_database_that_lacks_a_part_is_refused_and_nothing_is_touched() {
    let whole = used_directory();
    for database in DATABASES {
        for part in ["CURRENT", "MANIFEST", ".sst"] {
            let file = |path: &Path| named(&path.join(database), part);
            let case = format!("{database} without {part}");
            assert_refused_untouched(whole.path(), &case, |path| fs::remove_file(file(path)).unwrap());
            for percent in [0, 20, 40, 60, 80, 99] {
                let case = format!("{database} with {percent} % of {part}");
                assert_refused_untouched(whole.path(), &case, |path| cut(&file(path), percent));
            }
        }
        let remove = |path: &Path| fs::remove_dir_all(path.join(database)).unwrap();
        assert_refused_untouched(whole.path(), database, remove);
    }
    for file in ["FORMAT", "WATERMARK"] {
        assert_refused_untouched(whole.path(), file, |path| fs::remove_file(path.join(file)).unwrap());
    }
    open(whole.path()).unwrap();
}

#[test]
fn an_older_state_beside_a_newer_log_is_refused() {
    let whole = used_directory();
    let older = tempfile::tempdir().unwrap();
    copy_unsynced_lost(whole.path(), older.path());
    drop(open(whole.path()).unwrap());
    assert_refused_untouched(whole.path(), "older state", |path| {
        fs::remove_dir_all(path.join("state")).unwrap();
        fs::rename(older.path().join("state"), path.join("state")).unwrap();
    });
}

#[test]
fn a_directory_of_an_earlier_release_opens_unless_it_would_be_empty() {
    let whole = used_directory();
    let watermark = fs::File::options().write(true).open(whole.path().join("WATERMARK")).unwrap();
    for slot in [0, 4096] {
        watermark.write_all_at(&[0; 100], slot + 20).unwrap();
    }
    assert_refused_untouched(whole.path(), "no table", |path| {
        let manifest = named(&path.join("db"), "MANIFEST");
        // The longest MANIFEST that opens without the identity.
        let is_empty = |percent: &u64| {
            cut(&manifest, *percent);
            let content = rocks::read_only(&EngineOptions::new(path), Family::Log);
            content.is_ok_and(|content| !content.has_identity)
        };
        [98; 100].iter().find(|percent| is_empty(percent)).expect("such a cut");
    });
    fs::remove_dir_all(whole.path().join("state")).unwrap();
    open(whole.path()).unwrap();
}
