//! The commands for keys: put, get, ls, rm, mkdir and cas.

use super::history::{log_moment, removal};
use crate::args::{CasArgs, GetArgs, LsArgs, MkdirArgs, PutArgs, RmArgs, When};
use crate::context::Context;
use crate::input::source;
use crate::output::keys::{Done, Listing, NodeReport, NodeView, Read};
use crate::output::{self, Report};
use bytes::Bytes;
use dtkv_cli::error::CommandError;
use dtkv_cli::exit::Exit;
use dtkv_client::keyspace::partition;
use dtkv_client::text::slash_hint;
use dtkv_client::v1::Code;
use dtkv_client::{
    CasOutcome, Error, Expect, Group, ListOptions, MkdirOptions, New, PutOptions, RemoveOptions, Removed,
};
use futures::future::join_all;
use std::io::IsTerminal;

/// `rm -r` lists and removes this many partitions at once.
const PARTITIONS_AT_ONCE: u32 = 256;

pub async fn put(context: &Context, args: PutArgs) -> Result<Exit, CommandError> {
    let value = value(&args.value, args.literal)?;
    let options = PutOptions { create_parents: args.create_parents, expect_index: args.if_index };
    let group = context.writing(&args.guarded, args.allow_empty);
    let written = match args.ttl {
        Some(ttl) => group.put_temp_with(&args.key, &value, ttl, options).await?,
        None => group.put_with(&args.key, &value, options).await?,
    };
    let (code, what) =
        if written.created { (Code::Success, "created") } else { (Code::SuccessOverwrite, "replaced") };
    let owner = args.ttl.map(|_| context.client.client_id());
    context.print(&Done::new(&args.key, what, code, written.index).owned_by(owner))?;
    if written.created {
        hint_at_slashes(&args.key);
    }
    Ok(Exit::Done)
}

pub async fn get(context: &Context, mut args: GetArgs) -> Result<Exit, CommandError> {
    if let Some(key) = args.keys.first() {
        super::history::correct_ages(&context.group(), &key.0, &mut args.at).await?;
    }
    if context.is_for_people() {
        log_moment(args.at);
    }
    let reads = match args.at {
        Some(at) => read_past(context, &args, at).await?,
        None => read_all(context, &args).await?,
    };
    let missing = reads.iter().any(|read| read.node.is_none());
    let report = NodeReport { reads: &reads, meta: args.meta };
    let is_for_a_pipe = context.is_for_people() && !std::io::stdout().is_terminal();
    if args.raw {
        report.values().into_iter().try_for_each(output::write)?;
    } else if is_for_a_pipe && let Some(value) = report.lone_value() {
        output::write(value)?;
    } else {
        context.print(&report)?;
    }
    if context.is_for_people() {
        for read in reads.iter().filter(|read| read.node.is_none()) {
            let (verb, advice) = match args.at {
                Some(_) => ("had", "dtkv history shows when it existed"),
                None => ("has", "check the key, or create it first"),
            };
            eprintln!("dtkv: NOT_FOUND: no node {verb} the key {}; {advice}", read.key);
            hint_at_slashes(&read.key);
        }
    }
    Ok(if missing { Exit::Refused } else { Exit::Done })
}

async fn read_all(context: &Context, args: &GetArgs) -> Result<Vec<Read>, CommandError> {
    let group = context.group();
    let (index, lag_ms, nodes) = match args.keys.as_slice() {
        [key] => group.read(&key.0).await.map(|read| (read.index, read.lag_ms, vec![read.node]))?,
        keys => group
            .batch_get(keys.iter().map(|key| &key.0))
            .await
            .map(|read| (read.index, read.lag_ms, read.nodes))?,
    };
    let mut views = context.views(nodes.iter().flatten().cloned().collect(), args.meta).await.into_iter();
    let mut reads: Vec<_> =
        args.keys.iter().zip(nodes).map(|(key, node)| Read::new(&key.0, index, lag_ms, node)).collect();
    reads.iter_mut().filter(|read| read.node.is_some()).for_each(|read| read.node = views.next());
    Ok(reads)
}

async fn read_past(context: &Context, args: &GetArgs, at: When) -> Result<Vec<Read>, CommandError> {
    let group = context.group();
    let mut reads = Vec::new();
    for key in &args.keys {
        reads.push(Read::past(&key.0, at, group.get_at(&key.0, at.into()).await?));
    }
    Ok(reads)
}

/// Hints that keys are separated by dots, not slashes. It prints only to a terminal, because some scripts treat any
/// error output as a failure.
fn hint_at_slashes(key: &str) {
    if let Some(hint) = slash_hint(key.as_bytes())
        && std::io::stderr().is_terminal()
    {
        eprintln!("dtkv: {hint}");
    }
}

pub async fn ls(context: &Context, mut args: LsArgs) -> Result<Exit, CommandError> {
    let group = context.group();
    super::history::correct_ages(&group, &args.dir.0, &mut args.at).await?;
    if context.is_for_people() {
        log_moment(args.at);
    }
    let mut listing =
        Listing { at: args.at, long: args.long, keys_only: args.keys_only, ..Listing::default() };
    let mut options = ListOptions {
        limit: 0,
        keys_only: args.keys_only,
        recursive: args.recursive,
        continuation: args.continuation,
    };
    loop {
        options.limit = args.limit.map_or(0, |limit| limit - listing.nodes.len() as u32);
        let page = match args.at {
            Some(at) => group.list_at(&args.dir.0, at.into(), options.clone()).await?,
            None => group.list(&args.dir.0, options.clone()).await?,
        };
        listing.index = page.index;
        listing.lag_ms = page.lag_ms;
        match args.at {
            Some(_) => listing.nodes.extend(page.nodes.into_iter().map(NodeView::past)),
            None => listing.nodes.extend(context.views(page.nodes, args.long).await),
        }
        options.continuation = page.continuation.clone();
        let is_full = args.limit.is_some_and(|limit| listing.nodes.len() as u32 >= limit);
        if is_full || page.continuation.is_none() {
            listing.continuation = page.continuation.as_deref().map(output::hex);
            break;
        }
    }
    context.print(&listing)?;
    if let (true, Some(token)) = (context.is_for_people(), &listing.continuation) {
        // Print the absolute time, because an age would mean a later moment next time.
        let at = args.at.map(|at| format!(", with --at {}", at.word())).unwrap_or_default();
        eprintln!("dtkv: there are more nodes; to continue, add --continue {token}{at}");
    }
    Ok(Exit::Done)
}

pub async fn rm(context: &Context, args: RmArgs) -> Result<Exit, CommandError> {
    let group = context.guarded(&args.guarded);
    let options = RemoveOptions { recursive: args.recursive, expect_index: args.if_index };
    // Only an unconditional removal may span partitions, because no condition can cover them all.
    let may_span = args.recursive && args.if_index.is_none() && args.guarded.guard.is_none();
    if args.recursive && !args.unrecoverable {
        removal::check(&group, &args.keys, args.yes).await?;
    }
    let mut exit = Exit::Done;
    for key in &args.keys {
        let (removed, partitions) = match remove(&group, key.as_bytes(), options, args.unrecoverable).await {
            Err(error) if may_span && error.code() == Some(Code::AbovePartition) => {
                let partitions =
                    remove_partitions(&group, key, args.unrecoverable).await.map_err(|e| e.at(key))?;
                (Removed { index: 0, existed: partitions > 0 }, Some(partitions))
            }
            removed => (removed.map_err(|e| CommandError::from(e).at(key))?, None),
        };
        let (code, what) =
            if removed.existed { (Code::Success, "removed") } else { (Code::NotFound, "did not exist") };
        if !removed.existed && !args.force {
            exit = Exit::Refused;
        }
        context.print(&Done::new(key, what, code, removed.index).in_partitions(partitions))?;
    }
    Ok(exit)
}

async fn remove(
    group: &Group,
    key: &[u8],
    options: RemoveOptions,
    unrecoverable: bool,
) -> Result<Removed, Error> {
    if unrecoverable {
        group.remove_unrecoverable(key, options).await
    } else {
        group.remove_with(key, options).await
    }
}

/// Removes the partitions below a directory, each in a step of its own. Returns their number.
async fn remove_partitions(group: &Group, key: &str, unrecoverable: bool) -> Result<usize, CommandError> {
    // A stale listing could miss some.
    let group = group.clone().with_consistency(dtkv_client::Consistency::Linearizable);
    let keyspace = group.keyspace().await?.ok_or_else(|| Error::refused(Code::AbovePartition))?;
    let mut tally = Tally::default();
    let outcome =
        remove_below(&group, key.as_bytes(), keyspace.partition_depth, unrecoverable, &mut tally).await;
    let Tally { removed, refused, first_refusal } = tally;
    let done = output::count(removed, "partition");
    match (outcome.map_err(CommandError::from), first_refusal) {
        (Ok(()), None) => Ok(removed),
        (Ok(()), Some(first)) => Err(CommandError::from(first).with_advice(format!(
            "Removed {done}; the store refused {refused}. The first refusal is above."
        ))),
        (Err(error), _) if removed == 0 => Err(error),
        (Err(error), _) => {
            let exit = if error.exit == Exit::Failed { Exit::Unknown } else { error.exit };
            Err(CommandError { exit, ..error }
                .with_advice(format!("Removed so far: {done}. Run the command again for the rest.")))
        }
    }
}

/// The results for the partitions so far.
#[derive(Default)]
struct Tally {
    removed: usize,
    refused: usize,
    first_refusal: Option<Error>,
}

impl Tally {
    /// Counts a refusal and continues, because a second run would be refused too. Any other error is returned.
    fn count_refusal(&mut self, error: Error) -> Result<(), Error> {
        if Exit::from(&error) != Exit::Refused {
            return Err(error);
        }
        self.refused += 1;
        self.first_refusal.get_or_insert(error);
        Ok(())
    }
}

async fn remove_below(
    group: &Group,
    dir: &[u8],
    depth: u32,
    unrecoverable: bool,
    tally: &mut Tally,
) -> Result<(), Error> {
    let mut options = ListOptions { limit: PARTITIONS_AT_ONCE, keys_only: true, ..ListOptions::default() };
    let whole = RemoveOptions { recursive: true, expect_index: None };
    loop {
        let page = match group.list(dir, options.clone()).await {
            Err(error) if error.code() == Some(Code::NotFound) => return Ok(()),
            Err(error) => return tally.count_refusal(error.context(output::show(dir))),
            Ok(page) => page,
        };
        let keys = page.nodes.iter().map(|node| &node.key);
        let (partitions, above): (Vec<_>, Vec<_>) = keys.partition(|key| partition::of(key, depth).is_some());
        for key in above {
            Box::pin(remove_below(group, key, depth, unrecoverable, tally)).await?;
        }
        let remove = async |key: &Bytes| {
            remove(group, key, whole, unrecoverable).await.map_err(|e| e.context(output::show(key)))
        };
        let results = join_all(partitions.into_iter().map(remove)).await;
        tally.removed += results.iter().flatten().filter(|result| result.existed).count();
        let errors = results.into_iter().filter_map(Result::err);
        let failures = errors.filter_map(|error| tally.count_refusal(error).err());
        if let Some(error) = failures.min_by_key(Error::is_definite) {
            return Err(error);
        }
        options.continuation = page.continuation;
        if options.continuation.is_none() {
            return Ok(());
        }
    }
}

pub async fn mkdir(context: &Context, args: MkdirArgs) -> Result<Exit, CommandError> {
    let options = MkdirOptions { create_parents: args.create_parents };
    let group = context.guarded(&args.guarded);
    let made = match args.ttl {
        Some(ttl) => group.make_temp_dir_with(&args.key, ttl, options).await?,
        None => group.mkdir_with(&args.key, options).await?,
    };
    let (code, what) = if made.created {
        (Code::Success, "created")
    } else if args.ttl.is_some() {
        (Code::DirExists, "renewed")
    } else {
        (Code::DirExists, "already exists")
    };
    let owner = args.ttl.map(|_| context.client.client_id());
    context.print(&Done::new(&args.key, what, code, made.index).owned_by(owner))?;
    hint_at_slashes(&args.key);
    Ok(Exit::Done)
}

pub async fn cas(context: &Context, args: CasArgs) -> Result<Exit, CommandError> {
    let expected = args.expected.expect.as_deref().map(|text| value(text, args.literal)).transpose()?;
    let expect = match (&expected, args.expected.index) {
        (Some(bytes), _) => Expect::Value(bytes),
        (None, Some(index)) => Expect::Index(index),
        (None, None) => Expect::Absent,
    };
    let wanted = args.wanted.set.as_deref().map(|text| value(text, args.literal)).transpose()?;
    let new = wanted.as_deref().map_or(New::Delete, New::Value);
    let group = context.writing(&args.guarded, args.allow_empty);
    let (done, exit) = match group.compare_and_set(&args.key, expect, new).await? {
        CasOutcome::Swapped { index } => {
            let what = if wanted.is_some() { "set" } else { "deleted" };
            (Done::new(&args.key, what, Code::Success, index), Exit::Done)
        }
        CasOutcome::Mismatch { index } => {
            let what = "is not as expected; nothing was changed";
            (Done::new(&args.key, what, Code::CasMismatch, index), Exit::Refused)
        }
    };
    context.print(&done)?;
    Ok(exit)
}

/// Reads a value argument: text, `-` for standard input, or `@FILE`.
fn value(text: &str, literal: bool) -> Result<Bytes, CommandError> {
    match text.strip_prefix('@') {
        _ if literal => Ok(Bytes::copy_from_slice(text.as_bytes())),
        Some(path) => match std::fs::File::open(path).and_then(source::read_value) {
            Ok(bytes) => Ok(bytes.into()),
            Err(e) => Err(CommandError::usage(format!(
                "cannot read {path}: {e}; use --literal for a value that begins with @"
            ))),
        },
        None if text == "-" => match source::read_value(std::io::stdin().lock()) {
            Ok(value) => Ok(value.into()),
            Err(error) => Err(CommandError::from(error).io_as_definite_failure()),
        },
        None => Ok(Bytes::copy_from_slice(text.as_bytes())),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn values_come_from_the_line_or_a_file() {
        let mut file = tempfile::NamedTempFile::new().unwrap();
        std::io::Write::write_all(&mut file, &[0, 255]).unwrap();
        let at = format!("@{}", file.path().display());
        assert_eq!(value("abc", false).unwrap(), "abc");
        assert_eq!(value(&at, false).unwrap(), Bytes::from_static(&[0, 255]));
        assert_eq!(value("@x", true).unwrap(), "@x");
        assert_eq!(value("-", true).unwrap(), "-");
        assert_eq!(value("@/nowhere", false).unwrap_err().exit, Exit::Usage);
    }
}
