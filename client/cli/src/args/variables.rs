//! Parses the command line together with the `DTKV_*` environment variables, and resolves conflicts between the two.

use super::Cli;
use clap::builder::Resettable;
use clap::error::{ContextKind, ContextValue, ErrorKind};
use clap::parser::ValueSource;
use clap::{Arg, ArgMatches, Command, CommandFactory, Error, FromArgMatches};
use dtkv_client::history::REASON_BYTES_MAX;
use std::cmp::Ordering;
use std::ffi::OsString;

/// Reads the command line and the environment; exits with a message if they are not valid.
pub fn parse() -> Cli {
    let words: Vec<OsString> = std::env::args_os().collect();
    parse_from(&words).unwrap_or_else(|error| error.exit())
}

fn parse_from(words: &[OsString]) -> Result<Cli, Error> {
    let explained = |error| with_plain_usage(name_variable(error, words), grammar(), words);
    let matches = grammar().try_get_matches_from(words).map_err(explained)?;
    let mut cli = read(&matches)?;
    super::programs::complete(&mut cli.command, &matches)
        .map_err(|message| Error::raw(ErrorKind::ArgumentConflict, message + "\n"))?;
    if let super::Command::Backup(args) = &mut cli.command
        && ["group", "keyspace"].iter().any(|id| matches.value_source(id) == Some(ValueSource::CommandLine))
    {
        args.select(cli.global.group, cli.global.keyspace.clone());
    }
    Ok(cli)
}

/// Builds the arguments, and drops variables that a flag overrides: `--credentials` overrides the token command, and
/// keyspace and group override each other.
pub fn read(matches: &ArgMatches) -> Result<Cli, Error> {
    let mut cli = Cli::from_arg_matches(matches)?;
    check_reason(cli.global.reason.as_deref().unwrap_or_default(), matches)?;
    if matches.value_source("credentials") > matches.value_source("token_command") {
        cli.global.token_command = None;
    }
    let (Some(keyspace), Some(group)) = (matches.value_source("keyspace"), matches.value_source("group"))
    else {
        return Ok(cli);
    };
    match keyspace.cmp(&group) {
        Ordering::Greater => cli.global.group = None,
        Ordering::Less => cli.global.keyspace = None,
        Ordering::Equal => {
            let advice = match group {
                ValueSource::CommandLine => "-K and -g both say where the keys are; give only one\n",
                _ => "DTKV_KEYSPACE and DTKV_GROUP are both set; unset one, or choose with -K or -g\n",
            };
            return Err(Error::raw(ErrorKind::ArgumentConflict, advice));
        }
    }
    Ok(cli)
}

/// Checks the length of `--reason`. This is not a clap value parser, because its error would quote the whole text.
fn check_reason(reason: &str, matches: &ArgMatches) -> Result<(), Error> {
    if reason.len() <= REASON_BYTES_MAX {
        return Ok(());
    }
    let is_typed = matches.value_source("reason") == Some(ValueSource::CommandLine);
    let name = if is_typed { "--reason" } else { "DTKV_REASON" };
    let bytes = reason.len();
    let message = format!("{name} has {bytes} bytes, and the limit is {REASON_BYTES_MAX}; shorten it\n");
    Err(Error::raw(ErrorKind::ValueValidation, message))
}

/// The clap grammar, with empty variables treated as unset, because Compose files and CI systems often set empty ones.
fn grammar() -> Command {
    without_empty_variables(Cli::command())
}

fn without_empty_variables(command: Command) -> Command {
    let is_empty = |arg: &Arg| arg.get_env().and_then(std::env::var_os).is_some_and(|value| value.is_empty());
    command
        .mut_args(|arg| if is_empty(&arg) { arg.env(Resettable::Reset) } else { arg })
        .mut_subcommands(without_empty_variables)
}

/// Replaces the usage line of an error with the one from `--help`. Clap's own line lists every option that has a value,
/// even from a variable, as if it were required.
pub fn with_plain_usage(
    mut error: Error,
    mut grammar: Command,
    words: &[impl Into<OsString> + Clone],
) -> Error {
    let lenient = grammar.clone().ignore_errors(true).try_get_matches_from(words.iter().cloned());
    let Ok(matches) = lenient else { return error };
    if error.get(ContextKind::Usage).is_none() {
        return error;
    }
    grammar.build();
    let names = std::iter::successors(matches.subcommand(), |(_, inner)| inner.subcommand());
    let command = names.into_iter().try_fold(&grammar, |command, (name, _)| command.find_subcommand(name));
    if let Some(command) = command {
        error.insert(ContextKind::Usage, ContextValue::StyledStr(command.clone().render_usage()));
    }
    error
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
