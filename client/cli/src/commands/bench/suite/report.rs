//! The output of `bench suite`.

use super::loads::{self, Stage};
use super::program::Program;
use crate::args::{Load, SuiteArgs};
use crate::commands::bench::nodes::{Cost, ratio};
use crate::commands::bench::report::{Run, error_lines, micros, spread};
use crate::output::{Report, count, pairs, table};
use clap::ValueEnum;
use serde::Serialize;

/// One run of a load.
pub struct Measured {
    pub load: Load,
    /// Position in the list of programs.
    pub program: usize,
    pub run: Run,
}

/// Medians over the rounds. The latencies are missing if no operation succeeded.
#[derive(Serialize)]
struct Medians {
    ops_per_second: Option<f64>,
    p50_us: Option<f64>,
    p99_us: Option<f64>,
    max_us: Option<f64>,
    node_cpu_cores: Option<f64>,
    node_us_per_op: Option<f64>,
    #[serde(flatten)]
    cost: Cost,
}

/// The results of one program under one load.
#[derive(Serialize)]
struct Figures {
    #[serde(flatten)]
    medians: Medians,
    /// Sum over the rounds.
    failed: u64,
    runs: Vec<Run>,
}

/// The medians of `node`, divided by those of `against`.
#[derive(Serialize)]
struct Ratio {
    ops_per_second: Option<f64>,
    p50: Option<f64>,
    p99: Option<f64>,
    max: Option<f64>,
    node_cpu: Option<f64>,
    node_us_per_op: Option<f64>,
    messages_per_op: Option<f64>,
    wakes_per_op: Option<f64>,
    puts_per_entry: Option<f64>,
}

#[derive(Serialize)]
struct LoadReport {
    name: String,
    groups: u32,
    /// The `dtkv bench` options that run the same load.
    options: &'static str,
    node: Figures,
    #[serde(skip_serializing_if = "Option::is_none")]
    against: Option<Figures>,
    #[serde(skip_serializing_if = "Option::is_none")]
    ratio: Option<Ratio>,
}

/// The output of `bench suite`.
#[derive(Serialize)]
pub struct SuiteReport {
    version: &'static str,
    node: Program,
    #[serde(skip_serializing_if = "Option::is_none")]
    against: Option<Program>,
    /// Fewer than asked for if the suite was interrupted.
    rounds: usize,
    duration_ms: u64,
    warm_up_ms: u64,
    loads: Vec<LoadReport>,
}

pub fn name(load: Load) -> String {
    load.to_possible_value().map(|value| value.get_name().to_string()).unwrap_or_default()
}

impl Figures {
    /// Summarizes the runs of one program under one load, if there are any.
    fn of(load: Load, program: usize, measured: &[Measured]) -> Option<Figures> {
        let own = measured.iter().filter(|one| one.load == load && one.program == program);
        let runs: Vec<Run> = own.map(|one| one.run.clone()).collect();
        let median = |figure: fn(&Run) -> Option<f64>| {
            let all: Vec<f64> = runs.iter().filter_map(figure).collect();
            (!all.is_empty()).then(|| spread(all).median)
        };
        let medians = Medians {
            ops_per_second: median(|run| Some(run.ops_per_second)),
            p50_us: median(|run| Some(run.latency.as_ref()?.p50_us)),
            p99_us: median(|run| Some(run.latency.as_ref()?.p99_us)),
            max_us: median(|run| Some(run.latency.as_ref()?.max_us)),
            node_cpu_cores: median(|run| run.node_cpu_cores),
            node_us_per_op: median(|run| run.node_us_per_op),
            cost: Cost {
                messages_per_op: median(|run| run.cost.messages_per_op),
                wakes_per_op: median(|run| run.cost.wakes_per_op),
                puts_per_entry: median(|run| run.cost.puts_per_entry),
            },
        };
        let failed = runs.iter().map(|run| run.failed).sum();
        (!runs.is_empty()).then_some(Figures { medians, failed, runs })
    }

    fn is_all_failed(&self) -> bool {
        self.runs.iter().all(|run| run.succeeded == 0)
    }

    fn row(&self, load: &str, program: &str) -> Vec<String> {
        let Medians { ops_per_second, p50_us, p99_us, max_us, node_cpu_cores, node_us_per_op, cost } =
            self.medians;
        let shown = |figure: Option<f64>, show: fn(f64) -> String| figure.map_or("-".into(), show);
        vec![
            load.into(),
            program.into(),
            shown(ops_per_second, |rate| format!("{rate:.0}")),
            shown(p50_us, micros),
            shown(p99_us, micros),
            shown(max_us, micros),
            shown(node_cpu_cores, |cores| format!("{cores:.2}")),
            shown(node_us_per_op, three_digits),
            shown(cost.messages_per_op, three_digits),
            shown(cost.wakes_per_op, three_digits),
            shown(cost.puts_per_entry, three_digits),
            self.failed.to_string(),
        ]
    }
}

fn three_digits(figure: f64) -> String {
    let decimals = [100.0, 10.0, 1.0].into_iter().filter(|limit| figure < *limit).count();
    format!("{figure:.decimals$}")
}

impl Ratio {
    fn new(node: &Medians, against: &Medians) -> Ratio {
        Ratio {
            ops_per_second: ratio(node.ops_per_second, against.ops_per_second),
            p50: ratio(node.p50_us, against.p50_us),
            p99: ratio(node.p99_us, against.p99_us),
            max: ratio(node.max_us, against.max_us),
            node_cpu: ratio(node.node_cpu_cores, against.node_cpu_cores),
            node_us_per_op: ratio(node.node_us_per_op, against.node_us_per_op),
            messages_per_op: ratio(node.cost.messages_per_op, against.cost.messages_per_op),
            wakes_per_op: ratio(node.cost.wakes_per_op, against.cost.wakes_per_op),
            puts_per_entry: ratio(node.cost.puts_per_entry, against.cost.puts_per_entry),
        }
    }

    fn row(&self) -> Vec<String> {
        let figures = [
            self.ops_per_second,
            self.p50,
            self.p99,
            self.max,
            self.node_cpu,
            self.node_us_per_op,
            self.messages_per_op,
            self.wakes_per_op,
            self.puts_per_entry,
        ];
        let shown = figures.map(|ratio| ratio.map_or("-".into(), |ratio| format!("{ratio:.2}")));
        [String::new(), "ratio".into()].into_iter().chain(shown).collect()
    }
}

impl LoadReport {
    fn new(load: Load, groups: u32, measured: &[Measured]) -> Option<LoadReport> {
        let node = Figures::of(load, 0, measured)?;
        let against = Figures::of(load, 1, measured);
        let ratio = against.as_ref().map(|against| Ratio::new(&node.medians, &against.medians));
        Some(LoadReport { name: name(load), groups, options: loads::options(load), node, against, ratio })
    }

    fn figures(&self) -> impl Iterator<Item = &Figures> {
        [&self.node].into_iter().chain(&self.against)
    }

    fn rows(&self) -> Vec<Vec<String>> {
        let against = self.against.as_ref().map(|against| against.row("", "against"));
        let ratio = self.ratio.as_ref().map(Ratio::row);
        [self.node.row(&self.name, "node")].into_iter().chain(against).chain(ratio).collect()
    }
}

impl SuiteReport {
    pub fn new(
        programs: &[Program],
        stages: &[Stage],
        measured: &[Measured],
        args: &SuiteArgs,
    ) -> SuiteReport {
        let loads = stages.iter().flat_map(|stage| stage.loads.iter().map(|&load| (load, stage.groups)));
        let loads: Vec<LoadReport> =
            loads.filter_map(|(load, groups)| LoadReport::new(load, groups, measured)).collect();
        SuiteReport {
            version: env!("CARGO_PKG_VERSION"),
            node: programs[0].clone(),
            against: programs.get(1).cloned(),
            rounds: loads.iter().map(|load| load.node.runs.len()).max().unwrap_or(0),
            duration_ms: args.duration.as_millis() as u64,
            warm_up_ms: args.warm_up.as_millis() as u64,
            loads,
        }
    }

    /// Whether no operation of some load succeeded.
    pub fn has_failed_load(&self) -> bool {
        self.loads.iter().flat_map(LoadReport::figures).any(Figures::is_all_failed)
    }

    fn head(&self) -> String {
        let shown = |program: &Program| format!("{} ({})", program.version, program.path.display());
        let seconds = |ms: u64| ms as f64 / 1000.0;
        let against = self.against.as_ref().map(|against| ("against", shown(against)));
        let programs: Vec<_> = [("node", shown(&self.node))].into_iter().chain(against).collect();
        format!(
            "{}medians of {}, each {} s after {} s of warm-up\n\n",
            pairs(&programs),
            count(self.rounds, "round"),
            seconds(self.duration_ms),
            seconds(self.warm_up_ms)
        )
    }
}

impl Report for SuiteReport {
    fn text(&self) -> String {
        let header = [
            "LOAD",
            "PROGRAM",
            "OPS/S",
            "P50",
            "P99",
            "MAX",
            "NODE CPU",
            "US/OP",
            "MSGS/OP",
            "WAKES/OP",
            "PUTS/ENTRY",
            "FAILED",
        ];
        let rows = self.loads.iter().flat_map(LoadReport::rows);
        let runs = self.loads.iter().flat_map(LoadReport::figures).flat_map(|figures| &figures.runs);
        self.head() + &table(&header, &Vec::from_iter(2..header.len()), rows) + &error_lines(runs)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::args::{BenchArgs, BenchCommand, Layout};
    use crate::commands::bench::record::CpuTimes;
    use crate::commands::bench::report::tests::latencies;
    use crate::output::render;
    use std::time::Duration;

    fn measured(program: usize, puts: u64, errors: &[(&str, u64)]) -> Measured {
        let errors = errors.iter().map(|(reason, n)| (reason.to_string(), *n)).collect();
        let cpu = CpuTimes { client: None, nodes: Some(Duration::from_millis(puts)) };
        let mut run = Run::new(latencies(puts, 0), errors, Duration::from_secs(1), cpu, Vec::new());
        run.cost.messages_per_op = ratio(Some(400.0), Some(puts as f64));
        run.cost.wakes_per_op = ratio(Some(12_000.0), Some(puts as f64));
        Measured { load: Load::Put, program, run }
    }

    fn report(line: &str, measured: &[Measured]) -> SuiteReport {
        let args = BenchArgs::read(&format!("suite --only put {line}")).unwrap();
        let Some(BenchCommand::Suite(args)) = args.command else { panic!() };
        let program = |version: &str| Program { path: "/bin/dtkv-node".into(), version: version.into() };
        let programs = [program("0.6.0"), program("0.5.0")];
        let used = if args.against.is_some() { 2 } else { 1 };
        SuiteReport::new(&programs[..used], &loads::stages(&args.only), measured, &args)
    }

    #[test]
    fn two_programs_are_shown_with_their_ratio() {
        let runs = [(0, 900), (1, 500), (1, 700), (0, 1000), (0, 2000), (1, 400)];
        let wanted = "\
node     0.6.0 (/bin/dtkv-node)
against  0.5.0 (/bin/dtkv-node)
medians of 3 rounds, each 5 s after 2 s of warm-up

LOAD  PROGRAM  OPS/S      P50      P99      MAX  NODE CPU  US/OP  MSGS/OP  WAKES/OP  PUTS/ENTRY  FAILED
put   node      1000  1.00 ms  1.98 ms  2.00 ms      1.00   1000    0.400      12.0           -       0
      against    500   500 us   990 us  1.00 ms      0.50   1000    0.800      24.0           -       0
      ratio     2.00     2.00     2.00     2.00      2.00   1.00     0.50      0.50           -
";
        assert_eq!(
            report("--against x", &runs.map(|(program, puts)| measured(program, puts, &[]))).text(),
            wanted
        );
    }

    #[test]
    fn failures_are_summed_up() {
        let runs = [measured(0, 10, &[("TIMEOUT", 2)]), measured(0, 0, &[("TIMEOUT", 3)])];
        let report = report("--rounds 2", &runs);
        let text = report.text();
        assert!(text.ends_with("       5\n\nfailed:\n          5  TIMEOUT\n"), "{text}");
        assert!(!text.contains("against") && !text.contains("ratio"), "{text}");
        assert!(!report.has_failed_load());
    }

    #[test]
    fn load_without_any_success_is_a_failure() {
        let report = report("--against x", &[measured(0, 10, &[]), measured(1, 0, &[("TIMEOUT", 1)])]);
        assert!(report.has_failed_load());
        let text = report.text();
        assert!(text.contains("against      0      -      -      -      0.00      -        -         -           -       1\n"), "{text}");
        assert!(
            text.contains(
                "ratio        -      -      -      -         -      -        -         -           -\n"
            ),
            "{text}"
        );
    }

    #[test]
    fn json_holds_medians_and_runs() {
        let runs =
            [(0, 100), (1, 50), (1, 150), (0, 300)].map(|(program, puts)| measured(program, puts, &[]));
        let json: serde_json::Value =
            serde_json::from_str(&render(&report("--against x", &runs), Layout::Json)).unwrap();
        assert_eq!((&json["node"]["version"], &json["rounds"]), (&"0.6.0".into(), &2.into()));
        let load = &json["loads"][0];
        assert_eq!(
            (&load["name"], &load["options"], &load["groups"]),
            (&"put".into(), &"put".into(), &1.into())
        );
        assert_eq!(load["node"]["ops_per_second"], 200.0);
        assert_eq!(load["against"]["runs"][1]["succeeded"], 150);
        assert_eq!(load["ratio"]["ops_per_second"], 2.0);
        assert!(load["node"]["p99_us"].as_f64().unwrap() > 100.0);
    }
}
