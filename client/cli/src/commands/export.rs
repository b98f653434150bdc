//! `dtkv export`.

use super::history::{exceptions, is_past, log_moment};
use super::tree;
use crate::args::{ExportArgs, When};
use crate::context::Context;
use crate::output::{count, show};
use dtkv_cli::error::CommandError;
use dtkv_cli::exit::Exit;
use dtkv_client::history::Moment;
use dtkv_client::plan::Exceptions;
use dtkv_client::scan::ScanError;
use dtkv_client::v1::{Code, failure::Reason};
use dtkv_client::{Error, Group, ListOptions, Node};
use dtkv_transfer::{ExportOptions, Exporter};
use futures::stream::LocalBoxStream;
use futures::{StreamExt, TryStreamExt, future, stream};
use std::io::{self, BufWriter};

const GETS_AT_ONCE: usize = 4;
const OTHER_WAYS: &str = "Nothing was written. Export again, take a backup with dtkv backup create, or add --live if the \
     keys need not be of one moment.";

type Nodes<'a> = LocalBoxStream<'a, Result<Node, CommandError>>;

pub async fn run(context: &Context, args: ExportArgs) -> Result<Exit, CommandError> {
    let ExportArgs { key, format, separator, prefix, lists, mut at, live, except } = args;
    let group = context.group();
    let exceptions = exceptions::read(&key.0, &except)?;
    super::history::correct_ages(&group, &key.0, &mut at).await?;
    log_moment(at);
    let top = match at {
        Some(at) => group.get_at(&key.0, at.into()).await?,
        None => group.get(&key.0).await?,
    };
    let top = top.ok_or_else(|| Error::refused(Code::NotFound).context(&key.0))?;
    check_known(&group, &exceptions, at).await?;
    let options = ExportOptions {
        format,
        under: key.0.clone().into_bytes(),
        separator,
        prefix: prefix.unwrap_or_default(),
    };
    // The present goes on changing, also if it is named by a time.
    let is_fixed = match at {
        Some(at) => is_past(&group, &key.0, at).await?,
        None => false,
    };
    let mut nodes = if live || is_fixed {
        pages(&group, top, at, &exceptions)
    } else {
        at_one_moment(&group, &key.0, &exceptions).await?
    };
    let to = BufWriter::new(io::stdout());
    let mut exporter = if lists {
        Exporter::with_lists(to, options).map_err(|error| CommandError::usage(error.to_string()))?
    } else {
        Exporter::new(to, options)?
    };
    let mut written = Ok(());
    while written.is_ok()
        && let Some(node) = nodes.next().await
    {
        let node = node.map_err(|error| error.with_advice("The output is incomplete; export again."))?;
        written = exporter.add(&node);
    }
    let exported = match written.and_then(|()| exporter.finish()) {
        Err(error) if error.kind() == io::ErrorKind::BrokenPipe => return Ok(Exit::Done),
        exported => exported?,
    };
    print_notes(&exported.notes);
    if exported.omitted > 0 {
        let omitted = count(exported.omitted as usize, "key");
        return Err(CommandError::refused(format!(
            "the output lacks {omitted}; --format jsonl holds everything"
        )));
    }
    Ok(Exit::Done)
}

/// The present keys, of which none is returned before all are known.
async fn at_one_moment<'a>(
    group: &Group,
    key: &str,
    exceptions: &'a Exceptions,
) -> Result<Nodes<'a>, CommandError> {
    let torn = |error| match error {
        ScanError::Source(error) => CommandError::from(error),
        ScanError::Torn(torn) => CommandError::failed(torn.to_string()),
    };
    let nodes = tree::at_one_moment(group, key.as_bytes(), torn).await;
    let mut nodes = nodes.map_err(|error| error.with_advice(OTHER_WAYS))?.peekable();
    nodes.peek().ok_or_else(|| Error::refused(Code::NotFound).context(key))?;
    Ok(stream::iter(nodes).try_filter(|node| future::ready(!exceptions.covers(&node.key))).boxed_local())
}

/// The keys of each page as soon as it is read.
fn pages<'a>(group: &'a Group, top: Node, at: Option<When>, exceptions: &'a Exceptions) -> Nodes<'a> {
    let dir = String::from_utf8_lossy(&top.key).into_owned();
    let advise = move |error| {
        let dir = dir.clone();
        async move {
            Err(exceptions::with_except_advice(error, group, &dir, at.unwrap_or(When::Now), exceptions).await)
        }
    };
    tree_except(group, top, at, exceptions).or_else(advise).boxed_local()
}

async fn check_known(group: &Group, exceptions: &Exceptions, at: Option<When>) -> Result<(), Error> {
    for key in exceptions.keys() {
        let found = match (group.get(key).await?, at) {
            (None, Some(at)) => group.get_at(key, at.into()).await,
            (present, _) => Ok(present),
        };
        match found {
            Err(error) if error.reason() == Reason::NoHistory => {}
            found => drop(found?.ok_or_else(|| Exceptions::unknown(key))?),
        }
    }
    Ok(())
}

/// Streams a tree without the excepted keys. A historical listing fails at a value that the history lacks, so
/// directories that contain an exception are read key by key.
fn tree_except<'a>(
    group: &'a Group,
    top: Node,
    at: Option<When>,
    exceptions: &'a Exceptions,
) -> LocalBoxStream<'a, Result<Node, Error>> {
    let is_kept = |node: &Node| future::ready(!exceptions.covers(&node.key));
    let moment = match at {
        Some(at) if top.dir && exceptions.has_below(&top.key) => Moment::from(at),
        _ => return tree::page_by_page(group, top, at).try_filter(is_kept).boxed_local(),
    };
    let children =
        group.list_all_at(&top.key, moment, ListOptions { keys_only: true, ..ListOptions::default() });
    let with_value = move |child: Node| async move {
        if child.dir { Ok(Some(child)) } else { group.get_at(&child.key, moment).await }
    };
    let children = children.try_filter(is_kept).map_ok(with_value).try_buffered(GETS_AT_ONCE);
    let below =
        children.try_filter_map(future::ok).map_ok(move |child| tree_except(group, child, at, exceptions));
    stream::iter([Ok(top)]).chain(below.try_flatten()).boxed_local()
}

pub fn print_notes(notes: &[String]) {
    for note in notes {
        eprintln!("dtkv: note: {}", show(note.as_bytes()));
    }
}
