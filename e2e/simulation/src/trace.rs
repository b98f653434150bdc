//! The timeline of a run: its hash, which checks determinism; the rare paths that it took, which measure coverage; and
//! the first violation.

pub mod conditions;
mod log;
pub mod reach;

pub(crate) use log::{capture_log, names_group};

use crate::time::{self, Ms};
use serde::{Deserialize, Serialize};
use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::fmt;
use std::io::Write;
use xxhash_rust::xxh3::xxh3_64_with_seed;

/// A process. Nodes have their own ids, and clients come after them.
pub type ProcessId = usize;

/// The highest id of a node.
pub const NODES_MAX: ProcessId = 7;

/// The processes with the programs of users.
pub const CLIENTS: [ProcessId; 2] = [8, 9];

/// The process that administers and probes the cluster. It never fails, but its connections do.
pub const ADMIN: ProcessId = 10;

/// The machines on which copies of the disks of nodes may run.
pub const CLONES: [ProcessId; 4] = [11, 12, 13, 14];

/// The length of an array that is indexed by process id.
pub(crate) const PROCESSES: usize = CLONES[CLONES.len() - 1] + 1;

/// How much of the timeline is printed.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, clap::ValueEnum)]
pub enum Detail {
    /// Nothing
    #[default]
    None,
    /// Faults, leaders, failed calls, and the logs of the nodes
    Events,
    /// Also every call of a client, every entry, and the state of every replica each second
    All,
    /// Also every message between replicas, and its answer
    Messages,
}

/// A rule that was broken.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Violation {
    /// The rule, in a few words.
    pub rule: String,
    /// When it was noticed.
    pub at: Ms,
    /// What happened.
    pub what: String,
}

/// The data that a run has collected.
#[derive(Default)]
pub(crate) struct Trace {
    pub hash: u64,
    pub counts: BTreeMap<&'static str, u64>,
    pub violation: Option<Violation>,
    /// The rare paths that were taken since the nemesis last polled them, as triggers for faults.
    pub recent: Vec<(&'static str, ProcessId)>,
    /// The groups of which a fault has removed a record.
    pub damaged_groups: Vec<u32>,
    /// The leaders that have resigned in this tick, each with the line of its log.
    pub resignations: Vec<(ProcessId, String)>,
}

thread_local! {
    static TRACE: RefCell<Trace> = RefCell::default();
    static DETAIL: Cell<Detail> = const { Cell::new(Detail::None) };
    /// The running process; 0 outside of any.
    static RUNNING: Cell<ProcessId> = const { Cell::new(0) };
    /// A process that has aborted still runs until the end of the tick, but its violations are ignored.
    static HAS_ABORTED: Cell<bool> = const { Cell::new(false) };
}

pub(crate) fn with<T>(work: impl FnOnce(&mut Trace) -> T) -> T {
    TRACE.with_borrow_mut(work)
}

pub(crate) fn set_detail(detail: Detail) {
    DETAIL.set(detail);
}

/// The process that is running.
pub(crate) fn running() -> ProcessId {
    RUNNING.get()
}

/// Runs work of a process. Also returns whether it has aborted.
pub(crate) fn run_as<T>(process: ProcessId, work: impl FnOnce() -> T) -> (T, bool) {
    RUNNING.set(process);
    let result = work();
    RUNNING.set(0);
    (result, HAS_ABORTED.take())
}

/// Ends the running process.
pub(crate) fn abort() {
    HAS_ABORTED.set(true);
}

pub(crate) fn name(process: ProcessId) -> String {
    match process {
        0 => String::new(),
        1..=NODES_MAX => format!("n{process}"),
        ADMIN => "admin".to_owned(),
        _ if CLONES.contains(&process) => format!("copy{}", process - ADMIN),
        _ => format!("c{}", process - NODES_MAX),
    }
}

/// Adds a line to the timeline.
pub(crate) fn event(text: &str) {
    with(|trace| trace.hash = xxh3_64_with_seed(text.as_bytes(), trace.hash ^ time::now()));
    print(Detail::Events, format_args!("{text}"));
}

/// Adds numbers to the hash, for what happens too often to be formatted.
pub(crate) fn mix(numbers: [u64; 3]) {
    with(|trace| trace.hash = xxh3_64_with_seed(numbers.map(u64::to_le_bytes).as_flattened(), trace.hash));
}

/// Whether lines of this detail are printed.
pub(crate) fn shows(detail: Detail) -> bool {
    DETAIL.get() >= detail
}

/// Prints a line that is not part of the hash.
pub(crate) fn print(detail: Detail, text: fmt::Arguments<'_>) {
    if shows(detail) {
        // Ignore a closed pipe.
        let _ = writeln!(std::io::stdout(), "{:>10} {:<5} {text}", time::show(time::now()), name(running()));
    }
}

/// Counts a rare path.
pub(crate) fn reach(path: &'static str) {
    reach_on(running(), path);
}

/// Counts a condition, without offering it as a trigger for faults.
pub(crate) fn count(condition: &'static str) {
    with(|trace| *trace.counts.entry(condition).or_default() += 1);
}

/// Counts a rare path of another process.
pub(crate) fn reach_on(process: ProcessId, path: &'static str) {
    count(path);
    with(|trace| trace.recent.push((path, process)));
}

/// Records a violation, which ends the run after this tick. Only the first one is kept.
pub(crate) fn violation(rule: &str, what: impl Into<String>) {
    if !HAS_ABORTED.get() && with(|trace| trace.violation.is_none()) {
        let violation = Violation { rule: rule.to_owned(), at: time::now(), what: what.into() };
        event(&format!("VIOLATION {rule}: {}", violation.what));
        with(|trace| trace.violation = Some(violation));
    }
}

/// Records a violation unless a condition holds.
macro_rules! require {
    ($condition:expr, $rule:expr, $($what:tt)+) => {
        if !$condition {
            $crate::trace::violation($rule, format!($($what)+));
        }
    };
}

pub(crate) use require;
