//! Values of flags that come from environment variables.

use super::Cli;
use clap::builder::Resettable;
use clap::error::{ContextKind, ContextValue};
use clap::parser::ValueSource;
use clap::{Arg, Command, CommandFactory, Error, FromArgMatches};
use std::ffi::OsString;

/// Reads the command line and the environment; exits with a message if they are not valid.
pub fn parse() -> Cli {
    let words: Vec<OsString> = std::env::args_os().collect();
    parse_from(&words).unwrap_or_else(|error| error.exit())
}

fn parse_from(words: &[OsString]) -> Result<Cli, Error> {
    let matches = grammar().try_get_matches_from(words).map_err(|error| name_variable(error, words))?;
    let mut cli = Cli::from_arg_matches(&matches)?;
    if let (super::Command::Backup(args), Some(ValueSource::CommandLine)) =
        (&mut cli.command, matches.value_source("group"))
    {
        args.select(cli.global.group);
    }
    Ok(cli)
}

/// Treats empty variables as unset, because compose files and CI systems set such.
fn grammar() -> Command {
    let is_empty = |arg: &Arg| arg.get_env().and_then(std::env::var_os).is_some_and(|value| value.is_empty());
    Cli::command().mut_args(|arg| if is_empty(&arg) { arg.env(Resettable::Reset) } else { arg })
}

/// Names the variable instead of the flag if the invalid value came from the environment.
fn name_variable(mut error: Error, words: &[OsString]) -> Error {
    let wrong = error.get(ContextKind::InvalidArg).cloned();
    let is_wrong = |arg: &&Arg| wrong == Some(ContextValue::String(arg.to_string()));
    let mut built = grammar();
    built.build();
    let Some(arg) = built.get_arguments().find(is_wrong) else { return error };
    let Some(variable) = arg.get_env().map(|name| name.to_string_lossy().into_owned()) else { return error };
    let typed = grammar().mut_arg(arg.get_id(), |arg| arg.env(Resettable::Reset));
    let is_typed =
        typed.try_get_matches_from(words).is_err_and(|e| e.get(ContextKind::InvalidArg) == wrong.as_ref());
    if !is_typed {
        error.insert(ContextKind::InvalidArg, ContextValue::String(variable));
    }
    error
}
