//! Quarantine for states that this node has replaced because they were damaged or disputed. The admin API calls them
//! *set aside*.
//!
//! Damage spreads by snapshot, so the replaced state may have been the right one. Each is a file of JSON Lines in the
//! data directory, which only an administrator removes.
//!
//! Everything here blocks the thread.

use crate::group::storage::replica::read_back::Viewed;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD as BASE64;
use bytes::Bytes;
use dtkv_contract::v1;
use dtkv_node_base::disk_format::{self, StateKey};
use dtkv_node_base::ids::GroupId;
use dtkv_node_engine::Engine;
use dtkv_node_machine::tree::NodeRecord;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use std::fs::{self, File};
use std::io::{self, BufRead, BufReader, BufWriter, Read, Seek, SeekFrom, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::UNIX_EPOCH;

const PREFIX: &str = "set-aside-g";
const SUFFIX: &str = ".jsonl";
/// The file that is being written.
const PARTIAL: &str = "set-aside.partial";
/// A fault that damages a replica again and again must not fill the disk.
const FILES_PER_GROUP_MAX: usize = 3;
const READ_BYTES_MAX: u64 = 1 << 20;

/// The quarantine files of one node.
pub struct SetAside {
    engine: Engine,
    /// The number of files at the last scan of the directory.
    count: AtomicU32,
    writing: Mutex<()>,
    /// Held while a replica rewrites its stored state, so that no two count on the same free space.
    pub(super) storing: tokio::sync::Mutex<()>,
}

/// The first line of a file.
#[derive(Default, Serialize, Deserialize)]
struct Head {
    group: u32,
    index: u64,
    reason: String,
}

/// Parses the group from the name of a quarantine file. Any other name gives None, which prevents path traversal.
pub fn group_of(name: &str) -> Option<GroupId> {
    let numbers: Vec<&str> = name.strip_prefix(PREFIX)?.strip_suffix(SUFFIX)?.split('-').collect();
    let is_number = |text: &&str| !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit());
    if numbers.len() != 3 || !numbers.iter().all(is_number) {
        return None;
    }
    numbers[0].parse().ok().map(GroupId)
}

impl SetAside {
    /// The files in the data directory of this engine.
    pub fn new(engine: Engine) -> SetAside {
        SetAside { engine, count: AtomicU32::new(0), writing: Mutex::default(), storing: Default::default() }
    }

    /// The number of files at the last scan of the directory. Does not block.
    pub fn count(&self) -> u32 {
        self.count.load(Ordering::Relaxed)
    }

    /// Rescans the directory, where an administrator may have removed files, and deletes a partial file left by a
    /// crash.
    ///
    /// # Errors
    /// When the directory cannot be read.
    pub fn refresh(&self) -> io::Result<()> {
        if let Some(_writing) = self.writing.try_lock() {
            let _ = fs::remove_file(self.engine.path().join(PARTIAL));
        }
        self.names().map(drop)
    }

    fn names(&self) -> io::Result<Vec<(GroupId, String)>> {
        let mut names = Vec::new();
        for entry in fs::read_dir(self.engine.path())? {
            let name = entry?.file_name().to_string_lossy().into_owned();
            names.extend(group_of(&name).map(|group| (group, name)));
        }
        self.count.store(names.len() as u32, Ordering::Relaxed);
        Ok(names)
    }

    fn path(&self, name: &str) -> io::Result<PathBuf> {
        group_of(name).map(|_| self.engine.path().join(name)).ok_or_else(|| io::ErrorKind::NotFound.into())
    }

    /// Writes the records of a stored state durably, unless this has been done before.
    ///
    /// # Errors
    /// When the group has too many files, or the disk is nearly full or fails.
    pub fn write(
        &self,
        group: GroupId,
        Viewed { epoch, index, .. }: Viewed,
        reason: &str,
        records: impl Iterator<Item = io::Result<(Bytes, Bytes)>>,
    ) -> io::Result<()> {
        let _writing = self.writing.lock();
        let name = format!("{PREFIX}{}-{index}-{epoch}{SUFFIX}", group.0);
        let path = self.path(&name)?;
        let partial = self.engine.path().join(PARTIAL);
        if path.exists() {
            return Ok(());
        }
        if self.names()?.iter().filter(|(of, _)| *of == group).count() >= FILES_PER_GROUP_MAX {
            return Err(io::Error::other(format!(
                "this node has set {FILES_PER_GROUP_MAX} states of {group} aside, which is the limit; remove one with \
                 dtkv set-aside rm"
            )));
        }
        let head = Head { group: group.0, index, reason: reason.to_owned() };
        self.write_lines(&partial, &head, records).inspect_err(|_| drop(fs::remove_file(&partial)))?;
        fs::rename(&partial, &path)?;
        File::open(self.engine.path())?.sync_all()?;
        tracing::warn!(%group, file = name, "set the state of the replica aside, until an administrator removes it");
        self.names().map(drop)
    }

    fn write_lines(
        &self,
        path: &Path,
        head: &Head,
        records: impl Iterator<Item = io::Result<(Bytes, Bytes)>>,
    ) -> io::Result<()> {
        let mut file =
            BufWriter::new(File::options().write(true).create(true).truncate(true).mode(0o600).open(path)?);
        writeln!(file, "{}", json!(head))?;
        for item in records {
            if self.engine.disk_space().is_low_at_base_reserve() {
                return Err(io::Error::other(
                    "the disk is too full to set the old state aside; free some space",
                ));
            }
            let (key, record) = item?;
            writeln!(file, "{}", record_to_json(&key, &record))?;
        }
        file.into_inner()?.sync_all()
    }

    /// All files, by group and index.
    ///
    /// # Errors
    /// When the directory or a file cannot be read.
    pub fn list(&self) -> io::Result<Vec<v1::SetAside>> {
        let describe = |(group, name): (GroupId, String)| {
            let file = File::open(self.path(&name)?)?;
            let metadata = file.metadata()?;
            let mut first = Vec::new();
            BufReader::new(file.take(READ_BYTES_MAX)).read_until(b'\n', &mut first)?;
            let Head { index, reason, .. } = serde_json::from_slice(&first).unwrap_or_default();
            let time_ms =
                metadata.modified()?.duration_since(UNIX_EPOCH).map_or(0, |time| time.as_millis() as u64);
            Ok(v1::SetAside { name, group_id: group.0, index, bytes: metadata.len(), time_ms, reason })
        };
        let mut states = self.names()?.into_iter().map(describe).collect::<io::Result<Vec<_>>>()?;
        states.sort_by_key(|state| (state.group_id, state.index, state.time_ms));
        Ok(states)
    }

    /// A part of a file; empty at its end.
    ///
    /// # Errors
    /// `NotFound`, or when the file cannot be read.
    pub fn read(&self, name: &str, offset: u64) -> io::Result<Vec<u8>> {
        let mut file = File::open(self.path(name)?)?;
        let mut data = Vec::new();
        file.seek(SeekFrom::Start(offset.min(file.metadata()?.len())))?;
        file.take(READ_BYTES_MAX).read_to_end(&mut data).map(|_| data)
    }

    /// Deletes a file. Returns whether there was one.
    ///
    /// # Errors
    /// When it cannot be deleted.
    pub fn remove(&self, name: &str) -> io::Result<bool> {
        match self.path(name).and_then(fs::remove_file) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(false),
            removed => removed.and_then(|()| self.names()).map(|_| true),
        }
    }
}

/// Encodes a record as readable JSON, losslessly.
fn record_to_json(key: &[u8], record: &[u8]) -> Value {
    let node = match disk_format::state_key_of(key) {
        Some(StateKey::Node(key)) => str::from_utf8(key).ok().zip(NodeRecord::decode(record).ok()),
        _ => None,
    };
    let Some((key, node)) = node else {
        return json!({ "key_base64": BASE64.encode(key), "record_base64": BASE64.encode(record) });
    };
    let value = node.value.as_deref();
    let head = BASE64.encode(&record[..record.len() - value.map_or(0, <[u8]>::len)]);
    let mut line = json!({ "key": key, "update_index": node.meta.update_index, "record_head_base64": head });
    match value.map(|value| (value, str::from_utf8(value))) {
        Some((_, Ok(text))) => line["value"] = text.into(),
        Some((bytes, Err(_))) => line["value_base64"] = BASE64.encode(bytes).into(),
        None => line["dir"] = true.into(),
    }
    if node.ttl.is_some() {
        line["temporary"] = true.into();
    }
    if node.lock {
        line["lock"] = true.into();
    }
    line
}

#[cfg(test)]
mod tests {
    use super::*;
    use dtkv_node_engine::{DiskSize, EngineMetrics, EngineOptions, LogSizes};
    use dtkv_node_machine::tree::Meta;

    fn record(value: &[u8]) -> Bytes {
        let mut bytes = Vec::new();
        NodeRecord { meta: Meta::default(), lock: false, ttl: None, value: Some(value.into()) }
            .encode(&mut bytes);
        bytes.into()
    }

    #[test]
    fn a_state_may_use_the_reserve_for_histories_and_renewals() {
        for (free, fits) in [(500 << 20, true), (20 << 20, false)] {
            let dir = tempfile::tempdir().unwrap();
            let disk_probe = std::sync::Arc::new(move |_: &_| Ok(DiskSize { free, total: 1 << 30 }));
            let options = EngineOptions { disk_probe, ..EngineOptions::new(dir.path()) };
            let metrics = EngineMetrics::register(&prometheus::Registry::new());
            let engine = Engine::open(options, metrics).unwrap();
            engine.set_log_sizes(LogSizes { rewritable_bytes: 300 << 20, ..LogSizes::default() });
            engine.refresh_disk_space();
            assert!(engine.is_disk_low());
            let viewed = Viewed { epoch: 2, index: 1, tally: Default::default() };
            let records = std::iter::once(Ok((Bytes::from("a"), record(b"1"))));
            assert_eq!(SetAside::new(engine).write(GroupId(7), viewed, "why", records).is_ok(), fits);
        }
    }

    #[test]
    fn a_state_is_written_once_read_whole_and_kept_until_it_is_removed() {
        let dir = tempfile::tempdir().unwrap();
        let metrics = EngineMetrics::register(&prometheus::Registry::new());
        let files = SetAside::new(Engine::open(EngineOptions::new(dir.path()), metrics).unwrap());
        let records = [("a", record(b"1\n")), ("b", record(b"\xff")), ("c", Bytes::from_static(b"cut"))];
        let write = |index| {
            let records = records.iter().map(|(key, record)| Ok((Bytes::from(*key), record.clone())));
            files.write(GroupId(7), Viewed { epoch: 2, index, tally: Default::default() }, "why", records)
        };
        [10, 10, 9, 11, 11].into_iter().for_each(|index| write(index).unwrap());
        assert!(write(12).unwrap_err().to_string().contains("which is the limit"));
        let listed = files.list().unwrap();
        assert_eq!(listed.iter().map(|state| state.index).collect::<Vec<_>>(), [9, 10, 11]);
        let v1::SetAside { name, reason, bytes, .. } = &listed[0];
        assert_eq!((&**name, &**reason, files.count()), ("set-aside-g7-9-2.jsonl", "why", 3));
        let text = String::from_utf8(files.read(name, 0).unwrap()).unwrap();
        let lines: Vec<Value> = text.lines().map(|line| serde_json::from_str(line).unwrap()).collect();
        let found = [&lines[1]["value"], &lines[2]["value_base64"], &lines[3]["record_base64"]];
        assert_eq!(found, ["1\n", "/w==", "Y3V0"]);
        assert!([*bytes, u64::MAX].iter().all(|offset| files.read(name, *offset).unwrap().is_empty()));
        assert_eq!([files.remove(name).unwrap(), files.remove(name).unwrap()], [true, false]);
        write(12).unwrap();
        for other in ["FORMAT", "../set-aside-g7-10-2.jsonl", "set-aside-g7-10-2.jsonl/../FORMAT", ""] {
            assert!(files.read(other, 0).is_err() && !files.remove(other).unwrap(), "{other}");
        }
    }
}
