//! Shared by the tests of watches: a writer that records its writes, and watchers that record events and states.

use anyhow::{Context, Result};
use dtkv_client::{Change, EventWatch, Group, StateWatch};
use dtkv_e2e::checker::events::{Event, Log, Seen};
use dtkv_e2e::checker::wait::{WAIT_TIMEOUT, wait_until};
use dtkv_e2e::cluster::Cluster;
use dtkv_e2e::workload::Throttle;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::Duration;
use tokio::task::JoinHandle;
use tokio::time::timeout;

/// The last value that a test writes.
pub const END: &str = "the end";

/// Writes unique values to a few keys of a directory, one after the other.
pub struct Writer {
    is_over: Arc<AtomicBool>,
    acknowledged: Arc<AtomicUsize>,
    throttle: Arc<Throttle>,
    task: JoinHandle<Result<Log>>,
}

impl Writer {
    /// Writes to the keys `DIRECTORY.k0`, `DIRECTORY.k1` and so on.
    pub fn start(group: Group, directory: &str, keys: usize) -> Writer {
        let directory = directory.to_owned();
        let is_over = Arc::new(AtomicBool::new(false));
        let acknowledged = Arc::new(AtomicUsize::new(0));
        let group = group.with_timeout(WAIT_TIMEOUT);
        let over = is_over.clone();
        let count = acknowledged.clone();
        let throttle = Arc::new(Throttle::new(Duration::ZERO));
        let task_throttle = throttle.clone();
        let task = tokio::spawn(async move {
            let mut written = Log::new();
            for number in 0.. {
                if over.load(Ordering::Relaxed) {
                    break;
                }
                let key = format!("{directory}.k{}", number % keys);
                let value = format!("v{number}");
                let done = group.put(&key, &value).await?;
                written.entry(done.index).or_default().push((key, value));
                count.fetch_add(1, Ordering::Relaxed);
                task_throttle.pause().await;
            }
            Ok(written)
        });
        Writer { is_over, acknowledged, throttle, task }
    }

    /// Waits until `more` further writes have been acknowledged.
    pub async fn progress(&self, more: usize) -> Result<()> {
        let wanted = self.acknowledged.load(Ordering::Relaxed) + more;
        wait_until("more writes", WAIT_TIMEOUT, async || {
            self.throttle.hurry();
            Ok(self.acknowledged.load(Ordering::Relaxed) >= wanted)
        })
        .await
    }

    /// Stops the writer and returns its writes, each of which was applied once.
    pub async fn stop(self) -> Result<Log> {
        self.is_over.store(true, Ordering::Relaxed);
        self.task.await?
    }
}

/// Writes [`END`] to a key, adds it to the log, and returns the next index.
pub async fn end(group: &Group, key: &str, log: &mut Log) -> Result<u64> {
    let at = group.clone().with_timeout(WAIT_TIMEOUT).put(key, END).await?.index;
    log.entry(at).or_default().push((key.to_owned(), END.to_owned()));
    Ok(at + 1)
}

/// Collects events up to [`END`].
pub async fn all_events(mut watch: EventWatch, from: u64) -> Result<Seen> {
    let mut seen = Seen::default();
    let mut last = from;
    loop {
        match timeout(WAIT_TIMEOUT, watch.next()).await.context("a change in time")?? {
            Change::Event(event) => {
                last = event.index;
                let value = event.value.context("a put has a value")?;
                let key = String::from_utf8(event.key.into())?;
                let value = String::from_utf8(value.into())?;
                let is_last = value == END;
                seen.events.push(Event { key, value, index: event.index, prev_index: event.prev_index });
                if is_last {
                    return Ok(seen);
                }
            }
            Change::Resynced(now) => {
                seen.gaps.push((last, now.index));
                last = now.index;
                if now.nodes.iter().any(|node| node.value.as_deref() == Some(END.as_bytes())) {
                    return Ok(seen);
                }
            }
        }
    }
}

/// Collects the states of a key up to [`END`].
pub async fn all_states(mut watch: StateWatch) -> Result<Vec<(u64, String)>> {
    let mut states = Vec::new();
    loop {
        let state = timeout(WAIT_TIMEOUT, watch.next()).await.context("a state in time")??;
        let Some(value) = state.value() else { continue };
        states.push((state.index, String::from_utf8(value.to_vec())?));
        if value == END {
            return Ok(states);
        }
    }
}

/// Waits until all watches are on the same node, and returns it. After a kill, they are briefly on none.
pub async fn serving(cluster: &Cluster) -> Result<u64> {
    wait_until("the watches on one node", WAIT_TIMEOUT, async || serving_now(cluster).await.map(Some)).await
}

async fn serving_now(cluster: &Cluster) -> Result<u64> {
    let mut serving = Vec::new();
    for node in cluster.running().collect::<Vec<_>>() {
        if cluster.metric(node, "dtkv_watch_watches ").await? > 0.0 {
            serving.push(node);
        }
    }
    anyhow::ensure!(serving.len() == 1, "watches are at {serving:?}");
    Ok(serving[0])
}
