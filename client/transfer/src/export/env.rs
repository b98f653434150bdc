//! Writes variables that a shell can read without running anything.

use super::Rendered;
use crate::notes::Notes;
use std::collections::HashSet;

/// Shells evaluate the values of these in spite of quotes: as arithmetic, as a prompt or as a command.
const EVALUATED: &str = "BASHPID BASH_ENV HISTCMD LINENO MAILCHECK MAILPATH OPTIND PROMPT_COMMAND PS0 PS1 PS2 PS3 PS4 RANDOM SECONDS SRANDOM";

/// The names that are taken.
#[derive(Default)]
pub struct Variables(HashSet<Box<str>>);

impl Variables {
    pub fn render(&mut self, key: &str, value: &str, notes: &mut Notes) -> Rendered {
        let mut name = key.replace(|c: char| !c.is_ascii_alphanumeric(), "_");
        if name.chars().next().is_none_or(|first| first.is_ascii_digit()) {
            name.insert(0, '_');
        }
        if value.contains(['\0', '\r']) {
            return Err("left out: this format cannot hold zero bytes and carriage returns");
        }
        // ENV is a usual name, and only expanded.
        let is_expanded = name == "ENV" && value.contains(['$', '`']);
        if is_expanded || EVALUATED.split(' ').any(|evaluated| evaluated == name) {
            return Err("left out: a shell would evaluate a variable of this name; add a --prefix");
        }
        if !self.0.insert(name.as_str().into()) {
            return Err("left out: another key has the same name as a variable; try --separator __");
        }
        if name != key {
            notes.key("names of variables have _ for dots and other characters", key.as_bytes());
        }
        Ok(format!("{name}='{}'\n", value.replace('\'', r"'\''")))
    }
}
