//! Fixtures and helpers that the tests of the tree share.

mod annotations;
mod compact;
mod copy;
pub(crate) mod cost;
mod detached;
mod events;
mod guards;
mod locks;
pub(crate) mod model;
mod owners;
mod paging;
mod planted;
mod restore;
mod sample;
mod scan;
pub(crate) mod steps;
mod tables;
mod temp;
mod txn;

use super::*;
use dtkv_contract::limits::TTL_MS_MAX;
use dtkv_contract::packed::expiry::Expired;
use dtkv_contract::packed::{Kind, Op};

pub(crate) const ME: [u8; 16] = [1; 16];
pub(crate) const OTHER: [u8; 16] = [2; 16];

/// A tree, the index of its last entry, and the group clock for the next entry.
pub(crate) struct Fixture {
    pub(crate) tree: Tree,
    pub(crate) index: u64,
    pub(crate) clock_ms: u64,
    pub(crate) format: u32,
}

impl Fixture {
    pub(crate) fn new() -> Fixture {
        Fixture { tree: Tree::new(), index: 100, clock_ms: 5_000, format: context(0).format }
    }

    /// Shard 0 of a keyspace in which the first segment of a key is its partition.
    pub(crate) fn shard(level: u32) -> Fixture {
        let mut fixture = Fixture::new();
        fixture.tree.define(Shard { keyspace: "carts".to_owned(), partition_depth: 1, number: 0, level });
        fixture
    }

    /// Puts values of this size in one entry, with their directories.
    pub(crate) fn put_all(&mut self, keys: impl IntoIterator<Item = String>, value_bytes: usize) {
        let keys = Vec::from_iter(keys);
        let value = "v".repeat(value_bytes);
        let puts = keys.iter().map(|key| Op { create_parents: true, ..op(Kind::Put, key, &value) });
        self.apply_all(&Vec::from_iter(puts));
        self.tree.take_events();
    }

    pub(crate) fn apply(&mut self, op: &Op<'_>) -> Code {
        let results = self.apply_all(std::slice::from_ref(op));
        assert_eq!(results.len(), 1);
        Code::try_from(i32::from(results[0])).unwrap()
    }

    /// Applies the operations as one log entry and returns their packed results.
    pub(crate) fn apply_all(&mut self, ops: &[Op<'_>]) -> Vec<u8> {
        self.index += 1;
        let mut packed = Vec::new();
        let mut results = Vec::new();
        ops.iter().for_each(|op| op.pack(&mut packed));
        let at = ApplyContext { clock_ms: self.clock_ms, format: self.format, ..context(self.index) };
        self.tree.apply(at, &packed, &mut results).unwrap();
        results
    }

    pub(crate) fn put(&mut self, key: &str, value: &str) -> Code {
        self.apply(&op(Kind::Put, key, value))
    }

    pub(crate) fn mkdir(&mut self, key: &str) -> Code {
        self.apply(&op(Kind::Mkdir, key, ""))
    }

    pub(crate) fn remove(&mut self, key: &str) -> Code {
        self.apply(&op(Kind::Remove, key, ""))
    }

    pub(crate) fn remove_all(&mut self, key: &str) -> Code {
        self.apply(&Op { recursive: true, ..op(Kind::Remove, key, "") })
    }

    pub(crate) fn value(&self, key: &str) -> Option<String> {
        let value = self.tree.get(key.as_bytes()).ok()?.value()?;
        Some(String::from_utf8(value.to_vec()).unwrap())
    }

    pub(crate) fn meta(&self, key: &str) -> Meta {
        self.tree.get(key.as_bytes()).unwrap_or_else(|code| panic!("{key}: {code:?}")).meta()
    }

    pub(crate) fn exists(&self, key: &str) -> bool {
        self.tree.get(key.as_bytes()).is_ok()
    }

    pub(crate) fn ttl(&self, key: &str) -> Ttl {
        let node = self.tree.get(key.as_bytes()).unwrap_or_else(|code| panic!("{key}: {code:?}"));
        node.ttl().unwrap_or_else(|| panic!("{key} has no ttl")).clone()
    }

    /// Expires all nodes that are due, as a leader does, and returns their keys.
    pub(crate) fn expire(&mut self) -> Vec<String> {
        let due = self.tree.due(self.clock_ms, None, usize::MAX);
        let value = expiry(&due);
        let results = self.apply_all(&[Op::new(Kind::Expire, b"", &value)]);
        assert_eq!(results[0], Code::Success as u8);
        due.iter().map(|due| String::from_utf8(due.key.to_vec()).unwrap()).collect()
    }

    /// Loads a node from a record, as a restart does.
    pub(crate) fn plant(&mut self, key: &str, dir: bool, lock: bool, owner: Option<[u8; 16]>) {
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

pub(crate) fn context(index: u64) -> ApplyContext {
    ApplyContext {
        index,
        time_ms: 1_000_000 + index,
        clock_ms: 5_000,
        format: dtkv_node_base::disk_format::FORMAT_VERSION,
    }
}

pub(crate) fn op<'a>(kind: Kind, key: &'a str, value: &'a str) -> Op<'a> {
    Op::new(kind, key.as_bytes(), value.as_bytes())
}

pub(crate) fn expiry(due: &[Due]) -> Vec<u8> {
    let mut value = Vec::new();
    due.iter().for_each(|due| Expired { ttl_index: due.ttl_index, key: &due.key }.pack(&mut value));
    value
}

pub(crate) fn by<'a>(client: [u8; 16], op: Op<'a>) -> Op<'a> {
    Op { session: Some((client, 0)), ..op }
}

pub(crate) fn with_ttl<'a>(ttl_ms: u64, op: Op<'a>) -> Op<'a> {
    Op { ttl_ms: Some(ttl_ms), ..op }
}
