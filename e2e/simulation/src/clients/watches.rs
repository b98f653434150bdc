//! Watches the registers, and compares what arrives with what was written.

use super::registers::{self, DIRECTORY, KEYS, Registers, change_of};
use super::{GroupHandle, Program, group_handle::WIDE, trace_failure};
use crate::plan::{WORK_END, log_uniform};
use crate::time;
use crate::trace::{self, reach, require};
use dtkv_checker::history::{Action, Key, Value};
use dtkv_client::keyspace::cursor::Cursor;
use dtkv_client::{Change, Event, EventKind, EventWatch};
use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::rc::{Rc, Weak};

const RULE: &str = "watches get every change, once and in order";

/// The group and key of a state watch, and the value that it reported last.
type LastState = (u32, Key, Cell<Option<Value>>);

#[derive(Default)]
pub(super) struct Watches {
    /// A watch is still running as long as its task holds a second reference.
    events: Vec<Rc<RefCell<Seen>>>,
    states: Vec<Weak<LastState>>,
}

#[derive(Default)]
struct Seen {
    group: u32,
    /// Gapless runs of events, each with the index after which it is complete. A resync begins a new run.
    runs: Vec<(u64, Vec<ObservedEvent>)>,
}

struct ObservedEvent {
    index: u64,
    key: Key,
    value: Option<Value>,
    prev_index: u64,
}

impl Seen {
    fn reached(&self) -> u64 {
        self.runs.last().map_or(0, |(after, events)| events.last().map_or(*after, |event| event.index))
    }

    fn add(&mut self, group: &GroupHandle, event: &Event) {
        let Some(key) = (0..KEYS).find(|key| registers::name(group, *key) == event.key) else { return };
        let value =
            if event.kind == EventKind::Put { event.value.as_deref().map(registers::decode) } else { None };
        let observed = ObservedEvent { index: event.index, key, value, prev_index: event.prev_index };
        self.runs.last_mut().expect("it has begun").1.push(observed);
    }
}

/// Runs one event watch after another. Some begin in the past, and some are read slowly.
pub(super) async fn watch_events(program: Program) {
    loop {
        let group = program.any_group();
        let read = program.answered("a read before a watch", group.read(group.key(DIRECTORY)).await);
        let from = match read {
            Ok(read) if rand::random::<bool>() => Some(read.index.saturating_sub(rand::random_range(0..50))),
            _ => None,
        };
        let builder = group.watch_events(group.key(DIRECTORY));
        let mut watch = if let Some(from) = from { builder.from(from + 1).start() } else { builder.start() };
        let Ok(begun) = trace_failure("a watch", watch.begun().await) else {
            time::sleep(1_000).await;
            continue;
        };
        let seen = Rc::new(RefCell::new(Seen {
            group: group.id(),
            runs: vec![(from.unwrap_or(begun), Vec::new())],
        }));
        program.records.watches.borrow_mut().events.push(seen.clone());
        let ends = time::now() + log_uniform(&mut rand::rng(), 4_000, 400_000);
        while time::now() < ends || time::now() >= WORK_END {
            match trace_failure("a watch", watch.next().await) {
                Ok(Change::Event(event)) => seen.borrow_mut().add(&group, &event),
                Ok(Change::Resynced(resync)) => {
                    trace::reach(reach::WATCH_RESYNCED);
                    seen.borrow_mut().runs.push((resync.index, Vec::new()));
                }
                Err(_) => break,
            }
            if rand::random_ratio(1, 300) && time::now() < WORK_END {
                time::sleep(rand::random_range(0..5_000)).await;
            }
        }
    }
}

/// Watches all shards at once, and often continues from the cursor with a new watch. It counts as a watch of each shard.
pub(super) async fn watch_shards(program: Program) {
    let shards = program.shards();
    loop {
        let mut watch = shards[0].watch_events(WIDE).start();
        if trace_failure("a watch across shards", watch.begun().await).is_err() {
            time::sleep(1_000).await;
            continue;
        }
        let seen: Vec<_> = shards
            .iter()
            .map(|shard| Rc::new(RefCell::new(Seen { group: shard.id(), runs: Vec::new() })))
            .collect();
        program.records.watches.borrow_mut().events.extend(seen.clone());
        let cursor = |watch: &EventWatch| watch.cursor().expect("it has begun");
        let begin_runs = |watch: &EventWatch| {
            let positions = Cursor::read(&cursor(watch)).unwrap_or_default().positions;
            for (shard, seen) in (0..).zip(&seen) {
                let own = Vec::from_iter(positions.iter().filter(|at| shard % (1 << at.level) == at.shard));
                require!(own.len() == 1, RULE, "a cursor has the positions {positions:?}");
                seen.borrow_mut()
                    .runs
                    .extend(own.iter().map(|at| (at.index - u64::from(at.skip == 0), Vec::new())));
            }
        };
        begin_runs(&watch);
        while let Ok(change) = trace_failure("a watch across shards", watch.next().await) {
            match change {
                Change::Event(event) => {
                    trace::reach(reach::WIDE_WATCHED);
                    shards.iter().zip(&seen).for_each(|(shard, seen)| seen.borrow_mut().add(shard, &event));
                }
                Change::Resynced(_) => {
                    trace::reach(reach::WIDE_RESYNCED);
                    begin_runs(&watch);
                }
            }
            if rand::random_ratio(1, 50) && time::now() < WORK_END {
                time::sleep(log_uniform(&mut rand::rng(), 1, 5_000)).await;
                watch = shards[0].watch_events(WIDE).after(cursor(&watch)).start();
            }
        }
    }
}

pub(super) async fn watch_state(program: Program) {
    loop {
        let group = program.any_group();
        let key = rand::random_range(0..KEYS);
        let mut watch = group.watch(registers::name(&group, key));
        let mut index = None;
        let last = Rc::new((group.id(), key, Cell::new(None)));
        program.records.watches.borrow_mut().states.push(Rc::downgrade(&last));
        while let Ok(state) = trace_failure("a state watch", watch.next().await) {
            require!(index < Some(state.index), RULE, "a state at {} came after {index:?}", state.index);
            index = Some(state.index);
            last.2.set(state.value().map(|bytes| registers::decode(bytes)));
            let seen =
                registers::Observation { group: group.id(), key, index: state.index, value: last.2.get() };
            program.records.registers.borrow_mut().observations.push(seen);
        }
        time::sleep(1_000).await;
    }
}

/// Waits until every running watch has reported the last change.
pub(super) async fn catch_up(program: &Program) {
    let watches = &program.records.watches;
    let running = watches.borrow().events.iter().filter(|seen| Rc::strong_count(seen) > 1).count();
    trace::event(&format!("waiting for {running} watches"));
    for id in program.setup().used() {
        let group = program.group_handle(id);
        // A watch may skip a change if a later one replaces it, so this comes before any other write.
        let states: Vec<_> = watches.borrow().states.iter().filter_map(Weak::upgrade).collect();
        for (_, key, seen) in states.iter().map(|state| &**state).filter(|(group, ..)| *group == id) {
            let value = |node: dtkv_client::Node| node.value.map(|bytes| registers::decode(&bytes));
            while !group
                .get(registers::name(&group, *key))
                .await
                .is_ok_and(|node| node.and_then(value) == seen.get())
            {
                trace::event(&format!("g{id}: the state watch of key {key} still shows {:?}", seen.get()));
                time::sleep(500).await;
            }
        }
        let directory = loop {
            match group.get(group.key(DIRECTORY)).await {
                Ok(directory) => break directory.expect("it is never removed"),
                Err(_) => time::sleep(200).await,
            }
        };
        let slowest = || {
            let watches = watches.borrow();
            let running = watches.events.iter().filter(|seen| Rc::strong_count(seen) > 1);
            running.filter(|seen| seen.borrow().group == id).map(|seen| seen.borrow().reached()).min()
        };
        // These watches record only changes of the registers, not the creation of their directory.
        let has_changed = directory.update_index > directory.create_index;
        while let Some(reached) = slowest().filter(|at| has_changed && *at < directory.update_index) {
            trace::event(&format!("g{id}: a watch is at {reached} of {}", directory.update_index));
            time::sleep(500).await;
        }
    }
}

impl Watches {
    pub fn verify(&self, registers: &Registers) {
        for group in self.events.iter().map(|seen| seen.borrow().group).collect::<BTreeSet<_>>() {
            let changes: BTreeSet<_> = registers.calls(group).filter_map(change_of).collect();
            let unknown = registers.calls(group).filter(|call| call.answer.is_none());
            let unknown: Vec<(Key, Action)> = unknown.map(|call| (call.key, call.action)).collect();
            let mut indexes = BTreeMap::new();
            for seen in self.events.iter().map(|seen| seen.borrow()).filter(|seen| seen.group == group) {
                for (after, events) in &seen.runs {
                    verify_run(group, *after, events, &changes);
                    for ObservedEvent { index, key, value, .. } in events {
                        let was_written = changes.contains(&(*index, *key, *value))
                            || unknown.iter().any(|(at, action)| at == key && action.written() == *value);
                        require!(was_written, RULE, "g{group}: nobody set key {key} to {value:?} at {index}");
                        let first = value.map_or(*index, |value| *indexes.entry(value).or_insert(*index));
                        require!(
                            first == *index,
                            "writes happen once",
                            "g{group}: {value:?} at {first} and {index}"
                        );
                    }
                }
            }
        }
    }
}

fn verify_run(
    group: u32,
    after: u64,
    events: &[ObservedEvent],
    changes: &BTreeSet<(u64, Key, Option<Value>)>,
) {
    let mut reached = after + 1;
    let mut latest = BTreeMap::new();
    let mut reported = BTreeSet::new();
    for &ObservedEvent { index, key, value, prev_index } in events {
        require!(index >= reached, RULE, "g{group}: index {index} came when {reached} was due");
        require!(reported.insert((index, key, value)), RULE, "g{group}: key {key} at {index} came twice");
        let before = latest.insert(key, if value.is_some() { index } else { 0 });
        let follows = before.map_or(prev_index <= after, |before| before == prev_index);
        require!(
            follows,
            RULE,
            "g{group}: key {key} at {index} follows {prev_index}, but {before:?} came last"
        );
        reached = reached.max(index);
    }
    let missed =
        changes.range((after + 1, 0, None)..(reached, 0, None)).find(|change| !reported.contains(change));
    require!(
        missed.is_none(),
        RULE,
        "g{group}: a watch after {after} missed the index, key and value {missed:?}"
    );
}
