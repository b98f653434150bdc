//! Makes the busiest keyspace give way when the calls of another one are slow.
//!
//! Its calls may enter at any node, and load this one through replication. So the node with the slow calls asks all nodes for
//! their loads, and then for a cut. A lost message only delays the cut, and a limit ends by itself.

use crate::calls::decode;
use crate::calls::forward::Hop;
use crate::pacing::loads::{CUT, Cut, LOADS, Slowed};
use crate::service::Service;
use bytes::Bytes;
use dtkv_contract::keyspace::numbers_of;
use dtkv_node_base::failure::Failure;
use dtkv_node_base::ids::GroupId;
use dtkv_node_base::supervisor::Task;
use futures::future::join_all;
use prost::Message;
use std::collections::BTreeSet;
use std::convert::Infallible;
use std::time::Duration;

/// The time for a cut to show its effect.
const INTERVAL: Duration = Duration::from_millis(100);
const TIMEOUT: Duration = Duration::from_secs(1);

impl Service {
    pub(crate) async fn relieve_slowed_keyspaces(&self, task: Task) -> Infallible {
        loop {
            let all = self.next_slowed().await;
            let relieved = self.cut_for(&all).await.unwrap_or_default();
            for slowed in all {
                let is_relieved = relieved.contains(&slowed.keyspace);
                slowed.settle(is_relieved);
            }
            task.succeeded();
            tokio::time::sleep(INTERVAL).await;
        }
    }

    /// Returns the keyspaces for which another one has given way.
    async fn cut_for(&self, slowed: &[Slowed]) -> Option<BTreeSet<u32>> {
        let (mut loads, groups) = (self.own_loads(), self.0.store.groups());
        let hosted = groups.iter().filter_map(|group| Some(numbers_of(group.id().0)?.0));
        let present: BTreeSet<u32> = hosted.chain(loads.keyspaces.keys().copied()).collect();
        if present.len() < 2 || slowed.is_empty() || !self.0.options.paces_keyspaces {
            return None;
        }
        self.ask_all(LOADS, &()).await.into_iter().for_each(|of_peer| loads.add(of_peer));
        let keyspace = loads.busiest(present)?;
        let entitled = || slowed.iter().filter(|slowed| loads.must_give_way(keyspace, slowed.keyspace));
        let calls = entitled().map(|slowed| slowed.calls).reduce(f64::max)?;
        let cut = Cut::new(keyspace, calls);
        let is_cut_here = self.cut(&cut);
        let is_cut_elsewhere = self.ask_all(CUT, &cut).await.contains(&true);
        (is_cut_here || is_cut_elsewhere).then(|| entitled().map(|slowed| slowed.keyspace).collect())
    }

    /// The answers of the peers that give one. Those of 0.24.0 and earlier do not.
    async fn ask_all<A: Message + Default>(&self, method: &'static str, question: &impl Message) -> Vec<A> {
        let peers = self.peers().filter(|peer| self.0.transport.can_forward(*peer));
        let answers = peers.map(|peer| self.forward(Hop::own(peer, method, GroupId(0), TIMEOUT), question));
        join_all(answers).await.into_iter().flatten().collect()
    }

    /// Answers [`CUT`].
    pub(crate) fn answer_cut(&self, question: Bytes) -> Result<Vec<u8>, Failure> {
        Ok((self.0.options.paces_keyspaces && self.cut(&decode(question)?)).encode_to_vec())
    }
}
