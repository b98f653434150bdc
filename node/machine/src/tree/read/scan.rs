//! Filtered listings. Writes wait while the tree is read, so a scan advances in steps of bounded work.

use crate::tree::layout::node::{ListedNode, Node, NodeView};
use crate::tree::read::list::listed_bytes;
use crate::tree::{ROOT, Tree};
use dtkv_contract::limits::{LIST_BYTES_MAX, check_key_or_root};
use dtkv_contract::v1::Code;
use memchr::memmem::Finder;

/// One step visits at most this many nodes, and (below) bytes of keys.
const STEP_NODES_MAX: u32 = 16_384;
const STEP_KEY_BYTES_MAX: usize = 2 << 20;
/// Sorting this many temporary nodes is about as much work as one step.
const SORTED_MAX: u64 = 2_048;

/// Selects one step of a scan.
#[derive(Clone, Copy, Debug, Default)]
pub struct ScanQuery<'a> {
    /// The directory; empty for the root.
    pub key: &'a [u8],
    /// The step begins after this key below the directory, which need not exist. Empty for the first step.
    pub after: &'a [u8],
    /// Everything below the directory, depth first.
    pub recursive: bool,
    /// Only nodes whose path below the directory contains this, in any ASCII case.
    pub search: &'a [u8],
    /// Only nodes with a TTL.
    pub temporary: bool,
    /// The step ends after this many matches, but takes at least one node.
    pub limit: u32,
    /// Omits the values, except those of lock entries, which describe the queue.
    pub keys_only: bool,
    /// Returns no nodes.
    pub count_only: bool,
    /// The `bytes` of the previous step, if this one adds to the same page.
    pub bytes_before: u32,
}

/// The result of one step.
#[derive(Clone, Debug, Default)]
pub struct ScanPage {
    /// The matches, sorted by segment.
    pub nodes: Vec<ListedNode>,
    /// The `after` of the next step; empty after the last one.
    pub next: Vec<u8>,
    /// Number of nodes that the step visited.
    pub scanned: u32,
    /// Number of their children, if the scan is recursive.
    pub discovered: u64,
    /// Number of matches.
    pub matched: u32,
    /// Size of the page so far.
    pub bytes: u32,
    /// Whether the step ended because the page is full.
    pub is_full: bool,
}

impl<'a> ScanQuery<'a> {
    /// The part of a key below the directory; None if the key is elsewhere.
    pub fn path<'k>(&self, key: &'k [u8]) -> Option<&'k [u8]> {
        if self.key.is_empty() { Some(key) } else { key.strip_prefix(self.key)?.strip_prefix(b".") }
    }

    fn step(&self, nodes: impl Iterator<Item = &'a Node>) -> ScanPage {
        let mut page = ScanPage { bytes: self.bytes_before, ..ScanPage::default() };
        let mut last = None;
        let search = self.search.to_ascii_lowercase();
        let mut folded = Vec::new();
        let finder = Finder::new(&search);
        let mut is_found = |key: &[u8]| {
            folded.clear();
            folded.extend(self.path(key).unwrap_or_default().iter().map(u8::to_ascii_lowercase));
            finder.find(&folded).is_some()
        };
        let mut key_bytes = 0;
        for node in nodes {
            let is_match =
                (!self.temporary || node.ttl.is_some()) && (search.is_empty() || is_found(&node.key));
            let is_listed = is_match && !self.count_only;
            let bytes = page.bytes as usize + if is_listed { listed_bytes(node, self.keys_only) } else { 0 };
            key_bytes += node.key.len();
            let is_full = page.matched >= self.limit || bytes > LIST_BYTES_MAX;
            let is_long = page.scanned >= STEP_NODES_MAX || key_bytes > STEP_KEY_BYTES_MAX;
            if let Some(last) = last.replace(node)
                && (is_full || is_long)
            {
                page.next = last.key.to_vec();
                page.is_full = is_full;
                break;
            }
            page.bytes = bytes as u32;
            page.scanned += 1;
            page.discovered += if self.recursive { node.child_count() as u64 } else { 0 };
            page.matched += u32::from(is_match);
            page.nodes.extend(is_listed.then(|| NodeView(node).to_listed(self.keys_only && !node.lock)));
        }
        page
    }
}

impl Tree {
    /// Runs one step of a scan. A scan of a value is empty.
    ///
    /// # Errors
    /// `INVALID_KEY` (also if `after` is not below the directory), `KEY_TOO_LONG`, `NOT_FOUND`.
    pub fn scan(&self, query: &ScanQuery<'_>) -> Result<ScanPage, Code> {
        check_key_or_root(query.key)?;
        let after = match query.after {
            [] => None,
            key if query.recursive => Some(query.path(key).ok_or(Code::InvalidKey)?),
            key => segments(query.path(key).ok_or(Code::InvalidKey)?).next(),
        };
        let dir = if query.key.is_empty() {
            ROOT
        } else {
            self.find_own(query.key).ok_or_else(|| self.not_found_code(query.key))?
        };
        Ok(match self.few_temporary(query) {
            Some(nodes) => query.step(nodes.into_iter()),
            None => query.step(self.walk_from(dir, after, query.recursive)),
        })
    }

    /// Takes the matching nodes from the TTL index, if that is cheap. A walk could visit millions of keys to find a few
    /// locks.
    fn few_temporary(&self, query: &ScanQuery<'_>) -> Option<Vec<&Node>> {
        if !query.temporary || !query.recursive || self.ttl_count() > SORTED_MAX {
            return None;
        }
        let mut nodes: Vec<&Node> = self.ttls.all().map(|slot| &self.slab[slot]).collect();
        if nodes.iter().map(|node| node.key.len()).sum::<usize>() > STEP_KEY_BYTES_MAX / 8 {
            return None;
        }
        nodes.retain(|node| query.path(&node.key).is_some() && segments(&node.key).gt(segments(query.after)));
        nodes.retain(|node| !self.is_foreign(node));
        nodes.sort_unstable_by(|a, b| segments(&a.key).cmp(segments(&b.key)));
        Some(nodes)
    }
}

fn segments(key: &[u8]) -> impl Iterator<Item = &[u8]> {
    key.split(|byte| *byte == b'.')
}
