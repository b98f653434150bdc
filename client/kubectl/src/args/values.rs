//! Argument values with their own syntax.

use dtkv_crds::names;
use std::fmt;
use std::str::FromStr;

/// A node as users name it: `3`, `n3` or `orders-3`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NodeName {
    text: String,
    id: u64,
}

impl FromStr for NodeName {
    type Err = String;

    fn from_str(text: &str) -> Result<NodeName, String> {
        let id = match text.rsplit_once('-') {
            Some((_, id)) => id,
            None => text.strip_prefix('n').unwrap_or(text),
        };
        match id.parse() {
            Ok(id) if id > 0 => Ok(NodeName { text: text.to_owned(), id }),
            _ => Err("use the name of a node or its id, for example orders-3 or 3".to_owned()),
        }
    }
}

impl NodeName {
    /// The cluster part of a full name: `orders` in `orders-3`.
    pub fn cluster(&self) -> Option<&str> {
        self.text.rsplit_once('-').map(|(cluster, _)| cluster)
    }

    /// The id of the node in `cluster`; `None` if the name belongs to another cluster.
    pub fn id_in(&self, cluster: &str) -> Option<u64> {
        match self.cluster() {
            Some(_) => names::node_id(cluster, &self.text),
            None => Some(self.id),
        }
    }
}

impl fmt::Display for NodeName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.text)
    }
}
