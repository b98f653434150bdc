//! Puts the log of the nodes, and their panics, into the timeline.

use super::conditions::SPLIT_STEPS;
use super::reach::LOGGED;
use std::fmt::{Debug, Write};
use tracing::field::Field;
use tracing::span::{Attributes, Id, Record};
use tracing::{Event, Metadata, Subscriber};

/// Lines that no fault may cause.
const FORBIDDEN: [&str; 6] = [
    "a replica that rested",
    "cannot open the replica",
    "has stopped by itself",
    "the replica stopped with an error",
    "malformed operations",
    "the replicas differ",
];
/// A line that only the removal of a record from the named group may cause.
const WRONG_RECORDS: &str = "the replica keeps its old state";
/// The parts of a line that may appear only if a record was removed from a snapshot between its check and its
/// installation. That stops the replica.
const WRONG_SNAPSHOT: [&str; 3] = ["has stopped by itself", "when Write Snapshot", "were written"];
const RESIGNATION: &str = "the leader resigns";

pub(crate) fn capture_log() {
    tracing::subscriber::set_global_default(Log).expect("a process runs one seed");
    std::panic::set_hook(Box::new(|panic| {
        eprintln!("{panic}");
        super::violation("no panic", panic.to_string());
        super::print(super::Detail::Events, format_args!("{}", std::backtrace::Backtrace::capture()));
    }));
}

/// Whether a line of the log is about this group.
pub(crate) fn names_group(line: &str, group: u32) -> bool {
    line.split(' ').any(|word| word == format!("group=g{group}"))
}

fn names_damaged_group(line: &str) -> bool {
    super::with(|trace| trace.damaged_groups.iter().any(|group| names_group(line, *group)))
}

struct Log;

impl Subscriber for Log {
    fn enabled(&self, metadata: &Metadata<'_>) -> bool {
        // The limit of open files depends on the machine.
        metadata.is_event()
            && metadata.target().starts_with("dtkv")
            && !metadata.target().ends_with("open_files")
    }

    fn event(&self, event: &Event<'_>) {
        let mut line = String::new();
        event.record(&mut |field: &Field, value: &dyn Debug| {
            let _ = match field.name() {
                "message" => write!(line, "{value:?}"),
                name => write!(line, " {name}={value:?}"),
            };
        });
        super::event(&line);
        LOGGED
            .iter()
            .chain(&SPLIT_STEPS)
            .filter(|(_, text)| line.contains(text))
            .for_each(|(path, _)| super::reach(path));
        if line.contains(RESIGNATION) && super::running() <= super::NODES_MAX {
            super::with(|trace| trace.resignations.push((super::running(), line.clone())));
        }
        if WRONG_SNAPSHOT.iter().all(|text| line.contains(text)) && names_damaged_group(&line) {
            // The replica needs a restart of its node, and must then continue from its old state.
            super::abort();
        } else if FORBIDDEN.iter().any(|text| line.contains(text)) {
            super::violation("replicas keep running", line);
        } else if line.contains(WRONG_RECORDS) && !names_damaged_group(&line) {
            super::violation("a snapshot is stored as it was sent", line);
        }
    }

    fn new_span(&self, _: &Attributes<'_>) -> Id {
        Id::from_u64(1)
    }

    fn record(&self, _: &Id, _: &Record<'_>) {}

    fn record_follows_from(&self, _: &Id, _: &Id) {}

    fn enter(&self, _: &Id) {}

    fn exit(&self, _: &Id) {}
}
