//! Input of commands: a file, or standard input for `-`.

use dtkv_cli::error::CommandError;
use dtkv_client::input::Unreadable;
use dtkv_client::limits::VALUE_BYTES_MAX;
use std::fmt::Display;
use std::fs::File;
use std::io::{self, BufRead, BufReader, Read};

/// Opens a text for [`dtkv_client::input`].
pub fn open(file: &str) -> Result<Box<dyn BufRead>, CommandError> {
    if file == "-" {
        return Ok(Box::new(io::stdin().lock()));
    }
    let opened = File::open(file).map_err(|error| invalid(file, format!("cannot read the file: {error}")))?;
    Ok(Box::new(BufReader::new(opened)))
}

/// Reports an error in the content of a file.
pub fn invalid(file: &str, what: impl Display) -> CommandError {
    let name = if file == "-" { "standard input" } else { file };
    CommandError::usage(format!("{name}: {what}"))
}

/// Why a text cannot be read, for commands that have `--encoding`.
pub fn explain(error: Unreadable) -> String {
    match error {
        Unreadable::Malformed { .. } | Unreadable::ZeroByte => {
            format!("{error}, or name its encoding with --encoding")
        }
        _ => error.to_string(),
    }
}

/// Reads a value. Stops one byte after the longest valid one, so that longer input is still refused as too
/// long.
pub fn read_value(from: impl Read) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    from.take(VALUE_BYTES_MAX as u64 + 1).read_to_end(&mut bytes)?;
    Ok(bytes)
}
