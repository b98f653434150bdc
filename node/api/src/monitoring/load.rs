//! The load of the last 15 minutes. Each node keeps its own in memory, and the node that a client asks adds them up.

use crate::admission::Access;
use crate::metrics::latency::LatencySum;
use crate::service::Service;
use dtkv_node_base::clock;
use dtkv_node_base::failure::Failure;
use dtkv_node_base::ids::NodeId;
use dtkv_node_base::supervisor::Task;
use parking_lot::Mutex;
use schemars::JsonSchema;
use serde::Serialize;
use std::collections::{BTreeMap, VecDeque};
use std::convert::Infallible;
use std::time::{Duration, Instant};

/// Under this name, nodes ask each other for their [`Samples`].
pub const METHOD: &str = "History";

const INTERVAL_MS: u64 = 5_000;
const SAMPLES_MAX: usize = 180;
const BUSIEST_GROUPS: usize = 8;

/// One interval on one node.
#[derive(Clone, prost::Message)]
pub struct Sample {
    /// The time since the interval ended. Unlike a timestamp, it does not depend on the clocks of the nodes.
    #[prost(uint64, tag = "1")]
    pub age_ms: u64,
    #[prost(uint64, tag = "2")]
    pub length_ms: u64,
    #[prost(uint32, repeated, tag = "3")]
    pub writes: Vec<u32>,
    #[prost(uint32, repeated, tag = "4")]
    pub reads: Vec<u32>,
    #[prost(uint64, tag = "5")]
    pub disk_free_bytes: u64,
    #[prost(uint64, tag = "6")]
    pub memory_bytes: u64,
    /// Failed operations by reason. Nodes before 0.21.0 send neither these nor `groups`.
    #[prost(btree_map = "string, uint64", tag = "7")]
    pub failures: BTreeMap<String, u64>,
    /// Answered operations of the busiest groups.
    #[prost(btree_map = "uint32, uint64", tag = "8")]
    pub groups: BTreeMap<u32, u64>,
}

/// The history of one node, oldest first.
#[derive(prost::Message)]
pub struct Samples {
    #[prost(message, repeated, tag = "1")]
    pub samples: Vec<Sample>,
}

/// This node's samples, each with its end.
#[derive(Default)]
pub struct LoadHistory(Mutex<VecDeque<(Instant, Sample)>>);

/// The load of the last 15 minutes on the nodes that respond.
#[derive(Serialize, JsonSchema)]
pub struct Load {
    interval_ms: u64,
    /// Wall clock of the node that answers, in ms since the Unix epoch.
    time_ms: u64,
    /// Oldest first.
    samples: Vec<Interval>,
}

/// A batch or transaction counts as one operation. Percentiles are absent if there was none.
#[derive(Debug, Serialize, JsonSchema)]
struct Interval {
    /// The end of the interval.
    time_ms: u64,
    writes_per_second: f64,
    reads_per_second: f64,
    #[serde(skip_serializing_if = "Option::is_none")]
    write_p50_ms: Option<f64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    write_p99_ms: Option<f64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    read_p50_ms: Option<f64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    read_p99_ms: Option<f64>,
    /// Of the node with the least.
    disk_free_bytes: u64,
    /// Of the node with the most.
    memory_bytes: u64,
    /// Attempts that the cluster could not serve. Wrong or forbidden requests and refusals of the store do not count.
    failures_per_second: f64,
    /// The same by reason, the most frequent first.
    failures: Vec<FailureRate>,
    /// At most 8, the busiest first. Each node contributes its 32 busiest.
    busiest_groups: Vec<GroupRate>,
}

#[derive(Debug, Serialize, JsonSchema)]
struct FailureRate {
    /// Like `group_not_ready`, `timeout` or `overloaded`.
    reason: String,
    per_second: f64,
}

#[derive(Debug, Serialize, JsonSchema)]
struct GroupRate {
    group: u32,
    /// Reads and writes.
    per_second: f64,
}

impl LoadHistory {
    fn push(&self, end: Instant, sample: Sample) {
        let mut samples = self.0.lock();
        if samples.len() == SAMPLES_MAX {
            samples.pop_front();
        }
        samples.push_back((end, sample));
    }

    pub fn samples(&self) -> Samples {
        let now = clock::now();
        let aged = |(end, sample): &(Instant, Sample)| Sample {
            age_ms: (now - *end).as_millis() as u64,
            ..sample.clone()
        };
        Samples { samples: self.0.lock().iter().map(aged).collect() }
    }
}

impl Service {
    /// Takes a sample at the end of every interval of the wall clock, so that all nodes do it at about the same time.
    pub(crate) async fn keep_history(&self, task: Task) -> Infallible {
        loop {
            let start = clock::now();
            let now_ms = clock::wall_ms();
            tokio::time::sleep(Duration::from_millis(nearest_end(now_ms) + INTERVAL_MS - now_ms)).await;
            let end = clock::now();
            let sample = Sample {
                age_ms: 0,
                length_ms: (end - start).as_millis() as u64,
                writes: self.0.metrics.latency(Access::Write).take(),
                reads: self.0.metrics.latency(Access::Read).take(),
                disk_free_bytes: self.0.store.identity().disk_free_bytes,
                memory_bytes: self.0.memory.bytes(),
                failures: self.0.metrics.traffic.take_failures(),
                groups: self.0.metrics.traffic.take_groups(),
            };
            self.0.processor.record(sample.length_ms, &sample.groups);
            self.0.history.push(end, sample);
            task.succeeded();
        }
    }

    /// The load of one node, or of all that respond.
    pub(crate) async fn load(&self, only: Option<NodeId>) -> Result<Load, Failure> {
        let of = async |node: NodeId| -> Result<_, Failure> {
            let is_own = node == self.0.store.node_id();
            let samples =
                if is_own { self.0.history.samples() } else { self.0.peers.ask_node(node, METHOD).await? };
            Ok((samples, clock::wall_ms()))
        };
        let nodes: Vec<NodeId> = self.0.peers.nodes().iter().map(|node| NodeId(node.node_id)).collect();
        let histories = match only {
            Some(node) if nodes.contains(&node) => vec![of(node).await?],
            Some(node) => {
                return Err(Failure::invalid(format!(
                    "the cluster has no node {node}; /v1/status lists its nodes"
                )));
            }
            None => {
                futures::future::join_all(nodes.into_iter().map(&of)).await.into_iter().flatten().collect()
            }
        };
        Ok(Load { interval_ms: INTERVAL_MS, time_ms: clock::wall_ms(), samples: merge(histories) })
    }
}

fn nearest_end(time_ms: u64) -> u64 {
    (time_ms + INTERVAL_MS / 2) / INTERVAL_MS * INTERVAL_MS
}

/// Adds up the histories of several nodes. Each comes with the time at which it arrived.
fn merge(histories: Vec<(Samples, u64)>) -> Vec<Interval> {
    let mut intervals = BTreeMap::<u64, Vec<Sample>>::new();
    let mut complete_ms = u64::MAX;
    for (Samples { samples }, arrived_ms) in histories {
        let end = |sample: &Sample| nearest_end(arrived_ms.saturating_sub(sample.age_ms));
        // Skip an interval that some nodes have not finished yet: it would look like a drop in load.
        complete_ms = complete_ms.min(samples.last().map_or(u64::MAX, end));
        samples.into_iter().for_each(|sample| intervals.entry(end(&sample)).or_default().push(sample));
    }
    intervals.range(..=complete_ms).map(|(time_ms, samples)| Interval::of(*time_ms, samples)).collect()
}

fn rounded(rate: f64) -> f64 {
    (rate * 10.0).round() / 10.0
}

/// Adds up the counts of several nodes as rates per second, the highest first.
fn rates<K: Ord + Clone>(samples: &[Sample], counts: fn(&Sample) -> &BTreeMap<K, u64>) -> Vec<(K, f64)> {
    let mut sums = BTreeMap::<K, f64>::new();
    for sample in samples {
        for (key, count) in counts(sample) {
            *sums.entry(key.clone()).or_default() += *count as f64 * 1e3 / sample.length_ms.max(1) as f64;
        }
    }
    let mut rates: Vec<_> = sums.into_iter().map(|(key, rate)| (key, rounded(rate))).collect();
    rates.sort_by(|a, b| b.1.total_cmp(&a.1));
    rates
}

impl Interval {
    fn of(time_ms: u64, samples: &[Sample]) -> Interval {
        let measure = |latency: fn(&Sample) -> &Vec<u32>| {
            let per_ms = |sample| {
                latency(sample).iter().copied().map(f64::from).sum::<f64>() / sample.length_ms.max(1) as f64
            };
            let per_ms = samples.iter().map(per_ms).sum::<f64>();
            let sum = LatencySum::of(samples.iter().map(latency));
            (rounded(per_ms * 1e3), sum.percentile_ms(50), sum.percentile_ms(99))
        };
        let (writes_per_second, write_p50_ms, write_p99_ms) = measure(|sample| &sample.writes);
        let (reads_per_second, read_p50_ms, read_p99_ms) = measure(|sample| &sample.reads);
        let failures = rates(samples, |sample| &sample.failures);
        let busiest = rates(samples, |sample| &sample.groups).into_iter().take(BUSIEST_GROUPS);
        Interval {
            time_ms,
            writes_per_second,
            reads_per_second,
            write_p50_ms,
            write_p99_ms,
            read_p50_ms,
            read_p99_ms,
            disk_free_bytes: samples.iter().map(|sample| sample.disk_free_bytes).min().unwrap_or(0),
            memory_bytes: samples.iter().map(|sample| sample.memory_bytes).max().unwrap_or(0),
            // An empty `sum` would be -0.0.
            failures_per_second: rounded(failures.iter().fold(0.0, |sum, (_, rate)| sum + rate)),
            failures: failures
                .into_iter()
                .map(|(reason, per_second)| FailureRate { reason, per_second })
                .collect(),
            busiest_groups: busiest.map(|(group, per_second)| GroupRate { group, per_second }).collect(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::metrics::latency::LatencyCounts;

    fn sample(age_ms: u64, writes: u32, seconds: f64) -> Sample {
        let latency = LatencyCounts::default();
        latency.add(writes, seconds);
        Sample {
            age_ms,
            length_ms: INTERVAL_MS,
            writes: latency.take(),
            reads: latency.take(),
            ..Sample::default()
        }
    }

    #[test]
    fn percentiles_are_those_of_all_operations_in_intervals_that_every_node_has_ended() {
        let fast = Samples { samples: vec![sample(5_020, 980, 0.002), sample(20, 1, 0.0)] };
        let slow = Samples { samples: vec![sample(4_900, 20, 0.3)] };
        let merged = merge(vec![(fast, 100_030), (slow, 100_040), (Samples::default(), 100_000)]);
        let [only] = &merged[..] else { panic!("{merged:?}") };
        assert_eq!((only.time_ms, only.writes_per_second, only.read_p50_ms), (95_000, 200.0, None));
        for (found, expected) in [(only.write_p50_ms, 2.0), (only.write_p99_ms, 300.0)] {
            assert!((found.unwrap() / expected - 1.0).abs() < 0.1, "{only:?}");
        }
    }

    #[test]
    fn failures_and_groups_add_up_over_the_nodes_that_report_them() {
        let older = sample(0, 1, 0.0);
        let failures = BTreeMap::from([("overloaded".to_owned(), 5), ("timeout".to_owned(), 10)]);
        let first = Sample { failures, groups: (1..=20).map(|group| (group, 50)).collect(), ..older.clone() };
        let second = Sample { groups: BTreeMap::from([(17, 25)]), ..first.clone() };
        let Interval { failures_per_second, failures, busiest_groups: groups, .. } =
            Interval::of(0, &[older, first, second]);
        assert_eq!(
            (failures_per_second, &*failures[0].reason, failures[0].per_second),
            (6.0, "timeout", 4.0)
        );
        assert_eq!((groups.len(), groups[0].group, groups[0].per_second), (BUSIEST_GROUPS, 17, 15.0));
    }

    #[test]
    fn the_oldest_samples_make_room() {
        let history = LoadHistory::default();
        (0..200).for_each(|writes| history.push(clock::now(), sample(0, writes, 1e9)));
        let samples = history.samples().samples;
        assert_eq!((samples.len(), samples[0].writes.last()), (SAMPLES_MAX, Some(&20)));
    }
}
