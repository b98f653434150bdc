//! Arguments of `import` and `export`.

use super::moment::{When, parse_moment};
use super::values::{Rooted, parse_named_key};
use clap::Args;
use clap::builder::{NonEmptyStringValueParser, PossibleValuesParser, TypedValueParser};
use dtkv_client::input::Encoding;
use dtkv_transfer::Format;

fn one_of(formats: &[Format]) -> impl TypedValueParser<Value = Format> + use<> {
    PossibleValuesParser::new(formats.iter().map(|format| format.name()))
        .try_map(|name| name.parse::<Format>())
}

#[derive(Args, Debug)]
#[command(after_help = "\
Checks the whole file, compares it with the store, and writes only what differs. It goes in
batches; after an interruption, run it again. Values keep the text that was written, and can be
empty. Dots and blanks in names are escaped (node%2Eexample), and a key that also has children
keeps its value in the child %value.

--atomic shows the changes, asks, and writes them in one step, or not at all if one of the keys has
changed meanwhile. One step covers one partition, 10,000 written keys and 4 MiB.

The documents of a YAML or properties file are merged as Spring Boot does it, for the profiles of
--profile, or else those that the file activates.

--prune removes keys only after all writes have succeeded, unless the quota has no room for both;
never temporary nodes or locks. An import that would exceed the quota stops before its first write.

Examples:
  dtkv import application.yaml --under app --dry-run
  dtkv import application.yaml --under app --separator . --profile prod,eu
  dtkv import app.jsonl --under app --prune --yes
  dtkv import app.yaml --under app --prune --atomic --yes --reason 'release 42'
  dtkv import defaults.env --under app --if-absent
  dtkv import etcd.json --strip-prefix /
  consul kv export | dtkv import -")]
pub struct ImportArgs {
    /// File to read; - = standard input
    pub file: String,
    /// Directory that gets the keys; . is the root
    #[arg(long, default_value = ".", value_parser = parse_named_key, value_name = "KEY")]
    pub under: Rooted,
    /// Format of the file; recognized by its name and content unless given
    #[arg(long, value_parser = one_of(&Format::ALL))]
    pub format: Option<Format>,
    /// Encoding of a file without a byte-order mark, like latin1 or shift_jis
    #[arg(long, default_value = "utf-8", value_name = "NAME")]
    pub encoding: Encoding,
    /// Show every difference with its values, and the use of the quota; change nothing
    #[arg(long)]
    pub dry_run: bool,
    /// Remove the permanent keys below --under that the file does not have
    #[arg(long)]
    pub prune: bool,
    /// Prune even if the history cannot hold the removed keys, so that no rollback brings them back
    #[arg(long, requires = "prune")]
    pub unrecoverable: bool,
    /// Write everything in one step, so that readers never see a part of it
    #[arg(long)]
    pub atomic: bool,
    /// Do not ask before --prune removes keys, or before --atomic writes
    #[arg(short, long)]
    pub yes: bool,
    /// Create missing keys, but overwrite none
    #[arg(long)]
    pub if_absent: bool,
    /// What separates levels in the file; default: / for consul and etcd, otherwise keys are dotted
    #[arg(long, value_parser = NonEmptyStringValueParser::new(), value_name = "TEXT")]
    pub separator: Option<String>,
    /// Remove this from the beginning of every key in the file
    #[arg(long, value_name = "TEXT")]
    pub strip_prefix: Option<String>,
    /// Import only this document of a YAML or properties file, counted from 1
    #[arg(long, value_parser = clap::value_parser!(u32).range(1..), value_name = "N")]
    pub document: Option<u32>,
    /// Active profiles of Spring Boot, instead of the file's spring.profiles.active
    #[arg(long, value_delimiter = ',', value_name = "NAME", conflicts_with = "document")]
    pub profile: Vec<String>,
    /// Import keys with a lease of etcd or a session of Consul too, as permanent ones
    #[arg(long)]
    pub keep_leased: bool,
    /// Import a folder entry like app/ as the empty value app.%, so that export returns it
    #[arg(long)]
    pub keep_folders: bool,
}

#[derive(Args, Debug)]
#[command(after_help = "\
Writes to standard output, with keys relative to KEY. Only jsonl holds every tree exactly. If
another format cannot hold a value, a note names its key and the exit code is 1. Temporary nodes
and locks are left out.

The output has each partition as it was at one moment. So it begins only when all keys have been
read; beyond 32 MiB, they wait in a temporary file. If more than 256 MiB change meanwhile, nothing
is written and the exit code is 3.

Examples:
  dtkv export app --format yaml --lists
  dtkv -K config export --format jsonl > config.jsonl
  dtkv export app.db --format env > db.env
  dtkv export app --at 2026-03-01T09:00Z
  dtkv export --separator /")]
pub struct ExportArgs {
    /// Directory or value; the root if omitted
    #[arg(default_value = ".")]
    pub key: Rooted,
    /// Format of the output
    #[arg(long, default_value = "json", value_parser = one_of(&Format::EXPORTED))]
    pub format: Format,
    /// Write flat paths: unescaped names with this between them; default for consul: /
    #[arg(long, value_parser = NonEmptyStringValueParser::new(), value_name = "TEXT")]
    pub separator: Option<String>,
    /// Write flat keys that begin with this
    #[arg(long, value_name = "TEXT")]
    pub prefix: Option<String>,
    /// In json and yaml, write a directory with exactly the children 0 to n, or with none, as a list
    #[arg(long, conflicts_with_all = ["separator", "prefix"])]
    pub lists: bool,
    /// Read the history at this moment: an age (2h), a time (16:59, 2026-03-01T09:00Z) or an index
    #[arg(long, value_parser = parse_moment, allow_hyphen_values = true, value_name = "MOMENT")]
    pub at: Option<When>,
    /// Write each page as it is read; a key that moves meanwhile can be missing or appear twice
    #[arg(long, conflicts_with = "at")]
    pub live: bool,
    /// Leave out this key, and everything below it; can be repeated
    #[arg(long, value_parser = parse_named_key, value_name = "KEY")]
    pub except: Vec<Rooted>,
}
