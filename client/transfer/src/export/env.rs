//! Writes `.env` files that a shell can source without running anything, and that python-dotenv and Compose read alike.

use super::Rendered;
use crate::notes::Notes;
use std::collections::HashSet;

/// Shells evaluate the values of these in spite of quotes: as arithmetic, as a prompt or as a command.
const EVALUATED: &str = "BASHPID BASH_ENV HISTCMD LINENO MAILCHECK MAILPATH OPTIND PROMPT_COMMAND PS0 PS1 PS2 PS3 PS4 RANDOM SECONDS SRANDOM";

/// Bash refuses or ignores an assignment to these.
const RESERVED: &str = "_ BASHOPTS BASH_ARGC BASH_ARGV BASH_COMMAND BASH_LINENO BASH_SOURCE BASH_SUBSHELL BASH_VERSINFO DIRSTACK EPOCHREALTIME EPOCHSECONDS EUID FUNCNAME GROUPS PIPESTATUS PPID SHELLOPTS UID";

/// The variable names written so far.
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
        // ENV is a common name, and shells only expand its value, so refuse it only if there is something to expand.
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
        if RESERVED.split(' ').any(|reserved| reserved == name) {
            notes.key("bash cannot set a variable of this name; add a --prefix", key.as_bytes());
        }
        let (quoted, warning) = quote(value);
        warning.into_iter().for_each(|text| notes.key(text, key.as_bytes()));
        Ok(format!("{name}={quoted}\n"))
    }
}

/// Quotes a value so that shells always read it correctly. Also returns a warning if other programs misread it.
fn quote(value: &str) -> (String, Option<&'static str>) {
    // Within single quotes, python-dotenv and Compose treat a backslash before a quote as an escape, and python-dotenv
    // also one before another backslash.
    if !value.contains('\'') && !value.contains(r"\\") && !value.ends_with('\\') {
        let warning =
            "python-dotenv expands ${...} in spite of quotes, unless it is called with interpolate=False";
        return (format!("'{value}'"), value.contains("${").then_some(warning));
    }
    let warning = if value.contains('`') {
        Some(
            "python-dotenv and Compose misread a backtick in a value that also has ' or \\; only shells read it",
        )
    } else if value.contains('$') {
        Some("python-dotenv misreads a $ in a value that also has ' or \\; shells and Compose read it")
    } else {
        None
    };
    let mut quoted = String::from('"');
    for c in value.chars() {
        if matches!(c, '"' | '\\' | '$' | '`') {
            quoted.push('\\');
        }
        quoted.push(c);
    }
    (quoted + "\"", warning)
}
