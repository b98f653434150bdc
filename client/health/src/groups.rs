//! The faults of a group and of its replicas.

use super::FindingKind::*;
use super::finding::Fault;
use super::known::{self, KnownGroups};
use super::links::{self, BrokenLinks};
use super::zones::{self, NodeInputs};
use super::{GroupHealth, LAG_ENTRIES_MAX, NodeReport, ReplicaHealth, Reports, WAIT_MS_MAX};
use super::{nodes, splits, wording};
use crate::GroupInfo;
use crate::survey::newest_config;
use dtkv_contract::v1::{GroupStatus, Integrity, Role};
use dtkv_text::text::{age, count_of, size};
use std::collections::{BTreeMap, BTreeSet};

/// The current generation of a group, together with the reports that are needed to assess it.
struct Group<'a> {
    info: &'a GroupInfo,
    outgoing: &'a [u64],
    reports: &'a Reports,
    broken: &'a BrokenLinks<'a>,
}

pub(super) fn assess_group(
    all: &GroupInfo,
    reports: &Reports,
    broken: &BrokenLinks,
    known: &KnownGroups,
    node_inputs: &NodeInputs,
) -> (GroupHealth, Vec<Fault>) {
    let current = all.current();
    let info: &GroupInfo = &current;
    let outgoing = newest_config(&info.replicas).map_or(&[][..], |status| &status.outgoing_voters);
    let group = Group { info, outgoing, reports, broken };
    let leader = group.leader();
    let no_quorum = group.missing_quorum();
    let has_quorum = no_quorum.is_none();
    let obstacle = no_quorum
        .or_else(|| group.only_damage())
        .or_else(|| group.commit_obstacle(leader))
        .or_else(|| splits::parent_before_split(info, leader?, reports));
    let can_commit = obstacle.is_none();
    let mut faults = Vec::from_iter(obstacle);
    let mut members = BTreeMap::new();
    for node in group.members() {
        let fault = group.replica_fault(node, leader, can_commit);
        let lag_entries = group.lag(node, leader);
        members.insert(node, ReplicaHealth { fault: fault.as_ref().map(|fault| fault.kind), lag_entries });
        faults.extend(fault);
        let full = reports.identity(node).into_iter().flat_map(|identity| nodes::fullness(node, identity));
        faults.extend(full);
    }
    faults.extend(all.replicas.iter().filter_map(|replica| group.left_over(replica, &members)));
    faults.extend(group.placement_faults(known, node_inputs));
    let is_disputed = group.running().any(|status| status.integrity() == Integrity::Disputed);
    if is_disputed {
        faults.push(Fault::new(Disputed, [], ""));
    }
    if splits::is_unopened_child(all, reports) {
        faults.clear();
    } else if let Some(rivals) = all.rivals() {
        // The other faults are those of one rival, and their advice would be refused.
        let nodes = Vec::from_iter(all.replicas.iter().map(|replica| replica.node_id));
        faults = vec![Fault::new(RivalGenerations, nodes, format!("g{} has {rivals}", all.group_id))];
    }
    faults.iter_mut().for_each(|fault| fault.group = Some(info.group_id));
    let warnings = faults.iter().filter_map(|fault| wording::words(fault, "").of_group).collect();
    (GroupHealth { leader, has_quorum, can_commit: can_commit && !is_disputed, members, warnings }, faults)
}

impl Group<'_> {
    fn voters(&self) -> BTreeSet<u64> {
        self.info.voters.iter().chain(self.outgoing).copied().collect()
    }

    /// The voters and learners. Replicas that cannot be opened know no configuration, so if none is known, the nodes
    /// with a replica count as the members.
    fn members(&self) -> BTreeSet<u64> {
        if self.info.voters.is_empty() {
            self.info.replicas.iter().map(|status| status.node_id).collect()
        } else {
            self.voters().into_iter().chain(self.info.learners.iter().copied()).collect()
        }
    }

    fn status(&self, node: u64) -> Option<&GroupStatus> {
        self.info.replicas.iter().find(|status| status.node_id == node)
    }

    fn has_slow_syncs(&self, node: u64) -> bool {
        self.reports.health(node).is_some_and(nodes::has_slow_syncs)
    }

    /// Whether the node runs, but nothing is known about its replicas.
    fn is_unseen(&self, node: u64) -> bool {
        match self.reports.nodes.get(&node) {
            Some(NodeReport::Outdated | NodeReport::OutOfReach) => true,
            Some(NodeReport::Silent(_)) => self.reports.is_heard(node),
            _ => false,
        }
    }

    fn runs(&self, node: u64) -> bool {
        self.status(node).map_or_else(|| self.is_unseen(node), |status| !has_stopped(status))
    }

    fn votes(&self, node: u64) -> bool {
        self.runs(node) && self.status(node).is_none_or(|status| !status.gone_back)
    }

    fn running(&self) -> impl Iterator<Item = &GroupStatus> {
        self.members().into_iter().filter_map(|node| self.status(node)).filter(|status| !has_stopped(status))
    }

    /// The leader that is ready, or would be if it could commit. If the leader's node sent no report, relies on its
    /// followers.
    fn leader(&self) -> Option<u64> {
        let named = |status: &GroupStatus| match status.role() {
            Role::Leader => Some((status.term, status.node_id)),
            _ => self.is_unseen(status.leader_id).then_some((status.term, status.leader_id)),
        };
        self.running()
            .filter(|status| status.ready || status.commit_wait_ms > 0)
            .filter_map(named)
            .max()
            .map(|(_, node)| node)
    }

    /// If the voters that satisfy `counts` are no majority, returns their number, like `1 of 3`. In a joint
    /// configuration, checks the outgoing voters too.
    fn shortfall(&self, counts: impl Fn(u64) -> bool) -> Option<String> {
        let sets =
            std::iter::once(&self.info.voters[..]).chain(Some(self.outgoing).filter(|set| !set.is_empty()));
        let mut counted = sets.map(|set| (set.iter().filter(|node| counts(**node)).count(), set.len()));
        counted.find(|(some, all)| 2 * some <= *all).map(|(some, all)| format!("{some} of {all}"))
    }

    fn missing_quorum(&self) -> Option<Fault> {
        let lacking = |kind, shortfall: Option<String>| Some(Fault::new(kind, [], shortfall?));
        let fault = lacking(NoQuorum, self.shortfall(|node| self.runs(node)))
            .or_else(|| lacking(QuorumWentBack, self.shortfall(|node| self.votes(node))))?;
        // Replicas that have lost all data leave nothing for a revival or for `accept-loss` to continue from. Report
        // that only if all nodes have answered, because a silent node may have the data.
        let have_all_answered = self.reports.nodes.values().all(|it| matches!(it, NodeReport::Answered(_)));
        Some(if have_all_answered && self.info.has_lost_all_data() {
            Fault::new(DataLost, [], "")
        } else {
            fault
        })
    }

    fn only_damage(&self) -> Option<Fault> {
        let is_damaged =
            |node| self.status(node).is_some_and(|status| status.integrity() == Integrity::Damaged);
        let mut running = self.members().into_iter().filter(|node| self.runs(*node));
        running.all(is_damaged).then(|| Fault::new(NoSoundReplica, [], ""))
    }

    /// Why the group cannot commit although a majority runs.
    fn commit_obstacle(&self, leader: Option<u64>) -> Option<Fault> {
        let has_stalled = |node| self.reports.health(node).is_some_and(nodes::is_stalled);
        if let Some(leader) = leader {
            let helps =
                |node| self.votes(node) && !has_stalled(node) && !self.broken.contains_key(&(leader, node));
            let is_waiting = self
                .status(leader)
                .is_some_and(|status| !status.ready || status.commit_wait_ms > WAIT_MS_MAX);
            if !is_waiting && self.shortfall(helps).is_none() {
                return None;
            }
        }
        let voters = self.voters();
        let stalled: Vec<u64> = voters.iter().copied().filter(|node| has_stalled(*node)).collect();
        let mut broken = self.broken.clone();
        broken.retain(|(from, to), _| {
            voters.contains(from) && voters.contains(to) && leader.is_none_or(|leader| leader == *from)
        });
        let mut blamed: BTreeSet<u64> = broken.keys().map(|(from, _)| *from).collect();
        blamed.extend(&stalled);
        let slow: Vec<u64> = voters.iter().copied().filter(|node| self.has_slow_syncs(*node)).collect();
        blamed.extend(&slow);
        let link_faults = links::faults(self.reports, &broken);
        let mut causes: Vec<String> = link_faults.iter().map(wording::broken_links).collect();
        causes.extend(wording::stalled_disks(&stalled));
        causes.extend(wording::slow_disks(&slow));
        let cause = match link_faults.first() {
            Some(link) => link.cause,
            None if !stalled.is_empty() => Some(DiskStalled),
            None => (!slow.is_empty()).then_some(SyncsSlow),
        };
        let mut sound = self.running().filter(|status| status.integrity() != Integrity::Damaged).peekable();
        if sound.peek().is_some() && sound.all(|status| status.unloaded_bytes > 0) {
            causes.push("no sound replica fits into the memory of its node".to_owned());
        }
        if let (Some(leader), true) = (leader, causes.is_empty()) {
            blamed.insert(leader);
            causes.push(format!("the writes that n{leader} has proposed make no progress"));
        }
        let kind = if leader.is_some() { NoProgress } else { NoLeader };
        Some(Fault::new(kind, Vec::from_iter(blamed), causes.join(", and ")).caused_by(cause))
    }

    /// The fault of a replica that is of another generation, or on a node that is no member.
    fn left_over(&self, replica: &GroupStatus, members: &BTreeMap<u64, ReplicaHealth>) -> Option<Fault> {
        let node = replica.node_id;
        match self.status(node) {
            None => Some(Fault::new(GenerationLeftOver, [node], replica.generation.to_string())),
            Some(_) => (!members.contains_key(&node)).then(|| Fault::new(ReplicaLeftOver, [node], "")),
        }
    }

    /// What is wrong with the number of the voters, and with their zones.
    fn placement_faults(&self, known: &KnownGroups, node_inputs: &NodeInputs) -> Vec<Fault> {
        let mut faults = Vec::from_iter(known::too_few_voters(known, self.info, self.reports));
        if !self.outgoing.is_empty() {
            faults.push(Fault::new(MembershipChanging, [], ""));
            return faults;
        }
        let is_requested = known.replica_count(self.info).is_requested;
        let surplus = known::too_many_voters(known, self.info, self.reports);
        faults.extend(surplus.map(|fault| Fault { is_requested, ..fault }));
        faults.extend(zones::fault(node_inputs, known, self.info));
        faults
    }

    /// The committed entries that a replica has not stored, or not applied. Reports are made at different times, so
    /// each difference is taken within one report.
    fn lag(&self, node: u64, leader: Option<u64>) -> u64 {
        let unstored = leader.and_then(|leader| self.status(leader)).and_then(|leader| {
            let peer = leader.peers.iter().find(|peer| peer.node_id == node)?;
            Some(leader.commit_index.saturating_sub(peer.match_index))
        });
        let unapplied = self.status(node).map(|own| own.commit_index.saturating_sub(own.applied_index));
        unstored.max(unapplied).unwrap_or(0)
    }

    /// The worst fault of a member's replica. Lesser faults are consequences of it, and are not reported.
    fn replica_fault(&self, node: u64, leader: Option<u64>, can_commit: bool) -> Option<Fault> {
        let mut peers =
            leader.and_then(|leader| self.status(leader)).into_iter().flat_map(|status| &status.peers);
        let gets_snapshot = peers.any(|peer| peer.node_id == node && peer.snapshot_in_flight);
        let lag = self.lag(node, leader);
        let (kind, detail) = match (self.status(node), self.reports.nodes.get(&node)) {
            (None, _) if self.info.missing.contains(&node) => (ReplicaMissing, String::new()),
            (None, Some(NodeReport::Silent(cause))) => (NodeDown, cause.clone()),
            (None, _) if !self.is_unseen(node) => (NodeDown, String::new()),
            (Some(own), _) if has_stopped(own) => (ReplicaStopped, own.failure.clone()),
            (Some(own), _) if own.unloaded_bytes > 0 => (ReplicaUnloaded, size(own.unloaded_bytes)),
            (Some(own), _) if own.integrity() == Integrity::Damaged => {
                (ReplicaDamaged, own.integrity_detail.clone())
            }
            (Some(own), _) if own.gone_back => (ReplicaWentBack, String::new()),
            (Some(own), _) if own.starved => (ReplicaStarved, format!("n{}", own.leader_id)),
            _ if gets_snapshot => (ReplicaBehind, "receives a snapshot".to_owned()),
            _ if lag > LAG_ENTRIES_MAX => {
                (ReplicaBehind, format!("is {} behind", count_of(lag, "entry", "entries")))
            }
            (Some(own), _) if can_commit && !own.ready => (ReplicaNotReady, last_contact(own)),
            _ => return None,
        };
        let waits_for_disk = matches!(kind, ReplicaStarved | ReplicaBehind | ReplicaNotReady);
        let cause = (waits_for_disk && self.has_slow_syncs(node)).then_some(SyncsSlow);
        Some(Fault::new(kind, [node], detail).caused_by(cause))
    }
}

fn has_stopped(status: &GroupStatus) -> bool {
    !status.failure.is_empty() && status.unloaded_bytes == 0 || status.role() == Role::Shutdown
}

/// Shows whether a replica is not ready because it is disconnected, or because it has to catch up.
fn last_contact(status: &GroupStatus) -> String {
    let peer = if status.role() == Role::Leader { "a quorum" } else { "a leader" };
    match status.last_contact_ms {
        u64::MAX => format!("has never had contact with {peer}"),
        ms => format!("had contact with {peer} {} ago", age(ms)),
    }
}
