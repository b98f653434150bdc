//! The output of the sample service, one JSON object per line, and its parser.

use anyhow::{Context, Result};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

/// One line: the name of an event and its fields. Times are in ms since 1970.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Line {
    /// The service has started. It may not have reached the store yet.
    Started {
        /// Time of the event.
        at_ms: u64,
        /// Name of the run.
        run: String,
        /// Groups that it writes to.
        groups: Vec<u32>,
    },
    /// Printed every second and when the service stops.
    Progress {
        /// Time of the event.
        at_ms: u64,
        /// Highest acknowledged write by group. All lower writes are acknowledged too.
        acknowledged: BTreeMap<u32, u64>,
        /// Duration of the slowest write acknowledged since the previous line, in ms.
        slowest_ms: u64,
        /// Failed attempts since the start. Each was retried.
        failures: u64,
        /// Whether this is the last line before a regular stop.
        is_last: bool,
    },
    /// A write took longer than the limit for stalls.
    Stall {
        /// Time of the acknowledgement.
        at_ms: u64,
        /// Group that was written to.
        group: u32,
        /// Duration of the write.
        ms: u64,
        /// Error of the last failed attempt.
        error: Option<String>,
    },
}

/// Summary of a service's output, including restarts.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Record {
    /// Highest acknowledged write by group, 0 if there was none.
    pub acknowledged: BTreeMap<u32, u64>,
    /// Time of acknowledgement and duration, in ms, of stalls and of the slowest write of each second.
    pub slow: Vec<(u64, u64)>,
    /// Failed attempts since the last start.
    pub failures: u64,
    /// Whether the service stopped regularly.
    pub has_stopped: bool,
}

impl Record {
    /// Parses the output of the service, and ignores other lines.
    ///
    /// # Errors
    /// When the log has no line of the service.
    pub fn parse(log: &str) -> Result<Record> {
        let mut record = Record::default();
        let lines = log.lines().filter_map(|line| serde_json::from_str::<Line>(line).ok());
        let count = lines.map(|line| record.add(line)).count();
        (count > 0).then_some(record).context("no output of the sample service")
    }

    fn add(&mut self, line: Line) {
        match line {
            Line::Started { groups, .. } => {
                self.has_stopped = false;
                for group in groups {
                    self.acknowledged.entry(group).or_default();
                }
            }
            Line::Progress { at_ms, acknowledged, slowest_ms, failures, is_last } => {
                for (group, count) in acknowledged {
                    let known = self.acknowledged.entry(group).or_default();
                    *known = count.max(*known);
                }
                self.slow.push((at_ms, slowest_ms));
                self.failures = failures;
                self.has_stopped = is_last;
            }
            Line::Stall { at_ms, ms, .. } => self.slow.push((at_ms, ms)),
        }
    }

    /// Number of acknowledged writes in all groups.
    pub fn total(&self) -> u64 {
        self.acknowledged.values().sum()
    }

    /// Number of writes that every group got since an earlier record: the minimum over these groups, or over all.
    pub fn writes_since(&self, earlier: &Record, groups: Option<&BTreeSet<u32>>) -> u64 {
        let wanted = |group: &u32| groups.is_none_or(|groups| groups.contains(group));
        let counts = self.acknowledged.iter().filter(|(group, _)| wanted(group));
        let more = |(group, count): (&u32, &u64)| {
            count.saturating_sub(earlier.acknowledged.get(group).copied().unwrap_or(0))
        };
        counts.map(more).min().unwrap_or(0)
    }

    /// Duration of the slowest write that was acknowledged in a period, in ms.
    pub fn longest_stall_ms(&self, from_ms: u64, to_ms: u64) -> u64 {
        let within = self.slow.iter().filter(|(at_ms, _)| (from_ms..=to_ms).contains(at_ms));
        within.map(|&(_, ms)| ms).max().unwrap_or(0)
    }
}

/// The current time in ms since 1970.
pub fn now_ms() -> u64 {
    let since = std::time::SystemTime::now().duration_since(std::time::UNIX_EPOCH);
    since.map_or(0, |since| u64::try_from(since.as_millis()).unwrap_or(u64::MAX))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn output_of_the_service_is_parsed() {
        let progress = |at_ms, acknowledged, slowest_ms, is_last| Line::Progress {
            at_ms,
            acknowledged: BTreeMap::from([(1, acknowledged), (2, 5)]),
            slowest_ms,
            failures: 3,
            is_last,
        };
        let lines = [
            Line::Started { at_ms: 1, run: "a".to_owned(), groups: vec![1, 2] },
            progress(1_000, 10, 7, false),
            Line::Stall { at_ms: 1_500, group: 1, ms: 900, error: Some("NO_LEADER".to_owned()) },
            progress(2_000, 20, 900, true),
        ];
        let text = lines.map(|line| serde_json::to_string(&line).expect("json")).join("\nsomething else\n");
        let record = Record::parse(&text).expect("a record");
        assert_eq!((record.total(), record.failures, record.has_stopped), (25, 3, true));
        assert_eq!(record.longest_stall_ms(0, 1_000), 7);
        assert_eq!(record.longest_stall_ms(1_001, 3_000), 900);
        assert!(Record::parse("nothing\n").is_err());
    }

    #[test]
    fn a_group_without_progress_is_not_hidden_by_the_others() {
        let of = |counts: &[(u32, u64)]| Record {
            acknowledged: counts.iter().copied().collect(),
            ..Record::default()
        };
        let then = of(&[(1, 10)]);
        let now = of(&[(1, 30), (2, 5), (3, 0)]);
        assert_eq!(now.writes_since(&then, None), 0);
        assert_eq!(now.writes_since(&then, Some(&BTreeSet::from([1, 2]))), 5);
        let started = Line::Started { at_ms: 1, run: "a".to_owned(), groups: vec![7] };
        let record = Record::parse(&serde_json::to_string(&started).expect("json")).expect("a record");
        assert_eq!(record.writes_since(&then, None), 0, "a group without an acknowledged write");
    }

    #[test]
    fn a_restart_does_not_lower_the_count() {
        let line = |count| Line::Progress {
            at_ms: 1,
            acknowledged: BTreeMap::from([(1, count)]),
            slowest_ms: 0,
            failures: 0,
            is_last: false,
        };
        let text = [line(10), line(4)].map(|line| serde_json::to_string(&line).expect("json")).join("\n");
        assert_eq!(Record::parse(&text).expect("a record").acknowledged[&1], 10);
    }
}
