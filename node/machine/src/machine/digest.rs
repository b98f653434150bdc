//! The digest of a machine, computed from memory or from its stored records. Both ways give the same digest, in every
//! release.

use super::Machine;
use crate::tree::{Digest, NodeRecord, TreeHasher};
use dtkv_node_base::disk_format::{self, MACHINE_KEY, StateKey};
use dtkv_node_base::tally::Tally;
use std::io;
use xxhash_rust::xxh3::Xxh3;

/// Records that can be read in any order.
pub trait SortedRecords {
    /// The first key at or after this one, with its record.
    ///
    /// # Errors
    /// When they cannot be read.
    fn seek(&mut self, key: &[u8]) -> io::Result<Option<(&[u8], &[u8])>>;
}

/// What a walk over the records of a machine has found.
#[derive(Debug, PartialEq, Eq)]
pub struct Walked {
    /// As [`Machine::digest`] returns it.
    pub digest: Digest,
    /// Number of tree nodes, including the root.
    pub nodes: u64,
    /// The tally of the records that the digest covers.
    pub tally: Tally,
}

struct Hasher(Xxh3);

impl Hasher {
    fn new(tree: Digest, own_record: &[u8]) -> Hasher {
        let mut hasher = Xxh3::new();
        hasher.update(&tree.0);
        hasher.update(own_record);
        Hasher(hasher)
    }

    /// Adds a session under its client id, or a record of the journal under its key.
    fn add(&mut self, name: &[u8], record: &[u8]) {
        self.0.update(name);
        self.0.update(&(record.len() as u32).to_le_bytes());
        self.0.update(record);
    }

    fn finish(&self) -> Digest {
        Digest(self.0.digest128().to_be_bytes())
    }
}

impl Machine {
    /// A digest of everything, equal on all replicas at the same index. It reads the whole state.
    pub fn digest(&self) -> Digest {
        let mut hasher = Hasher::new(self.tree.digest(), &self.record().encode());
        self.sessions.records().for_each(|(id, record)| hasher.add(&id, &record));
        self.tree.journal.records().for_each(|(key, record)| hasher.add(&key, &record));
        hasher.finish()
    }
}

/// The digest of the machine that these records describe.
///
/// # Errors
/// When they cannot be read.
pub fn walk_records(records: &mut impl SortedRecords) -> io::Result<Walked> {
    let empty = Machine::default();
    let mut tally = Tally::default();
    // Root and machine have no record until they change.
    let mut own = |key: &[u8]| {
        let Some((_, record)) = records.seek(key)?.filter(|(found, _)| *found == key) else {
            return io::Result::Ok(None);
        };
        tally.add(key, record);
        Ok(Some(record.to_vec()))
    };
    let root = own(b"")?.or_else(|| empty.tree.records().next().map(|(_, record)| record));
    let own_record = own(&MACHINE_KEY)?.unwrap_or_else(|| empty.record().encode());
    let mut tree = TreeHasher::default();
    let mut nodes = 1;
    tree.add(b"", &root.unwrap_or_default());
    walk_nodes(records, |key, record| {
        tree.add(key, record);
        tally.add(key, record);
        nodes += 1;
    })?;
    let mut hasher = Hasher::new(tree.finish(), &own_record);
    let mut from = disk_format::session_key(&[0; 16]).to_vec();
    while let Some((key, record)) = records.seek(&from)? {
        match disk_format::state_key_of(key) {
            Some(StateKey::Session(id)) => hasher.add(&id, record),
            Some(StateKey::JournalHead | StateKey::JournalBlock(_)) => hasher.add(key, record),
            _ => break,
        }
        tally.add(key, record);
        from = [key, &[0]].concat();
    }
    Ok(Walked { digest: hasher.finish(), nodes, tally })
}

/// Visits the nodes below the root in the order of the tree. That is not the order of their keys: `a.b` comes before `a-b`
/// here, because it is below `a`.
fn walk_nodes(records: &mut impl SortedRecords, mut visit: impl FnMut(&[u8], &[u8])) -> io::Result<()> {
    // The directory that is being walked, with its dot, and where its next child may be.
    let mut dir = Vec::new();
    let mut from = vec![disk_format::NODE_KEY_BYTE_MIN];
    loop {
        let Some((key, record)) = records.seek(&from)?.filter(|(key, _)| key.starts_with(&dir)) else {
            if dir.pop().is_none() {
                return Ok(());
            }
            from = [&dir[..], &[0]].concat();
            dir.truncate(memchr::memrchr(b'.', &dir).map_or(0, |dot| dot + 1));
            continue;
        };
        from.clear();
        if let Some(dot) = memchr::memchr(b'.', &key[dir.len()..]) {
            // This key is below a child that was already visited. Skip that subtree.
            from.extend_from_slice(&key[..dir.len() + dot]);
            from.push(b'.' + 1);
            continue;
        }
        visit(key, record);
        from.extend_from_slice(key);
        if NodeRecord::is_dir(record) {
            from.push(b'.');
            dir.clone_from(&from);
        } else {
            from.push(0);
        }
    }
}
