//! Parses the help texts of the programs.

use crate::cluster::host;
use anyhow::{Context, Result, ensure};
use std::process::{Command, Output};

/// The help of one command.
#[derive(Debug, Default)]
pub struct Help {
    /// The paragraphs before the usage.
    pub about: String,
    /// The ways to call the command, one on each line.
    pub usage: String,
    /// The subcommands, without `help`.
    pub commands: Vec<Entry>,
    /// The positional arguments.
    pub arguments: Vec<Entry>,
    /// The options of this command only.
    pub options: Vec<Entry>,
    /// The options that all commands of the program take.
    pub global_options: Vec<Entry>,
    /// Everything after these lists.
    pub notes: String,
}

/// A command, an argument or an option.
#[derive(Debug)]
pub struct Entry {
    /// The syntax, like `-g, --group <ID>`.
    pub name: String,
    /// The description, with remarks like `[default: 1]`. Each paragraph and each possible value is one line.
    pub text: String,
}

impl Entry {
    /// The value of a remark like `[env: DTKV_GROUP]`.
    pub fn remark(&self, name: &str) -> Option<&str> {
        Some(self.text.split_once(&format!("[{name}: "))?.1.split_once(']')?.0)
    }
}

impl Help {
    /// Runs a command with `--help` behind it, so that it is parsed but not carried out.
    ///
    /// # Errors
    /// When the program cannot be started.
    pub fn run(program: &str, arguments: &[&str]) -> Result<Output> {
        let mut command = Command::new(host::program(program)?);
        // The result must not depend on the terminal, or on variables, whose values the help shows.
        command.args(arguments).arg("--help").env_clear().env("COLUMNS", "10000");
        command.output().with_context(|| format!("run {program}"))
    }

    /// The help of the command at `path`, like `["group", "create"]`.
    ///
    /// # Errors
    /// When the program has no such command.
    pub fn read(program: &str, path: &[&str]) -> Result<Help> {
        let output = Help::run(program, path)?;
        ensure!(output.status.success(), "{program} {path:?} has no help: {output:?}");
        let text = String::from_utf8(output.stdout)?;
        let (about, rest) = text.split_once("Usage: ").context("a help without a usage")?;
        let (usage, mut rest) = rest.split_once("\n\n").context("a help without options")?;
        let mut list = |title| take_list(&mut rest, title);
        Ok(Help {
            about: about.trim().to_owned(),
            usage: usage.lines().map(str::trim).collect::<Vec<_>>().join("\n"),
            commands: list("Commands:\n").into_iter().filter(|command| command.name != "help").collect(),
            arguments: list("Arguments:\n"),
            options: list("Options:\n"),
            global_options: list("Global options:\n"),
            notes: rest.trim().to_owned(),
        })
    }
}

/// Removes a list from the start of the text, if it has this title.
fn take_list(text: &mut &str, title: &str) -> Vec<Entry> {
    let Some(rest) = text.strip_prefix(title) else { return Vec::new() };
    let lines = rest.split_inclusive('\n').take_while(|line| line.starts_with([' ', '\n']));
    let list;
    (list, *text) = rest.split_at(lines.map(str::len).sum());
    let mut entries: Vec<Entry> = Vec::new();
    for line in list.lines() {
        // Names are indented by two spaces, or by six if an option has no short name; descriptions by more.
        let is_description = line.is_empty() || line.starts_with("       ");
        let line = line.trim();
        match entries.last_mut() {
            Some(entry) if is_description => {
                let is_value = line.starts_with("- ") && entry.text.contains("Possible values:");
                entry.text.push(if line.is_empty() || is_value { '\n' } else { ' ' });
                entry.text += line;
            }
            _ => {
                let (name, text) = line.split_once("  ").unwrap_or((line, ""));
                entries.push(Entry { name: name.to_owned(), text: text.trim().to_owned() });
            }
        }
    }
    entries
}
