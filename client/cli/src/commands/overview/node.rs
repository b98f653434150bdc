//! A node as the command line prints it.

use crate::output::size;
use dtkv_client::admin::health::Health;
use dtkv_client::admin::{NodeInfo, NodeView};
use serde::Serialize;
use std::ops::Deref;

/// The library's view of a node, plus the fields that its released struct lacks.
#[derive(Clone, Debug, Serialize)]
pub struct NodeDetails {
    #[serde(flatten)]
    view: NodeView,
    /// Memory that the node may take; 0: no limit, or unknown.
    pub memory_limit_bytes: u64,
    /// Whether the memory is nearly full, so that the node refuses writes that need more.
    pub memory_low: bool,
    /// The node's `node.zone`; empty if it has none, or does not answer.
    pub zone: String,
    /// How many more bytes of replicas fit into its memory; `None` without a limit, or if it does not report that.
    pub memory_headroom_bytes: Option<u64>,
    /// How many more bytes of replicas fit on its disk; `None` if it does not report that.
    pub disk_headroom_bytes: Option<u64>,
}

impl NodeDetails {
    pub fn new(info: NodeInfo, health: &Health) -> NodeDetails {
        let identity = info.identity.clone().unwrap_or_default();
        let headroom = identity.headroom.unwrap_or_default();
        NodeDetails {
            view: NodeView::new(info, health),
            memory_limit_bytes: identity.memory_limit_bytes,
            memory_low: identity.memory_low,
            zone: identity.zone,
            memory_headroom_bytes: headroom.memory_bytes,
            disk_headroom_bytes: headroom.disk_bytes,
        }
    }

    /// The smaller headroom and what limits it, like `1.0 GiB memory`.
    pub fn headroom(&self) -> Option<String> {
        let both = [(self.memory_headroom_bytes, "memory"), (self.disk_headroom_bytes, "disk")];
        let (bytes, limit) = both.into_iter().filter_map(|(bytes, limit)| Some((bytes?, limit))).min()?;
        Some(format!("{} {limit}", size(bytes)))
    }
}

impl Deref for NodeDetails {
    type Target = NodeView;

    fn deref(&self) -> &NodeView {
        &self.view
    }
}
