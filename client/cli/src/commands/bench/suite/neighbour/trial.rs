//! One measurement on a cluster of its own: the quiet keyspace, a flood, or both.

use crate::args::{BenchArgs, Flood, SuiteArgs};
use crate::commands::bench::flood::{Counts, Retry, Target};
use crate::commands::bench::nodes::Nodes;
use crate::commands::bench::store::Store;
use crate::commands::bench::suite::measure_load;
use crate::context::Context;
use crate::settings::Settings;
use dtkv_cli::error::CommandError;
use dtkv_client::admin::{NewKeyspace, RateLimitChange};
use dtkv_client::v1::KeyspaceActivity;
use dtkv_client::{AutoRenewalLock, Leadership};
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;
use tokio::sync::oneshot;
use tokio::time::Instant;

pub const QUIET_LOAD: &str = "put --rate 200 -k 100";
pub const CALLERS: u32 = 200;
/// The rate limits of a limited flood, which leave the cores mostly idle.
pub const OPERATIONS_PER_SECOND: u64 = 200;
pub const BYTES_PER_SECOND: u64 = 1 << 20;

const QUIET: &str = "bench-quiet";
const LOCK: &str = "bench-lock";
const LOCK_HOLD: Duration = Duration::from_secs(2);
const FLOODED: &str = "bench-flooded";
const SHARDS: u32 = 16;
const QUOTA_BYTES: u64 = 64 << 20;
/// The first large responses to all callers put the token bucket up to 20 s into debt, so a rate-limited flood of them
/// needs a longer warm-up.
const DEBT_WARM_UP_FACTOR: u32 = 12;
/// How often the rates are sampled. Nodes report moving averages, and their mean over the measurement approximates the
/// tokens used.
const SAMPLES: u32 = 20;

#[derive(Clone, Copy, PartialEq)]
pub enum Trial {
    QuietAlone,
    FloodAlone(Flood),
    Unlimited(Flood),
    Limited(Flood, Retry),
}

/// The result of a trial. The figures of a side that did not take part are 0.
#[derive(Default)]
pub struct Outcome {
    pub quiet: QuietSide,
    pub flood: FloodSide,
}

#[derive(Default)]
pub struct QuietSide {
    pub failed: u64,
    pub lost_locks: u64,
    pub p99_us: f64,
}

#[derive(Default)]
pub struct FloodSide {
    /// Answered calls after the warm-up.
    pub per_second: f64,
    /// The tokens that each node has counted, in percent of the limit. Empty without a limit.
    pub percent_of_limit: Vec<f64>,
}

impl Trial {
    pub async fn run(
        self,
        context: &Context,
        args: &SuiteArgs,
        nodes: &Nodes,
    ) -> Result<Outcome, CommandError> {
        if let Trial::FloodAlone(flood) = self {
            let nothing = std::future::ready(Ok(()));
            let ((), flood) = during_flood(flood, None, context, args, args.warm_up, nothing).await?;
            return Ok(Outcome { flood, ..Outcome::default() });
        }
        let (keyspace, _) = context.admin().keyspace_create(&NewKeyspace::new(QUIET)).await?;
        let store = Store::Keyspace(Box::new(keyspace));
        let (_lock, losses) = hold_lock(context)?;
        let load = BenchArgs::read(QUIET_LOAD).map_err(|error| CommandError::failed(error.to_string()))?;
        let warm_up = self.warm_up(args);
        let load = BenchArgs { duration: args.duration, warm_up, quiet: true, ..load };
        let measure = measure_load(context, &store, &load, nodes);
        let (run, flood) = match self {
            Trial::Unlimited(flood) => during_flood(flood, None, context, args, warm_up, measure).await?,
            Trial::Limited(flood, retry) => {
                during_flood(flood, Some(retry), context, args, warm_up, measure).await?
            }
            Trial::QuietAlone | Trial::FloodAlone(_) => (measure.await?, FloodSide::default()),
        };
        let p99_us = run.latency.as_ref().map_or(f64::INFINITY, |latency| latency.p99_us);
        let quiet = QuietSide { failed: run.failed, lost_locks: losses.load(Relaxed), p99_us };
        Ok(Outcome { quiet, flood })
    }

    fn warm_up(self, args: &SuiteArgs) -> Duration {
        match self {
            Trial::Limited(Flood::LargeGets | Flood::Answers | Flood::Listings | Flood::Watches, _) => {
                args.warm_up * DEBT_WARM_UP_FACTOR
            }
            _ => args.warm_up,
        }
    }
}

/// Keeps a lock in the quiet keyspace, and counts how often it is lost.
fn hold_lock(context: &Context) -> Result<(AutoRenewalLock, Arc<AtomicU64>), CommandError> {
    let losses = Arc::new(AtomicU64::new(0));
    let counted = losses.clone();
    let count = move |event: Leadership| {
        if matches!(event, Leadership::Lost(_)) {
            counted.fetch_add(1, Relaxed);
        }
    };
    let lock = context.client.keyspace(QUIET).lock(LOCK)?;
    Ok((AutoRenewalLock::start(lock, LOCK_HOLD, count)?, losses))
}

/// Runs `measure` during a flood. If `at_limit` is set, the flood is rate-limited, and retries refusals as that value
/// says.
async fn during_flood<T>(
    flood: Flood,
    at_limit: Option<Retry>,
    context: &Context,
    args: &SuiteArgs,
    warm_up: Duration,
    measure: impl Future<Output = Result<T, CommandError>>,
) -> Result<(T, FloodSide), CommandError> {
    let flooded = NewKeyspace::new(FLOODED).partition_depth(2).shards(SHARDS).quota_bytes(QUOTA_BYTES);
    let (keyspace, _) = context.admin().keyspace_create(&flooded).await?;
    if at_limit.is_some() {
        let change = RateLimitChange {
            operations_per_second: Some(OPERATIONS_PER_SECOND),
            bytes_per_second: Some(BYTES_PER_SECOND),
        };
        context.admin().set_rate_limits(FLOODED, change).await?;
    }
    let retry = at_limit.unwrap_or(Retry::AtOnce);
    let settings = Settings { keyspace: Some(FLOODED.to_owned()), ..context.settings.clone() };
    let (mut running, stop) = oneshot::channel::<()>();
    let (begin, begun) = oneshot::channel();
    // Run the flood on its own runtime, so that the measured calls do not queue behind its tasks.
    let flooding = tokio::task::spawn_blocking(move || {
        tokio::runtime::Builder::new_current_thread().enable_all().build()?.block_on(async {
            let context = Context::connect(settings, false).await?;
            let target = Target::prepare(&context).await?;
            let counts = Arc::new(Counts::default());
            let _ = begin.send(counts.clone());
            tokio::select! {
                () = target.flood(flood, CALLERS, retry, &counts) => {}
                () = running.closed() => {}
            }
            Ok::<_, CommandError>(())
        })
    });
    // If the flood failed to start, awaiting its task below returns the error.
    let counts = begun.await.unwrap_or_default();
    let observe = async {
        tokio::time::sleep(warm_up).await;
        counts.answered.store(0, Relaxed);
        let began = Instant::now();
        let mut percent_of_limit = Vec::new();
        match at_limit {
            Some(_) => percent_of_limit = mean_percents(context, keyspace.number, args.duration).await?,
            None => tokio::time::sleep(args.duration).await,
        }
        let per_second = counts.answered.load(Relaxed) as f64 / began.elapsed().as_secs_f64();
        Ok::<_, CommandError>(FloodSide { per_second, percent_of_limit })
    };
    let (measured, observed) = tokio::join!(measure, observe);
    drop(stop);
    flooding.await.map_err(|error| CommandError::failed(error.to_string()))??;
    Ok((measured?, observed?))
}

/// The mean of [`percent_of_limit`] over this time.
async fn mean_percents(context: &Context, keyspace: u32, time: Duration) -> Result<Vec<f64>, CommandError> {
    let began = Instant::now();
    let mut means = Vec::new();
    for sample in 1..=SAMPLES {
        tokio::time::sleep_until(began + time * sample / SAMPLES).await;
        let percents = percent_of_limit(context, keyspace).await?;
        means.resize(percents.len(), 0.0);
        for (mean, percent) in means.iter_mut().zip(percents) {
            *mean += percent / f64::from(SAMPLES);
        }
    }
    Ok(means)
}

/// The recent rate of a keyspace on each node, in percent of whichever limit it is closer to.
async fn percent_of_limit(context: &Context, keyspace: u32) -> Result<Vec<f64>, CommandError> {
    let percent = |activity: &KeyspaceActivity| {
        let operations = activity.operations_per_second as f64 / OPERATIONS_PER_SECOND as f64;
        let bytes = activity.bytes_per_second as f64 / BYTES_PER_SECOND as f64;
        100.0 * operations.max(bytes)
    };
    let mut percents = Vec::new();
    for node in context.admin().nodes().await? {
        let health = node.identity.ok().and_then(|identity| identity.health).unwrap_or_default();
        let activity = health.keyspaces.iter().find(|activity| activity.number == keyspace);
        percents.push(activity.map_or(0.0, percent));
    }
    Ok(percents)
}
