//! Finds options on the command line that have no effect. Earlier releases accepted them, so they cause a note instead
//! of an error.

use super::{Debounce, OnChange, RenderArgs, RunArgs};
use crate::args::{Freshness, Layout};
use clap::ArgMatches;
use clap::parser::ValueSource;
use std::collections::BTreeSet;

const DEBOUNCE_OPTIONS: &[&str] = &["settle", "max_delay", "splay"];

/// Whether the rule applies, the ids of its options, and why they have no effect.
type Rule = (bool, &'static [&'static str], &'static str);

/// Refuses `--owner`, which next to `--mode` would be mistaken for the owner of the file.
pub fn refuse_owner(matches: &ArgMatches) -> Result<(), String> {
    if is_typed(matches, "owner") {
        return Err(
            "--owner names the owner of temporary nodes; for that of the file, use --file-owner".into()
        );
    }
    Ok(())
}

pub fn of_run(args: &RunArgs, matches: &ArgMatches) -> Vec<String> {
    let reads_once = args.on_change == OnChange::Ignore && args.pace.wait.is_zero();
    let rules: [Rule; 5] = [
        (true, &["owner"], "it names the owner of temporary nodes, not the user of the command"),
        (true, &["output"], "the output is that of the command"),
        (args.directories.is_empty(), &["prefix", "keep_case", "allow"], "it applies to --env, not to --key"),
        (reads_once, DEBOUNCE_OPTIONS, "--on-change ignore follows no changes"),
        (args.on_change != OnChange::Restart, &["stop_signal"], "no change restarts the command"),
    ];
    let mut notes = notes(&rules, &args.pace, matches);
    notes.extend(repeated("--key", args.key.iter().map(|(name, _)| name)));
    notes
}

pub fn of_render(args: &RenderArgs, matches: &ArgMatches) -> Vec<String> {
    let is_json = matches.get_one::<Layout>("output") == Some(&Layout::Json);
    let rules: [Rule; 3] = [
        (!args.follow && args.pace.wait.is_zero(), DEBOUNCE_OPTIONS, "it needs --follow"),
        (args.file.is_none(), &["command_timeout"], "without a file, no command runs"),
        (args.file.is_none() && is_json, &["output"], "without a file, the result is printed as it is"),
    ];
    let mut notes = notes(&rules, &args.pace, matches);
    let names = || args.var.iter().map(|(name, _)| name);
    notes.extend(repeated("--var", names()));
    let hidden = names().filter(|name| ["get", "get_bytes", "exists", "ls", "tree"].contains(&name.as_str()));
    notes.extend(hidden.map(|name| format!("note: --var {name} has no effect: a function has that name")));
    notes
}

fn notes(own: &[Rule], pace: &Debounce, matches: &ArgMatches) -> Vec<String> {
    let is_stale = matches.get_one::<Freshness>("consistency") == Some(&Freshness::Stale);
    let common: [Rule; 2] = [
        (true, &["reason"], "this command changes no key"),
        (
            is_stale && !matches!(matches.try_contains_id("at"), Ok(true)),
            &["consistency"],
            "a snapshot is never stale",
        ),
    ];
    let mut notes = Vec::new();
    for (_, ids, why) in own.iter().chain(&common).filter(|(applies, ..)| *applies) {
        let typed = ids.iter().filter(|id| is_typed(matches, id));
        notes.extend(typed.map(|id| format!("note: --{} has no effect: {why}", id.replace('_', "-"))));
    }
    if is_typed(matches, "settle") && pace.max_delay() < pace.settle {
        notes.push("note: --max-delay is less than --settle, and cuts it short".to_owned());
    }
    notes
}

fn repeated<'a>(option: &str, names: impl Iterator<Item = &'a String>) -> Vec<String> {
    let mut seen = BTreeSet::new();
    let repeated = names.filter(|name| !seen.insert(*name));
    repeated.map(|name| format!("note: {option} {name} is repeated, and only the last one counts")).collect()
}

fn is_typed(matches: &ArgMatches, id: &str) -> bool {
    matches.value_source(id) == Some(ValueSource::CommandLine)
}
