//! The pages of a recursive listing, with the changes that happen between them.

use crate::overlay::Overlay;
use crate::tracker::{Tracker, cursor_after, cursor_of};
use crate::{Error, Source};
use bytes::Bytes;
use dtkv_contract::{Node, v1};

/// Reads a node and everything below it. Take all pages, and then merge them with the result of [`Scan::finish`].
pub struct Scan<'a, S: Source> {
    source: &'a S,
    key: Bytes,
    next: Next,
    /// `None` if a single call has read everything.
    tracker: Option<Tracker<'a, S>>,
}

enum Next {
    Top,
    FirstPage { top_index: u64 },
    Page(Bytes),
    End,
}

impl<'a, S: Source> Scan<'a, S> {
    /// The empty key names the root.
    pub fn new(source: &'a S, key: &[u8]) -> Scan<'a, S> {
        Scan { source, key: Bytes::copy_from_slice(key), next: Next::Top, tracker: None }
    }

    /// Returns the next nodes, or `None` at the end. The first page has only the node of the key, if that exists.
    ///
    /// # Errors
    /// A call has failed, or too many keys have changed. The scan cannot continue then.
    pub async fn next_page(&mut self) -> Result<Option<Vec<Node>>, Error<S::Error>> {
        let page = match std::mem::replace(&mut self.next, Next::End) {
            Next::Top => return self.read_top().await.map(Some),
            Next::FirstPage { top_index } => self.read_first_page(top_index).await?,
            Next::Page(continuation) => self.list(continuation).await?,
            Next::End => None,
        };
        // A directory that is gone needs no further pages: all that it had, or has again, is in the overlay.
        let Some(page) = page else { return Ok(None) };
        if !page.continuation.is_empty() {
            self.next = Next::Page(page.continuation);
        }
        Ok(Some(page.nodes.into_iter().map(Node::from).collect()))
    }

    /// Waits for the changes up to the last page.
    ///
    /// # Errors
    /// A call has failed, or the changes are too many or cannot be had.
    pub async fn finish(self) -> Result<Overlay, Error<S::Error>> {
        match self.tracker {
            Some(tracker) => tracker.finish().await,
            None => Ok(Overlay::new(self.key, self.source.partition_depth())),
        }
    }

    async fn read_top(&mut self) -> Result<Vec<Node>, Error<S::Error>> {
        let (top_index, top) = self.source.get(&self.key).await.map_err(Error::Source)?;
        if top.as_ref().is_some_and(|top| top.dir) {
            self.next = Next::FirstPage { top_index };
        }
        Ok(Vec::from_iter(top))
    }

    async fn read_first_page(&mut self, top_index: u64) -> Result<Option<v1::ListResponse>, Error<S::Error>> {
        let page = self.list(Bytes::new()).await?;
        // A single page is one moment only within a partition. Above, it may take several reads of a shard.
        let start = if self.source.spans_partitions(&self.key) {
            cursor_of(page.as_ref())?
        } else if page.as_ref().is_some_and(|page| page.continuation.is_empty()) {
            return Ok(page);
        } else {
            cursor_after(top_index)
        };
        self.tracker = Some(Tracker::new(self.source, self.key.clone(), start));
        Ok(page)
    }

    async fn list(&mut self, continuation: Bytes) -> Result<Option<v1::ListResponse>, Error<S::Error>> {
        let key = self.key.clone();
        let read =
            self.source.list(v1::ListRequest { key, continuation, recursive: true, ..Default::default() });
        match &mut self.tracker {
            Some(tracker) => tracker.during(read).await,
            None => read.await.map_err(Error::Source),
        }
    }
}
