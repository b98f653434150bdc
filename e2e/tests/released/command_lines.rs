//! Commands, options, variables and arguments of the programs, as their help texts show them.

use anyhow::{Context, Result};
use dtkv_client::text::count;
use dtkv_e2e::released::{Entry, Help, check};
use std::collections::BTreeSet;

/// A value that no option with a fixed set of words accepts.
const NO_WORD: &str = "%";

fn between<'a>(text: &'a str, start: &str, end: &str) -> Option<&'a str> {
    Some(text.split_once(start)?.1.split_once(end)?.0.trim())
}

/// The words that an option or argument accepts, if it has a fixed set.
fn words(program: &str, path: &[&str], option: &[&str]) -> Result<Vec<String>> {
    let refused = String::from_utf8(Help::run(program, &[path, option, &[NO_WORD]].concat())?.stderr)?;
    let words = between(&refused, "[possible values: ", "]").unwrap_or_default();
    Ok(words.split_terminator(", ").map(str::to_owned).collect())
}

/// Every spelling of an option: its names and its variable. The last name is the long one.
fn names(option: &Entry) -> (Vec<&str>, Vec<String>) {
    let names: Vec<&str> = option.name.split([' ', ',']).filter(|word| word.starts_with('-')).collect();
    let takes_value = option.name.contains(['<', '[']);
    let value = if takes_value { " VALUE" } else { "" };
    let mut ways: Vec<String> = names.iter().map(|name| format!("{name}{value}")).collect();
    let variable = option.remark("env").and_then(|variable| variable.split('=').next());
    ways.extend(
        variable.into_iter().zip(names.last()).map(|(variable, name)| format!("{name} by {variable}")),
    );
    (names, ways)
}

/// Each set of options that satisfies a usage line. Of `<--a|--b>`, one is enough.
fn required_options(usage: &str) -> Vec<String> {
    let mut choices: Vec<Vec<&str>> = Vec::new();
    for (start, _) in usage.match_indices("--") {
        let (before, rest) = usage.split_at(start);
        let option = rest.split(|c: char| c != '-' && !c.is_ascii_lowercase()).next().unwrap_or_default();
        match choices.last_mut() {
            _ if option == "--" => {}
            Some(alternatives) if before.ends_with('|') => alternatives.push(option),
            _ => choices.push(vec![option]),
        }
    }
    let mut sets = vec![String::new()];
    for alternatives in choices {
        let with_each =
            |set: &String| Vec::from_iter(alternatives.iter().map(|option| format!("{set} {option}")));
        sets = sets.iter().flat_map(with_each).collect();
    }
    sets
}

/// The required options of a command, and each number of arguments that it takes.
fn calls(help: &Help) -> Vec<String> {
    let least = help.arguments.iter().filter(|argument| argument.name.starts_with('<')).count();
    let is_open = help.arguments.last().is_some_and(|argument| argument.name.ends_with("..."));
    let mut calls = Vec::new();
    for options in required_options(help.usage.lines().next().unwrap_or_default()) {
        let numbers = least..=help.arguments.len();
        calls.extend(numbers.map(|number| format!("{options} with {}", count(number, "argument"))));
        calls.extend(is_open.then(|| format!("{options} with more arguments")));
    }
    calls
}

/// A program, and everything that its users type.
struct Program {
    name: &'static str,
    /// The options that every command takes.
    common: BTreeSet<String>,
    all: BTreeSet<String>,
}

impl Program {
    fn read(name: &'static str) -> Result<Program> {
        let mut program = Program { name, common: BTreeSet::new(), all: BTreeSet::new() };
        program.add(&[])?;
        Ok(program)
    }

    /// Adds a command and those below it.
    fn add(&mut self, path: &[&str]) -> Result<()> {
        let help = Help::read(self.name, path)?;
        let called = [&[self.name], path].concat().join(" ");
        let is_group = help.usage.lines().next().is_some_and(|usage| usage.ends_with(" <COMMAND>"));
        if !is_group {
            self.all.extend(calls(&help).iter().map(|call| format!("{called}{call}")));
            self.all.extend(words(self.name, path, &[])?.iter().map(|word| format!("{called} {word}")));
        }
        let options = self.options(path, &help)?;
        let (common, own): (Vec<_>, Vec<_>) = options.into_iter().partition(|way| self.common.contains(way));
        if !path.is_empty() && common.len() == self.common.len() {
            self.all.insert(format!("{called} with the options of {}", self.name));
        }
        self.all.extend(own.iter().map(|way| format!("{called} {way}")));
        if path.is_empty() {
            // Commands have no version of their own.
            self.common =
                own.into_iter().filter(|way| !["-V", "--version"].contains(&way.as_str())).collect();
        }
        help.commands.iter().try_for_each(|command| self.add(&[path, &[&command.name]].concat()))
    }

    /// The options of a command in each spelling, and with each word that they accept.
    fn options(&self, path: &[&str], help: &Help) -> Result<BTreeSet<String>> {
        let mut all = BTreeSet::new();
        for option in help.options.iter().chain(&help.global_options) {
            let (names, ways) = names(option);
            let name = names.last().context("an option without a name")?;
            if self.common.contains(&format!("{name} VALUE")) {
                // Query the words of a common option only once.
                all.extend(self.common.iter().filter(|way| way.starts_with(&format!("{name} "))).cloned());
            } else if ways.iter().any(|way| way.ends_with(" VALUE")) {
                all.extend(words(self.name, path, &[name])?.iter().map(|word| format!("{name} {word}")));
            }
            all.extend(ways);
        }
        Ok(all)
    }

    /// Whether the program accepts a line that its help does not show, like the old name of a command or option.
    fn accepts(&self, line: &str) -> bool {
        let (call, arguments) = line.split_once(" with ").unwrap_or((line, ""));
        let command = format!("{} ", call.split(" -").next().unwrap_or_default());
        // The help shows all arguments of a command, unless the command is called by its old name.
        if !arguments.is_empty() && self.all.iter().any(|shown| shown.starts_with(&command)) {
            return false;
        }
        let words: Vec<&str> = call.split(' ').skip(1).collect();
        let Ok(output) = Help::run(self.name, &words) else { return false };
        // `VALUE` is a placeholder for any value.
        let is_known =
            call.ends_with(" VALUE") && String::from_utf8_lossy(&output.stderr).contains("invalid value");
        output.status.success() || is_known
    }
}

#[test]
fn programs_take_what_they_took() -> Result<()> {
    for name in ["dtkv", "kubectl-dtkv", "dtkv-node", "dtkv-operator", "dtkv-crds"] {
        let program = Program::read(name)?;
        check(name, &program.all, |line| program.accepts(line))?;
    }
    Ok(())
}
