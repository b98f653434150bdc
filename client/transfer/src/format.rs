//! The formats of files.

use std::fmt;
use std::str::FromStr;

/// The first line of exported properties, which could otherwise be taken for an `.env` file.
pub const PROPERTIES_MARK: &str = "# Java properties";

/// The format of a file.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Format {
    /// Nested or flat JSON, which may have comments and trailing commas.
    #[default]
    Json,
    /// JSON Lines, with a key and a value on each line.
    Jsonl,
    Yaml,
    Toml,
    /// Variables in an `.env` file.
    Env,
    /// Java's `.properties`.
    Properties,
    /// A table with the columns `key` and `value`.
    Csv,
    /// The output of `consul kv export`.
    Consul,
    /// The output of `etcdctl get -w json`.
    Etcd,
}

impl Format {
    /// The formats that can be read.
    pub const ALL: [Format; 9] = [
        Self::Json,
        Self::Jsonl,
        Self::Yaml,
        Self::Toml,
        Self::Env,
        Self::Properties,
        Self::Csv,
        Self::Consul,
        Self::Etcd,
    ];
    /// The formats that can also be written.
    pub const EXPORTED: [Format; 6] =
        [Self::Json, Self::Jsonl, Self::Yaml, Self::Env, Self::Properties, Self::Consul];

    /// The value of `--format`.
    pub fn name(self) -> &'static str {
        match self {
            Format::Json => "json",
            Format::Jsonl => "jsonl",
            Format::Yaml => "yaml",
            Format::Toml => "toml",
            Format::Env => "env",
            Format::Properties => "properties",
            Format::Csv => "csv",
            Format::Consul => "consul",
            Format::Etcd => "etcd",
        }
    }

    /// What separates levels in a file of this format; `None` for dotted keys.
    pub(crate) fn separator(self, chosen: Option<&str>) -> Option<String> {
        let usual = matches!(self, Format::Consul | Format::Etcd).then_some("/");
        chosen.filter(|chosen| !chosen.is_empty()).or(usual).map(str::to_owned)
    }
}

impl fmt::Display for Format {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

impl FromStr for Format {
    type Err = String;

    fn from_str(name: &str) -> Result<Format, String> {
        let found = Format::ALL.into_iter().find(|format| format.name() == name);
        found.ok_or_else(|| format!("the formats are {}", Format::ALL.map(Format::name).join(", ")))
    }
}
