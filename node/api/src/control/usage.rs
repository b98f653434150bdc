//! Fetches the sizes of shards from their leaders, for the quotas of the keyspaces that this node writes to.

use crate::calls::decode;
use crate::calls::forward::{Hop, PeerClient};
use crate::quota::Quotas;
use bytes::Bytes;
use dtkv_node_base::failure::Failure;
use dtkv_node_base::ids::GroupId;
use dtkv_node_base::supervisor::Task;
use futures::future::join_all;
use prost::Message;
use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

/// The method with which a node asks another one for the sizes of the shards that it leads.
pub(crate) const METHOD: &str = "Usage";

const INTERVAL: Duration = Duration::from_millis(500);
const TIMEOUT: Duration = Duration::from_secs(1);

pub(crate) struct UsagePoller {
    pub(super) peers: Arc<PeerClient>,
    pub(super) quotas: Arc<Quotas>,
}

impl UsagePoller {
    /// Answers [`METHOD`].
    pub fn answer(&self, question: Bytes) -> Result<Vec<u8>, Failure> {
        Ok(self.quotas.led_sizes(decode(question)?).encode_to_vec())
    }

    pub(super) async fn run(&self, task: Task) -> Infallible {
        loop {
            tokio::time::sleep(INTERVAL).await;
            let question = &self.quotas.wanted_sizes();
            let ask = |peer| async move {
                // Without an answer, the last known sizes stay.
                let answer = self.peers.forward(Hop::own(peer, METHOD, GroupId(0), TIMEOUT), question).await;
                self.quotas.record_sizes(answer.unwrap_or_default());
            };
            if !question.is_empty() {
                join_all(self.peers.others().map(ask)).await;
            }
            task.succeeded();
        }
    }
}
