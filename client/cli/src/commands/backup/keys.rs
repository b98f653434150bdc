//! `backup ls-keys` and `backup get`. They stream their own output, because a listing may not fit in memory.

use super::{Outcome, Run};
use crate::args::{BackupGetArgs, LsKeysArgs};
use crate::output::{self, JsonBytes, Layout, show};
use dtkv_backup::keys::{Found, Source, is_within};
use dtkv_cli::error::CommandError;
use dtkv_cli::exit::Exit;
use dtkv_cli::report::Confirmation;
use futures::TryStreamExt;
use serde_json::{Value, json};
use std::io::{self, BufWriter, IsTerminal, Write};

impl Run<'_> {
    fn source(&self) -> Source {
        self.settings.keyspace.clone().map_or(Source::Group(self.settings.group_id()), Source::Keyspace)
    }

    pub(super) async fn ls_keys(&self, args: &LsKeysArgs) -> Outcome {
        let backup = self.open(&args.url, None).await?;
        let source = self.source();
        let prefix = args.prefix.0.as_bytes();
        let mut listing =
            Listing { out: BufWriter::new(io::stdout()), layout: self.settings.layout, keys: 0 };
        let mut is_found = prefix.is_empty();
        'holders: for holder in backup.holders(&source, prefix)? {
            let mut nodes = backup.nodes_along(holder, prefix)?;
            while let Some(found) = nodes.try_next().await? {
                let is_wanted = is_within(&found.key, prefix) && !found.key.is_empty();
                is_found |= is_wanted;
                if is_wanted && !found.is_implicit && !is_open(listing.add(&found))? {
                    break 'holders;
                }
            }
        }
        if !is_found {
            return Err(missing(&source, prefix));
        }
        is_open(listing.end())?;
        Ok((Confirmation::new("", json!({ "keys": listing.keys })), Exit::Done))
    }

    pub(super) async fn get(&self, args: &BackupGetArgs) -> Outcome {
        let backup = self.open(&args.url, None).await?;
        let source = self.source();
        let key = args.key.0.as_bytes();
        let found = backup.get(&source, key).await?.ok_or_else(|| missing(&source, key))?;
        let mut json = describe(&found);
        // Keep the value out of the result file.
        let result = Confirmation::new("", json.clone());
        match (found.node.value.as_deref(), self.settings.layout) {
            (Some(value), _) if args.raw => output::write(value)?,
            (value, Layout::Json) if !args.raw => {
                value.into_iter().for_each(|value| json["value"] = json!(JsonBytes(value)));
                output::print(&Confirmation::new("", json), Layout::Json)?;
            }
            (Some(value), _) => output::write(for_reader(value))?,
            (None, _) => {
                let key = if key.is_empty() { "." } else { &args.key.0 };
                return Err(CommandError::refused(format!(
                    "{key} is a directory; list it with dtkv backup ls-keys --prefix {key}"
                )));
            }
        }
        Ok((result, Exit::Done))
    }
}

fn missing(source: &Source, key: &[u8]) -> CommandError {
    CommandError::refused(format!(
        "{source} in the backup has no key {}; dtkv backup ls-keys lists its keys",
        show(key)
    ))
}

/// Formats a value as `dtkv get` does: text gets a final newline, and control characters are escaped only for a
/// terminal.
fn for_reader(value: &[u8]) -> Vec<u8> {
    let mut bytes = if io::stdout().is_terminal() { show(value).into_bytes() } else { value.to_vec() };
    if std::str::from_utf8(&bytes).is_ok_and(|text| !text.ends_with('\n')) {
        bytes.push(b'\n');
    }
    bytes
}

/// Describes a node in JSON, with the field names of `dtkv get`.
fn describe(Found { key, node, .. }: &Found) -> Value {
    let kind = match (node.lock, &node.value) {
        (true, _) => "lock",
        (false, None) => "dir",
        (false, Some(_)) => "value",
    };
    json!({
        "key": String::from_utf8_lossy(key), "kind": kind, "temp": node.ttl.is_some(),
        "bytes": node.value.as_ref().map_or(0, |value| value.len()),
        "create_index": node.meta.create_index, "create_time_ms": node.meta.create_time_ms,
        "update_index": node.meta.update_index, "update_time_ms": node.meta.update_time_ms,
    })
}

/// Turns a broken pipe into `false`. The reader has closed the pipe then, as `head` does.
fn is_open(written: io::Result<()>) -> io::Result<bool> {
    match written {
        Err(error) if error.kind() == io::ErrorKind::BrokenPipe => Ok(false),
        written => written.map(|()| true),
    }
}

/// Writes one line for each key. In JSON the lines form an array, which stays unclosed after an error.
struct Listing {
    out: BufWriter<io::Stdout>,
    layout: Layout,
    keys: u64,
}

impl Listing {
    fn add(&mut self, found: &Found) -> io::Result<()> {
        self.keys += 1;
        match self.layout {
            Layout::Table => writeln!(self.out, "{}", show(&found.key)),
            Layout::Json => {
                write!(self.out, "{}\n  {}", if self.keys == 1 { "[" } else { "," }, describe(found))
            }
        }
    }

    fn end(&mut self) -> io::Result<()> {
        if self.layout == Layout::Json {
            writeln!(self.out, "{}]", if self.keys == 0 { "[" } else { "\n" })?;
        }
        self.out.flush()
    }
}
