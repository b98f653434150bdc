//! Lets a replica start although log entries or its progress record were in a damaged block. The engine has left empty
//! records in their place.
//!
//! | unreadable | the replica |
//! |---|---|
//! | entries that the stored state contains | purges them, and has lost nothing |
//! | a later entry | ends its log before it |
//! | the progress record | gives up its state, and its log too unless that begins with the first entry |
//!
//! The replica keeps its vote, and quarantines the records that it drops. With a shorter log it has less than it
//! acknowledged, so the same write takes it out of all quorums until it has caught up.
//!
//! Everything here blocks the thread.

use crate::group::consensus::types::{LogId, log_id_to_pb};
use crate::group::integrity::rollback_guard;
use crate::group::integrity::set_aside::SetAside;
use crate::group::lifecycle::delete_state_op;
use crate::group::storage::replica::read_back::Viewed;
use crate::group::storage::stored_state::Database;
use bytes::Bytes;
use dtkv_node_base::disk_format::{self, Family, GroupKind, MetaKey};
use dtkv_node_base::ids::GroupId;
use dtkv_node_base::storage_v1::LogMeta;
use dtkv_node_engine::{Engine, WriteOp};
use std::io;

type Record = io::Result<(Bytes, Bytes)>;

/// Whether the progress record of the stored state was unreadable.
///
/// # Errors
/// When the engine fails.
pub fn lacks_progress(engine: &Engine, id: GroupId) -> io::Result<bool> {
    Ok(engine.get(Family::State, &disk_format::progress_key(id))?.is_some_and(|record| record.is_empty()))
}

/// Deletes a stored state that lacks its progress record. One in the log's database takes its place, if there is one.
/// `empty_seed` is the index before the first entry, if the replica begins again from a seed without records.
///
/// # Errors
/// When the engine fails, or the records cannot be quarantined.
pub fn drop_state(engine: &Engine, files: &SetAside, id: GroupId, empty_seed: Option<u64>) -> io::Result<()> {
    if Database::Log.progress(engine, id)?.is_none() {
        give_up_state(engine, files, id, empty_seed)?;
    }
    // Last, so that the next start does all this again after a crash.
    let mark = engine.write_state_blocking([delete_state_op(id)])?;
    dtkv_host::thread::block_on(engine.flush_state(mark))
}

fn give_up_state(engine: &Engine, files: &SetAside, id: GroupId, empty_seed: Option<u64>) -> io::Result<()> {
    let (from, to) = disk_format::epochs_after(id, 0);
    let state = engine.scan(Family::State, &from, &to).map(|item| {
        let (key, record) = item?;
        let key = disk_format::decode_state_key(&key).map_or(&key[..], |(_, _, key)| key);
        Ok((Bytes::copy_from_slice(key), record.into()))
    });
    let reason = "a damaged table had the progress record of the state";
    set_aside(engine, files, (id, 0), reason, state.chain(entries_from(engine, id, 0)))?;
    let mut ops = vec![delete_op(id, GroupKind::Verdict)];
    let record = engine.get(Family::Meta, &meta_key(id, GroupKind::LogMeta))?;
    let log: Option<LogMeta> = record.map(|bytes| disk_format::decode_record(&bytes)).transpose()?;
    if log.is_some_and(|log| log.purged.map(|id| id.index) != empty_seed) {
        ops.push(delete_op(id, GroupKind::LogMeta));
        ops.extend(cut_ops(engine, id, 0)?);
    }
    engine.write_blocking(ops)
}

/// Removes the unreadable entries from the log, and returns whether it had any. The stored state ends at `stored`.
///
/// # Errors
/// When the engine fails, or the entries after them cannot be quarantined.
pub fn drop_entries(
    engine: &Engine,
    files: &SetAside,
    id: GroupId,
    stored: Option<LogId>,
) -> io::Result<bool> {
    let (from, to) = disk_format::group_log_range(id);
    let mut purged = None;
    let mut cut = None;
    for item in engine.scan(Family::Log, &from, &to) {
        let (key, record) = item?;
        let Some((_, index)) = disk_format::decode_log_key(&key) else { continue };
        if !record.is_empty() {
            continue;
        }
        match stored.filter(|stored| index <= stored.index()) {
            Some(stored) => purged = Some(stored),
            None => cut = cut.or(Some(index)),
        }
    }
    let mut ops = Vec::new();
    if let Some(stored) = purged {
        tracing::warn!(group = %id, "a damaged table had entries that the stored state contains; purging them");
        let record = disk_format::encode_record(&LogMeta { purged: Some(log_id_to_pb(&stored)) });
        ops.push(WriteOp::put(Family::Meta, meta_key(id, GroupKind::LogMeta), record));
        ops.push(WriteOp::delete_range(Family::Log, disk_format::log_range(id, 0, stored.index() + 1)));
    }
    if let Some(cut) = cut {
        let index = stored.map_or(0, |id| id.index());
        let reason = "a damaged table had entries of the log";
        set_aside(engine, files, (id, index), reason, entries_from(engine, id, cut))?;
        ops.extend(cut_ops(engine, id, cut)?);
    }
    let had_any = !ops.is_empty();
    engine.write_blocking(ops).map(|()| had_any)
}

/// Ends the log before this entry.
fn cut_ops(engine: &Engine, id: GroupId, from: u64) -> io::Result<[WriteOp; 3]> {
    tracing::error!(
        group = %id,
        from,
        "the replica has lost entries to a damaged table, and does not vote until it has caught up; dtkv status shows \
         whether it can, and what to do if not"
    );
    let range = (disk_format::log_key(id, from).to_vec(), disk_format::group_log_range(id).1);
    Ok([
        WriteOp::delete_range(Family::Log, range),
        delete_op(id, GroupKind::Committed),
        rollback_guard::lost_entries_op(engine, id)?,
    ])
}

/// The readable entries, under keys that no record of a state has: a zero byte and the index.
fn entries_from(engine: &Engine, id: GroupId, from: u64) -> impl Iterator<Item = Record> {
    let entries =
        engine.scan(Family::Log, &disk_format::log_key(id, from), &disk_format::group_log_range(id).1);
    entries.filter(|item| !item.as_ref().is_ok_and(|(_, record)| record.is_empty())).map(|item| {
        let (key, record) = item?;
        Ok(([&[0], &key[size_of::<u32>()..]].concat().into(), record.into()))
    })
}

fn set_aside(
    engine: &Engine,
    files: &SetAside,
    (id, index): (GroupId, u64),
    reason: &str,
    records: impl Iterator<Item = Record>,
) -> io::Result<()> {
    // The records belong to no single epoch. This number keeps the name of the file from being used twice.
    let viewed = Viewed { epoch: engine.sequence(), index, tally: Default::default() };
    let written = files.write(id, viewed, reason, records);
    written.map_err(|error| io::Error::other(format!("{reason}, and {error}, then restart the node")))
}

fn meta_key(id: GroupId, kind: GroupKind) -> Vec<u8> {
    MetaKey::Group(id, kind).encode()
}

fn delete_op(id: GroupId, kind: GroupKind) -> WriteOp {
    WriteOp::delete(Family::Meta, meta_key(id, kind))
}
