//! A node as the command line prints it.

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
}

impl NodeDetails {
    pub fn new(info: NodeInfo, health: &Health) -> NodeDetails {
        let memory =
            info.identity.as_ref().map(|identity| (identity.memory_limit_bytes, identity.memory_low));
        let (memory_limit_bytes, memory_low) = memory.unwrap_or_default();
        NodeDetails { view: NodeView::new(info, health), memory_limit_bytes, memory_low }
    }
}

impl Deref for NodeDetails {
    type Target = NodeView;

    fn deref(&self) -> &NodeView {
        &self.view
    }
}
