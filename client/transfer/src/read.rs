//! Reads a file in any supported format. All readers stream their input, except the one for TOML.

mod comments;
mod csv;
mod detect;
mod documents;
mod env;
mod json;
mod names;
mod profiles;
mod properties;
mod records;
mod sink;
mod text;
mod toml;
mod yaml;

use crate::error::{Error, Result};
use crate::{Document, Format, key};
use dtkv_contract::limits::check_key_or_root;
use dtkv_text::input::Encoding;
use sink::Sink;
use std::io::Read;
use text::Text;

/// How to read a file.
#[derive(Clone, Debug)]
pub struct ReadOptions {
    /// The file name, as a hint for detecting the format. It may be empty.
    pub file_name: String,
    /// The format, or `None` to detect it.
    pub format: Option<Format>,
    /// The encoding of a file without a byte-order mark.
    pub encoding: Encoding,
    /// The directory that gets the keys; empty for the root.
    pub under: Vec<u8>,
    /// What separates levels in the file. By default a slash for Consul and etcd; other files have dotted keys.
    pub separator: Option<String>,
    /// A prefix that every key of the file must have, and that is removed.
    pub strip_prefix: String,
    /// Import keys that have a lease of etcd or a session of Consul, as permanent ones.
    pub keep_leased: bool,
    /// Import a folder entry like `app/` as the empty value `app.%`, so that an export returns it.
    pub keep_folders: bool,
    /// Which document of a YAML or properties file to read, counted from 1 without empty ones. `None` merges them.
    pub document: Option<u32>,
    /// Limits the file, and also the sum of its full keys and values.
    pub bytes_max: usize,
    /// Limits the number of keys.
    pub keys_max: usize,
}

impl Default for ReadOptions {
    fn default() -> ReadOptions {
        ReadOptions {
            file_name: String::new(),
            format: None,
            encoding: Encoding::default(),
            under: Vec::new(),
            separator: None,
            strip_prefix: String::new(),
            keep_leased: false,
            keep_folders: false,
            document: None,
            bytes_max: 4 << 30,
            keys_max: 10_000_000,
        }
    }
}

impl ReadOptions {
    /// Checks the size of a file up front, to avoid reading one that is too large.
    ///
    /// # Errors
    /// The size exceeds [`ReadOptions::bytes_max`].
    pub fn check_size(&self, bytes: u64) -> Result<()> {
        if bytes > self.bytes_max as u64 {
            let limit = dtkv_text::text::size(self.bytes_max as u64);
            return Err(Error::new(format!("the file is larger than {limit}; split it")));
        }
        Ok(())
    }
}

/// Reads and checks a whole file.
///
/// # Errors
/// The file is not valid, can be understood in several ways, or exceeds a limit.
pub fn read(from: impl Read, options: &ReadOptions) -> Result<Document> {
    read_with_profiles(from, options, &[])
}

/// Like [`read()`], with these profiles of Spring Boot in the place of the file's `spring.profiles.active`.
///
/// # Errors
/// As for [`read()`]; also if there are profiles, and the format has no documents.
pub fn read_with_profiles(
    mut from: impl Read,
    options: &ReadOptions,
    profiles: &[String],
) -> Result<Document> {
    if let Err(code) = check_key_or_root(&options.under) {
        return Err(Error::new(format!(
            "--under {}: {}",
            key::show(&options.under),
            dtkv_text::explain(code)
        )));
    }
    let text = &mut Text::new(&mut from, options)?;
    let format = options.format.map_or_else(|| detect::format(&options.file_name, text.rest()), Ok);
    let format = format.map_err(|error| text.name_no_break_space(error))?;
    check_choice(format, options, profiles)?;
    if matches!(format, Format::Json | Format::Jsonl | Format::Consul | Format::Etcd) {
        text.skip_comments()?;
    }
    let is_guess = options.format.or(detect::by_name(&options.file_name)).is_none();
    let mut sink = Sink::new(format, options);
    read_format(format, text, &mut sink, is_guess).map_err(|error| text.name_no_break_space(error))?;
    let Sink { mut document, documents, .. } = sink;
    documents.merge(&mut document, options, profiles)?;
    if document.entries.is_empty() {
        document.notes.add("the file has no keys", format!("read as {format}"));
    }
    document.arrange()?;
    Ok(document)
}

fn read_format(format: Format, text: &mut Text, sink: &mut Sink, is_guess: bool) -> Result<()> {
    match format {
        _ if text.is_at_end() && text.rest().trim().is_empty() => Ok(()),
        Format::Json if detect::has_records(text.rest()) => records::read_list(text, sink),
        Format::Json => json::read(text, sink),
        Format::Jsonl => records::read_lines(text, sink),
        Format::Consul => records::read_list(text, sink),
        Format::Etcd => records::read_etcd(text, sink),
        Format::Yaml => yaml::read(text, sink),
        Format::Toml => toml::read(text, sink, is_guess),
        Format::Env => env::read(text, sink, is_guess),
        Format::Properties => properties::read(text, sink, is_guess),
        Format::Csv => csv::read(text, sink),
    }
}

/// Checks the options that choose among documents.
fn check_choice(format: Format, options: &ReadOptions, profiles: &[String]) -> Result<()> {
    let option = match (options.document, profiles) {
        (None, []) => return Ok(()),
        (Some(_), []) => "--document",
        (None, _) => "--profile",
        (Some(_), _) => return Err(Error::new("--document and --profile exclude each other; leave one out")),
    };
    if !matches!(format, Format::Yaml | Format::Properties) {
        return Err(Error::new(format!("{option} is for yaml and properties, but the format is {format}")));
    }
    let is_name = |name: &String| !name.is_empty() && !name.contains([' ', ',', '!', '&', '|', '(', ')']);
    if !profiles.iter().all(is_name) {
        return Err(Error::new("--profile takes names with only commas between them, like prod,eu"));
    }
    Ok(())
}
