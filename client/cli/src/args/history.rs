//! Arguments of the commands that read the history of a keyspace, or change many keys atomically.

use super::moment::{When, parse_moment};
use super::owners::Guarded;
use super::values::{Rooted, parse_hex, parse_named_key};
use clap::{Args, Subcommand};

macro_rules! moments {
    () => {
        "\
A MOMENT is an age (2h, '90 minutes ago'), a time (16:59, 'yesterday 16:59', 2026-03-01,
2026-03-01T09:00Z), or an index that dtkv history shows. Times without a zone are local."
    };
}

macro_rules! one_step {
    () => {
        "\
Shows the changes, asks, and writes them in one step: readers see all of them or none. Nothing is
written if one of the keys has changed meanwhile. One step covers one partition, 10,000 written
keys and 4 MiB. Temporary nodes and locks stay where they are."
    };
}

#[derive(Args, Debug)]
#[command(disable_help_subcommand = true, after_help = concat!("\
Shows when each change happened, who made it and why, the newest first. The keyspace must keep a
history: dtkv keyspace set NAME --history 90d. For a key named forget, write dtkv history -- forget.

A write of more than 20 keys is folded to its counts; --index lists its keys. JSON is never folded.

", moments!(), "

Examples:
  dtkv history app.db.url
  dtkv history app -r --since 2h --until 1h
  dtkv history app -r --index 1772355600004711
  dtkv history --removed --keys-only"))]
pub struct HistoryArgs {
    #[command(subcommand)]
    pub command: Option<HistoryCommand>,
    /// Dotted key, which need not exist any more; all keys if omitted
    pub key: Option<Rooted>,
    /// Include everything below the key
    #[arg(short, long)]
    pub recursive: bool,
    /// Only the changes after this moment
    #[arg(long, value_parser = parse_moment, allow_hyphen_values = true, value_name = "MOMENT")]
    pub since: Option<When>,
    /// Only the changes up to this moment
    #[arg(long, value_parser = parse_moment, allow_hyphen_values = true, value_name = "MOMENT")]
    pub until: Option<When>,
    /// Only the write with this index, with each of its keys
    #[arg(long, value_name = "INDEX", conflicts_with_all = ["since", "until"])]
    #[arg(value_parser = clap::value_parser!(u64).range(1..))]
    pub index: Option<u64>,
    /// List each key of a large write, instead of its counts
    #[arg(long)]
    pub unfold: bool,
    /// Only the changes that have removed a key
    #[arg(long)]
    pub removed: bool,
    /// Omit the values
    #[arg(short, long)]
    pub keys_only: bool,
    /// Stop after this many changes; a folded write counts as one
    #[arg(short = 'n', long, default_value_t = 50, value_name = "N")]
    #[arg(value_parser = clap::value_parser!(u32).range(1..))]
    pub limit: u32,
    /// Continue a listing that --limit ended
    #[arg(long = "continue", value_name = "TOKEN", value_parser = parse_hex)]
    pub continuation: Option<bytes::Bytes>,
}

#[derive(Debug, Subcommand)]
pub enum HistoryCommand {
    /// Erase the earlier values of a key, for example a secret that was put in by mistake
    #[command(after_help = "\
Overwrite or remove the value first, because the present one is not erased. Who has changed the
key, when and why stays. Logs, backups and the event history may still have the values, so change
the secret too. You need the right to operate.

Examples:
  dtkv history forget app.db.password
  dtkv history forget app.secrets -r --yes")]
    Forget(ForgetArgs),
}

#[derive(Args, Debug)]
pub struct ForgetArgs {
    /// Dotted key; . is the root
    #[arg(value_parser = parse_named_key)]
    pub key: Option<Rooted>,
    /// Include everything below the key
    #[arg(short, long)]
    pub recursive: bool,
    /// Do not ask
    #[arg(short, long)]
    pub yes: bool,
}

#[derive(Args, Debug)]
#[command(after_help = concat!("\
Compares a key, and everything below it, at two moments. The keyspace must keep a history.

", moments!(), "

Examples:
  dtkv diff app --from 2h
  dtkv diff app --from 'yesterday 9:00' --to 'yesterday 17:00'
  dtkv diff --from 2026-03-01 --keys-only"))]
pub struct DiffArgs {
    /// Directory or value; the root if omitted
    #[arg(default_value = ".")]
    pub key: Rooted,
    /// The moment of the old values
    #[arg(long, value_parser = parse_moment, allow_hyphen_values = true, value_name = "MOMENT")]
    pub from: When,
    /// The moment of the new values
    #[arg(long, value_parser = parse_moment, allow_hyphen_values = true)]
    #[arg(default_value = "now", value_name = "MOMENT")]
    pub to: When,
    /// Omit the values
    #[arg(short, long)]
    pub keys_only: bool,
}

#[derive(Args, Debug)]
#[command(after_help = concat!("\
Makes a key, and everything below it, what it was at a moment. That is a new change, which can be
rolled back too. The keyspace must keep a history.

", one_step!(), "

", moments!(), "

Examples:
  dtkv rollback app --to 10m --dry-run
  dtkv rollback app.db.url --to 'yesterday 16:59'
  dtkv rollback app.db.url --before last
  dtkv rollback app --before 1772355600004711 --except app.db.password
  dtkv rollback app --to 2026-03-01T09:00Z --reason 'the release broke the login' --yes"))]
#[command(group = clap::ArgGroup::new("moment").args(["to", "before"]).required(true))]
pub struct RollbackArgs {
    /// Directory or value, which need not exist any more; . is the root
    #[arg(value_parser = parse_named_key)]
    pub key: Rooted,
    /// The moment to return to
    #[arg(long, value_parser = parse_moment, allow_hyphen_values = true, value_name = "MOMENT")]
    pub to: Option<When>,
    /// Return to just before the change with this index; last = the newest change at or below KEY
    #[arg(long, value_parser = parse_change, value_name = "INDEX")]
    pub before: Option<Change>,
    /// Leave this key, and everything below it, as it is; can be repeated
    #[arg(long, value_parser = parse_named_key, value_name = "KEY")]
    pub except: Vec<Rooted>,
    #[command(flatten)]
    pub step: StepArgs,
}

/// A write in the history.
#[derive(Clone, Copy, Debug)]
pub enum Change {
    Last,
    Index(u64),
}

fn parse_change(text: &str) -> Result<Change, &'static str> {
    match (text.trim().parse().map(When::Index).or_else(|_| parse_moment(text)), text.trim()) {
        (_, word) if word.eq_ignore_ascii_case("last") => Ok(Change::Last),
        (Ok(When::Index(index @ 1..)), _) => Ok(Change::Index(index)),
        _ => Err("write an index that dtkv history shows, or last; for a time or an age, use --to"),
    }
}

pub const CP_HELP: &str = concat!(
    "\
TO is the key of the copy, not a directory to put it into. Missing parents are created.

",
    one_step!(),
    "

Examples:
  dtkv cp app.staging app.review
  dtkv cp app.staging app.live --replace --dry-run
  dtkv cp defaults app.live --merge --yes"
);

pub const MV_HELP: &str = concat!(
    "\
TO is the new key, not a directory to move into. Missing parents are created.

",
    one_step!(),
    "

Examples:
  dtkv mv app.db app.database
  dtkv mv app.next app.live --replace --yes --reason 'release 42'"
);

#[derive(Args, Debug)]
pub struct CopyArgs {
    /// Directory or value
    pub from: Rooted,
    /// Its new key
    pub to: Rooted,
    /// If TO exists: overwrite the keys that both have, and keep the others
    #[arg(long, conflicts_with = "replace")]
    pub merge: bool,
    /// If TO exists: also remove the keys that only it has
    #[arg(long)]
    pub replace: bool,
    /// Has no effect: a directory is always taken with everything below it
    #[arg(short, long)]
    pub recursive: bool,
    #[command(flatten)]
    pub step: StepArgs,
}

/// How a plan is approved and written.
#[derive(Args, Debug, Default)]
pub struct StepArgs {
    /// Show the changes with their values; change nothing
    #[arg(long)]
    pub dry_run: bool,
    /// Do not ask, and show no values
    #[arg(short, long)]
    pub yes: bool,
    /// If one step is not enough, take several; readers can then see a part of the change
    #[arg(long)]
    pub in_batches: bool,
    /// Remove keys even if the history cannot hold them, so that no rollback brings them back
    #[arg(long)]
    pub unrecoverable: bool,
    #[command(flatten)]
    pub guarded: Guarded,
}
