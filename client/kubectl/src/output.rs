//! Prints answers as text or JSON.

use crate::error::CommandError;
pub use dtkv_cli::report::{Confirmation, Layout, Report, render, write};

/// Prints a report to standard output.
pub fn print(report: &impl Report, layout: Layout) -> Result<(), CommandError> {
    Ok(write(render(report, layout))?)
}
