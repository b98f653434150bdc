//! Prints answers as text or JSON.

use crate::error::CommandError;
pub use dtkv_cli::report::{Layout, Report, render, write};
use serde::Serialize;
use serde_json::Value;

/// A sentence as text, and an object as JSON.
pub struct Outcome {
    text: String,
    json: Value,
}

impl Outcome {
    pub fn new(text: impl Into<String>, json: Value) -> Outcome {
        Outcome { text: text.into(), json }
    }
}

impl Serialize for Outcome {
    fn serialize<S: serde::Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
        self.json.serialize(to)
    }
}

impl Report for Outcome {
    fn text(&self) -> String {
        format!("{}\n", self.text)
    }
}

/// Prints a report to standard output.
pub fn print(report: &impl Report, layout: Layout) -> Result<(), CommandError> {
    Ok(write(render(report, layout))?)
}
