//! Sorted listings, in pages.
//!
//! # Continuation
//! A page ends after `limit` nodes or before it exceeds [`LIST_BYTES_MAX`], but contains at least one node
//! if any are left. Its continuation names the last node of the page, not a position. The next page begins
//! after that name, even if the node has been removed. A node that exists during the whole listing is
//! therefore listed exactly once, whatever is created or removed in the meantime.
//!
//! Callers must treat the bytes as opaque. They contain the version (1 byte), the mode (1 byte: 0 direct, 1
//! recursive), the low half of the XXH3 of the directory's key (4 bytes, little endian), and the path of
//! the last node relative to the directory. In a listing of the nodes that a client owns, they contain
//! mode 2, the low half of the XXH3 of the client id, and the key of the last node.
//!
//! `keys_only` and `limit` may change from page to page. A continuation that is malformed, or belongs to
//! another directory or mode, is refused with `INVALID_KEY`, even if the directory does not exist.

use crate::tree::layout::node::{ListedNode, Node, NodeView};
use crate::tree::layout::slab::Slot;
use crate::tree::layout::walk::Walk;
use crate::tree::{ClientId, ROOT, Tree};
use dtkv_contract::limits::{LIST_BYTES_MAX, check_key, check_key_or_root};
use dtkv_contract::v1::Code;
use xxhash_rust::xxh3::xxh3_64;

const TOKEN_VERSION: u8 = 1;
const TOKEN_HEADER_BYTES: usize = 6;
const MODE_OWNED: u8 = 2;

/// Size that a listed node adds to a page besides its key and value.
pub const NODE_OVERHEAD_BYTES: usize = 64;

/// Selects a directory and one page of its nodes.
#[derive(Clone, Copy, Debug, Default)]
pub struct ListQuery<'a> {
    /// The directory; empty for the root.
    pub key: &'a [u8],
    /// Maximum number of nodes in the page; 0 = as many as fit.
    pub limit: u32,
    /// Continuation of the previous page; empty for the first page.
    pub continuation: &'a [u8],
    /// Omits the values.
    pub keys_only: bool,
    /// Lists everything below the directory, each directory before its children, instead of only the direct
    /// children.
    pub recursive: bool,
}

/// One page of a listing.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ListPage {
    /// Sorted by segment.
    pub nodes: Vec<ListedNode>,
    /// Empty on the last page.
    pub continuation: Vec<u8>,
}

impl Tree {
    /// Returns one page of a directory.
    ///
    /// # Errors
    /// `INVALID_KEY` (also for a bad continuation), `KEY_TOO_LONG`, `NOT_FOUND`, and
    /// `PARENT_NOT_DIR` when the key names a value.
    pub fn list(&self, query: &ListQuery<'_>) -> Result<ListPage, Code> {
        check_key_or_root(query.key)?;
        let token = PageToken::of(query.key, query.recursive);
        let after = token.read(query.continuation)?;
        after.map_or(Ok(()), |path| check_path(path, query.recursive))?;
        let dir = if query.key.is_empty() {
            ROOT
        } else {
            self.find_own(query.key).ok_or_else(|| self.not_found_code(query.key))?
        };
        if !self.slab[dir].is_dir() {
            return Err(Code::ParentNotDir);
        }
        let nodes = self.walk_from(dir, after, query.recursive);
        let path_start = if query.key.is_empty() { 0 } else { query.key.len() + 1 };
        Ok(fill_page(nodes, query.limit, query.keys_only, |last| token.write(&last.key[path_start..])))
    }

    pub(in crate::tree) fn walk_from(&self, dir: Slot, after: Option<&[u8]>, deep: bool) -> Walk<'_> {
        let walk = match after {
            Some(path) => Walk::after(self, dir, path, deep),
            None => Walk::new(self, dir, deep),
        };
        walk.without_foreign()
    }
}

/// Fills a page with as many nodes as fit. `continuation` encodes the last one.
pub(in crate::tree) fn fill_page<'a>(
    nodes: impl Iterator<Item = &'a Node>,
    limit: u32,
    keys_only: bool,
    continuation: impl Fn(&Node) -> Vec<u8>,
) -> ListPage {
    let limit = if limit == 0 { usize::MAX } else { limit as usize };
    let mut page = ListPage::default();
    let mut bytes = 0;
    let mut last = None;
    for node in nodes {
        bytes += listed_bytes(node, keys_only);
        let full = page.nodes.len() >= limit || bytes > LIST_BYTES_MAX;
        if full && let Some(last) = last {
            page.continuation = continuation(last);
            break;
        }
        page.nodes.push(NodeView(node).to_listed(keys_only));
        last = Some(node);
    }
    page
}

pub(in crate::tree) fn listed_bytes(node: &Node, keys_only: bool) -> usize {
    let value = if keys_only { None } else { NodeView(node).value() };
    let label = node.ttl.as_ref().map_or(0, |ttl| ttl.label_len());
    NODE_OVERHEAD_BYTES + label + node.key.len() + value.map_or(0, |value| value.len())
}

fn check_path(path: &[u8], recursive: bool) -> Result<(), Code> {
    let is_path = check_key(path).is_ok() && (recursive || !path.contains(&b'.'));
    if is_path { Ok(()) } else { Err(Code::InvalidKey) }
}

/// The common prefix of all continuations of one listing.
pub struct PageToken {
    header: [u8; TOKEN_HEADER_BYTES],
}

impl PageToken {
    fn new(mode: u8, of: &[u8]) -> PageToken {
        let [a, b, c, d, ..] = xxh3_64(of).to_le_bytes();
        PageToken { header: [TOKEN_VERSION, mode, a, b, c, d] }
    }

    /// The page token for a listing of this directory.
    pub fn of(dir: &[u8], recursive: bool) -> PageToken {
        PageToken::new(u8::from(recursive), dir)
    }

    /// The page token for a listing of the nodes that a client owns.
    pub fn owned(owner: &ClientId) -> PageToken {
        PageToken::new(MODE_OWNED, owner)
    }

    /// The continuation after this path or key.
    pub fn write(&self, last: &[u8]) -> Vec<u8> {
        [&self.header, last].concat()
    }

    /// Returns the path or key after which the page begins; none for the first page.
    ///
    /// # Errors
    /// `INVALID_KEY` for the continuation of another listing.
    pub fn read<'a>(&self, continuation: &'a [u8]) -> Result<Option<&'a [u8]>, Code> {
        match continuation {
            [] => Ok(None),
            _ => continuation.strip_prefix(&self.header).map(Some).ok_or(Code::InvalidKey),
        }
    }
}
