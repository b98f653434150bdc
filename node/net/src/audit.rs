//! The audit log: changes and refusals as JSON lines, rate-limited and aggregated. Logging never blocks the caller.
//! Lines that cannot be written are counted, and that count is logged as a line of its own.

mod sink;

use crossbeam_channel::{Receiver, RecvTimeoutError, Sender};
use dtkv_node_base::clock;
use dtkv_node_base::config::AuditConfig;
use dtkv_node_base::supervisor::{self, Supervisor};
use dtkv_node_base::telemetry::registered;
use parking_lot::Mutex;
use prometheus::{IntCounter, Registry};
use serde::Serialize;
use sink::Sink;
use std::collections::HashMap;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

const QUEUE_LINES: usize = 8_192;
/// The rate limit for refusals, and separately for single writes, so that neither crowds out changes through `Admin`.
const LINES_PER_SECOND: usize = 1_000;
const SUMMARIES_MAX: usize = 10_000;
/// A summary has one line for each of this many fingerprints, and one for all others. That shows a rotation, and stays
/// short if every pod of a ServiceAccount has its own token.
const FINGERPRINTS_MAX: usize = 4;
const SUMMARY_SECONDS: u64 = 60;
const SECOND: Duration = Duration::from_secs(1);
/// Keys and requests are cut to this length.
const TEXT_BYTES_MAX: usize = 1_024;

/// One line. `node/docs/reference/security.md` describes the fields.
#[derive(Clone, Debug, Default, Serialize)]
pub struct Line {
    pub who: String,
    /// Identifies the caller's token or certificate.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub fingerprint: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub from: Option<IpAddr>,
    pub verb: &'static str,
    #[serde(skip_serializing_if = "str::is_empty")]
    pub call: &'static str,
    #[serde(skip_serializing_if = "str::is_empty")]
    pub op: &'static str,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub owner: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub keyspace: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub group: Option<u32>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub key: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub rule: Option<String>,
    pub count: u64,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub indexes: Option<[u64; 2]>,
    pub outcome: &'static str,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub detail: Option<String>,
    /// Why the caller has made a write, in its own words.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub reason: Option<String>,
}

/// Truncates text from a caller, for a line or an error.
pub fn shortened(text: &[u8]) -> String {
    let cut = if text.len() > TEXT_BYTES_MAX { "..." } else { "" };
    String::from_utf8_lossy(&text[..text.len().min(TEXT_BYTES_MAX)]).into_owned() + cut
}

/// The audit log of one node.
#[derive(Debug)]
pub struct Audit {
    queue: Sender<Task>,
    aggregator: Arc<Aggregator>,
}

enum Task {
    /// A line, with its time in ms since the Unix epoch.
    Write(u64, Box<Line>),
    Flush(Sender<()>),
}

/// The key by which lines are aggregated: identity, verb, outcome, group, keyspace, and rule or first key segment.
type AggregationKey = (String, &'static str, &'static str, Option<u32>, [Option<String>; 2]);
/// Refusals are also kept apart by address and fingerprint.
type RefusalKey = (AggregationKey, Option<IpAddr>, Option<String>);

/// Lines that are being aggregated.
#[derive(Debug)]
struct Aggregator {
    /// The repetitions of each refusal in this second.
    refusals: Mutex<HashMap<RefusalKey, Line>>,
    /// The lines of each summary, which differ in their fingerprints.
    summaries: Mutex<HashMap<AggregationKey, Vec<Line>>>,
    /// The number of single writes in this second.
    singles: Mutex<usize>,
    lost: IntCounter,
    problem: Mutex<Option<String>>,
}

impl Audit {
    /// Starts the writer thread. It ends when the audit is dropped.
    pub fn start(config: &AuditConfig, node: u64, registry: &Registry, supervisor: &Supervisor) -> Audit {
        let (audit, tasks) = Audit::new(registry);
        if dtkv_host::is_simulated() {
            return audit;
        }
        let aggregator = audit.aggregator.clone();
        let sink = Sink::new(config, node, audit.aggregator.lost.clone());
        supervisor.spawn_thread("audit", move |supervised| aggregator.run(&tasks, sink, &supervised));
        audit
    }

    fn new(registry: &Registry) -> (Audit, Receiver<Task>) {
        let lost =
            IntCounter::new("dtkv_audit_lines_lost_total", "Lines of the audit that were not written.");
        let (refusals, summaries, singles, problem) = Default::default();
        let aggregator =
            Aggregator { refusals, summaries, singles, problem, lost: registered(registry, lost) };
        let (queue, tasks) = crossbeam_channel::bounded(QUEUE_LINES);
        (Audit { queue, aggregator: Arc::new(aggregator) }, tasks)
    }

    /// Why the last line could not be written.
    pub fn problem(&self) -> Option<String> {
        self.aggregator.problem.lock().clone()
    }

    pub fn write(&self, line: Line) {
        if self.queue.try_send(Task::Write(clock::wall_ms(), Box::new(line))).is_err() {
            self.aggregator.lost.inc();
        }
    }

    /// Writes a refusal at once, and its repetitions as one line a second.
    pub fn refusal(&self, line: Line) {
        let mut refusals = self.aggregator.refusals.lock();
        let group_key = (line.aggregation_key(), line.from, line.fingerprint.clone());
        if let Some(repeated) = refusals.get_mut(&group_key) {
            *repeated = Line { count: repeated.count + line.count, ..line };
        } else if refusals.len() < LINES_PER_SECOND {
            refusals.insert(group_key, Line::default());
            self.write(line);
        } else {
            self.aggregator.lost.inc();
        }
    }

    /// Writes the line of a single write, unless there are too many in this second.
    pub fn single_write(&self, line: impl FnOnce() -> Line) {
        let mut singles = self.aggregator.singles.lock();
        *singles += 1;
        if *singles <= LINES_PER_SECOND { self.write(line()) } else { self.aggregator.lost.inc() }
    }

    /// Adds writes or logins to their summary line, which is written once a minute.
    pub fn summarize(&self, mut line: Line) {
        let group_key = line.aggregation_key();
        let mut summaries = self.aggregator.summaries.lock();
        if summaries.len() >= SUMMARIES_MAX && !summaries.contains_key(&group_key) {
            self.aggregator.lost.inc();
            return;
        }
        let sums = summaries.entry(group_key).or_insert_with(|| Vec::with_capacity(1));
        if sums.len() >= FINGERPRINTS_MAX && sums.iter().all(|sum| sum.fingerprint != line.fingerprint) {
            line.fingerprint = None;
        }
        if let Some(sum) = sums.iter_mut().find(|sum| sum.fingerprint == line.fingerprint) {
            sum.count += line.count;
            if sum.from != line.from {
                sum.from = None;
            }
            sum.indexes =
                sum.indexes.into_iter().chain(line.indexes).reduce(|a, b| [a[0].min(b[0]), a[1].max(b[1])]);
        } else {
            sums.push(line);
        }
    }

    /// Writes all queued and aggregated lines. Blocks for a few seconds at most.
    pub fn flush(&self) {
        let (done, waiting) = crossbeam_channel::bounded(1);
        if self.queue.send_timeout(Task::Flush(done), SECOND).is_ok() {
            let _ = waiting.recv_timeout(SECOND * 3);
        }
    }
}

impl Line {
    fn aggregation_key(&self) -> AggregationKey {
        let subject = self.rule.as_deref().or_else(|| self.key.as_ref()?.split('.').next());
        let subject = [self.keyspace.as_deref(), subject].map(|part| part.map(str::to_owned));
        (self.who.clone(), self.verb, self.outcome, self.group, subject)
    }
}

impl Aggregator {
    fn run(&self, tasks: &Receiver<Task>, mut sink: Sink, supervised: &supervisor::Task) {
        for second in 1_u64.. {
            let end = clock::now() + SECOND;
            let mut flush = None;
            while flush.is_none() && clock::now() < end {
                match tasks.recv_deadline(end) {
                    Ok(Task::Write(time_ms, line)) => sink.write(time_ms, &line),
                    Ok(Task::Flush(done)) => flush = Some(done),
                    Err(RecvTimeoutError::Timeout) => {}
                    Err(RecvTimeoutError::Disconnected) => return,
                }
            }
            let due = self.end_second(flush.is_some() || second.is_multiple_of(SUMMARY_SECONDS));
            due.iter().for_each(|line| sink.write(clock::wall_ms(), line));
            sink.end_second();
            self.problem.lock().clone_from(&sink.problem);
            if sink.problem.is_none() {
                supervised.succeeded();
            }
        }
    }

    /// Resets the limits for the next second, and returns the aggregated lines that are due.
    fn end_second(&self, with_summaries: bool) -> Vec<Line> {
        *self.singles.lock() = 0;
        let mut refusals = self.refusals.lock();
        refusals.retain(|_, repeated| repeated.count > 0);
        let mut due: Vec<Line> = refusals.values_mut().map(std::mem::take).collect();
        if with_summaries {
            due.extend(std::mem::take(&mut *self.summaries.lock()).into_values().flatten());
        }
        due
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn line(key: &str) -> Line {
        Line { who: "token:a".into(), key: Some(key.into()), count: 1, ..Line::default() }
    }

    #[test]
    fn repeated_refusals_are_one_line_a_second_and_all_are_counted() {
        let (audit, tasks) = Audit::new(&Registry::new());
        let counts = || audit.aggregator.end_second(false).iter().map(|line| line.count).collect::<Vec<_>>();
        ["a.1", "a.2", "a.3", "b"].into_iter().for_each(|key| audit.refusal(line(key)));
        assert_eq!((tasks.len(), counts()), (2, vec![2]));
        ["a.4", "b"].into_iter().for_each(|key| audit.refusal(line(key)));
        assert_eq!((tasks.len(), counts(), counts()), (3, vec![1], vec![]));
    }

    #[test]
    fn writes_are_added_up_with_their_indexes() {
        let (audit, _tasks) = Audit::new(&Registry::new());
        [7, 5, 6]
            .into_iter()
            .for_each(|index| audit.summarize(Line { indexes: Some([index; 2]), ..line("a") }));
        assert!(audit.aggregator.end_second(false).is_empty());
        let due = audit.aggregator.end_second(true);
        assert_eq!((due.len(), due[0].count, due[0].indexes), (1, 3, Some([5, 7])));
    }

    #[test]
    fn the_first_fingerprints_are_added_up_separately_and_no_write_is_lost() {
        let (audit, _tasks) = Audit::new(&Registry::new());
        for fingerprint in ["a", "b", "a", "c", "d", "e", "f", "d", "e"] {
            audit.summarize(Line { fingerprint: Some(fingerprint.to_owned()), ..line("key") });
        }
        let due = audit.aggregator.end_second(true);
        let counts: Vec<_> = due.iter().map(|line| (line.fingerprint.as_deref(), line.count)).collect();
        assert_eq!(counts, [(Some("a"), 2), (Some("b"), 1), (Some("c"), 1), (Some("d"), 2), (None, 3)]);
    }

    #[test]
    fn floods_and_a_stuck_writer_lose_lines_and_block_nobody() {
        let (audit, tasks) = Audit::new(&Registry::new());
        for number in 0..LINES_PER_SECOND + 5 {
            audit.single_write(|| line("a"));
            audit.refusal(line(&number.to_string()));
        }
        assert_eq!((tasks.len(), audit.aggregator.lost.get()), (2 * LINES_PER_SECOND, 10));
        (0..QUEUE_LINES).for_each(|_| audit.write(line("a")));
        assert_eq!(audit.aggregator.lost.get(), 10 + 2 * LINES_PER_SECOND as u64);
    }
}
