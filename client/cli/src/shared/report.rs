//! Answers that render themselves as text for people, or as JSON.

use clap::ValueEnum;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use std::io::{self, Write};

/// The values of `-o`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, ValueEnum, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Layout {
    #[default]
    Table,
    Json,
}

/// An answer that can be printed as text or JSON.
pub trait Report: Serialize {
    /// The text for people. Every line has a line end; empty = nothing to print.
    fn text(&self) -> String;

    /// The values of keys that the text shows.
    fn values(&self) -> Vec<&[u8]> {
        Vec::new()
    }
}

/// What a command has done: a sentence as text, and an object as JSON.
pub struct Confirmation {
    text: String,
    json: Value,
}

impl Confirmation {
    /// `text` has no final newline.
    pub fn new(text: impl Into<String>, json: Value) -> Confirmation {
        Confirmation { text: text.into(), json }
    }
}

impl Serialize for Confirmation {
    fn serialize<S: serde::Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
        self.json.serialize(to)
    }
}

impl Report for Confirmation {
    fn text(&self) -> String {
        format!("{}\n", self.text)
    }
}

/// The report as it is printed.
pub fn render(report: &impl Report, layout: Layout) -> String {
    match layout {
        Layout::Table => report.text(),
        Layout::Json => match serde_json::to_string_pretty(report) {
            Ok(text) => text + "\n",
            Err(e) => format!("{{\"error\": \"{e}\"}}\n"),
        },
    }
}

/// Writes to standard output. It is not an error if the reader has closed the pipe (`dtkv ls | head`).
///
/// # Errors
/// When standard output cannot be written.
pub fn write(text: impl AsRef<[u8]>) -> io::Result<()> {
    let mut out = io::stdout().lock();
    match out.write_all(text.as_ref()).and_then(|()| out.flush()) {
        Err(e) if e.kind() == io::ErrorKind::BrokenPipe => Ok(()),
        other => other,
    }
}
