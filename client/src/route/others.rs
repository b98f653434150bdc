//! Looks for the next leader while a node does not answer. The node keeps its groups until another one leads them.

use super::{Router, Topology, Wanted, Way, ask, ask_node};
use crate::channel::{Address, Channels};
use futures::StreamExt;
use futures::stream::FuturesUnordered;
use rustc_hash::FxHashSet;
use std::time::Duration;
use tokio::time::{Instant, timeout};

/// The pause between two questions grows with the silence, up to this.
const PAUSE_MAX: Duration = Duration::from_secs(1);
/// How long to wait for further nodes once one has answered. The client soon asks again.
const STRAGGLER_TIMEOUT: Duration = Duration::from_millis(100);
/// A node that works answers a simple question within this time.
const ALIVE_MAX: Duration = Duration::from_millis(500);

impl Topology {
    /// Follows these answers for groups whose leader is silent.
    fn follow(&mut self, answers: Topology, silent: &FxHashSet<Address>) {
        for (group, answer) in answers.groups {
            let known = self.groups.get_mut(&group).and_then(|route| route.leader.as_mut());
            if let (Some(known), Some(next)) = (known, answer.leader)
                && silent.contains(&known.address)
                && next.address != known.address
            {
                *known = next;
            }
        }
    }
}

impl Router {
    /// Asks all other nodes who leads the groups of silent ones. Does nothing if the client has asked recently, so that
    /// any number of requests can call this repeatedly.
    pub async fn ask_others(&self, channels: &Channels, silent: &FxHashSet<Address>, silence: Duration) {
        let mut asked = self.asked_others.lock().await;
        if asked.is_some_and(|at| at.elapsed() < (silence / 4).min(PAUSE_MAX)) {
            return;
        }
        *asked = Some(Instant::now());
        let others = self.addresses().into_iter().filter(|address| !silent.contains(address));
        let mut answers: FuturesUnordered<_> = others.map(|address| ask(channels, address)).collect();
        // Apart from what is known, because a silent leader may have the highest term that the client has seen.
        let mut topology = Topology::default();
        let mut patience = Duration::MAX;
        while let Ok(Some((address, answer))) = timeout(patience, answers.next()).await {
            if let Ok((nodes, groups)) = answer {
                patience = STRAGGLER_TIMEOUT;
                topology.absorb(&address, &nodes, &groups);
            }
        }
        self.topology.lock().follow(topology, silent);
        silent.iter().for_each(|address| self.note_silence(address));
    }

    /// A way for a request to another node than `here`.
    pub fn way_elsewhere(&self, group: u32, wanted: Wanted, here: &Address) -> Option<Way> {
        // Replicas take turns, so the second one differs.
        let mut ways = (0..2).filter_map(|_| self.way(group, wanted));
        ways.find(|way| way.address != *here)
    }
}

/// Whether a node does not even answer a simple question, and no transfer explains that. Otherwise it is only slow.
pub(crate) async fn is_hung(channels: &Channels, address: &Address) -> bool {
    let answer = timeout(ALIVE_MAX, ask_node(channels, address)).await;
    !matches!(answer, Ok(Ok(_))) && !channels.is_transferring(address)
}

#[cfg(test)]
mod tests {
    use super::super::tests::{leader, status, topology};
    use super::*;
    use crate::v1::Role;

    fn followed(answers: Topology, silent: &str) -> Option<String> {
        let mut known = topology(&[status(1, Role::Leader, 7, 1)]);
        known.follow(answers, &FxHashSet::from_iter([silent.into()]));
        leader(&known).map(str::to_owned)
    }

    #[test]
    fn a_silent_leader_is_left_when_others_name_the_next() {
        let next = || topology(&[status(2, Role::Leader, 8, 2), status(3, Role::Follower, 7, 1)]);
        assert_eq!(followed(next(), "n1:9332").as_deref(), Some("n2:9332"));
        assert_eq!(followed(next(), "n3:9332").as_deref(), Some("n1:9332"), "it answers");
    }

    #[test]
    fn a_silent_leader_keeps_its_group_while_others_name_it_or_nobody() {
        let same = topology(&[status(2, Role::Follower, 7, 1), status(3, Role::Follower, 7, 1)]);
        assert_eq!(followed(same, "n1:9332").as_deref(), Some("n1:9332"));
        let nobody = topology(&[status(2, Role::Candidate, 8, 0), status(3, Role::Follower, 8, 0)]);
        assert_eq!(followed(nobody, "n1:9332").as_deref(), Some("n1:9332"));
    }

    #[test]
    fn a_deposed_leader_is_not_followed() {
        let old = topology(&[status(3, Role::Leader, 6, 3), status(2, Role::Follower, 7, 1)]);
        assert_eq!(followed(old, "n1:9332").as_deref(), Some("n1:9332"));
    }
}
