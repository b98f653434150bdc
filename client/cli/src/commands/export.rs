//! `dtkv export`.

use super::history::name_moment;
use crate::args::{ExportArgs, When};
use crate::context::Context;
use crate::output::{count, show};
use dtkv_cli::error::CommandError;
use dtkv_cli::exit::Exit;
use dtkv_client::v1::Code;
use dtkv_client::{Error, Group, ListOptions, Node};
use dtkv_transfer::{ExportOptions, Exporter};
use futures::{Stream, StreamExt, TryStreamExt, stream};
use std::io::{self, BufWriter};

pub async fn run(context: &Context, args: ExportArgs) -> Result<Exit, CommandError> {
    let ExportArgs { key, format, separator, prefix, lists, mut at } = args;
    let group = context.group();
    super::history::correct_ages(&group, &key.0, &mut at).await?;
    name_moment(at);
    let top = match at {
        Some(at) => group.get_at(&key.0, at.into()).await?,
        None => group.get(&key.0).await?,
    };
    let top = top.ok_or_else(|| Error::refused(Code::NotFound).context(&key.0))?;
    let options =
        ExportOptions { format, under: key.0.into_bytes(), separator, prefix: prefix.unwrap_or_default() };
    let to = BufWriter::new(io::stdout());
    let mut exporter = match lists {
        true => Exporter::with_lists(to, options).map_err(|error| CommandError::usage(error.to_string()))?,
        false => Exporter::new(to, options)?,
    };
    let mut nodes = tree(&group, top, at);
    let cut = |error| CommandError::from(error).then("The output is incomplete; export again.");
    let mut written = Ok(());
    while written.is_ok()
        && let Some(node) = nodes.try_next().await.map_err(cut)?
    {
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

/// A node and everything below it, now or at an earlier moment.
pub fn tree(group: &Group, top: Node, at: Option<When>) -> impl Stream<Item = Result<Node, Error>> + Unpin {
    let options = ListOptions { recursive: true, ..ListOptions::default() };
    let below = top.dir.then(|| match at {
        Some(at) => group.list_all_at(&top.key, at.into(), options).left_stream(),
        None => group.list_all(&top.key, options).right_stream(),
    });
    stream::iter([Ok(top)]).chain(stream::iter(below).flatten())
}

pub fn print_notes(notes: &[String]) {
    for note in notes {
        eprintln!("dtkv: note: {}", show(note.as_bytes()));
    }
}
