//! The fallback file: the last good variables, from which the command starts while the store cannot be reached.
//!
//! Its first line has a marker, and the CRC-32C of the JSON that follows.

use super::variables::Variables;
use crate::args::RunArgs;
use crate::output::log;
use crate::settings::Settings;
use base64::prelude::{BASE64_STANDARD, Engine};
use dtkv_client::text::age;
use jiff::Timestamp;
use serde::{Deserialize, Serialize};
use serde_json::{Value as Json, json};
use std::collections::{BTreeMap, BTreeSet};
use std::fs::File;
use std::io::{self, Read, Write};
use std::os::unix::fs::{MetadataExt, OpenOptionsExt};
use std::path::{Path, PathBuf};
use std::time::Duration;

/// Unchanged variables are read and saved this often, or four times within the maximum age.
const CONFIRM_INTERVAL: Duration = Duration::from_secs(60);
/// A hanging disk delays the command, or its restart, by at most this long.
const SAVE_TIMEOUT: Duration = Duration::from_secs(5);
/// The most bytes to read. Variables have at most 1 MiB, and their encoding fits in the rest.
const BYTES_MAX: u64 = 8 << 20;
/// A timestamp this far in the future is tolerated, because clocks get adjusted.
const CLOCK_TOLERANCE_MS: i64 = 60_000;
const MARKER: &str = "dtkv-fallback ";
const DAMAGED: &str = "it is damaged, or no fallback file";

pub struct Fallback {
    path: PathBuf,
    max_age: Option<Duration>,
    /// The settings that determine the variables. A file saved with other settings is not used.
    source: Json,
    has_failed: bool,
}

#[derive(Serialize, Deserialize)]
struct Content {
    source: Json,
    /// When the store last had these variables, in Unix time.
    confirmed_ms: i64,
    /// The variables, with their values in Base64.
    variables: BTreeMap<String, String>,
}

impl Fallback {
    pub fn new(settings: &Settings, args: &RunArgs) -> Option<Fallback> {
        let source = json!({
            "endpoints": BTreeSet::from_iter(&settings.endpoints),
            "store": settings.keyspace.as_ref().map_or(json!(settings.group), |name| json!(name)),
            "env": Vec::from_iter(args.directories.iter().map(|directory| (&directory.key, directory.is_optional))),
            "key": Vec::from_iter(args.key.iter().map(|(name, key)| (name, &key.0))),
            "prefix": args.prefix,
            "keep_case": args.keep_case,
            "allow": BTreeSet::from_iter(&args.allow),
        });
        let path = args.fallback_file.clone()?;
        Some(Fallback { path, max_age: args.fallback_max_age, source, has_failed: false })
    }

    pub fn confirm_interval(&self) -> Duration {
        self.max_age.map_or(CONFIRM_INTERVAL, |age| (age / 4).clamp(Duration::from_secs(1), CONFIRM_INTERVAL))
    }

    /// Saves variables that were just read. Only the first of several failures is logged.
    pub async fn save(&mut self, variables: &Variables) {
        let path = self.path.clone();
        let text = self.encode(variables, Timestamp::now());
        let writing = tokio::task::spawn_blocking(move || replace(&path, &text));
        let result = match tokio::time::timeout(SAVE_TIMEOUT, writing).await {
            Ok(Ok(result)) => result,
            _ => Err(io::ErrorKind::TimedOut.into()),
        };
        if let (Err(error), false) = (&result, self.has_failed) {
            log(&format!("cannot write the fallback file {}: {error}", self.path.display()));
        }
        self.has_failed = result.is_err();
    }

    /// Returns the variables, and a line for the log; or why the file is not used.
    pub fn load(&self) -> Result<(Variables, String), String> {
        let path = self.path.display();
        match read(&self.path).and_then(|bytes| self.decode(&bytes, Timestamp::now())) {
            Ok((variables, age)) => Ok((variables, format!("starting from the fallback file {path}, {age}"))),
            Err(cause) => Err(format!("The fallback file {path} is not used: {cause}.")),
        }
    }

    fn encode(&self, variables: &Variables, now: Timestamp) -> String {
        let variables = variables.iter().map(|(name, value)| (name.clone(), BASE64_STANDARD.encode(value)));
        let content = Content {
            source: self.source.clone(),
            confirmed_ms: now.as_millisecond(),
            variables: variables.collect(),
        };
        let text = json!(content).to_string();
        format!("{}\n{text}", first_line(&text))
    }

    /// Validates and decodes the file. Returns the variables, and a description of their age.
    fn decode(&self, bytes: &[u8], now: Timestamp) -> Result<(Variables, String), String> {
        let lines = str::from_utf8(bytes).ok().and_then(|text| text.split_once('\n'));
        let (_, text) = lines.filter(|(first, text)| *first == first_line(text)).ok_or(DAMAGED)?;
        let content: Content = serde_json::from_str(text).map_err(|_| DAMAGED)?;
        if content.source != self.source {
            return Err("it is for other endpoints, another keyspace, or other keys or names".to_owned());
        }
        let age = self.check_age(now.as_millisecond().saturating_sub(content.confirmed_ms))?;
        let decode = |(name, value)| Some((name, BASE64_STANDARD.decode(value).ok()?.into()));
        let variables = content.variables.into_iter().map(decode).collect::<Option<Variables>>();
        Ok((variables.ok_or(DAMAGED)?, age))
    }

    fn check_age(&self, age_ms: i64) -> Result<String, String> {
        if age_ms < -CLOCK_TOLERANCE_MS {
            let unknown = "whose age is unknown, because its time is in the future";
            return match self.max_age {
                Some(_) => {
                    Err("its time is in the future, so its age is unknown; check the clock".to_owned())
                }
                None => Ok(unknown.to_owned()),
            };
        }
        let age_ms = age_ms.max(0).unsigned_abs();
        let current = format!("was last current {} ago", age(age_ms));
        match self.max_age.filter(|max| Duration::from_millis(age_ms) > *max) {
            Some(max) => {
                Err(format!("it {current}, and --fallback-max-age is {}", age(max.as_millis() as u64)))
            }
            None => Ok(format!("which {current}")),
        }
    }
}

fn first_line(text: &str) -> String {
    format!("{MARKER}{:08x}", crc32c::crc32c(text.as_bytes()))
}

/// Replaces the file atomically. The new file has mode 600.
fn replace(path: &Path, text: &str) -> io::Result<()> {
    check_replaceable(path)?;
    let path = std::path::absolute(path)?;
    let directory = path.parent().unwrap_or(Path::new("/"));
    let created = tempfile::Builder::new().prefix(".dtkv-fallback-").tempfile_in(directory);
    // Keep only the kind of the error, because its message has the random file name.
    let mut file = created.map_err(|error| match error.kind() {
        io::ErrorKind::NotFound => io::Error::other("its directory does not exist; create it"),
        kind => kind.into(),
    })?;
    file.write_all(text.as_bytes())?;
    file.as_file().sync_all()?;
    file.persist(&path)?;
    Ok(())
}

/// Refuses to overwrite anything but a fallback file, so that a mistyped path destroys no other file.
fn check_replaceable(path: &Path) -> io::Result<()> {
    let Ok(metadata) = path.symlink_metadata() else { return Ok(()) };
    if !metadata.is_file() {
        return Err(io::Error::other("it is not a regular file; choose another path"));
    }
    let mut start = Vec::new();
    File::open(path)?.take(MARKER.len() as u64).read_to_end(&mut start)?;
    if !MARKER.as_bytes().starts_with(&start) {
        return Err(io::Error::other("it has other content; remove it, or choose another path"));
    }
    Ok(())
}

fn read(path: &Path) -> Result<Vec<u8>, String> {
    let unreadable = |error: io::Error| match error.kind() {
        io::ErrorKind::NotFound => "it does not exist yet".to_owned(),
        _ => error.to_string(),
    };
    // A pipe must not block the start.
    let file =
        File::options().read(true).custom_flags(nix::libc::O_NONBLOCK).open(path).map_err(unreadable)?;
    let metadata = file.metadata().map_err(unreadable)?;
    // Refuse a file that others control, because its variables can decide which code runs. Group write access is
    // allowed, because Kubernetes sets it for `fsGroup`.
    if metadata.uid() != rustix::process::geteuid().as_raw() || metadata.mode() & 0o002 != 0 {
        return Err("another user owns it or may write it".to_owned());
    }
    let mut bytes = Vec::new();
    file.take(BYTES_MAX).read_to_end(&mut bytes).map_err(unreadable)?;
    Ok(bytes)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn fallback(max_age: Option<u64>) -> Fallback {
        let max_age = max_age.map(Duration::from_secs);
        Fallback { path: PathBuf::new(), max_age, source: json!("a"), has_failed: false }
    }

    fn at(second: i64) -> Timestamp {
        Timestamp::from_second(second).unwrap()
    }

    #[test]
    fn every_damaged_byte_and_every_cut_is_noticed() {
        let fallback = fallback(None);
        let variables = Variables::from([("A".to_owned(), b"\xff\n"[..].into())]);
        let whole = fallback.encode(&variables, at(0)).into_bytes();
        assert_eq!(fallback.decode(&whole, at(0)).unwrap().0, variables);
        for position in 0..whole.len() {
            let mut damaged = whole.clone();
            damaged[position] ^= 1;
            assert_eq!(fallback.decode(&damaged, at(0)), Err(DAMAGED.to_owned()));
            assert_eq!(fallback.decode(&whole[..position], at(0)), Err(DAMAGED.to_owned()));
        }
    }

    #[test]
    fn a_maximum_age_refuses_an_older_file_and_one_from_the_future() {
        let text = fallback(None).encode(&Variables::new(), at(1_000));
        for (max_age, now, is_used, expected) in [
            (Some(60), 1_060, true, "last current 1 m 00 s ago"),
            (Some(60), 1_061, false, "--fallback-max-age is 1 m 00 s"),
            (Some(60), 990, true, "0 ms ago"),
            (Some(60), 0, false, "in the future"),
            (None, 0, true, "in the future"),
        ] {
            let result = fallback(max_age).decode(text.as_bytes(), at(now));
            assert_eq!(result.is_ok(), is_used, "{result:?}");
            assert!(
                result.clone().map_or_else(|cause| cause, |(_, age)| age).contains(expected),
                "{result:?}"
            );
        }
    }
}
