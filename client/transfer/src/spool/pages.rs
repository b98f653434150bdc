//! Keeps the pages of a listing until its end, when the changes that happened meanwhile are known.

use super::{Spool, SpoolRef};
use dtkv_contract::{Node, v1};
use prost::Message;
use std::io;

/// The pages of a listing, in memory or in an anonymous temporary file. Nodes lose their times, TTLs and owners.
#[derive(Default)]
pub struct PageSpool {
    spool: Spool,
    pages: Vec<SpoolRef>,
}

impl PageSpool {
    /// Adds the next page.
    ///
    /// # Errors
    /// The temporary file cannot be written.
    pub fn push(&mut self, page: Vec<Node>) -> io::Result<()> {
        let page =
            v1::ListResponse { nodes: page.into_iter().map(to_message).collect(), ..Default::default() };
        self.pages.push(self.spool.push(&page.encode_to_vec())?);
        Ok(())
    }

    /// Returns the nodes of all pages, in order.
    pub fn into_nodes(self) -> impl Iterator<Item = io::Result<Node>> {
        let PageSpool { spool, pages } = self;
        let read =
            move |place| -> io::Result<_> { Ok(v1::ListResponse::decode(&spool.get(place)?[..])?.nodes) };
        pages.into_iter().map(read).flat_map(|page| match page {
            Ok(nodes) => nodes.into_iter().map(|node| Ok(node.into())).collect(),
            Err(error) => vec![Err(error)],
        })
    }
}

fn to_message(node: Node) -> v1::Node {
    let Node { key, value, create_index, update_index, dir, temp, lock, child_count, .. } = node;
    v1::Node { key, value, create_index, update_index, dir, temp, lock, child_count, ..Default::default() }
}
