//! Estimates from the current tree what operations will cost, before they are applied.

use super::Tree;
use dtkv_contract::cost::{GET_OVERHEAD_BYTES, parent_bytes};
use dtkv_contract::limits::{BATCH_BYTES_MAX, CREATED_NODE_BYTES};
use dtkv_contract::operation::Growth;
use dtkv_contract::packed::txn::Txn;
use dtkv_contract::packed::{self, Kind, Op};
use std::collections::HashMap;

impl Tree {
    /// Size of what the gets in these transactions return, unless other callers write larger values first.
    pub fn bytes_read_by(&self, ops: &[u8]) -> usize {
        let mut written: HashMap<&[u8], usize> = HashMap::new();
        for op in single_ops(ops).filter(|op| !op.value.is_empty()) {
            let len = written.entry(op.key).or_default();
            *len = op.value.len().max(*len);
        }
        let result_bytes = |get: Op<'_>| {
            let stored = self.get(get.key).ok().and_then(|node| node.value()).map_or(0, |value| value.len());
            GET_OVERHEAD_BYTES + stored.max(written.get(get.key).copied().unwrap_or(0))
        };
        let of_branch = |branch| {
            packed::ops(branch).flatten().filter(|op| op.kind == Kind::Get).map(result_bytes).sum::<usize>()
        };
        let txns = packed::ops(ops).flatten().filter(|op| op.kind == Kind::Txn);
        let txns = txns.filter_map(|op| Txn::read(op.value).ok());
        txns.map(|txn| of_branch(txn.then_ops).max(of_branch(txn.else_ops)).min(BATCH_BYTES_MAX)).sum()
    }

    /// Memory of the nodes that these operations create, without the keys and values that they contain themselves.
    pub fn bytes_created_by(&self, ops: &[u8]) -> usize {
        let nodes = single_ops(ops).filter(|op| op.kind.operation().growth != Growth::None).count();
        nodes * CREATED_NODE_BYTES + self.bytes_of_missing_parents(ops)
    }

    /// Memory of the missing parents that these operations create.
    pub fn bytes_of_missing_parents(&self, ops: &[u8]) -> usize {
        let mut keys: Vec<&[u8]> = single_ops(ops).filter(|op| op.create_parents).map(|op| op.key).collect();
        // Keys with a common parent become neighbours.
        keys.sort_unstable();
        let missing = |(key, before): (&&[u8], &[u8])| {
            let shared = key.iter().zip(before).take_while(|(a, b)| a == b).count();
            parent_bytes(key, shared.max(self.nearest(key).key().len() + 1))
        };
        keys.iter().zip(std::iter::once(&b""[..]).chain(keys.iter().copied())).map(missing).sum()
    }
}

/// The operations, with those inside batches and transactions in their place.
fn single_ops(ops: &[u8]) -> impl Iterator<Item = Op<'_>> {
    packed::ops(ops).flatten().flat_map(|op| {
        let (own, inside): (_, [&[u8]; 2]) = match op.kind {
            Kind::Batch => (None, [op.value, b""]),
            Kind::Txn => (None, Txn::read(op.value).map_or([b"", b""], |txn| [txn.then_ops, txn.else_ops])),
            _ => (Some(op), [b"", b""]),
        };
        own.into_iter().chain(inside.into_iter().flat_map(|ops| packed::ops(ops).flatten()))
    })
}
