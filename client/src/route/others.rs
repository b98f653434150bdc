//! Looks for the next leader while a node does not answer. The node keeps its groups until another one leads them.

use super::{Hop, Router, Topology, Wanted, ask_node, query_node};
use crate::channel::{Address, Channels};
use futures::StreamExt;
use futures::stream::FuturesUnordered;
use rustc_hash::FxHashSet;
use std::time::Duration;
use tokio::time::{Instant, timeout};

/// The interval between two probes grows with the silence, up to this limit.
const PAUSE_MAX: Duration = Duration::from_secs(1);
/// How long to wait for further nodes once one has answered. The client soon asks again.
const STRAGGLER_TIMEOUT: Duration = Duration::from_millis(100);
/// A working node answers a probe within this time.
const ALIVE_MAX: Duration = Duration::from_millis(500);

impl Topology {
    /// Adopts the new leaders in these answers, for groups whose known leader is silent. A leader with a lower term may
    /// be a deposed one that has answered first, or that of a recreated group. Only the latter is ready.
    fn follow(&mut self, answers: Topology, silent: &FxHashSet<Address>) {
        for (group, answer) in answers.groups {
            let known = self.groups.get_mut(&group).and_then(|route| route.leader.as_mut());
            if let (Some(known), Some(next)) = (known, answer.leader)
                && silent.contains(&known.address)
                && next.address != known.address
                && (next.term >= known.term || next.is_ready)
            {
                *known = next;
            }
        }
    }

    /// Whether requests on this route can expect an answer: its node answers probes, and no other leader is known.
    fn is_only_slow(&self, group: u32, hop: &Hop) -> bool {
        let Some(route) = self.groups.get(&group) else { return false };
        let has_other_leader = route.leader.as_ref().is_some_and(|reported| {
            if hop.is_relayed { reported.term > route.relayed_term } else { reported.address != hop.address }
        });
        self.reviewed.contains(&hop.address) && !has_other_leader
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
        let mut answers: FuturesUnordered<_> = others.map(|address| query_node(channels, address)).collect();
        // Collect the answers separately, because a silent leader may have the highest term that the client has seen.
        let mut topology = Topology::default();
        let mut wait_max = Duration::MAX;
        while let Ok(Some((address, answer))) = timeout(wait_max, answers.next()).await {
            if let Ok((nodes, groups)) = answer {
                wait_max = STRAGGLER_TIMEOUT;
                topology.absorb(&address, &nodes, &groups);
            }
        }
        self.topology.lock().follow(topology, silent);
        silent.iter().for_each(|address| self.record_silence(address));
    }

    /// A route to another node for a request that waits `here`. Moving a request discards its answer, so the start or
    /// end of a detour is no reason to move: with slow commits, the request would move again before each answer.
    pub fn hop_elsewhere(&self, group: u32, wanted: Wanted, here: &Hop) -> Option<Hop> {
        if wanted != Wanted::AnyReplica && self.topology.lock().is_only_slow(group, here) {
            return None;
        }
        // Replicas are chosen by round robin, so the second route differs from the first.
        let mut ways = (0..2).filter_map(|_| self.hop(group, wanted));
        ways.find(|hop| hop.address != here.address)
    }
}

/// Whether a node does not even answer a probe, and no slow transfer explains that. Otherwise it is only slow.
pub(crate) async fn is_hung(channels: &Channels, address: &Address) -> bool {
    let answer = timeout(ALIVE_MAX, ask_node(channels, address)).await;
    !matches!(answer, Ok(Ok(_))) && !channels.is_transferring(address)
}

#[cfg(test)]
mod tests {
    use super::super::tests::{leader, status, topology};
    use super::*;
    use crate::v1::{GroupStatus, Role};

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
    fn requests_stay_with_a_leader_or_relay_that_answers_questions() {
        let mut known = topology(&[status(1, Role::Leader, 7, 1)]);
        let hop = |node: u64, is_relayed| Hop { address: format!("n{node}:9332").into(), is_relayed };
        known.reviewed = vec!["n1:9332".into(), "n2:9332".into()];
        assert!(!known.is_only_slow(1, &hop(2, true)), "it has forwarded to an earlier leader");
        known.groups.get_mut(&1).unwrap().relayed_term = 7;
        assert!(known.is_only_slow(1, &hop(1, false)));
        assert!(known.is_only_slow(1, &hop(2, true)));
        assert!(!known.is_only_slow(1, &hop(2, false)), "it does not lead");
        assert!(!known.is_only_slow(1, &hop(3, true)), "it has not answered");
        known.forget_leader(1, &"n1:9332".into());
        assert!(known.is_only_slow(1, &hop(1, false)), "another request has failed there");
    }

    #[test]
    fn a_deposed_leader_is_not_followed() {
        let old = topology(&[status(3, Role::Leader, 6, 3), status(2, Role::Follower, 7, 1)]);
        assert_eq!(followed(old, "n1:9332").as_deref(), Some("n1:9332"));
        let only_answer = topology(&[status(3, Role::Leader, 6, 3)]);
        assert_eq!(followed(only_answer, "n1:9332").as_deref(), Some("n1:9332"));
    }

    #[test]
    fn the_leader_of_a_group_that_has_begun_anew_is_followed() {
        let anew = topology(&[GroupStatus { ready: true, ..status(3, Role::Leader, 1, 3) }]);
        assert_eq!(followed(anew, "n1:9332").as_deref(), Some("n3:9332"));
    }
}
