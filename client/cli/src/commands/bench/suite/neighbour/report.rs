//! The output of `dtkv bench suite --neighbour`.

use super::trial::{BYTES_PER_SECOND, CALLERS, OPERATIONS_PER_SECOND, Outcome, QUIET_LOAD, Trial};
use crate::args::Flood;
use crate::commands::bench::flood::Retry;
use crate::commands::bench::report::{micros, spread};
use crate::commands::bench::suite::program::Program;
use crate::output::{Report, count, size, table};
use clap::ValueEnum;
use serde::Serialize;

#[derive(Serialize)]
pub struct Results {
    node: Program,
    rounds: u32,
    floods: Vec<Unlimited>,
    limit_operations_per_second: u64,
    limit_bytes_per_second: u64,
    limited_floods: Vec<Limited>,
}

#[derive(Serialize)]
struct Unlimited {
    #[serde(flatten)]
    row: Row,
    /// The answered calls of the flood without the quiet keyspace.
    flood_alone_per_second: f64,
}

#[derive(Serialize)]
struct Limited {
    #[serde(flatten)]
    row: Row,
    obeys_retry_after: bool,
    /// The flood's use of its rate limit, on the node with the lowest use. The next field is for the highest.
    percent_of_limit_min: f64,
    percent_of_limit_max: f64,
}

#[derive(Serialize)]
struct Row {
    name: String,
    /// The answered calls of the flood. The other figures are those of the quiet keyspace.
    flood_per_second: f64,
    failed: u64,
    lost_locks: u64,
    p99_us: f64,
    /// The p99 divided by the p99 without a flood.
    ratio: f64,
}

pub fn name(flood: Flood) -> String {
    flood.to_possible_value().map(|value| value.get_name().to_owned()).unwrap_or_default()
}

fn median(rounds: &[Outcome], figure: impl Fn(&Outcome) -> f64) -> f64 {
    spread(rounds.iter().map(figure).collect()).median
}

impl Results {
    /// Each trial comes with the outcomes of its rounds.
    pub fn new(node: Program, rounds: u32, measured: &[(Trial, Vec<Outcome>)]) -> Results {
        let of = |wanted: Trial| {
            let found = measured.iter().find(|(trial, _)| *trial == wanted);
            found.map(|(_, outcomes)| outcomes.as_slice()).unwrap_or_default()
        };
        let usual_us = median(of(Trial::QuietAlone), |it| it.quiet.p99_us);
        let mut floods = Vec::new();
        let mut limited_floods = Vec::new();
        for (trial, outcomes) in measured {
            match *trial {
                Trial::QuietAlone => floods.push(Unlimited {
                    row: Row::new("nothing".to_owned(), outcomes, usual_us),
                    flood_alone_per_second: 0.0,
                }),
                Trial::FloodAlone(_) => {}
                Trial::Unlimited(flood) => floods.push(Unlimited {
                    row: Row::new(name(flood), outcomes, usual_us),
                    flood_alone_per_second: median(of(Trial::FloodAlone(flood)), |it| it.flood.per_second),
                }),
                Trial::Limited(flood, retry) => limited_floods.push(Limited {
                    row: Row::new(name(flood), outcomes, usual_us),
                    obeys_retry_after: retry == Retry::AsAdvised,
                    percent_of_limit_min: median(outcomes, |it| among_nodes(it, f64::min)),
                    percent_of_limit_max: median(outcomes, |it| among_nodes(it, f64::max)),
                }),
            }
        }
        Results {
            node,
            rounds,
            floods,
            limit_operations_per_second: OPERATIONS_PER_SECOND,
            limit_bytes_per_second: BYTES_PER_SECOND,
            limited_floods,
        }
    }
}

fn among_nodes(outcome: &Outcome, pick: fn(f64, f64) -> f64) -> f64 {
    outcome.flood.percent_of_limit.iter().copied().reduce(pick).unwrap_or_default()
}

impl Row {
    fn new(name: String, rounds: &[Outcome], usual_us: f64) -> Row {
        let p99_us = median(rounds, |it| it.quiet.p99_us);
        Row {
            name,
            flood_per_second: median(rounds, |it| it.flood.per_second),
            failed: rounds.iter().map(|it| it.quiet.failed).sum(),
            lost_locks: rounds.iter().map(|it| it.quiet.lost_locks).sum(),
            p99_us,
            ratio: p99_us / usual_us,
        }
    }

    /// `own` are the two columns in which the tables differ.
    fn cells(&self, own: [String; 2]) -> Vec<String> {
        let mut cells = vec![self.name.clone(), format!("{:.0}", self.flood_per_second)];
        cells.extend(own);
        cells.extend([self.failed.to_string(), self.lost_locks.to_string()]);
        cells.extend([micros(self.p99_us), format!("{:.1}", self.ratio)]);
        cells
    }
}

impl Unlimited {
    fn cells(&self) -> Vec<String> {
        let alone = self.flood_alone_per_second;
        let percent = 100.0 * self.row.flood_per_second / alone;
        let kept = if percent.is_finite() { format!("{percent:.0} %") } else { "-".to_owned() };
        self.row.cells([format!("{alone:.0}"), kept])
    }
}

impl Limited {
    fn cells(&self) -> Vec<String> {
        let tokens = format!("{:.0} to {:.0} %", self.percent_of_limit_min, self.percent_of_limit_max);
        let obeys = if self.obeys_retry_after { "yes" } else { "no" };
        self.row.cells([tokens, obeys.to_owned()])
    }
}

fn flood_table(own: [&str; 2], rows: impl Iterator<Item = Vec<String>>) -> String {
    let header = ["FLOOD", "ITS CALLS/S", own[0], own[1], "FAILED", "LOST LOCKS", "P99", "RATIO"];
    table(&header, &[1, 2, 3, 4, 5, 6, 7], rows)
}

impl Report for Results {
    fn text(&self) -> String {
        let rounds = count(self.rounds as usize, "round");
        let unlimited = flood_table(["ALONE", "KEPT"], self.floods.iter().map(Unlimited::cells));
        let limited = flood_table(["OF LIMIT", "BACKS OFF"], self.limited_floods.iter().map(Limited::cells));
        let bytes = size(BYTES_PER_SECOND);
        format!(
            "{QUIET_LOAD} and a lock, beside {CALLERS} callers; medians of {rounds}\n\n\
             without a limit\n{unlimited}\n\
             limited to {OPERATIONS_PER_SECOND} operations and {bytes} a second on each node\n{limited}"
        )
    }
}
