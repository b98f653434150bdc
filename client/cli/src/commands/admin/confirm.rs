//! Asks before a step that replaces or deletes data.

use dtkv_cli::error::CommandError;
use std::io::{IsTerminal, stdin};

/// Describes the step and asks at the terminal, unless `--yes` was given. Without a terminal, `--yes` is required.
pub fn confirm(yes: bool, step: &str) -> Result<(), CommandError> {
    if yes {
        return Ok(());
    }
    eprintln!("{step}");
    if !stdin().is_terminal() {
        return Err(CommandError::usage("nothing was changed; add --yes to confirm"));
    }
    eprint!("Continue? [y/N] ");
    let mut answer = String::new();
    stdin().read_line(&mut answer)?;
    match answer.trim().to_ascii_lowercase().as_str() {
        "y" | "yes" => Ok(()),
        _ => Err(CommandError::refused("nothing was changed")),
    }
}
