//! The keys that a copy or a move leaves out.

use crate::http::problem::ProblemDetails;
use dtkv_contract::Node;
use dtkv_contract::key::covers;
use dtkv_contract::plan::{CopyOptions, Exceptions};
use std::collections::HashSet;

/// A copy or a move. An exception names a key of the source, and also leaves its counterpart in the target as it is.
#[derive(Clone)]
pub struct CopyTask {
    pub options: CopyOptions,
    pub exceptions: Exceptions,
}

impl CopyTask {
    /// The name that a key of either side has, or would have, in the source.
    pub fn in_source(&self, key: &[u8]) -> Vec<u8> {
        let CopyOptions { from, to, .. } = &self.options;
        if covers(to, key) { [&from[..], &key[to.len()..]].concat() } else { key.to_vec() }
    }

    /// Takes the excepted nodes out of both listings. Fails for an exception that neither has.
    pub fn leave_out(&self, listings: [&mut Vec<Node>; 2]) -> Result<(), ProblemDetails> {
        let mut found = HashSet::new();
        for nodes in listings {
            let left_out = nodes.extract_if(.., |node| self.exceptions.covers(&self.in_source(&node.key)));
            found.extend(left_out.map(|node| self.in_source(&node.key)));
        }
        let unknown = self.exceptions.keys().find(|key| !found.contains(&key[..]));
        unknown.map_or(Ok(()), |key| Err(Exceptions::unknown(key).into()))
    }
}
