//! How willing and able another node is to lead more groups, as reported in its roll calls (the heartbeats between
//! nodes).

use dtkv_contract::leaders::PRIORITY_DEFAULT;
use dtkv_node_base::ids::NodeId;
use dtkv_node_base::peer_v1 as pb;
use std::time::{Duration, Instant};

/// The last report of a node.
#[derive(Clone, Debug)]
pub struct Candidacy {
    /// Number of groups that it leads.
    pub leads: u32,
    /// The node's leader priority.
    pub priority: u32,
    /// The nodes that it cannot reach.
    pub lost: Vec<NodeId>,
    /// Since when the node has accepted leaders without a break; None if it accepts none.
    takes_since: Option<Instant>,
    /// When the next report is overdue.
    expires: Instant,
}

impl Candidacy {
    /// The candidacy after a roll call. It expires after `valid`.
    pub fn after(
        before: Option<&Candidacy>,
        roll: &pb::RollCall,
        now: Instant,
        valid: Duration,
    ) -> Candidacy {
        let of_earlier_release =
            pb::Candidacy { takes_leaders: roll.takes_leaders, priority: PRIORITY_DEFAULT, lost: Vec::new() };
        let report = roll.candidacy.as_ref().unwrap_or(&of_earlier_release);
        let since = before.filter(|before| now <= before.expires).and_then(|before| before.takes_since);
        Candidacy {
            leads: roll.leads,
            priority: report.priority,
            lost: report.lost.iter().copied().map(NodeId).collect(),
            takes_since: report.takes_leaders.then(|| since.unwrap_or(now)),
            expires: now + valid,
        }
    }

    /// Whether the node accepts leaders, and has done so for at least `calm`.
    pub fn is_steady(&self, now: Instant, calm: Duration) -> bool {
        now <= self.expires && self.takes_since.is_some_and(|since| now >= since + calm)
    }

    /// Orders successors: a node with a higher rank is asked first.
    pub fn rank(known: Option<&Candidacy>) -> (bool, u32) {
        known.map_or((true, PRIORITY_DEFAULT), |known| (known.takes_since.is_some(), known.priority))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    #[test]
    fn a_node_is_steady_only_after_reports_without_a_gap_or_a_refusal() {
        let start = dtkv_node_base::clock::now();
        let is_steady_at = |second: u32, reports: &[(u32, bool)]| {
            let mut known = None;
            for &(at, takes_leaders) in reports {
                let roll = pb::RollCall { takes_leaders, ..Default::default() };
                known = Some(Candidacy::after(known.as_ref(), &roll, start + SECOND * at, SECOND));
            }
            known.is_some_and(|known| known.is_steady(start + SECOND * second, SECOND * 2))
        };
        assert!(is_steady_at(2, &[(0, true), (1, true), (2, true)]));
        assert!(!is_steady_at(1, &[(0, true), (1, true)]), "too early");
        assert!(!is_steady_at(2, &[(0, true), (1, false), (2, true)]), "it refused");
        assert!(!is_steady_at(3, &[(0, true), (2, true), (3, true)]), "it was silent");
        assert!(!is_steady_at(4, &[(0, true), (1, true), (2, true)]), "it is silent");
    }
}
