//! Runs each seed in its own process, so that no run depends on an earlier one, and a crash ends only that run.

use anyhow::{Context, Result};
use clap::ValueEnum;
use dtkv_node_base::planted::Mistake;
use dtkv_simulation::plan::{Addition, Load, Plan};
use dtkv_simulation::run::Report;
use dtkv_simulation::trace::{Detail, Violation};
use parking_lot::Mutex;
use std::ffi::OsString;
use std::num::NonZero;
use std::process::{Command, Stdio};

/// Everything that a run depends on.
#[derive(Clone, Debug)]
pub struct Job {
    pub seed: u64,
    pub load: Option<Load>,
    pub additions: Vec<Addition>,
    /// The numbers of the faults that are kept; None: all.
    pub faults: Option<Vec<usize>>,
    pub mistakes: Vec<Mistake>,
    /// The program that `tune.sh` has built, if it runs the seed instead of this one.
    pub tuned_program: Option<OsString>,
}

pub fn name_of(value: &impl ValueEnum) -> String {
    value.to_possible_value().map(|value| value.get_name().to_owned()).unwrap_or_default()
}

impl Job {
    pub fn plan(&self) -> Plan {
        let mut plan = Plan::new(self.seed, self.load, &self.additions);
        plan.faults.retain(|fault| self.faults.as_ref().is_none_or(|kept| kept.contains(&fault.number)));
        plan
    }

    /// The command-line options that reproduce this run.
    pub fn options(&self) -> String {
        let numbers = |faults: &Vec<usize>| faults.iter().map(usize::to_string).collect::<Vec<_>>().join(",");
        let mistakes: Vec<String> = self.mistakes.iter().map(|mistake| format!("{mistake:?}")).collect();
        let additions: Vec<String> = self.additions.iter().map(name_of).collect();
        let options = [
            Some(format!("--seed {}", self.seed)),
            self.load.map(|load| format!("--load {}", name_of(&load))),
            (!additions.is_empty()).then(|| format!("--with {}", additions.join(","))),
            (!mistakes.is_empty()).then(|| format!("--plant {}", mistakes.join(","))),
            self.faults.as_ref().map(|faults| format!("--faults {}", numbers(faults))),
        ];
        options.into_iter().flatten().collect::<Vec<_>>().join(" ")
    }

    pub fn run(&self, detail: Detail) -> Result<Report> {
        // Use `/proc/self/exe`, because a new build may have replaced the file at this program's path.
        let mut command = Command::new(self.tuned_program.as_deref().unwrap_or("/proc/self/exe".as_ref()));
        command.args(self.options().split_whitespace()).args(["--worker", "--trace", &name_of(&detail)]);
        let output = command.stdout(Stdio::inherit()).output().context("start a process for a seed")?;
        let errors = String::from_utf8_lossy(&output.stderr);
        Ok(serde_json::from_str(errors.lines().last().unwrap_or_default()).unwrap_or_else(|_| {
            let what = format!("{}: {}", output.status, errors.trim_end());
            let violation = Violation { rule: "the run comes to an end".to_owned(), at: 0, what };
            Report { violation: Some(violation), ..Report::default() }
        }))
    }
}

/// Runs `work` for the items on all cores, until it returns false for one.
pub fn on_all_cores<T>(
    items: impl Iterator<Item = T> + Send,
    work: impl Fn(T) -> Result<bool> + Sync,
) -> Result<()> {
    let items = Mutex::new(Some(items));
    let next = || items.lock().as_mut()?.next();
    let serve = || {
        let end = std::iter::from_fn(next).map(&work).find(|result| !matches!(result, Ok(true)));
        *items.lock() = None;
        end.transpose().map(drop)
    };
    let cores = std::thread::available_parallelism().map_or(1, NonZero::get);
    std::thread::scope(|scope| {
        let threads: Vec<_> = (0..cores).map(|_| scope.spawn(serve)).collect();
        threads.into_iter().try_for_each(|thread| thread.join().expect("the driver does not panic"))
    })
}

/// Real seconds since the machine started. In this program, the clock of the standard library is the simulated one.
pub fn uptime() -> f64 {
    let text = std::fs::read_to_string("/proc/uptime").unwrap_or_default();
    text.split(' ').next().and_then(|seconds| seconds.parse().ok()).unwrap_or(0.0)
}
