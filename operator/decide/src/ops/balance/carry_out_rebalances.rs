//! Proposes moves for each rebalance object, and carries them out once the proposal is approved by its hash.
//!
//! The best groups to move change with every election and as groups grow, so a rebalance is planned again in every
//! reconcile. An approval therefore covers the result, not single moves: how many replicas each node loses and gets.

use super::{balance_leaders, balance_replicas};
use crate::decision::OperationKind::Balance;
use crate::draft::{Draft, list};
use crate::facts::Health;
use crate::observed::NodeId;
use crate::ops::OperationState;
use crate::ops::zones::repair_zones;
use crate::placement::{Move, MoveScope, PlacementInput, Plan, Planner, Transfer, plan_replicas, plan_zones};
use crate::policy::RebalanceMode;
use crate::rebalance::{Phase, Planned, Proposal, Rebalance, RebalanceStatus, Scope};
use dtkv_client::placement::digest;
use std::collections::{BTreeMap, BTreeSet};

/// Maximum number of moves and transfers in a proposal.
const MOST: usize = 100_000;
/// Moves and transfers of a proposal that its object shows.
const SHOWN: usize = 32;

/// The step that `status.operation` shows.
const CARRY_OUT: &str = "carry out the approved rebalance";
const MORE_URGENT: &str = "waits for more urgent operations";

/// The moves and transfers that a rebalance object needs now.
struct PendingMoves {
    plan: Plan,
    transfers: Vec<Transfer>,
}

impl PendingMoves {
    /// Replicas before leaderships, in the order of execution.
    fn in_order(&self) -> impl Iterator<Item = Planned> {
        let replica =
            |one: &Move| Planned { group: one.group, from: one.from, to: one.to, leader_only: false };
        let leadership =
            |one: &Transfer| Planned { group: one.group, from: one.from, to: one.to, leader_only: true };
        self.plan.moves.iter().map(replica).chain(self.transfers.iter().map(leadership))
    }

    fn len(&self) -> u32 {
        (self.plan.moves.len() + self.transfers.len()) as u32
    }

    /// Identifies the result. Leaderships count only if no replica moves, because they are planned again after that.
    fn hash(&self) -> String {
        let leader_only = self.plan.moves.is_empty();
        let mut changes: BTreeMap<NodeId, (u32, u32)> = BTreeMap::new();
        for one in self.in_order().filter(|one| one.leader_only == leader_only) {
            changes.entry(one.from).or_default().0 += 1;
            changes.entry(one.to).or_default().1 += 1;
        }
        let kind = if leader_only { 'l' } else { 'm' };
        let text: String =
            changes.iter().map(|(node, (lost, got))| format!("{kind}{node}-{lost}+{got};")).collect();
        digest(text.as_bytes())
    }
}

pub fn run(draft: &mut Draft) -> OperationState {
    let cluster = draft.cluster();
    let mut order: Vec<(&String, &Rebalance)> = cluster.rebalances.iter().collect();
    order.sort_by_key(|(name, object)| (object.status.phase != Phase::Running, object.created, *name));
    let mut state = OperationState::Idle;
    for (name, object) in order {
        let may_move = !draft.is_busy() && state == OperationState::Idle;
        let (status, begun) = if object.status.phase.is_final() {
            (object.status.clone(), OperationState::Idle)
        } else {
            advance(draft, object, may_move)
        };
        state = state.or(begun);
        draft.rebalances.insert(name.clone(), status);
    }
    state
}

/// Computes the new status of a rebalance object, and begins its moves if `may_move` is set.
fn advance(draft: &mut Draft, object: &Rebalance, may_move: bool) -> (RebalanceStatus, OperationState) {
    let status = object.status.clone();
    let rests = |phase, message| (RebalanceStatus { phase, message, ..status.clone() }, OperationState::Idle);
    if object.stop {
        return rests(Phase::Stopped, "stopped".into());
    }
    if let Some(why) = impossible(draft, object) {
        return rests(Phase::Failed, why);
    }
    if !draft.facts.all_confirmed() {
        return rests(status.phase, "waits for every group to have a leader".into());
    }
    let aim = aim(draft, object);
    // The planner skips unhealthy groups and nodes, so its plan is too small during a fault. That must not end a
    // rebalance, and nobody may approve such a plan: it would grow once the fault is over.
    let is_shown = status.proposal.as_ref().is_some_and(|known| known.hash == aim.hash());
    let would_ask = status.phase != Phase::Running && !object.automatic && !is_shown;
    if draft.facts.is_faulty() && (aim.len() == 0 || would_ask) {
        return rests(status.phase, waits_for_health(draft));
    }
    let status = match status.phase {
        Phase::Running => resume(draft, object, &aim, may_move),
        _ => propose(object, &aim, may_move),
    };
    let state = match status.phase {
        Phase::Running if may_move => begin(draft, object, &aim),
        Phase::Running => OperationState::blocked(Balance, CARRY_OUT, "more urgent operations"),
        _ => OperationState::Idle,
    };
    (status, state)
}

fn waits_for_health(draft: &Draft) -> String {
    if draft.facts.down().next().is_some() {
        return format!("waits for nodes that are down: {}", list(draft.facts.down()));
    }
    let unhealthy = draft.facts.groups.iter().filter(|(_, group)| group.health != Health::Healthy);
    format!("waits for groups that are not healthy: {}", list(unhealthy.map(|(id, _)| id)))
}

fn impossible(draft: &Draft, object: &Rebalance) -> Option<String> {
    let unknown = object.nodes.iter().find(|id| !draft.facts.nodes.contains_key(id));
    if let Some(unknown) = unknown {
        return Some(format!("node {unknown} is not part of this cluster"));
    }
    let named = matches!(object.mode, Scope::AddNodes | Scope::RemoveNodes);
    if named && object.nodes.is_empty() {
        return Some("this mode needs spec.nodes".into());
    }
    let undone = draft.cluster().policy.rebalance.mode != RebalanceMode::Manual;
    (object.mode == Scope::RemoveNodes && undone).then(|| {
        "automatic balancing would move the replicas back; set the cluster's rebalance mode to Manual, or drain the nodes".into()
    })
}

fn aim(draft: &Draft, object: &Rebalance) -> PendingMoves {
    let mut placement_input = draft.facts.after_moves(&draft.memory);
    placement_input.by_bytes = true;
    let nodes: BTreeSet<NodeId> = object.nodes.iter().copied().collect();
    let some = (!nodes.is_empty()).then(|| nodes.clone());
    let plan =
        balance_replicas::around_failed_learners(placement_input, |placement_input| match object.mode {
            Scope::Full => full(placement_input.clone()),
            Scope::AddNodes => {
                plan_replicas(placement_input, &MoveScope { from: None, to: some.clone() }, MOST)
            }
            Scope::RemoveNodes => away(placement_input, &nodes),
            Scope::ZoneRepair => plan_zones(placement_input, MOST),
            Scope::LeadersOnly => Plan::default(),
        });
    let with_leaders = matches!(object.mode, Scope::Full | Scope::LeadersOnly);
    let transfers = if with_leaders { balance_leaders::plan(draft, MOST) } else { Vec::new() };
    PendingMoves { plan, transfers }
}

/// Repairs zones first, and then balances replicas.
fn full(mut placement_input: PlacementInput) -> Plan {
    let mut plan = plan_zones(&placement_input, MOST);
    for one in &plan.moves {
        placement_input.apply(one.group, Some(one.from), Some(one.to));
        placement_input.groups.entry(one.group).and_modify(|group| group.movable = false);
    }
    let rest = plan_replicas(&placement_input, &MoveScope::default(), MOST);
    plan.moves.extend(rest.moves);
    plan.after = rest.after;
    plan
}

fn away(placement_input: &PlacementInput, nodes: &BTreeSet<NodeId>) -> Plan {
    let mut planner = Planner::new(placement_input);
    let mut plan = Plan { before: planner.cost(), ..Plan::default() };
    for (&group, placed) in &placement_input.groups {
        if !placed.movable {
            continue;
        }
        for &from in placed.voters.intersection(nodes) {
            if let Some(to) = planner.best_target(group, Some(from), |to| nodes.contains(&to)) {
                planner.apply(group, Some(from), Some(to));
                plan.moves.push(Move { group, from, to, bytes: placed.bytes });
            }
        }
    }
    plan.after = planner.cost();
    plan
}

fn proposal(aim: &PendingMoves) -> Proposal {
    Proposal {
        hash: aim.hash(),
        moves: aim.plan.moves.len() as u32,
        transfers: aim.transfers.len() as u32,
        bytes: aim.plan.bytes(),
        imbalance_before: aim.plan.before,
        imbalance_after: aim.plan.after,
        first: aim.in_order().take(SHOWN).collect(),
    }
}

/// Computes the status of a rebalance that is not running yet. It begins when the current hash of its proposal is
/// approved.
fn propose(object: &Rebalance, aim: &PendingMoves, may_move: bool) -> RebalanceStatus {
    let proposal = proposal(aim);
    // Keeps the figures while the moves are the same, so that writes to the store do not change the status.
    let is_same = |known: &Proposal| {
        (&known.hash, &known.first, known.transfers) == (&proposal.hash, &proposal.first, proposal.transfers)
    };
    let known = object.status.proposal.clone().filter(is_same);
    let proposal = known.unwrap_or(proposal);
    let total = proposal.moves + proposal.transfers;
    let approved = object.automatic || object.approved.as_ref() == Some(&proposal.hash);
    let (phase, message) = match &object.approved {
        _ if total == 0 => (Phase::Completed, "nothing has to move".into()),
        _ if approved && may_move => (Phase::Running, String::new()),
        _ if approved => (Phase::ProposalReady, MORE_URGENT.into()),
        Some(old) => {
            let message = format!(
                "the approved proposal {old} is not the current one; nothing moves until {} is approved",
                proposal.hash
            );
            (Phase::ProposalReady, message)
        }
        None => (Phase::ProposalReady, format!("waits for the approval of {}", proposal.hash)),
    };
    RebalanceStatus { phase, message, total, proposal: Some(proposal), ..RebalanceStatus::default() }
}

fn resume(draft: &Draft, object: &Rebalance, aim: &PendingMoves, may_move: bool) -> RebalanceStatus {
    let status = object.status.clone();
    let left = aim.len();
    if left == 0 && draft.memory.moves.is_empty() {
        let phase = Phase::Completed;
        let done = status.total;
        return RebalanceStatus { phase, done, message: String::new(), ..status };
    }
    let done = status.done.max(status.total.saturating_sub(left));
    let message = if may_move { "" } else { MORE_URGENT }.into();
    RebalanceStatus { done, message, ..status }
}

fn begin(draft: &mut Draft, object: &Rebalance, aim: &PendingMoves) -> OperationState {
    let moves = object.moves.unwrap_or(draft.cluster().policy.rebalance.moves);
    let begun = if object.mode == Scope::ZoneRepair {
        repair_zones::repair(draft, moves)
    } else if aim.plan.moves.is_empty() && draft.memory.moves.is_empty() {
        balance_leaders::carry_out(draft, &aim.transfers)
    } else {
        balance_replicas::carry_out(draft, &aim.plan, moves)
    };
    begun.or(OperationState::working(Balance, CARRY_OUT))
}

#[cfg(test)]
mod tests {
    use crate::policy::RebalanceMode;
    use crate::rebalance::{Phase, Proposal, Rebalance};
    use crate::simulation::{Event, Operator, World, assert_wanted, converge, live_through, policy};

    /// A cluster with an empty fourth node, and the rebalance `spread`, which waits for approval.
    fn proposed() -> (World, Operator, Proposal) {
        let mut world = World::new(policy(3, 6, 3), 0, 7);
        world.policy.rebalance.mode = RebalanceMode::Manual;
        let mut operator = Operator::new();
        live_through(&mut world, &mut operator, &[Event::Wait(30)]);
        world.policy.nodes = 4;
        converge(&mut world, &mut operator);
        assert_eq!(world.disk(4).unwrap().replicas.len(), 0);
        world.rebalances.insert("spread".into(), Rebalance::default());
        converge(&mut world, &mut operator);
        let status = world.rebalances["spread"].status.clone();
        assert_eq!(status.phase, Phase::ProposalReady);
        (world, operator, status.proposal.unwrap())
    }

    fn approve(world: &mut World, hash: &str) {
        world.rebalances.get_mut("spread").unwrap().approved = Some(hash.to_owned());
    }

    fn assert_carried_out(world: &mut World, operator: &mut Operator) {
        converge(world, operator);
        let status = &world.rebalances["spread"].status;
        assert_eq!(status.phase, Phase::Completed, "{status:?}");
        assert!(world.disk(4).unwrap().replicas.len() >= 4, "{status:?}");
        assert_wanted(world, operator);
    }

    #[test]
    fn a_rebalance_runs_only_with_the_hash_of_its_current_proposal() {
        let (mut world, mut operator, proposal) = proposed();
        assert_eq!(proposal.first.len() as u32, proposal.moves + proposal.transfers);
        let moves = proposal.first.iter().filter(|one| !one.leader_only);
        let is_right = |group: u32, from: u64| world.groups[&group].config.voters.contains(&from);
        assert!(moves.clone().all(|one| one.to == 4 && is_right(one.group, one.from)), "{proposal:?}");
        assert!(moves.count() >= 4, "{proposal:?}");

        approve(&mut world, "another");
        converge(&mut world, &mut operator);
        let status = &world.rebalances["spread"].status;
        assert_eq!(status.phase, Phase::ProposalReady);
        assert!(status.message.contains("not the current one"), "{status:?}");
        assert_eq!(world.disk(4).unwrap().replicas.len(), 0);
        approve(&mut world, &proposal.hash);
        assert_carried_out(&mut world, &mut operator);
    }

    #[test]
    fn an_approval_holds_although_groups_have_elected_other_leaders() {
        let (mut world, mut operator, proposal) = proposed();
        world.policy.rebalance.leaders = false;
        for one in proposal.first.iter().filter(|one| !one.leader_only) {
            world.groups.get_mut(&one.group).unwrap().leader = Some(one.from);
        }
        converge(&mut world, &mut operator);
        let shown = world.rebalances["spread"].status.proposal.as_ref().unwrap();
        assert_ne!(shown.first, proposal.first, "the status shows the moves that would be made now");
        approve(&mut world, &proposal.hash);
        assert_carried_out(&mut world, &mut operator);
    }

    #[test]
    fn an_approval_does_not_cover_a_node_that_was_added_since() {
        let (mut world, mut operator, proposal) = proposed();
        world.policy.nodes = 5;
        converge(&mut world, &mut operator);
        approve(&mut world, &proposal.hash);
        converge(&mut world, &mut operator);
        let status = &world.rebalances["spread"].status;
        assert!(
            status.phase == Phase::ProposalReady && status.message.contains(&proposal.hash),
            "{status:?}"
        );
        assert_eq!(world.disk(4).unwrap().replicas.len(), 0);
    }

    #[test]
    fn a_proposal_outlives_the_restart_of_a_node() {
        for node in [0, 3] {
            let (mut world, mut operator, proposal) = proposed();
            world.happen(&Event::KillPod(node));
            for _ in 0..20 {
                live_through(&mut world, &mut operator, &[Event::Wait(1)]);
                let status = &world.rebalances["spread"].status;
                let hash = &status.proposal.as_ref().unwrap().hash;
                assert_eq!((status.phase, hash), (Phase::ProposalReady, &proposal.hash), "{status:?}");
            }
            approve(&mut world, &proposal.hash);
            assert_carried_out(&mut world, &mut operator);
        }
    }

    #[test]
    fn nothing_is_proposed_while_a_node_is_down() {
        let (mut world, mut operator, whole) = proposed();
        world.rebalances.clear();
        live_through(&mut world, &mut operator, &[Event::Sick(0, 200), Event::Wait(20)]);
        world.rebalances.insert("spread".into(), Rebalance::default());
        live_through(&mut world, &mut operator, &[Event::Wait(5)]);
        let status = &world.rebalances["spread"].status;
        assert!(status.proposal.is_none() && status.message.contains("down: 1"), "{status:?}");
        world.end_faults();
        converge(&mut world, &mut operator);
        assert_eq!(world.rebalances["spread"].status.proposal.as_ref().unwrap().moves, whole.moves);
    }

    #[test]
    fn a_running_rebalance_does_not_end_with_the_restart_of_a_node() {
        let (mut world, mut operator, proposal) = proposed();
        approve(&mut world, &proposal.hash);
        live_through(&mut world, &mut operator, &[Event::Wait(1), Event::Sick(0, 200)]);
        live_through(&mut world, &mut operator, &[Event::Wait(20)]);
        assert_eq!(world.rebalances["spread"].status.phase, Phase::Running);
        world.end_faults();
        assert_carried_out(&mut world, &mut operator);
    }
}
