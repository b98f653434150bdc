//! Evaluates a consistency check: finds the tally that a majority of the voters has at one index.

use crate::group::consensus::types::Membership;
use crate::group::leader::quorum_clock::reached_by_quorum;
use dtkv_node_base::ids::NodeId;
use dtkv_node_base::peer_v1::TallyReport;
use dtkv_node_base::tally::Tally;
use std::collections::BTreeMap;

/// The answers of the members, including this replica. Those that gave none are missing.
pub(super) type Reports = BTreeMap<NodeId, TallyReport>;

/// What the answers so far show.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Ruling {
    /// A majority of the voters has this tally.
    Majority(Tally),
    /// Voters differ, and no majority is known.
    Dispute,
    /// Too few voters have a tally, and those agree.
    TooFew,
}

pub(super) fn ruling(members: &Membership, reports: &Reports) -> Ruling {
    let tally_of = |node: NodeId| reports.get(&node)?.tally.map(Tally::from);
    let tallies: Vec<Tally> = members.voter_ids().filter_map(tally_of).collect();
    let has_quorum = |tally: &Tally| {
        reached_by_quorum(members, |node| (tally_of(node)? == *tally).then_some(())).is_some()
    };
    // Another replica may have reached a voter that is gone by now.
    let reported = || reports.values().find_map(|report| report.majority).map(Tally::from);
    match tallies.iter().copied().find(has_quorum).or_else(reported) {
        Some(tally) => Ruling::Majority(tally),
        None if tallies.iter().any(|tally| *tally != tallies[0]) => Ruling::Dispute,
        None => Ruling::TooFew,
    }
}

/// Whether asking again may show more. A damaged replica asks for a new comparison once it is repaired.
pub(super) fn is_open(members: &Membership, reports: &Reports) -> bool {
    let may_answer =
        |report: &TallyReport| report.tally.is_none() && (!report.is_missed || report.is_damaged);
    members.voter_ids().any(|node| reports.get(&node).is_none_or(may_answer))
}

/// Describes which replica has which tally.
pub(super) fn describe(index: u64, reports: &Reports) -> String {
    let has =
        |(node, report): (&NodeId, &TallyReport)| Some(format!("{node} has {}", Tally::from(report.tally?)));
    format!("at index {index}, {}", reports.iter().filter_map(has).collect::<Vec<_>>().join(", "))
}

#[cfg(test)]
mod tests {
    use super::*;
    use dtkv_node_base::peer_v1 as pb;

    fn tally(records: u64) -> pb::Tally {
        pb::Tally { records, checksum: 0 }
    }

    /// Node 9 is a learner. A tally of 0 stands for a replica that has missed the comparison.
    fn evaluate(configs: &[&[u64]], tallies: &[(u64, u64)]) -> (Ruling, bool) {
        let configs = configs.iter().map(|voters| voters.iter().copied().map(NodeId).collect()).collect();
        let members = Membership::new_with_defaults(configs, [NodeId(9)]);
        let report = |&(node, records): &(u64, u64)| {
            let tally = (records > 0).then(|| tally(records));
            (NodeId(node), TallyReport { tally, is_missed: records == 0, ..TallyReport::default() })
        };
        let reports = tallies.iter().map(report).collect();
        (ruling(&members, &reports), is_open(&members, &reports))
    }

    #[test]
    fn only_a_majority_of_the_voters_decides() {
        let three: &[&[u64]] = &[&[1, 2, 3]];
        let majority = |records| Ruling::Majority(tally(records).into());
        assert_eq!(evaluate(three, &[(1, 5), (2, 7), (3, 7)]), (majority(7), false));
        assert_eq!(evaluate(three, &[(1, 5), (2, 5)]), (majority(5), true));
        assert_eq!(evaluate(three, &[(1, 5), (2, 6), (3, 7)]), (Ruling::Dispute, false));
        assert_eq!(evaluate(three, &[(1, 5), (2, 6), (9, 6)]), (Ruling::Dispute, true));
        assert_eq!(evaluate(three, &[(1, 5), (9, 6)]), (Ruling::TooFew, true));
        assert_eq!(evaluate(three, &[(1, 5), (2, 0), (3, 0)]), (Ruling::TooFew, false));
        assert_eq!(evaluate(&[&[1, 2]], &[(1, 5), (2, 6)]), (Ruling::Dispute, false));
        assert_eq!(evaluate(&[&[1]], &[(1, 5), (9, 6)]), (majority(5), false));
        let joint: &[&[u64]] = &[&[1, 2, 3], &[3, 4, 5]];
        assert_eq!(evaluate(joint, &[(1, 5), (2, 5), (3, 6), (4, 6), (5, 6)]), (Ruling::Dispute, false));
    }

    #[test]
    fn a_majority_that_another_replica_has_seen_counts() {
        let members = Membership::new_with_defaults(vec![[1, 2, 3].map(NodeId).into()], []);
        let own = TallyReport { tally: Some(tally(5)), ..TallyReport::default() };
        let outvoted = TallyReport { tally: Some(tally(6)), majority: Some(tally(5)), ..own };
        let reports = Reports::from([(NodeId(2), own), (NodeId(3), outvoted)]);
        assert_eq!(ruling(&members, &reports), Ruling::Majority(tally(5).into()));
    }
}
