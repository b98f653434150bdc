//! Compares the two sides by a merge join of their sorted listings, with three pages in memory.

use super::side::Side;
use super::{Stop, Totals, state};
use bytes::Bytes;
use dtkv_client::key::{by_segment, covers};
use dtkv_client::v1::Code;
use dtkv_client::{Error, ListOptions, Node, WatchCursor};
use dtkv_transfer::{Action, Change};
use std::collections::VecDeque;
use std::time::{Duration, Instant};

/// The most changes to buffer. One page of the source can span any number of keys in the target.
const CHANGES_MAX: usize = 16_384;
/// The most bytes of keys and old values to buffer.
const BYTES_MAX: usize = 4 << 20;
/// A step reads no further page after this time, because events wait while it runs.
const STEP_TIME: Duration = Duration::from_millis(250);

/// The mirrored nodes of one side, page by page.
struct Listing<'a> {
    side: &'a Side,
    nodes: VecDeque<Node>,
    next: Next,
    /// The last key of the pages so far.
    through: Bytes,
}

enum Next {
    Top,
    Page(Option<Bytes>),
    End,
}

impl Listing<'_> {
    fn new(side: &Side) -> Listing<'_> {
        Listing { side, nodes: VecDeque::new(), next: Next::Top, through: side.dir.clone() }
    }

    fn is_complete(&self) -> bool {
        matches!(self.next, Next::End)
    }

    async fn read_page(&mut self) -> Result<(), Error> {
        let (nodes, next) = self.fetch().await?;
        // Only the first node's ancestors need a lookup. Any other directory above a node of this page is in the page
        // itself.
        let mut excluded = match nodes.first() {
            Some(first) => self.side.excluded_ancestor(first).await?,
            None => None,
        };
        self.next = next;
        for node in nodes {
            self.through = node.key.clone();
            if excluded.as_ref().is_some_and(|dir| covers(dir, &node.key)) {
                continue;
            }
            if node.temp || node.lock {
                excluded = Some(node.key);
            } else if !self.side.is_implicit(&node.key) && !state::is_reserved(&node.key) {
                self.nodes.push_back(node);
            }
        }
        Ok(())
    }

    async fn fetch(&self) -> Result<(Vec<Node>, Next), Error> {
        let side = self.side;
        let Next::Page(continuation) = &self.next else {
            let top = side.get(&side.dir).await?;
            let next = if top.as_ref().is_some_and(|top| top.dir) { Next::Page(None) } else { Next::End };
            return Ok((Vec::from_iter(top), next));
        };
        let options =
            ListOptions { recursive: true, continuation: continuation.clone(), ..Default::default() };
        match side.retry(|| side.group.list(&side.dir, options.clone())).await {
            Ok(page) => {
                Ok((page.nodes, page.continuation.map_or(Next::End, |token| Next::Page(Some(token)))))
            }
            // The directory has been removed since the last page.
            Err(error) if matches!(error.code(), Some(Code::NotFound | Code::ParentNotDir)) => {
                Ok((Vec::new(), Next::End))
            }
            Err(error) => Err(error),
        }
    }

    async fn next_if(&mut self, is_wanted: impl Fn(&Node) -> bool) -> Result<Option<Node>, Error> {
        while self.nodes.is_empty() && !self.is_complete() {
            self.read_page().await?;
        }
        Ok(if self.nodes.front().is_some_and(is_wanted) { self.nodes.pop_front() } else { None })
    }
}

/// The first key that a comparison could overwrite or remove. The mirrored directory itself does not count, because it
/// may have been created for the mirror.
pub async fn first_key(side: &Side) -> Result<Option<Bytes>, Error> {
    let mut listing = Listing::new(side);
    listing.next_if(|node| node.dir && node.key == side.dir).await?;
    Ok(listing.next_if(|_| true).await?.map(|node| node.key))
}

pub struct Comparison<'a> {
    source: Listing<'a>,
    target: Listing<'a>,
    /// The source's cursor from before the first page.
    cursor: WatchCursor,
    /// The number of the source's keys so far.
    pub compared: usize,
}

impl<'a> Comparison<'a> {
    pub fn new(source: &'a Side, target: &'a Side, cursor: WatchCursor) -> Comparison<'a> {
        Comparison { source: Listing::new(source), target: Listing::new(target), cursor, compared: 0 }
    }

    pub fn is_complete(&self) -> bool {
        self.source.is_complete()
    }

    /// Compares some pages of the source, and passes their differences to `write`, sorted by key. Each page is
    /// prefetched while the previous one is written. No source data is kept for the next step, so the caller may apply
    /// events in between.
    pub async fn step(
        &mut self,
        totals: &mut Totals,
        mut write: impl AsyncFnMut(Vec<Change>) -> Result<(), Stop>,
    ) -> Result<(), Stop> {
        let Comparison { source, target, cursor, compared } = self;
        let began = Instant::now();
        let mut next = Some(Page::read(source, cursor).await?);
        while let Some(page) = next {
            *compared += page.nodes.len();
            let is_last = source.is_complete() || began.elapsed() >= STEP_TIME;
            let read_ahead =
                async { if is_last { Ok(None) } else { Page::read(source, cursor).await.map(Some) } };
            (next, ()) = tokio::try_join!(read_ahead, page.merge(target, totals, &mut write))?;
        }
        Ok(())
    }
}

/// A page of the source.
struct Page {
    nodes: VecDeque<Node>,
    /// The last key that the page covers, or `None` for the last page.
    through: Option<Bytes>,
}

impl Page {
    async fn read(source: &mut Listing<'_>, cursor: &WatchCursor) -> Result<Page, Stop> {
        source.read_page().await?;
        // Check that the source was not replaced, because a page of the replacement would wipe the target.
        source.side.cursor_after(cursor).await?;
        let through = (!source.is_complete()).then(|| source.through.clone());
        Ok(Page { nodes: std::mem::take(&mut source.nodes), through })
    }

    async fn merge(
        mut self,
        target: &mut Listing<'_>,
        totals: &mut Totals,
        write: &mut impl AsyncFnMut(Vec<Change>) -> Result<(), Stop>,
    ) -> Result<(), Stop> {
        let mut changes = Vec::new();
        let mut bytes = 0;
        loop {
            let next = self.nodes.front().map(|next| &next.key);
            let end = next.or(self.through.as_ref());
            let found =
                target.next_if(|found| end.is_none_or(|end| by_segment(&found.key, end).is_le())).await?;
            let is_pair = next.is_some_and(|next| found.as_ref().is_none_or(|found| found.key == *next));
            let wanted = if is_pair { self.nodes.pop_front() } else { None };
            let Some(node) = wanted.as_ref().or(found.as_ref()) else { return write(changes).await };
            let old = found.as_ref().and_then(|found| found.value.as_ref());
            bytes += node.key.len() + old.map_or(0, Bytes::len);
            diff(wanted, found, &mut changes, totals);
            if changes.len() >= CHANGES_MAX || bytes >= BYTES_MAX {
                write(std::mem::take(&mut changes)).await?;
                bytes = 0;
            }
        }
    }
}

/// Adds the changes that turn the target's node (`found`) into the source's (`wanted`).
pub fn diff(wanted: Option<Node>, found: Option<Node>, changes: &mut Vec<Change>, totals: &mut Totals) {
    // Keep the whole old value, because users save values that only the target has from the output of a dry run.
    let old = || found.as_ref().and_then(|node| node.value.as_deref()).map(<[u8]>::to_vec);
    let change = |action, node: &Node, old| {
        let value = if action == Action::Removed { None } else { node.value.as_deref().map(<[u8]>::to_vec) };
        Change { action, key: node.key.to_vec(), value, old }
    };
    match (&wanted, &found) {
        (Some(wanted), Some(found)) if wanted.value == found.value => totals.same += 1,
        (Some(wanted), Some(found)) if wanted.dir == found.dir => {
            totals.changed += 1;
            changes.push(change(Action::Changed, wanted, old()));
        }
        _ => {
            totals.removed += usize::from(found.is_some());
            totals.created += usize::from(wanted.is_some());
            changes.extend(found.as_ref().map(|found| change(Action::Removed, found, old())));
            changes.extend(wanted.as_ref().map(|wanted| change(Action::Created, wanted, None)));
        }
    }
}
