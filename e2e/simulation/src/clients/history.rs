//! Enables the history of the other workloads' keyspace, and compares reads of the past with the acknowledged writes.
//!
//! A *diary* is a directory with one writer, so all its states are known. Any program can then check what it reads of the
//! past. The other clients write to the same shards, and push the horizon forward.

mod diary;
mod limits;
mod reads;
mod recovery;
mod watch;
mod writes;

pub(super) use recovery::Recovered;

use super::{Program, retry_until_ok};
use crate::plan::{Addition, FAULTS_END, WORK_END, log_uniform, pick, split_time};
use crate::time::{self, Ms};
use crate::trace;
use diary::Diary;
use dtkv_client::Group;
use dtkv_client::history::HistoryOptions;
use dtkv_client::v1::Keyspace;
use limits::Limits;
use reads::Reader;
use std::cell::RefCell;
use std::rc::Rc;
use tokio::task::spawn_local;
use writes::Writer;

/// The directory above the partitions with the diaries.
const DIRECTORY: &str = "diaries";
/// The longest pause of a reader, and that of a writer for each shard.
const PAUSE_MAX: Ms = 2_000;
/// A writer writes rapidly for this long after the split that creates its shard is requested.
const BUSY_TIME: Ms = 3_000;
const BUSY_PAUSE_MAX: Ms = 100;

type Shared<T> = Rc<RefCell<T>>;

/// The model of the keyspace's past.
#[derive(Default)]
pub(super) struct History {
    limits: Shared<Limits>,
    diaries: Vec<Shared<Diary>>,
}

impl Program {
    fn lasting(&self) -> &Keyspace {
        self.setup().keyspace.as_ref().expect("the addition gives it one")
    }

    fn lasting_group(&self) -> Group {
        self.client.keyspace(&self.lasting().name)
    }

    fn diaries(&self) -> Vec<Shared<Diary>> {
        self.records.history.borrow().diaries.clone()
    }
}

/// Starts the writers, and changes the limits until the faults end.
pub(super) async fn administer(program: Program) {
    let limits = program.records.history.borrow().limits.clone();
    let writing = writes::program_beside(&program);
    for shard in 0..program.lasting().shards {
        spawn_local(write(writing.clone(), shard));
    }
    while time::now() < FAULTS_END {
        let next = limits::choose(program.setup());
        limits::set(&program, &limits, next).await;
        let lasts = if next.is_on() { 10_000..90_000 } else { 0..8_000 };
        time::sleep(rand::random_range(lasts).min(FAULTS_END.saturating_sub(time::now()))).await;
    }
    limits.borrow_mut().are_final = true;
}

/// Writes one diary after another, in a partition that belongs to `shard` after all splits.
async fn write(program: Program, shard: u32) {
    let keyspace = program.lasting();
    let mut partitions = (0..u32::MAX).map(|number| format!("{DIRECTORY}.{number}"));
    let partition = partitions.find(|key| keyspace.shard_of(key.as_bytes()) == Some(shard));
    let partition = partition.expect("every shard has one");
    let splits_at = if program.setup().has(Addition::Splits) { split_time(shard) } else { 0 };
    let pause = || match time::now() {
        now if (splits_at..splits_at + BUSY_TIME).contains(&now) => rand::random_range(1..BUSY_PAUSE_MAX),
        now => {
            let usual = log_uniform(&mut rand::rng(), 16, PAUSE_MAX * Ms::from(keyspace.shards));
            if now < splits_at { usual.min(splits_at - now) } else { usual }
        }
    };
    for number in (0..).take_while(|_| time::now() < WORK_END) {
        let limits = program.records.history.borrow().limits.clone();
        let diary = Diary::new(format!("{partition}.{number}"), limits);
        program.records.history.borrow_mut().diaries.push(diary.clone());
        let writer = Writer::new(&program, &keyspace.name, diary.clone());
        while diary.borrow().is_open() && time::now() < WORK_END {
            writer.act().await;
            time::sleep(pause()).await;
        }
    }
}

/// Starts the programs of a client process.
pub(super) fn start(program: &Program) {
    spawn_local(watch::run(program.clone()));
    spawn_local(read(program.clone()));
}

async fn read(program: Program) {
    while time::now() < WORK_END {
        time::sleep(rand::random_range(0..PAUSE_MAX)).await;
        let mut diaries = program.diaries();
        diaries.retain(|diary| !diary.borrow().writes.is_empty());
        if diaries.is_empty() {
            continue;
        }
        let diary = pick(&mut rand::rng(), &diaries);
        let reader = Reader::new(&program, program.lasting_group(), &diary);
        let _ = match rand::random_range(0..10) {
            0 => reader.list_across(&diaries).await,
            _ => reader.read_any().await,
        };
    }
}

/// Runs after the last call: reads every diary once more, and then checks that all changes expire.
pub(super) async fn read_all(program: &Program) {
    let limits = program.records.history.borrow().limits.clone();
    // Without memory, the catalog may refuse every change.
    while program.setup().has_enough_memory() && !limits.borrow().are_final {
        time::sleep(200).await;
    }
    for diary in program.diaries() {
        reads::read_whole(program, &program.lasting_group(), &diary).await;
    }
    if !program.setup().has_enough_memory() {
        return;
    }
    limits::set(program, &limits, limits::SHORTEST).await;
    let options = HistoryOptions::default().recursive(true).keys_only(true).limit(1);
    let newest =
        async || Ok(program.lasting_group().history(DIRECTORY, options.clone()).await?.changes.pop());
    while let Some(change) = retry_until_ok("the last read of the history", &newest).await {
        trace::event(&format!("the history still has {change:?}"));
        time::sleep(500).await;
    }
}
