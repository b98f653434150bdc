//! Labels, which show people who is behind a client id.

use crate::answer::Node;
use crate::error::Error;
use crate::group::Group;
use crate::metadata::{HOST, OWNER_NAME};
use crate::v1::{self, OwnerLabel};
use http::{HeaderMap, HeaderName};
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};

/// Even with the longest keys, this many fit into one request.
const KEYS_AT_ONCE: usize = 256;

/// The metadata with which a client introduces itself.
pub(crate) fn metadata(name: &str) -> HeaderMap {
    let OwnerLabel { name, host, .. } = OwnerLabel::new(name, "", host_name().unwrap_or_default().trim());
    let header = |(header, text): (&'static str, String)| {
        let value = utf8_percent_encode(&text, NON_ALPHANUMERIC).to_string().try_into().ok()?;
        (!text.is_empty()).then(|| (HeaderName::from_static(header), value))
    };
    [(OWNER_NAME, name), (HOST, host)].into_iter().filter_map(header).collect()
}

/// The name of this host. If it is unknown, nodes use the IP address.
fn host_name() -> Option<String> {
    if dtkv_host::is_simulated() {
        return None;
    }
    std::fs::read_to_string("/proc/sys/kernel/hostname").ok()
}

impl Group {
    /// Reads who owns these temporary nodes and lock entries. A result is `None` if its node has no owner or no label, or
    /// has changed hands since it was read. [`ClientBuilder::label`](crate::ClientBuilder::label) sets the name in it.
    ///
    /// # Errors
    /// See [`Group`](Group#errors).
    pub async fn owner_labels(&self, nodes: &[Node]) -> Result<Vec<Option<OwnerLabel>>, Error> {
        let mut labels = vec![None; nodes.len()];
        let mut owned = nodes.iter().enumerate().filter(|(_, node)| node.owner.is_some());
        loop {
            let keys: Vec<_> = owned.clone().take(KEYS_AT_ONCE).map(|(_, node)| node.key.clone()).collect();
            if keys.is_empty() {
                return Ok(labels);
            }
            let request =
                v1::BatchGetRequest { group_id: self.id(), keys, consistency: self.consistency.into() };
            let page = self.unary_read(move |mut kv, attempt| {
                let request = attempt.wrap(request.clone());
                async move { kv.batch_get_page(request).await }
            });
            // A page has at least one item.
            for (item, (at, node)) in page.await?.items.into_iter().zip(&mut owned) {
                let is_same = |now: &v1::Node| node.owner.is_some_and(|owner| owner == now.owner());
                labels[at] = item.node.filter(is_same).and_then(|now| now.owner_label);
            }
        }
    }
}
