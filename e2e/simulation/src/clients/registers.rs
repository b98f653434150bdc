//! Reads and writes a few keys of each group, and checks that the history is linearizable.

use super::{GroupHandle, Program, group_handle::WIDE};
use crate::plan::{log_uniform, pick};
use crate::time::{self, Ms};
use crate::trace::{self, Detail, reach, require};
use dtkv_checker::history::{Action, Answer, History, Key, Operation, Outcome, Value};
use dtkv_client::v1::{self, Code};
use dtkv_client::{CasOutcome, Consistency, Error, Expect, ListOptions, New, Node};
use std::collections::{BTreeMap, BTreeSet};

pub(super) const DIRECTORY: &str = "registers";
pub(super) const KEYS: Key = 8;
/// The number of a worker is that of its process times this, plus its own.
pub(super) const WORKERS_MAX: u32 = 100;
const NS_PER_MS: u64 = 1_000_000;

#[derive(Default)]
pub(super) struct Registers {
    /// By group. A call is recorded when it begins, because its client may be killed. `None` marks a call that had no
    /// effect.
    calls: BTreeMap<u32, Vec<Option<Operation>>>,
    stale_reads: Vec<StaleRead>,
    pub observations: Vec<Observation>,
    last_value: Value,
    /// The last written value of each key, which the next compare-and-set expects.
    last_written: BTreeMap<(u32, Key), Value>,
}

/// What a key was at an index, according to a stale read or a watch.
#[derive(Debug)]
pub(super) struct Observation {
    pub group: u32,
    pub key: Key,
    pub index: u64,
    pub value: Option<Value>,
}

struct StaleRead {
    group: u32,
    index: u64,
    /// The read claims to include everything that was committed before this time.
    complete_before: Ms,
}

pub(super) fn name(group: &GroupHandle, key: Key) -> String {
    group.key(&format!("{DIRECTORY}.{key}"))
}

/// Pads a value. Some values become too large for a small packet.
fn encode(value: Value) -> Vec<u8> {
    format!("{value:<width$}", width = if value.is_multiple_of(23) { 2_000 } else { 20 }).into_bytes()
}

pub(super) fn decode(bytes: &[u8]) -> Value {
    let value = String::from_utf8_lossy(bytes).trim_end().parse().unwrap_or(0);
    require!(encode(value) == bytes, "values stay intact", "{:?}", String::from_utf8_lossy(bytes));
    value
}

pub(super) async fn work(program: Program, client: u32, pause_max: Ms) {
    while let Some(group) = program.next_active_group(pause_max, || program.any_group()).await {
        // Several calls at once share frames and entries.
        let at_once = if rand::random_ratio(1, 10) { log_uniform(&mut rand::rng(), 2, 8) } else { 1 };
        futures::future::join_all((0..at_once).map(|_| operate(&program, &group, client))).await;
    }
}

pub(super) async fn operate(program: &Program, group: &GroupHandle, client: u32) {
    let key = rand::random_range(0..KEYS);
    let (value, expect) = {
        let mut registers = program.records.registers.borrow_mut();
        registers.last_value += 1;
        (registers.last_value, registers.last_written.get(&(group.id(), key)).copied())
    };
    let action = match rand::random_range(0..20) {
        0..2 => return read_stale(program, group, key).await,
        2..10 => Action::Get,
        10..16 => Action::Put(value),
        16 => Action::Remove,
        _ => Action::CompareAndSet { expect, new: Some(value) },
    };
    call(program, group, client, key, action).await;
}

/// Performs and records one call. Returns whether it was answered.
pub(super) async fn call(
    program: &Program,
    group: &GroupHandle,
    client: u32,
    key: Key,
    action: Action,
) -> bool {
    let id = group.id();
    let registers = &program.records.registers;
    let mut operation = Operation { client, key, action, invoked_ns: time::now() * NS_PER_MS, answer: None };
    let position = {
        let mut registers = registers.borrow_mut();
        let calls = registers.calls.entry(id).or_default();
        calls.push(action.is_write().then_some(operation));
        calls.len() - 1
    };
    let result = match action {
        Action::Put(_) | Action::Get if rand::random_ratio(1, 8) => {
            call_plainly(program, group, key, action).await
        }
        _ => perform(group, key, action).await,
    };
    let result = program.answered("a call on a register", result);
    let mut registers = registers.borrow_mut();
    match &result {
        Ok((index, outcome)) => {
            operation.answer =
                Some(Answer { at_ns: time::now() * NS_PER_MS, index: Some(*index), outcome: *outcome });
            if action.is_write() && group.keyspace_name().is_some() {
                trace::reach(reach::SHARD_WRITTEN);
            }
            trace::mix([time::now(), *index, position as u64]);
            registers.last_written.extend(action.written().map(|value| ((id, key), value)));
        }
        Err(error) if !error.is_definite() && action.is_write() => trace::reach(reach::OUTCOME_UNKNOWN),
        Err(_) => {
            registers.calls.entry(id).or_default()[position] = None;
            return false;
        }
    }
    trace::print(Detail::All, format_args!("g{id} {operation}"));
    registers.calls.entry(id).or_default()[position] = Some(operation);
    result.is_ok()
}

fn read_outcome(node: Option<Node>) -> Outcome {
    let update_index = node.as_ref().map(|node| node.update_index);
    Outcome::Read { value: node.and_then(|node| node.value).map(|bytes| decode(&bytes)), update_index }
}

fn any_consistency() -> Consistency {
    pick(&mut rand::rng(), &[Consistency::Linearizable, Consistency::Lease])
}

async fn perform(group: &GroupHandle, key: Key, action: Action) -> Result<(u64, Outcome), Error> {
    Ok(match action {
        Action::Get => {
            let read = (**group).clone().with_consistency(any_consistency()).read(name(group, key)).await?;
            (read.index, read_outcome(read.node))
        }
        Action::Put(value) => {
            let written = group.put(name(group, key), encode(value)).await?;
            (written.index, Outcome::Put { created: written.created })
        }
        Action::Remove => {
            let removed = group.remove(name(group, key)).await?;
            (removed.index, Outcome::Removed { existed: removed.existed })
        }
        Action::CompareAndSet { expect, new } => {
            let expect = expect.map(encode);
            let new = new.map(encode);
            let expect = expect.as_deref();
            let new = new.as_deref();
            let expect = expect.map_or(Expect::Absent, Expect::Value);
            let new = new.map_or(New::Delete, New::Value);
            match group.compare_and_set(name(group, key), expect, new).await? {
                CasOutcome::Swapped { index } => (index, Outcome::CompareAndSet { swapped: true }),
                CasOutcome::Mismatch { index } => (index, Outcome::CompareAndSet { swapped: false }),
            }
        }
    })
}

/// A put or a get on any node, without a retry.
async fn call_plainly(
    program: &Program,
    group: &GroupHandle,
    key: Key,
    action: Action,
) -> Result<(u64, Outcome), Error> {
    let mut kv = pick(&mut rand::rng(), &program.plain);
    let key = name(group, key).into();
    let Action::Put(value) = action else {
        let request = |group_id| v1::GetRequest { group_id, key, consistency: any_consistency().into() };
        let read = kv.get(group.plain(request)).await.map_err(|status| Error::from(&status))?.into_inner();
        return Ok((read.index, read_outcome(read.node.map(Node::from))));
    };
    let request =
        |group_id| v1::PutRequest { group_id, key, value: encode(value).into(), ..Default::default() };
    let written = kv.put(group.plain(request)).await.map_err(|status| Error::from(&status))?.into_inner();
    match written.code() {
        code @ (Code::Success | Code::SuccessOverwrite) => {
            Ok((written.index, Outcome::Put { created: code == Code::Success }))
        }
        code => Err(Error::refused(code)),
    }
}

async fn read_stale(program: &Program, group: &GroupHandle, key: Key) {
    let asked = time::now();
    let read = (**group).clone().with_consistency(Consistency::Stale).read(name(group, key)).await;
    let Ok(read) = program.answered("a stale read", read) else { return };
    let group = group.id();
    let index = read.index;
    let mut registers = program.records.registers.borrow_mut();
    let value = read.node.and_then(|node| node.value).map(|bytes| decode(&bytes));
    registers.observations.push(Observation { group, key, index, value });
    // Ages are rounded down.
    let aged =
        |lag| StaleRead { group, index, complete_before: asked.saturating_sub(time::stretched(lag + 1)) };
    registers.stale_reads.extend(read.lag_ms.map(aged));
}

/// Lists the registers of all shards. A listing counts as a read of each of them.
pub(super) async fn list_shards(program: Program, pause_max: Ms) {
    while let Some(keyspace) = program.next_active_group(pause_max, || program.first_group()).await {
        let client = trace::running() as u32 * WORKERS_MAX;
        let invoked_ns = time::now() * NS_PER_MS;
        let Ok(nodes) = program.answered("a listing across shards", list(&keyspace).await) else { continue };
        require!(nodes.is_sorted_by(|a, b| a.key < b.key), "listings are sorted", "{nodes:?}");
        for shard in program.shards() {
            let read = |key| {
                let name = name(&shard, key);
                let outcome = read_outcome(nodes.iter().find(|node| node.key == name).cloned());
                let answer = Some(Answer { at_ns: time::now() * NS_PER_MS, index: None, outcome });
                Some(Operation { client, key, action: Action::Get, invoked_ns, answer })
            };
            program
                .records
                .registers
                .borrow_mut()
                .calls
                .entry(shard.id())
                .or_default()
                .extend((0..KEYS).map(read));
        }
        trace::reach(reach::WIDE_LISTED);
    }
}

async fn list(keyspace: &GroupHandle) -> Result<Vec<Node>, Error> {
    let limit = pick(&mut rand::rng(), &[0, 7, 13]);
    let mut nodes = Vec::new();
    let mut continuation = None;
    loop {
        let page = keyspace
            .list(WIDE, ListOptions { limit, continuation, recursive: true, keys_only: false })
            .await?;
        nodes.extend(page.nodes);
        continuation = page.continuation;
        if continuation.is_none() {
            return Ok(nodes);
        }
    }
}

pub(super) async fn read_all(program: &Program) {
    let read_group = async |group: GroupHandle| {
        for key in 0..KEYS {
            while !call(program, &group, 0, key, Action::Get).await {
                time::sleep(100).await;
            }
        }
    };
    futures::future::join_all(program.setup().used().map(|id| read_group(program.group_handle(id)))).await;
}

/// The index, key and new value of a call that is known to have changed something.
pub(super) fn change_of(call: &Operation) -> Option<(u64, Key, Option<Value>)> {
    let answer = call.answer?;
    let has_changed = matches!(
        answer.outcome,
        Outcome::Put { .. } | Outcome::Removed { existed: true } | Outcome::CompareAndSet { swapped: true }
    );
    has_changed.then_some((answer.index?, call.key, call.action.written()))
}

impl Registers {
    /// The calls on a group that may have happened.
    pub fn calls(&self, group: u32) -> impl Iterator<Item = &Operation> {
        self.calls.get(&group).into_iter().flatten().flatten()
    }

    pub fn verify(&self) {
        for group in self.calls.keys().copied() {
            if let Err(wrong) =
                dtkv_checker::check(&History { operations: self.calls(group).copied().collect() })
            {
                trace::violation("histories are linearizable", format!("g{group}: {wrong}"));
            }
            self.verify_indexes(group);
            self.verify_stale_reads(group);
            self.verify_observations(group);
        }
    }

    /// Checks that two clients never write a key at the same index. Only the calls of one client may share a frame.
    fn verify_indexes(&self, group: u32) {
        let mut writers = BTreeMap::new();
        for call in self.calls(group) {
            let Some((index, key, _)) = change_of(call) else { continue };
            let process = call.client / WORKERS_MAX;
            require!(
                *writers.entry((index, key)).or_insert(process) == process,
                "separate writes of a key have separate indexes",
                "g{group}: two clients wrote key {key} at {index}"
            );
        }
    }

    fn verify_observations(&self, group: u32) {
        let changes = self.calls(group).filter_map(change_of);
        let changes: BTreeMap<_, _> = changes.map(|(index, key, value)| ((key, index), value)).collect();
        let unknown = self.calls(group).filter(|call| call.answer.is_none());
        let unknown: BTreeSet<_> = unknown.map(|call| (call.key, call.action.written())).collect();
        for seen in self.observations.iter().filter(|seen| seen.group == group) {
            let last = changes
                .range((seen.key, 0)..=(seen.key, seen.index))
                .next_back()
                .and_then(|(_, value)| *value);
            let fits = last == seen.value || unknown.contains(&(seen.key, seen.value));
            require!(fits, "old states are those of their index", "{seen:?}, but it was {last:?}");
        }
    }

    fn verify_stale_reads(&self, group: u32) {
        let answers = self.calls(group).filter(|call| call.action.is_write()).filter_map(|call| call.answer);
        let mut writes: Vec<(Ms, u64)> =
            answers.map(|answer| (answer.at_ns / NS_PER_MS, answer.index.unwrap_or(0))).collect();
        writes.sort_unstable();
        for position in 1..writes.len() {
            writes[position].1 = writes[position].1.max(writes[position - 1].1);
        }
        for read in self.stale_reads.iter().filter(|read| read.group == group) {
            let before = &writes[..writes.partition_point(|(at, _)| *at < read.complete_before)];
            let known = before.last().map_or(0, |(_, index)| *index);
            require!(
                read.index >= known,
                "stale reads tell their age",
                "g{group}: a read at index {} claims all writes before {}, but {known} was acknowledged by then",
                read.index,
                time::show(read.complete_before)
            );
        }
    }
}
