//! The applications' workload during faults, and its records for the checkers. Every call must succeed.

use anyhow::{Context, Result};
use dtkv_e2e::checker::events::Log;
use dtkv_e2e::checker::history::{Action, Answer, History, Operation, Outcome};
use dtkv_e2e::checker::once::Tally;
use dtkv_e2e::checker::wait::wait_until;
use dtkv_e2e::languages::{Object, WAIT_TIMEOUT};
use serde_json::{Value, json};
use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::time::{Duration, Instant};

/// All languages share these keys.
const KEYS: u32 = 4;

pub struct Workload {
    began: Instant,
    last_number: Cell<u64>,
    is_stopped: Cell<bool>,
    /// Finished steps, by the name of their loop.
    steps: RefCell<BTreeMap<String, u64>>,
    pub history: RefCell<History>,
    pub log: RefCell<Log>,
    pub created: RefCell<Tally>,
    pub increments: RefCell<Vec<(u64, u64)>>,
}

fn number_in(result: &Value) -> Result<Option<u64>> {
    Ok(result["node"]["value"].as_str().map(str::parse).transpose()?)
}

impl Workload {
    pub fn new() -> Workload {
        let (last_number, is_stopped, steps, history, log, created, increments) = Default::default();
        Workload { began: Instant::now(), last_number, is_stopped, steps, history, log, created, increments }
    }

    /// Repeats a step until [`Workload::stop`].
    pub async fn repeat(
        &self,
        name: String,
        pause_ms: u64,
        step: impl AsyncFn() -> Result<()>,
    ) -> Result<()> {
        let mut done = 0;
        while !self.is_stopped.get() {
            self.steps.borrow_mut().insert(name.clone(), done);
            step().await?;
            done += 1;
            tokio::time::sleep(Duration::from_millis(pause_ms)).await;
        }
        Ok(())
    }

    /// Waits until every loop has begun and finished another step.
    pub async fn progress(&self, when: &str) -> Result<()> {
        let mut behind = self.steps.borrow().clone();
        wait_until(&format!("progress {when}"), WAIT_TIMEOUT, async || {
            behind.retain(|name, before| self.steps.borrow()[name] < *before + 2);
            Ok(if behind.is_empty() { Ok(()) } else { Err(behind.clone()) })
        })
        .await?;
        println!("{:.1?}: progress {when}", self.began.elapsed());
        Ok(())
    }

    pub fn stop(&self) {
        self.is_stopped.set(true);
    }

    fn unique(&self) -> u64 {
        self.last_number.set(self.last_number.get() + 1);
        self.last_number.get()
    }

    /// Reads a shared key, and writes it in a random way.
    pub async fn contend(&self, client: u32, store: &Object<'_>) -> Result<()> {
        let key = rand::random_range(0..KEYS);
        let expect = number_in(&self.record(client, store, key, Action::Get).await?)?;
        let action = match rand::random_range(0..5) {
            0 => Action::Remove,
            1 | 2 => Action::Put(self.unique()),
            _ => Action::CompareAndSet { expect, new: Some(self.unique()) },
        };
        self.record(client, store, key, action).await.map(drop)
    }

    async fn record(&self, client: u32, store: &Object<'_>, key: u32, action: Action) -> Result<Value> {
        let (op, values) = match action {
            Action::Get => ("get", vec![]),
            Action::Remove => ("remove", vec![]),
            Action::Put(value) => ("put", vec![("value", Some(value))]),
            Action::CompareAndSet { expect, new } => ("cas", vec![("expect", expect), ("new", new)]),
        };
        let values = values.into_iter().filter_map(|(name, value)| Some((name, value?.to_string())));
        let request = values.chain([("key", format!("shop.key-{key}"))]).collect();
        let now_ns = || self.began.elapsed().as_nanos() as u64;
        let invoked_ns = now_ns();
        let result = store.call(op, request).await?.result;
        let flag = |name| result[name].as_bool().with_context(|| format!("no {name} in {result}"));
        let outcome = match action {
            Action::Get => Outcome::Read {
                value: number_in(&result)?,
                update_index: result["node"]["update_index"].as_u64(),
            },
            Action::Remove => Outcome::Removed { existed: flag("existed")? },
            Action::Put(_) => Outcome::Put { created: flag("created")? },
            Action::CompareAndSet { .. } => Outcome::CompareAndSet { swapped: flag("swapped")? },
        };
        let answer = Some(Answer { at_ns: now_ns(), index: result["index"].as_u64(), outcome });
        self.history.borrow_mut().operations.push(Operation { client, key, action, invoked_ns, answer });
        Ok(result)
    }

    /// Writes below `shop.log`, which all languages watch. A write that happens twice has an event too many.
    pub async fn announce(&self, client: u32, store: &Object<'_>) -> Result<()> {
        let key = format!("shop.log.{client}");
        let value = self.unique().to_string();
        let index = store.call("put", json!({ "key": key, "value": value })).await?.number("index")?;
        self.log.borrow_mut().entry(index).or_default().push((key, value));
        Ok(())
    }

    /// Creates keys in several partitions with one batch.
    pub async fn create(&self, store: &Object<'_>) -> Result<()> {
        let items = ["a", "b", "c", "a"].map(|partition| (format!("~.{partition}.{}", self.unique()), "1"));
        let result = store.call("batch_put", json!({ "items": items })).await?.result;
        for (at, (key, _)) in items.iter().enumerate() {
            self.created.borrow_mut().add(key, result["codes"][at] == "SUCCESS", 1);
        }
        Ok(())
    }

    /// Increments `shop.count` under a lock.
    pub async fn increment(&self, store: &Object<'_>) -> Result<()> {
        let lock = store.call("lock", json!({ "key": "shop.lock", "ttl_ms": 60_000 })).await?;
        let count =
            number_in(&store.call("get", json!({ "key": "shop.count" })).await?.result)?.unwrap_or(0) + 1;
        store
            .call("put", json!({ "key": "shop.count", "value": count.to_string(), "guard": lock.id }))
            .await?;
        self.increments.borrow_mut().push((lock.number("token")?, count));
        lock.close().await
    }
}
