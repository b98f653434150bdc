//! `dtkv shell`: runs the commands of the command line at a prompt.

mod input;

use super::lock;
use crate::args::{self, Cli, Command};
use crate::context::Context;
use crate::input::words;
use crate::run;
use crate::settings::Settings;
use clap::CommandFactory;
use clap::builder::Resettable;
use dtkv_cli::error::CommandError;
use dtkv_cli::exit::Exit;
use input::Input;
use tokio::runtime::Runtime;

/// Commands that only the shell has.
const WORDS: [&str; 4] = ["use", "help", "exit", "quit"];

/// A line, parsed.
#[derive(Debug)]
enum Line {
    Nothing,
    Use(u32),
    UseKeyspace(String),
    Help,
    Exit,
    Command(Box<Cli>),
    /// A help text or an error, to be printed.
    Print(String),
}

pub fn run(runtime: &Runtime, settings: Settings) -> Result<Exit, CommandError> {
    let mut context = runtime.block_on(Context::connect(settings, false))?;
    // All lines have the same owner, so that one can renew what an earlier one created.
    context.settings.owner.get_or_insert(crate::args::Owner::Id(context.client.client_id()));
    let mut input = Input::open()?;
    if context.is_for_people() {
        eprintln!("Connected. `help` lists the commands, `use NAME` selects a keyspace, Ctrl-D exits.");
    }
    let mut last = Exit::Done;
    while let Some(line) = input.read(&prompt(&context.settings))? {
        match parse(&line) {
            Line::Nothing => {}
            Line::Exit => break,
            Line::Use(group) => (context.settings.keyspace, context.settings.group) = (None, Some(group)),
            Line::UseKeyspace(name) => context.settings.keyspace = Some(name),
            Line::Help => eprint!("{}", help()),
            Line::Print(text) => eprint!("{text}"),
            Line::Command(cli) => {
                let only_reads = cli.command.only_reads();
                last = run::report(execute(runtime, &context, *cli), only_reads);
            }
        }
    }
    input.save_history();
    Ok(last)
}

fn prompt(settings: &Settings) -> String {
    match (&settings.keyspace, settings.group) {
        (Some(name), _) => format!("dtkv {name}> "),
        (None, Some(id)) => format!("dtkv g{id}> "),
        (None, None) => "dtkv> ".to_owned(),
    }
}

fn execute(runtime: &Runtime, context: &Context, cli: Cli) -> Result<Exit, CommandError> {
    let global = &cli.global;
    if !global.endpoints.is_empty()
        || global.config.is_some()
        || global.credentials.is_some()
        || global.token_command.is_some()
        || global.owner.is_some()
    {
        let advice = "-e, --config, --credentials, --token-command and --owner cannot be changed in a shell; exit and start another one with them";
        return Err(CommandError::usage(advice));
    }
    let line = context.with(context.settings.with(&cli.global));
    line.settings
        .check_for(&cli.command)
        .map_err(|error| error.with_advice("In this shell, `use NAME` selects one."))?;
    if let Command::Lock(args) = &cli.command {
        return runtime.block_on(lock::run_in_subprocess(&line.settings, args));
    }
    // The console handles Ctrl-C itself, as its normal way to end.
    if matches!(cli.command, Command::Console(_)) {
        return runtime.block_on(run::dispatch(&line, cli.command));
    }
    runtime.block_on(async {
        tokio::select! {
            result = run::dispatch(&line, cli.command) => result,
            _ = tokio::signal::ctrl_c() => Err(CommandError {
                exit: Exit::Unknown,
                message: "interrupted; a write that was already sent may still happen".into(),
            }),
        }
    })
}

/// The grammar of the command line without the program's name. It ignores the environment, because `use` must
/// override DTKV_KEYSPACE and DTKV_GROUP.
fn grammar() -> clap::Command {
    Cli::command()
        .no_binary_name(true)
        .mut_args(|arg| arg.env(Resettable::Reset))
        .disable_help_subcommand(true)
}

fn parse(line: &str) -> Line {
    let words = match words::split(line) {
        Ok(words) => words,
        Err(what) => return Line::Print(format!("dtkv: {what}\n")),
    };
    let words: Vec<&str> = words.iter().map(String::as_str).collect();
    match words.as_slice() {
        [] => Line::Nothing,
        ["exit" | "quit"] => Line::Exit,
        ["help" | "?"] => Line::Help,
        ["help", command @ ..] => parse_command(&[command, &["--help"]].concat()),
        ["use", "-K", name] => use_keyspace(name),
        ["use", word] => word.trim_start_matches('g').parse().map_or_else(|_| use_keyspace(word), Line::Use),
        ["use", ..] => {
            Line::Print("dtkv: use takes one keyspace or group id; examples: use carts, use 7\n".into())
        }
        ["dtkv", words @ ..] if !words.is_empty() => parse_command(words),
        words => parse_command(words),
    }
}

fn use_keyspace(name: &str) -> Line {
    args::parse_keyspace(name).map_or_else(|rule| Line::Print(format!("dtkv: {rule}\n")), Line::UseKeyspace)
}

fn parse_command(words: &[&str]) -> Line {
    match grammar().try_get_matches_from(words).and_then(|matches| args::read(&matches)) {
        Ok(cli) => Line::Command(Box::new(cli)),
        Err(e) => Line::Print(args::with_plain_usage(e, grammar(), words).to_string()),
    }
}

fn help() -> String {
    let mut text = String::from("Commands (help COMMAND shows options and examples):\n");
    for (name, about) in commands() {
        text += &format!("  {name:12} {about}\n");
    }
    text += "  use NAME|N   Select the keyspace or group for the following commands\n";
    text + "  exit         Exit the shell (or Ctrl-D)\n"
}

fn commands() -> Vec<(String, String)> {
    let about = |command: &clap::Command| command.get_about().map(ToString::to_string).unwrap_or_default();
    Cli::command()
        .get_subcommands()
        .filter(|command| !matches!(command.get_name(), "shell" | "completions" | "run" | "render"))
        .map(|command| (command.get_name().to_string(), about(command)))
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lines_are_commands_without_the_program_name() {
        let Line::Command(cli) = parse("put user.alice 'two words' -p -g 3") else { panic!() };
        assert_eq!(cli.global.group, Some(3));
        let Command::Put(args) = cli.command else { panic!() };
        assert_eq!(
            (args.key.as_str(), args.value.as_str(), args.create_parents),
            ("user.alice", "two words", true)
        );
        assert!(matches!(parse("dtkv get a"), Line::Command(_)));
    }

    #[test]
    fn shell_words_are_understood() {
        assert!(matches!(parse("use 7"), Line::Use(7)));
        assert!(matches!(parse("use g7"), Line::Use(7)));
        assert!(matches!(parse("use games"), Line::UseKeyspace(name) if name == "games"));
        assert!(matches!(parse("use -K g7"), Line::UseKeyspace(name) if name == "g7"));
        assert!(matches!(parse("use X"), Line::Print(_)));
        assert!(matches!(parse(" "), Line::Nothing));
        assert!(matches!(parse("quit"), Line::Exit));
        let Line::Print(text) = parse("help cas") else { panic!() };
        assert!(text.contains("dtkv cas leader --absent"), "{text}");
        let Line::Print(text) = parse("putt a b") else { panic!() };
        assert!(text.contains("putt"), "{text}");
    }
}
