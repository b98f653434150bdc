//! A node as the command line prints it.

use crate::output::age;
use dtkv_client::admin::{NodeInfo, NodeView};
use serde::Serialize;
use std::ops::Deref;
use std::time::UNIX_EPOCH;

/// A certificate with less time left is a warning.
const CERTIFICATE_SECONDS_MIN: u64 = 3 * 86_400;

/// The library's view of a node, plus the fields that its released struct lacks.
#[derive(Clone, Debug, Serialize)]
pub struct NodeReport {
    #[serde(flatten)]
    view: NodeView,
    /// Memory that the node may take; 0: no limit, or unknown.
    pub memory_limit_bytes: u64,
    /// Whether the memory is nearly full, so that the node refuses writes that need more.
    pub memory_low: bool,
}

impl From<NodeInfo> for NodeReport {
    fn from(info: NodeInfo) -> NodeReport {
        let memory =
            info.identity.as_ref().map(|identity| (identity.memory_limit_bytes, identity.memory_low));
        let (memory_limit_bytes, memory_low) = memory.unwrap_or_default();
        let tls = info.identity.as_ref().ok().and_then(|identity| identity.tls.as_ref());
        let now = UNIX_EPOCH.elapsed().unwrap_or_default().as_secs();
        let expiry = tls.filter(|_| !info.tombstone).and_then(|tls| expiry(tls.not_after, now));
        let mut view = NodeView::from(info);
        view.warnings.extend(expiry);
        NodeReport { view, memory_limit_bytes, memory_low }
    }
}

fn expiry(not_after: u64, now: u64) -> Option<String> {
    let state = match not_after.saturating_sub(now) {
        _ if not_after == 0 => return None,
        CERTIFICATE_SECONDS_MIN.. => return None,
        0 => "has expired".to_owned(),
        left => format!("expires in {}", age(left * 1000)),
    };
    Some(format!(
        "has a certificate that {state}; renew it with dtkv cert node, or on Kubernetes see kubectl dtkv status"
    ))
}

impl Deref for NodeReport {
    type Target = NodeView;

    fn deref(&self) -> &NodeView {
        &self.view
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_certificate_is_a_warning_from_three_days_before_its_end() {
        assert_eq!([expiry(0, 100), expiry(259_300, 100)], [None, None]);
        assert!(expiry(259_299, 100).unwrap().contains("expires in 2 d 23 h"));
        assert!(expiry(99, 100).unwrap().contains("has expired"));
    }
}
