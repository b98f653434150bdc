//! Arguments of the commands for keys.

use super::moment::{When, parse_moment};
use super::owners::Guarded;
use super::values::{self, Rooted, parse_duration};
use clap::Args;
use std::time::Duration;

#[derive(Args, Debug)]
pub struct PutArgs {
    /// Dotted key
    pub key: String,
    /// Value; - = standard input, @FILE = a file
    #[arg(allow_hyphen_values = true)]
    pub value: String,
    /// Create missing parent directories
    #[arg(short = 'p', long)]
    pub create_parents: bool,
    /// Accept an empty value
    #[arg(long)]
    pub allow_empty: bool,
    /// Store VALUE exactly as given, even if it begins with @ or is -
    #[arg(long)]
    pub literal: bool,
    /// Only if the last change of the node was at this index; 0 = only if it does not exist
    #[arg(long, value_name = "UPDATE_INDEX")]
    pub if_index: Option<u64>,
    /// Create a temporary value that expires after this time: 500ms, 30s, 5m, 1h
    #[arg(long, value_parser = parse_duration, value_name = "TIME")]
    pub ttl: Option<Duration>,
    #[command(flatten)]
    pub guarded: Guarded,
}

#[derive(Args, Debug)]
pub struct GetArgs {
    /// Dotted keys; . is the root
    #[arg(required = true, value_name = "KEY")]
    pub keys: Vec<Rooted>,
    /// Write exactly the stored bytes, without adding a line end
    #[arg(long, conflicts_with = "meta")]
    pub raw: bool,
    /// Also show kind, indexes and times
    #[arg(short, long)]
    pub meta: bool,
    /// Read the history at this moment: an age (2h), a time (16:59, 2026-03-01T09:00Z) or an index
    #[arg(long, value_parser = parse_moment, allow_hyphen_values = true)]
    #[arg(value_name = "MOMENT", conflicts_with = "meta")]
    pub at: Option<When>,
}

#[derive(Args, Debug)]
pub struct LsArgs {
    /// Directory; the root if omitted
    #[arg(default_value = ".")]
    pub dir: Rooted,
    /// Also show indexes and times
    #[arg(short, long)]
    pub long: bool,
    /// List everything below the directory, depth first
    #[arg(short, long)]
    pub recursive: bool,
    /// Omit the values
    #[arg(short, long)]
    pub keys_only: bool,
    /// Stop after this many nodes
    #[arg(short = 'n', long, value_parser = clap::value_parser!(u32).range(1..), value_name = "N")]
    pub limit: Option<u32>,
    /// Continue a listing that --limit ended
    #[arg(long = "continue", value_name = "TOKEN", value_parser = values::parse_hex)]
    pub continuation: Option<bytes::Bytes>,
    /// Read the history at this moment: an age (2h), a time (16:59, 2026-03-01T09:00Z) or an index
    #[arg(long, value_parser = parse_moment, allow_hyphen_values = true)]
    #[arg(value_name = "MOMENT", conflicts_with = "long")]
    pub at: Option<When>,
}

#[derive(Args, Debug)]
pub struct RmArgs {
    /// Dotted keys
    #[arg(required = true, value_name = "KEY")]
    pub keys: Vec<String>,
    /// Remove directories with everything below them
    #[arg(short, long)]
    pub recursive: bool,
    /// Ignore missing keys
    #[arg(short, long)]
    pub force: bool,
    /// Remove even what the history cannot hold, so that no rollback brings it back
    #[arg(long, requires = "recursive")]
    pub unrecoverable: bool,
    /// Do not ask if the keyspace allows removing what its history cannot hold
    #[arg(short, long)]
    pub yes: bool,
    /// Only if the last change of the node was at this index
    #[arg(long, value_name = "UPDATE_INDEX")]
    pub if_index: Option<u64>,
    #[command(flatten)]
    pub guarded: Guarded,
}

#[derive(Args, Debug)]
pub struct MkdirArgs {
    /// Dotted key
    pub key: String,
    /// Create missing parent directories
    #[arg(short = 'p', long)]
    pub create_parents: bool,
    /// Create a temporary directory that expires after this time, with everything below it: 30s, 5m, 1h
    #[arg(long, value_parser = parse_duration, value_name = "TIME")]
    pub ttl: Option<Duration>,
    #[command(flatten)]
    pub guarded: Guarded,
}

#[derive(Args, Debug)]
pub struct CasArgs {
    /// Dotted key
    pub key: String,
    #[command(flatten)]
    pub expected: CasExpected,
    #[command(flatten)]
    pub wanted: CasWanted,
    /// Accept empty values
    #[arg(long)]
    pub allow_empty: bool,
    /// Use values exactly as given, even if they begin with @ or are -
    #[arg(long)]
    pub literal: bool,
    #[command(flatten)]
    pub guarded: Guarded,
}

#[derive(Args, Debug)]
#[group(required = true, multiple = false)]
pub struct CasExpected {
    /// The key holds this value
    #[arg(long, value_name = "VALUE", allow_hyphen_values = true)]
    pub expect: Option<String>,
    /// The key does not exist
    #[arg(long)]
    pub absent: bool,
    /// The node was last changed at this index
    #[arg(long, value_name = "UPDATE_INDEX")]
    pub index: Option<u64>,
}

#[derive(Args, Debug)]
#[group(required = true, multiple = false)]
pub struct CasWanted {
    /// Write this value; - = standard input, @FILE = a file
    #[arg(long, value_name = "VALUE", allow_hyphen_values = true)]
    pub set: Option<String>,
    /// Delete the key
    #[arg(long)]
    pub delete: bool,
}
