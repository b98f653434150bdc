//! Arguments of `dtkv run` and `dtkv render`, for programs without a library.

mod files;
mod unused;

pub use files::{FileOwner, PerFile};

use super::Command;
use super::moment::{When, parse_moment};
use super::values::{Rooted, parse_duration};
use crate::commands::process::AnySignal;
use clap::{ArgGroup, ArgMatches, Args};
use dtkv_client::limits::check_key_or_root;
use std::ffi::OsString;
use std::path::{Path, PathBuf};
use std::time::Duration;

const RUN: &str = "\
Each value below DIR becomes a variable: with --env app.env, the key app.env.db.url is DB_URL.
Letters become capitals, and all characters but A-Z and 0-9 become _. Values are passed byte for
byte, and no shell sees them. A later --env overrides an earlier one, --key overrides both, and all
override inherited variables. A key cannot set PATH, LD_PRELOAD or the like without --allow.

When the variables change, the command is stopped and started again. If the store is away or refuses,
or the new variables are not valid, the command keeps running, and the cause is logged. Signals are
forwarded to the command. When it ends, dtkv stops the processes that it has left, and exits. dtkv
run works as process 1 of a container.

Exit codes: that of the command, 128 + N if signal N ended it, and
  126  the command could not be run
  127  the command was not found
1 to 3 as for other commands, if the keys could not be read or used; the command was not run.

Examples:
  dtkv run --env app.env -- ./server
  dtkv run --env defaults --env production --wait 1m --splay 30s -- ./server
  dtkv run --key PGPASSWORD=db.password --on-change ignore -- psql";

const RENDER: &str = "\
Templates are Jinja. They cannot read files or run commands, and they read keys with:
  get(KEY)      the value
  exists(KEY)   whether there is a value or a directory
  ls(DIR)       the children, sorted; each has name, key, value, dir and temporary
  tree(DIR)     everything below, as nested maps
{{ get_bytes(KEY) }}, alone in its template, makes a binary file.
A missing key is an error, unless get, ls or tree has a default as its second argument. Values are
text. The filters bool, int, fromjson and b64decode read them; tojson, toyaml, b64encode and nginx
write them. A use with two meanings, like off in a condition, is an error until you apply bool, int
or text. So is printing a null.

FILE is replaced in one step, with its mode and owner, and only after --check has passed. After any
failure, the last good file stays. A file that is already right causes no reload; a failed reload
is tried again, also by the next dtkv render. With --follow, the file follows the keys and the
template, and failures are logged and tried again.

With --also, several files come from one snapshot, with one check and one reload. In both commands,
{1}, {2} and so on are their paths. For the check, relative paths lead to the other new files.

Exit codes:
  0  the file is up to date
  1  a key is missing or unusable, the store refused, the result is empty, or the check failed
  2  the command line or the template is not valid
  3  the store could not be reached, or the file could not be written
  4  the file was replaced, but the reload failed

Examples:
  dtkv render app.conf.j2
  dtkv render app.conf.j2 app.conf --var zone=eu-1 --mode 640 --file-owner root:www-data
  dtkv render app.conf.j2 app.conf --at 2h --dry-run
  dtkv render crt.j2 tls.crt --also key.j2 tls.key --mode tls.key=600 --reload 'nginx -s reload'
  dtkv render nginx.conf.j2 /etc/nginx/nginx.conf --check 'nginx -t -c {}' --reload 'nginx -s reload' --follow";

/// When a command reads the keys again.
#[derive(Args, Clone, Copy, Debug)]
pub struct Debounce {
    /// At the start, how long to wait for the store and for missing keys
    #[arg(long, value_parser = parse_duration, default_value = "0s", value_name = "TIME")]
    pub wait: Duration,
    /// After a change, wait until there has been no other for this long
    #[arg(long, value_parser = parse_duration, default_value = "200ms", value_name = "TIME")]
    pub settle: Duration,
    /// The longest time to wait for changes to settle; by default ten times --settle, and at least 2s
    #[arg(long, value_parser = parse_duration, value_name = "TIME")]
    max_delay: Option<Duration>,
    /// Then wait a random time up to this, so that not all instances act at once
    #[arg(long, value_parser = parse_duration, default_value = "0s", value_name = "TIME")]
    pub splay: Duration,
}

impl Debounce {
    pub fn max_delay(&self) -> Duration {
        self.max_delay.unwrap_or(self.settle.saturating_mul(10).max(Duration::from_secs(2)))
    }
}

#[derive(Args, Debug)]
#[command(after_help = RUN, group = ArgGroup::new("source").required(true).multiple(true))]
pub struct RunArgs {
    /// Directory whose values become variables; . is the root. Can be repeated
    #[arg(long, group = "source", value_parser = parse_key, value_name = "DIR")]
    env: Vec<Rooted>,
    /// Like --env, for a directory that may be missing
    #[arg(long, group = "source", value_parser = parse_key, value_name = "DIR")]
    optional_env: Vec<Rooted>,
    /// Both kinds, in the order of the command line.
    #[arg(skip)]
    pub directories: Vec<Directory>,
    /// One variable from one key. Can be repeated
    #[arg(long, group = "source", value_parser = parse_named_key, value_name = "NAME=KEY")]
    pub key: Vec<(String, Rooted)>,
    /// Put this before the names from --env
    #[arg(long, value_parser = parse_name, value_name = "TEXT")]
    pub prefix: Option<String>,
    /// Keep the small letters of the names from --env
    #[arg(long)]
    pub keep_case: bool,
    /// Let keys set these variables, although they decide which code runs
    #[arg(long, value_delimiter = ',', value_parser = parse_name, value_name = "NAME")]
    pub allow: Vec<String>,
    /// What a change does: restart, ignore, or a signal like HUP, which leaves the variables as they are
    #[arg(long, value_parser = parse_on_change, default_value = "restart", value_name = "WHAT")]
    pub on_change: OnChange,
    /// The signal that stops the command for a restart
    #[arg(long, default_value = "TERM", value_name = "SIGNAL")]
    pub stop_signal: AnySignal,
    /// Time between that signal and SIGKILL
    #[arg(long, value_parser = parse_duration, default_value = "10s", value_name = "TIME")]
    pub grace: Duration,
    /// Keep the last good variables in this file, and start from it if the store cannot be reached
    #[arg(long, value_name = "FILE")]
    pub fallback_file: Option<PathBuf>,
    /// Do not start from a fallback file that was last current longer ago
    #[arg(long, requires = "fallback_file", value_parser = parse_duration, value_name = "TIME")]
    pub fallback_max_age: Option<Duration>,
    #[command(flatten)]
    pub pace: Debounce,
    /// Command to run, with its arguments
    #[arg(last = true, required = true, value_name = "COMMAND")]
    pub command: Vec<OsString>,
    /// For the log: the options that have no effect.
    #[arg(skip)]
    pub notes: Vec<String>,
}

#[derive(Debug)]
pub struct Directory {
    pub key: String,
    pub is_optional: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OnChange {
    Restart,
    Ignore,
    Signal(AnySignal),
}

#[derive(Args, Debug)]
#[command(after_help = RENDER)]
pub struct RenderArgs {
    /// File with the template
    pub template: PathBuf,
    /// File to write; without it, the result is printed
    pub file: Option<PathBuf>,
    /// Another template and its file; all files change together. Can be repeated
    #[arg(long, requires = "file", num_args = 2, value_names = ["TEMPLATE", "FILE"])]
    also: Vec<PathBuf>,
    /// Keep running, and render again when the keys or the template change
    #[arg(short, long, requires = "file", conflicts_with = "wait")]
    pub follow: bool,
    /// With --follow, keep a line of JSON in this file that says whether the files are current
    #[arg(long, requires = "follow", value_name = "FILE")]
    pub status_file: Option<PathBuf>,
    /// Show how the files would change; write nothing, and run no command
    #[arg(long, requires = "file", conflicts_with_all = ["follow", "status_file"])]
    pub dry_run: bool,
    /// Read the history at this moment: an age (2h), a time (16:59, 2026-03-01T09:00Z) or an index
    #[arg(long, value_parser = parse_moment, allow_hyphen_values = true, value_name = "MOMENT")]
    #[arg(conflicts_with_all = ["follow", "status_file"])]
    pub at: Option<When>,
    /// Shell command that must accept the new file first; {} is its path
    #[arg(long, requires = "file", value_name = "COMMAND")]
    pub check: Option<String>,
    /// Shell command to run after the file has changed; {} is its path
    #[arg(long, requires = "file", value_name = "COMMAND")]
    pub reload: Option<String>,
    /// How long the check and the reload may each take, before they are killed
    #[arg(long, value_parser = parse_duration, default_value = "30s", value_name = "TIME")]
    pub command_timeout: Duration,
    /// Mode of the files, like 640, or of one; by default a file keeps its mode, and a new one follows the umask
    #[arg(long, requires = "file", value_parser = files::parse_mode, value_name = "[FILE=]OCTAL")]
    pub mode: Vec<PerFile<u32>>,
    /// Owner of the files, or of one: USER, USER:GROUP or :GROUP, by name or number
    #[arg(long, requires = "file", value_parser = files::parse_owner, value_name = "[FILE=]OWNER")]
    pub file_owner: Vec<PerFile<FileOwner>>,
    /// Create missing directories of the files
    #[arg(short, long, requires = "file")]
    pub parents: bool,
    /// A variable for the template. Can be repeated
    #[arg(long, value_parser = parse_variable, value_name = "NAME=TEXT")]
    pub var: Vec<(String, String)>,
    /// Accept a result that is empty or only white space
    #[arg(long)]
    pub allow_empty: bool,
    #[command(flatten)]
    pub pace: Debounce,
    /// For the log: the options that have no effect.
    #[arg(skip)]
    pub notes: Vec<String>,
}

impl RenderArgs {
    pub fn templates(&self) -> Vec<&Path> {
        [&self.template].into_iter().chain(self.also.iter().step_by(2)).map(PathBuf::as_path).collect()
    }

    /// The output files, in the order of their templates. Empty if the result is printed.
    pub fn files(&self) -> Vec<&Path> {
        self.file.iter().chain(self.also.iter().skip(1).step_by(2)).map(PathBuf::as_path).collect()
    }
}

/// Fills in the fields that depend on the order and source of options, and checks the options against each other.
pub fn complete(command: &mut Command, matches: &ArgMatches) -> Result<(), String> {
    let Some((_, matches)) = matches.subcommand() else { return Ok(()) };
    match command {
        Command::Run(args) => {
            args.directories = directories(args, matches);
            args.notes = unused::of_run(args, matches);
        }
        Command::Render(args) => {
            unused::refuse_owner(matches)?;
            files::check(args)?;
            args.notes = unused::of_render(args, matches);
        }
        _ => {}
    }
    Ok(())
}

fn directories(args: &RunArgs, matches: &ArgMatches) -> Vec<Directory> {
    let mut by_position = std::collections::BTreeMap::new();
    for (id, keys, is_optional) in [("env", &args.env, false), ("optional_env", &args.optional_env, true)] {
        let directories = keys.iter().map(|key| Directory { key: key.0.clone(), is_optional });
        by_position.extend(matches.indices_of(id).into_iter().flatten().zip(directories));
    }
    by_position.into_values().collect()
}

fn parse_key(text: &str) -> Result<Rooted, String> {
    let Ok(key) = text.parse::<Rooted>();
    // An empty argument is usually an unset shell variable, and must not stand for all keys.
    match check_key_or_root(key.0.as_bytes()) {
        Ok(()) if !text.is_empty() => Ok(key),
        _ => Err("use a dotted key like app.env, or . for the root".into()),
    }
}

fn parse_name(text: &str) -> Result<String, String> {
    let is_valid = text.starts_with(|c: char| !c.is_ascii_digit())
        && text.chars().all(|c| c.is_ascii_alphanumeric() || c == '_');
    let rule = "a name has letters, digits and _, and does not begin with a digit";
    if is_valid { Ok(text.to_owned()) } else { Err(rule.into()) }
}

fn parse_variable(text: &str) -> Result<(String, String), String> {
    let (name, value) = text.split_once('=').ok_or("there is no = after the name")?;
    Ok((parse_name(name)?, value.to_owned()))
}

fn parse_named_key(text: &str) -> Result<(String, Rooted), String> {
    let (name, key) = parse_variable(text)?;
    Ok((name, parse_key(&key)?))
}

fn parse_on_change(text: &str) -> Result<OnChange, String> {
    match text {
        "restart" => Ok(OnChange::Restart),
        "ignore" => Ok(OnChange::Ignore),
        _ => text
            .parse()
            .map(OnChange::Signal)
            .map_err(|_| "use restart, ignore, or the name of a signal, like HUP".into()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_default_of_max_delay_never_cuts_settle_short() {
        for (settle, given, expected) in [(0, None, 2), (6, None, 60), (6, Some(7), 7)] {
            let settle = Duration::from_secs(settle);
            let max_delay = given.map(Duration::from_secs);
            let pace = Debounce { wait: Duration::ZERO, settle, max_delay, splay: Duration::ZERO };
            assert_eq!(pace.max_delay().as_secs(), expected);
        }
    }
}
