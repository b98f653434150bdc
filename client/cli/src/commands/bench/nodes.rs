//! Counts the work of nodes that the benchmark has started. Per-operation counts show gains that throughput hides on a
//! noisy machine.

use serde::Serialize;
use std::collections::BTreeMap;
use std::ffi::OsString;
use std::fs::{read_dir, read_to_string};
use std::net::SocketAddr;
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::time::{Instant, sleep, timeout};

const METRICS_TIMEOUT: Duration = Duration::from_secs(2);
/// The disk is quiet when the nodes write less than this within the interval.
const QUIET_BYTES: u64 = 512 << 10;
const QUIET_INTERVAL: Duration = Duration::from_secs(1);
const QUIET_TIMEOUT: Duration = Duration::from_secs(60);

/// Nodes in one process.
pub struct Nodes {
    pub process: u32,
    /// Their HTTP ports.
    pub monitors: Vec<SocketAddr>,
}

/// A sample of the nodes' cumulative counters.
pub struct Counts {
    /// The operations that the benchmark has completed.
    operations: u64,
    /// How often each thread has gone to sleep.
    sleeps: BTreeMap<OsString, u64>,
    /// The metrics of all nodes, one after the other.
    metrics: Option<String>,
}

/// The cost of one operation, summed over all nodes. A figure is missing if the nodes or the OS do not report it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize)]
pub struct Cost {
    #[serde(skip_serializing_if = "Option::is_none")]
    pub messages_per_op: Option<f64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub wakes_per_op: Option<f64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub puts_per_entry: Option<f64>,
}

impl Nodes {
    pub async fn count(&self, operations: impl FnOnce() -> u64) -> Counts {
        let metrics = timeout(METRICS_TIMEOUT, self.metrics()).await.ok().flatten();
        Counts { operations: operations(), sleeps: self.sleeps(), metrics }
    }

    /// Waits until the nodes have written and compacted the data of earlier loads. False if that takes too long.
    pub async fn wait_for_quiet_disk(&self) -> bool {
        let deadline = Instant::now() + QUIET_TIMEOUT;
        while Instant::now() < deadline {
            let before = self.written_bytes();
            sleep(QUIET_INTERVAL).await;
            if self.written_bytes().saturating_sub(before) < QUIET_BYTES {
                return true;
            }
        }
        false
    }

    fn written_bytes(&self) -> u64 {
        let text = read_to_string(format!("/proc/{}/io", self.process)).unwrap_or_default();
        field(&text, "write_bytes:").unwrap_or(0)
    }

    fn sleeps(&self) -> BTreeMap<OsString, u64> {
        let threads = read_dir(format!("/proc/{}/task", self.process)).into_iter().flatten().flatten();
        let sleeps_of = |thread: std::fs::DirEntry| {
            let status = read_to_string(thread.path().join("status")).ok()?;
            Some((thread.file_name(), field(&status, "voluntary_ctxt_switches:")?))
        };
        threads.filter_map(sleeps_of).collect()
    }

    async fn metrics(&self) -> Option<String> {
        let mut text = String::new();
        for address in &self.monitors {
            let mut socket = TcpStream::connect(address).await.ok()?;
            // HTTP/1.0 has no chunks, and ends the answer by closing the connection.
            let request = format!("GET /metrics HTTP/1.0\r\nHost: {address}\r\n\r\n");
            socket.write_all(request.as_bytes()).await.ok()?;
            socket.read_to_string(&mut text).await.ok()?;
        }
        Some(text)
    }
}

impl Counts {
    pub fn since(&self, before: &Counts) -> Cost {
        let grown = |name, label| Some(self.sum(name, label)? - before.sum(name, label)?);
        let operations = Some(self.operations.saturating_sub(before.operations) as f64);
        // A thread that has ended meanwhile is left out.
        let sleeps = self.sleeps.iter().map(|(thread, sleeps)| {
            sleeps.saturating_sub(before.sleeps.get(thread).copied().unwrap_or(0)) as f64
        });
        Cost {
            messages_per_op: ratio(grown("dtkv_transport_messages_total", "direction=\"sent\""), operations),
            wakes_per_op: ratio(sleeps.reduce(|sum, more| sum + more), operations),
            puts_per_entry: ratio(
                grown("dtkv_group_commands_total", ""),
                grown("dtkv_group_proposals_total", ""),
            ),
        }
    }

    /// The sum over the series of a metric that have this label.
    fn sum(&self, name: &str, label: &str) -> Option<f64> {
        let value = |line: &str| {
            let rest = line
                .strip_prefix(name)
                .filter(|rest| rest.starts_with([' ', '{']) && rest.contains(label))?;
            rest.rsplit(' ').next()?.parse::<f64>().ok()
        };
        self.metrics.as_ref()?.lines().filter_map(value).reduce(|sum, more| sum + more)
    }
}

/// Divides, and rounds to three decimals. Returns `None` if an operand is unknown or the divisor is not positive.
pub fn ratio(dividend: Option<f64>, divisor: Option<f64>) -> Option<f64> {
    let ratio = dividend? / divisor.filter(|divisor| *divisor > 0.0)?;
    Some((ratio * 1000.0).round() / 1000.0)
}

/// The number after a name, in a file of `/proc`.
fn field(text: &str, name: &str) -> Option<u64> {
    text.lines().find_map(|line| line.strip_prefix(name)?.trim().parse().ok())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn counts(operations: u64, sleeps: &[(&str, u64)], sent: u64, entries: u64) -> Counts {
        let node = format!(
            "# HELP dtkv_group_commands_total 1\n\
             dtkv_group_commands_total {operations}\n\
             dtkv_group_proposals_total {entries}\n\
             dtkv_group_proposals_total_other 7{entries}\n\
             dtkv_transport_messages_total{{direction=\"received\",lane=\"append\"}} 9{sent}\n\
             dtkv_transport_messages_total{{direction=\"sent\",lane=\"append\"}} {sent}\n"
        );
        let sleeps = sleeps.iter().map(|(thread, sleeps)| (thread.into(), *sleeps)).collect();
        Counts { operations, sleeps, metrics: Some(node.repeat(2)) }
    }

    #[test]
    fn costs_are_what_all_nodes_and_living_threads_have_done_meanwhile() {
        let before = counts(100, &[("ended", 900), ("old", 50)], 10, 5);
        let after = counts(200, &[("old", 250), ("new", 100)], 210, 30);
        let cost = Cost { messages_per_op: Some(4.0), wakes_per_op: Some(3.0), puts_per_entry: Some(4.0) };
        assert_eq!(after.since(&before), cost);
        assert_eq!(after.since(&after), Cost::default());
        assert_eq!(Counts { metrics: None, ..counts(200, &[], 0, 0) }.since(&before), Cost::default());
    }
}
