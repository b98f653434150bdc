//! Writes keys of a backup into a running group or keyspace, as any client would: watches see them, and rules apply.

mod forecast;

use crate::keys::{Found, NodeRecord, Source, check_key, is_within};
use crate::{Backup, Error, Progress, Result, manifest};
use bytes::Bytes;
use dtkv_client::v1::{Code, Keyspace};
use dtkv_client::{Group, MkdirOptions, PutOptions};
use futures::{StreamExt, TryStreamExt, future};
use std::collections::HashSet;

/// The client packs the writes that are in flight into few log entries.
const WRITES_AT_ONCE: usize = 512;
/// Bounds the memory of the writes in flight.
const BYTES_AT_ONCE: usize = 2 << 20;
/// The number of keys that the outcome lists by name, for each kind of result.
const NAMED_MAX: u64 = 100;

/// Which keys to put back, and where.
#[derive(Clone, Default)]
pub struct Options {
    /// The group in the backup.
    pub group: u32,
    /// The keyspace in the backup, instead of that group.
    pub keyspace: Option<String>,
    /// The subtree to put back. Empty means the root.
    pub prefix: Vec<u8>,
    /// The key that replaces `prefix` in the target.
    pub to: Vec<u8>,
    /// Whether values that exist are replaced.
    pub overwrite: bool,
    /// A dry run only reads the target, and predicts the outcome.
    pub is_dry: bool,
}

/// What was put back, or would be.
#[derive(Debug, Default)]
pub struct Outcome {
    /// Number of values that were written.
    pub values: u64,
    /// Number of those that have replaced another value.
    pub replaced: u64,
    /// Number of directories, whether they existed or not.
    pub directories: u64,
    /// Number of temporary nodes and locks, which are skipped.
    pub temporary: u64,
    /// Number of values that were skipped because they already exist.
    pub existing: u64,
    /// Number of keys that the group has refused for other reasons.
    pub refused: u64,
    /// The first keys that were skipped as existing or refused.
    pub left: Vec<(Vec<u8>, Code)>,
    /// The first values that were written, each with `Success` or `SuccessOverwrite`.
    pub written: Vec<(Vec<u8>, Code)>,
}

impl Outcome {
    fn count(&mut self, key: Vec<u8>, is_value: bool, code: Code) {
        if code == Code::Success && !is_value {
            self.directories += 1;
            return;
        }
        let (count, named) = match code {
            Code::Success | Code::SuccessOverwrite => (&mut self.values, &mut self.written),
            Code::CasMismatch => (&mut self.existing, &mut self.left),
            _ => (&mut self.refused, &mut self.left),
        };
        *count += 1;
        if *count <= NAMED_MAX {
            named.push((key, code));
        }
        self.replaced += u64::from(code == Code::SuccessOverwrite);
    }
}

/// Where the keys go.
struct Target {
    group: Group,
    /// The catalog entry, if the target is a keyspace.
    keyspace: Option<Keyspace>,
}

/// Verifies the relevant groups of the backup, and then writes their permanent keys. This is not atomic, but safe to
/// repeat.
///
/// # Errors
/// When the backup is damaged or lacks the prefix, or a write fails.
pub async fn put_back(
    backup: &Backup,
    target: &Group,
    options: &Options,
    progress: &Progress,
) -> Result<Outcome> {
    check_key(&options.to)?;
    let source = options.keyspace.clone().map_or(Source::Group(options.group), Source::Keyspace);
    let holders = backup.holders(&source, &options.prefix)?;
    backup.verify(&holders, progress).await?;
    progress.begin(if options.is_dry { "comparing" } else { "writing" }, holders.len());
    let mut outcome = Outcome::default();
    let mut is_found = options.prefix.is_empty();
    let target = &Target { group: target.clone().with_empty_values(), keyspace: target.keyspace().await? };
    for holder in holders {
        is_found |= copy(backup, holder, target, options, progress, &mut outcome).await?;
        progress.add_group();
    }
    let missing = || format!("{source} in the backup has no key {}", options.prefix.escape_ascii());
    if is_found { Ok(outcome) } else { Err(Error::Refused(missing())) }
}

/// Writes the keys of one group or shard. Returns whether it has the prefix.
async fn copy(
    backup: &Backup,
    source: &manifest::Group,
    target: &Target,
    options: &Options,
    progress: &Progress,
    outcome: &mut Outcome,
) -> Result<bool> {
    let mut nodes = backup.nodes_along(source, &options.prefix)?;
    let mut temporary_dirs = HashSet::<Bytes>::new();
    let mut is_found = false;
    let mut writes = Vec::new();
    let mut bytes = 0;
    while let Some(Found { key, node, is_implicit }) = nodes.try_next().await? {
        let is_temporary = node.ttl.is_some() || node.lock || temporary_dirs.contains(parent(&key));
        // Track temporary directories above the prefix too, because everything in them expires with them.
        if is_temporary && node.value.is_none() {
            temporary_dirs.insert(Bytes::copy_from_slice(&key));
        }
        let Some(new_key) = moved(&key, options) else { continue };
        is_found = true;
        outcome.temporary += u64::from(is_temporary);
        // An implicit directory reappears when the keys below it are written.
        if is_temporary || is_implicit || new_key.is_empty() && node.value.is_none() {
            continue;
        }
        let size = new_key.len() + node.encoded_len();
        progress.add_bytes(size);
        bytes += size;
        writes.push((new_key, node));
        if bytes >= BYTES_AT_ONCE {
            write_all(std::mem::take(&mut writes), target, options, progress, outcome).await?;
            bytes = 0;
        }
    }
    write_all(writes, target, options, progress, outcome).await?;
    Ok(is_found)
}

fn parent(key: &[u8]) -> &[u8] {
    &key[..key.iter().rposition(|byte| *byte == b'.').unwrap_or(0)]
}

/// Maps a key of the backup to its key in the target. Returns `None` for a key outside the prefix.
pub(crate) fn moved(key: &[u8], Options { prefix, to, .. }: &Options) -> Option<Vec<u8>> {
    if !is_within(key, prefix) {
        return None;
    }
    let rest = key.strip_prefix(&prefix[..])?;
    let rest = rest.strip_prefix(b".").unwrap_or(rest);
    Some(if to.is_empty() || rest.is_empty() { [to, rest].concat() } else { [to, rest].join(&b'.') })
}

async fn write_all(
    writes: Vec<(Vec<u8>, NodeRecord)>,
    target: &Target,
    options: &Options,
    progress: &Progress,
    outcome: &mut Outcome,
) -> Result<()> {
    let write = |(key, node): (Vec<u8>, NodeRecord)| async move {
        let code = write(target, &key, &node, options).await?;
        if !options.is_dry && node.value.is_some() && matches!(code, Code::Success | Code::SuccessOverwrite) {
            progress.record_change();
        }
        Ok::<_, Error>((key, node.value.is_some(), code))
    };
    let count = |(key, is_value, code)| {
        outcome.count(key, is_value, code);
        future::ok(())
    };
    futures::stream::iter(writes).map(write).buffered(WRITES_AT_ONCE).try_for_each(count).await
}

/// Returns `Success`, `SuccessOverwrite`, or the code of what is in the way.
async fn write(target: &Target, key: &[u8], node: &NodeRecord, options: &Options) -> Result<Code> {
    let put = PutOptions { create_parents: true, expect_index: (!options.overwrite).then_some(0) };
    let written = match &node.value {
        _ if options.is_dry => forecast::write(target, key, node.value.is_some(), options.overwrite).await,
        Some(value) => {
            let written = target.group.put_with(key, value, put).await;
            written.map(|written| if written.created { Code::Success } else { Code::SuccessOverwrite })
        }
        None => {
            target.group.mkdir_with(key, MkdirOptions { create_parents: true }).await.map(|_| Code::Success)
        }
    };
    written.or_else(|error| match error.code() {
        None | Some(Code::Forbidden | Code::SessionExpired) => Err(error.context(key.escape_ascii()).into()),
        Some(code) => Ok(code),
    })
}
