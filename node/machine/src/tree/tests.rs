//! Fixtures and helpers that the tests of the tree share.

mod annotations;
pub(crate) mod cost;
mod detached;
mod events;
mod guards;
mod inherited;
mod locks;
pub(crate) mod model;
mod owners;
mod paging;
mod planted;
mod restore;
mod scan;
pub(crate) mod steps;
mod tables;
mod temp;
mod txn;

use super::*;
use dtkv_contract::limits::TTL_MS_MAX;
use dtkv_contract::packed::expiry::Expired;
use dtkv_contract::packed::{Kind, Op};

pub(super) const ME: [u8; 16] = [1; 16];
pub(super) const OTHER: [u8; 16] = [2; 16];

/// A tree, the index of its last entry, and the group clock for the next entry.
pub(super) struct Fixture {
    pub(super) tree: Tree,
    pub(super) index: u64,
    pub(super) clock_ms: u64,
    pub(super) format: u32,
}

impl Fixture {
    pub(super) fn new() -> Fixture {
        Fixture { tree: Tree::new(), index: 100, clock_ms: 5_000, format: context(0).format }
    }

    pub(super) fn apply(&mut self, op: &Op<'_>) -> Code {
        let results = self.apply_all(std::slice::from_ref(op));
        assert_eq!(results.len(), 1);
        Code::try_from(i32::from(results[0])).unwrap()
    }

    /// Applies the operations as one log entry and returns their packed results.
    pub(super) fn apply_all(&mut self, ops: &[Op<'_>]) -> Vec<u8> {
        self.index += 1;
        let (mut packed, mut results) = (Vec::new(), Vec::new());
        ops.iter().for_each(|op| op.pack(&mut packed));
        let at = ApplyContext { clock_ms: self.clock_ms, format: self.format, ..context(self.index) };
        self.tree.apply(at, &packed, &mut results).unwrap();
        results
    }

    pub(super) fn put(&mut self, key: &str, value: &str) -> Code {
        self.apply(&op(Kind::Put, key, value))
    }

    pub(super) fn mkdir(&mut self, key: &str) -> Code {
        self.apply(&op(Kind::Mkdir, key, ""))
    }

    pub(super) fn remove(&mut self, key: &str) -> Code {
        self.apply(&op(Kind::Remove, key, ""))
    }

    pub(super) fn remove_all(&mut self, key: &str) -> Code {
        self.apply(&Op { recursive: true, ..op(Kind::Remove, key, "") })
    }

    pub(super) fn value(&self, key: &str) -> Option<String> {
        let value = self.tree.get(key.as_bytes()).ok()?.value()?;
        Some(String::from_utf8(value.to_vec()).unwrap())
    }

    pub(super) fn meta(&self, key: &str) -> Meta {
        self.tree.get(key.as_bytes()).unwrap_or_else(|code| panic!("{key}: {code:?}")).meta()
    }

    pub(super) fn exists(&self, key: &str) -> bool {
        self.tree.get(key.as_bytes()).is_ok()
    }

    pub(super) fn ttl(&self, key: &str) -> Ttl {
        let node = self.tree.get(key.as_bytes()).unwrap_or_else(|code| panic!("{key}: {code:?}"));
        node.ttl().unwrap_or_else(|| panic!("{key} has no ttl")).clone()
    }

    /// Expires all nodes that are due, as a leader does, and returns their keys.
    pub(super) fn expire(&mut self) -> Vec<String> {
        let due = self.tree.due(self.clock_ms, None, usize::MAX);
        let value = expiry(&due);
        let results = self.apply_all(&[Op::new(Kind::Expire, b"", &value)]);
        assert_eq!(results[0], Code::Success as u8);
        due.iter().map(|due| String::from_utf8(due.key.to_vec()).unwrap()).collect()
    }

    /// Loads a node from a record, as a restart does.
    pub(super) fn plant(&mut self, key: &str, dir: bool, lock: bool, owner: Option<[u8; 16]>) {
        let entry = LockEntry { hold_ms: 1, ticket: 1, token: 1 }.pack();
        let value = if lock { &entry[..] } else { b"planted" };
        let ttl = Ttl {
            owner: owner.unwrap_or_default(),
            ttl_ms: TTL_MS_MAX,
            start_ms: 1,
            ttl_index: 1,
            label: None,
        };
        let record = NodeRecord {
            meta: Meta::default(),
            lock,
            ttl: owner.map(|_| Box::new(ttl)),
            value: (!dir).then(|| Arc::from(value)),
        };
        let mut bytes = Vec::new();
        record.encode(&mut bytes);
        self.tree.load(key.as_bytes(), &bytes).unwrap();
    }
}

pub(super) fn context(index: u64) -> ApplyContext {
    ApplyContext {
        index,
        time_ms: 1_000_000 + index,
        clock_ms: 5_000,
        format: dtkv_node_base::disk_format::FORMAT_VERSION,
    }
}

pub(super) fn op<'a>(kind: Kind, key: &'a str, value: &'a str) -> Op<'a> {
    Op::new(kind, key.as_bytes(), value.as_bytes())
}

pub(super) fn expiry(due: &[Due]) -> Vec<u8> {
    let mut value = Vec::new();
    due.iter().for_each(|due| Expired { ttl_index: due.ttl_index, key: &due.key }.pack(&mut value));
    value
}

pub(super) fn by<'a>(client: [u8; 16], op: Op<'a>) -> Op<'a> {
    Op { session: Some((client, 0)), ..op }
}

pub(super) fn with_ttl<'a>(ttl_ms: u64, op: Op<'a>) -> Op<'a> {
    Op { ttl_ms: Some(ttl_ms), ..op }
}
