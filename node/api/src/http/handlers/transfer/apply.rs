//! Applies the plan of an import with optimistic concurrency: each write names the version that was compared, so it
//! cannot overwrite a later one.

use crate::calls;
use crate::http::exchange::Exchange;
use crate::http::problem::ProblemDetails;
use crate::http::tree_node::hex;
use aws_lc_rs::digest::{Context, SHA256};
use bytes::Bytes;
use dtkv_contract::Node;
use dtkv_contract::v1::failure::Reason;
use dtkv_contract::v1::txn_op::Op;
use dtkv_contract::v1::{self, Code};
use dtkv_node_base::failure::Failure;
use dtkv_transfer::Stage::FreeSpace;
use dtkv_transfer::{Action, Change, Move, Plan, own_value};
use futures::future::join_all;
use prost::Message;
use std::cmp::Reverse;
use std::collections::{BTreeMap, HashMap, HashSet};
use std::io;
use std::time::Duration;

/// Leaders put concurrent writes into few log entries.
const STEPS_AT_ONCE: usize = 256;
/// Retries after `QUOTA_EXCEEDED`. A leader learns only about a second later that other shards have freed bytes.
const QUOTA_RETRIES: u32 = 12;
const QUOTA_RETRY_INTERVAL: Duration = Duration::from_millis(250);

/// The steps of one stage are independent. A stage begins when all earlier ones have succeeded.
pub struct Steps(BTreeMap<Stage, Vec<Step>>);

/// The numbers are depths of keys.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
enum Stage {
    Move(usize),
    Write,
    Remove(Reverse<usize>),
    Collapse(Reverse<usize>),
}

/// A transaction that changes one key.
struct Step {
    key: Bytes,
    ops: Vec<v1::TxnOp>,
    /// Whether it shrinks the data, and needs no step of another kind before it.
    makes_headroom: bool,
}

impl Steps {
    /// `nodes` are those that the file was compared with.
    pub fn of(plan: &Plan, nodes: &[Node]) -> io::Result<Steps> {
        // The index of a directory changes with the steps below it.
        let values = nodes.iter().filter(|node| !node.dir);
        let indexes: HashMap<&[u8], u64> = values.map(|node| (&node.key[..], node.update_index)).collect();
        let mut steps = Steps(BTreeMap::new());
        for step in plan.moves() {
            let Move { key, value, index } = step?;
            let ops = [remove(&key, Some(index)), put(&own_value(&key), Some(value), None)];
            steps.add(Stage::Move(depth(&key)), &key, ops);
        }
        for change in plan.writes().chain(plan.removals()).chain(plan.collapses()) {
            let Change { action, ref key, value, .. } = change?;
            let index = indexes.get(&key[..]).copied();
            let upwards = Reverse(depth(key));
            match action {
                Action::Created => steps.add(Stage::Write, key, [put(key, value, Some(0))]),
                Action::Removed => steps.add(Stage::Remove(upwards), key, [remove(key, index)]),
                Action::Collapsed => {
                    // An earlier step may have written this child, so its index is not known.
                    let child = own_value(key).into();
                    let expect = value.clone().map(Bytes::from);
                    let take = v1::CompareAndSetRequest {
                        key: child,
                        expect,
                        allow_empty: true,
                        ..Default::default()
                    };
                    let ops = [Op::CompareAndSet(take), remove(key, None), put(key, value, None)];
                    steps.add(Stage::Collapse(upwards), key, ops);
                }
                _ => steps.add(Stage::Write, key, [put(key, value, index)]),
            }
        }
        let early = plan.writes_of(FreeSpace).chain(plan.removals_of(FreeSpace));
        let early = early.map(|change| Ok(change?.key)).collect::<io::Result<HashSet<_>>>()?;
        steps.0.values_mut().flatten().for_each(|step| step.makes_headroom = early.contains(&step.key[..]));
        Ok(steps)
    }

    fn add(&mut self, stage: Stage, key: &[u8], ops: impl IntoIterator<Item = Op>) {
        let ops = ops.into_iter().map(|op| v1::TxnOp { op: Some(op) }).collect();
        self.0.entry(stage).or_default().push(Step {
            key: Bytes::copy_from_slice(key),
            ops,
            makes_headroom: false,
        });
    }

    pub fn digest(&self) -> String {
        let mut digest = Context::new(&SHA256);
        for op in self.0.values().flatten().flat_map(|step| &step.ops) {
            digest.update(&op.encode_length_delimited_to_vec());
        }
        hex(&digest.finish().as_ref()[..16])
    }

    /// Stops at the first failure.
    pub async fn apply(&self, exchange: &Exchange, removes_first: bool) -> Result<(), ProblemDetails> {
        let mut is_partial = false;
        let retries = if removes_first { QUOTA_RETRIES } else { 0 };
        for is_early in [true, false] {
            for stage in self.0.values() {
                let due = Vec::from_iter(
                    stage.iter().filter(|step| is_early == (removes_first && step.makes_headroom)),
                );
                for steps in due.chunks(STEPS_AT_ONCE) {
                    let results = join_all(steps.iter().map(|step| step.apply(exchange, retries))).await;
                    is_partial |= results.iter().any(|result| matches!(result, Ok(Code::Success)));
                    check(steps, results).map_err(|problem| problem.partial_if(is_partial))?;
                }
            }
        }
        Ok(())
    }
}

impl Step {
    async fn apply(&self, exchange: &Exchange, mut retries: u32) -> Result<Code, Failure> {
        let request =
            v1::TxnRequest { group_id: exchange.group_id, then_ops: self.ops.clone(), ..Default::default() };
        loop {
            match exchange.call_as::<calls::Txn>(super::admitted(exchange), &request).await {
                Err(failure) if failure.reason == Reason::QuotaExceeded && retries > 0 => retries -= 1,
                answer => return Ok(answer?.code()),
            }
            tokio::time::sleep(QUOTA_RETRY_INTERVAL).await;
        }
    }
}

/// Returns the first failure of these steps, preferring an unknown outcome to a definite failure.
fn check(steps: &[&Step], results: Vec<Result<Code, Failure>>) -> Result<(), ProblemDetails> {
    let failed = steps.iter().zip(results).filter(|(_, result)| !matches!(result, Ok(Code::Success)));
    match failed.min_by_key(|(_, result)| !result.as_ref().is_err_and(|failure| failure.outcome_unknown)) {
        Some((step, result)) => {
            Err(result.map_or_else(ProblemDetails::from, ProblemDetails::from).at(&step.key))
        }
        None => Ok(()),
    }
}

/// A put or, without a value, a mkdir.
fn put(key: &[u8], value: Option<Vec<u8>>, expect_index: Option<u64>) -> Op {
    let key = Bytes::copy_from_slice(key);
    let create_parents = true;
    let allow_empty = true;
    let Some(value) = value.map(Bytes::from) else {
        return Op::Mkdir(v1::MkdirRequest { key, create_parents, ..Default::default() });
    };
    Op::Put(v1::PutRequest { key, value, create_parents, allow_empty, expect_index, ..Default::default() })
}

fn remove(key: &[u8], expect_index: Option<u64>) -> Op {
    Op::Remove(v1::RemoveRequest { key: Bytes::copy_from_slice(key), expect_index, ..Default::default() })
}

fn depth(key: &[u8]) -> usize {
    key.split(|byte| *byte == b'.').count()
}
