//! Reads a node and everything below it, for `export` and `import`. The nodes need not fit into memory.

use crate::args::When;
use dtkv_cli::error::CommandError;
use dtkv_client::scan::{Scan, ScanError, Scanned};
use dtkv_client::{Error, Group, ListOptions, Node};
use dtkv_transfer::PageSpool;
use futures::{Stream, StreamExt, stream};
use std::io;

/// Returns the present nodes, with each partition as it was at one moment.
pub async fn at_one_moment<F: Fn(ScanError) -> CommandError>(
    group: &Group,
    key: &[u8],
    explain: F,
) -> Result<impl Iterator<Item = Result<Node, CommandError>> + use<F>, CommandError> {
    let spool_failure = |error: io::Error| CommandError::failed(error.to_string());
    let store = Scanned::new(group).await?;
    let mut scan = Scan::new(&store, key);
    let mut spool = PageSpool::default();
    while let Some(page) = scan.next_page().await.map_err(&explain)? {
        spool.push(page).map_err(spool_failure)?;
    }
    let overlay = scan.finish().await.map_err(&explain)?;
    Ok(overlay.merge(spool.into_nodes()).map(move |node| node.map_err(spool_failure)))
}

/// Streams the nodes of an earlier moment or of the present. In the present, each page is of another moment.
pub fn page_by_page(
    group: &Group,
    top: Node,
    at: Option<When>,
) -> impl Stream<Item = Result<Node, Error>> + Unpin {
    let options = ListOptions { recursive: true, ..ListOptions::default() };
    let below = top.dir.then(|| match at {
        Some(at) => group.list_all_at(&top.key, at.into(), options).left_stream(),
        None => group.list_all(&top.key, options).right_stream(),
    });
    stream::iter([Ok(top)]).chain(stream::iter(below).flatten())
}
