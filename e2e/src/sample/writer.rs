//! The writers of the sample service: one per group. Each write is retried until it is acknowledged.

use super::record::{Line, now_ms};
use super::{directory, key, number, store};
use anyhow::{Context, Result};
use dtkv_client::v1::Code;
use dtkv_client::{Client, Error, ErrorKind, Group, ListOptions, MkdirOptions};
use futures::TryStreamExt;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::io::Write;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// Pause before a retry. The client library has already retried until its timeout.
const RETRY: Duration = Duration::from_millis(50);

/// Parameters of the writers.
#[derive(Clone, Debug)]
pub struct Options {
    /// Name of the run, which is part of the keys. A service that restarts with the same name continues after the last
    /// write in the store.
    pub run: String,
    /// Groups to write to.
    pub groups: Vec<u32>,
    /// Keyspace to write to instead. It is reported as group 0.
    pub keyspace: Option<String>,
    /// A value is its key, repeated to about this size.
    pub value_bytes: usize,
    /// Pause between two writes to a group.
    pub pause: Duration,
    /// Writes that take longer are reported as stalls.
    pub stall: Duration,
    /// Timeout of one attempt.
    pub timeout: Duration,
}

#[derive(Default)]
struct Totals {
    acknowledged: BTreeMap<u32, u64>,
    slowest: Duration,
    failures: u64,
}

struct Shared {
    options: Options,
    totals: Mutex<Totals>,
}

/// Writes until `stop` completes.
///
/// # Errors
/// When the store rejects a valid write.
pub async fn write(client: &Client, options: Options, stop: impl Future<Output = ()>) -> Result<()> {
    print(&Line::Started { at_ms: now_ms(), run: options.run.clone(), groups: options.groups.clone() })?;
    let shared = Arc::new(Shared { options, totals: Mutex::default() });
    let mut writers = tokio::task::JoinSet::new();
    for &group in &shared.options.groups {
        let group =
            store(client, shared.options.keyspace.as_deref(), group).with_timeout(shared.options.timeout);
        writers.spawn(write_group(shared.clone(), group));
    }
    let mut every_second = tokio::time::interval(Duration::from_secs(1));
    tokio::pin!(stop);
    loop {
        tokio::select! {
            () = &mut stop => break,
            _ = every_second.tick() => shared.print_progress(false)?,
            Some(ended) = writers.join_next() => ended??,
        }
    }
    writers.shutdown().await;
    shared.print_progress(true)
}

impl Shared {
    fn print_progress(&self, is_last: bool) -> Result<()> {
        let line = {
            let mut totals = self.totals.lock();
            let slowest = std::mem::take(&mut totals.slowest);
            let acknowledged = totals.acknowledged.clone();
            let failures = totals.failures;
            Line::Progress { at_ms: now_ms(), acknowledged, slowest_ms: millis(slowest), failures, is_last }
        };
        print(&line)
    }

    fn acknowledge(&self, group: u32, number: u64, took: Duration, error: Option<String>) -> Result<()> {
        {
            let mut totals = self.totals.lock();
            totals.acknowledged.insert(group, number);
            totals.slowest = totals.slowest.max(took);
        }
        if took < self.options.stall {
            return Ok(());
        }
        print(&Line::Stall { at_ms: now_ms(), group, ms: millis(took), error })
    }
}

fn millis(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}

/// Writes and flushes the whole line at once, so that readers never see part of it.
fn print(line: &Line) -> Result<()> {
    let mut text = serde_json::to_string(line)?;
    text.push('\n');
    let mut out = std::io::stdout().lock();
    out.write_all(text.as_bytes()).and_then(|()| out.flush()).context("write to standard output")
}

async fn write_group(shared: Arc<Shared>, group: Group) -> Result<()> {
    let run = shared.options.run.as_str();
    let parents = MkdirOptions { create_parents: true };
    repeat(&shared, || group.mkdir_with(directory(run), parents)).await?;
    let mut next = repeat(&shared, || highest(&group, run)).await?.0 + 1;
    loop {
        let name = key(run, next);
        let value = name.repeat((shared.options.value_bytes / name.len()).max(1));
        let began = Instant::now();
        let (_, error) = repeat(&shared, || group.put(&name, &value)).await?;
        shared.acknowledge(group.id(), next, began.elapsed(), error)?;
        next += 1;
        sleep(shared.options.pause).await;
    }
}

/// Number of the last write of this run that the store has.
async fn highest(group: &Group, run: &str) -> Result<u64, Error> {
    let options = ListOptions { keys_only: true, ..ListOptions::default() };
    let nodes = group.list_all(directory(run), options);
    match nodes.try_fold(0, async |highest, node| Ok(number(&node.key).unwrap_or(0).max(highest))).await {
        // A directory above the partitions of a keyspace exists only after the first write.
        Err(error) if error.code() == Some(Code::NotFound) => Ok(0),
        result => result,
    }
}

/// Retries a request until it succeeds, and also returns the last error. All requests here are idempotent.
async fn repeat<T, F>(shared: &Shared, request: impl Fn() -> F) -> Result<(T, Option<String>)>
where
    F: Future<Output = Result<T, Error>>,
{
    let mut last = None;
    loop {
        match request().await {
            Ok(answer) => return Ok((answer, last)),
            Err(error) if matches!(error.kind(), ErrorKind::Refused(_) | ErrorKind::InvalidRequest) => {
                return Err(error).context("the store rejected a valid request");
            }
            Err(error) => {
                shared.totals.lock().failures += 1;
                last = Some(format!("{:?}: {}", error.reason(), error.message()));
            }
        }
        sleep(RETRY).await;
    }
}
