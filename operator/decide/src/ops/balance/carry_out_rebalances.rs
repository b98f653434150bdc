//! Proposes moves for each rebalance object, and carries them out once the proposal is approved by its hash. A running
//! rebalance is planned again in every reconcile: the approval covers the result, not single moves.

use super::{balance_leaders, balance_replicas};
use crate::decision::OperationKind::Balance;
use crate::draft::Draft;
use crate::observed::NodeId;
use crate::ops::Outcome;
use crate::ops::zones::repair_zones;
use crate::placement::{Between, Board, Move, Plan, Transfer, plan_replicas, plan_zones, proposal_hash};
use crate::policy::RebalanceMode;
use crate::rebalance::{Phase, Planned, Proposal, Rebalance, RebalanceStatus, Scope};
use std::collections::BTreeSet;

/// Most moves and transfers of a proposal.
const MOST: usize = 100_000;
/// Moves and transfers of a proposal that its object shows.
const SHOWN: usize = 32;

/// The step that `status.operation` shows.
const CARRY_OUT: &str = "carry out the approved rebalance";
const MORE_URGENT: &str = "waits for more urgent operations";

/// The moves that an object needs now.
struct Aim {
    plan: Plan,
    transfers: Vec<Transfer>,
}

impl Aim {
    /// Replicas before leaderships, in the order of execution.
    fn in_order(&self) -> impl Iterator<Item = Planned> {
        let replica =
            |one: &Move| Planned { group: one.group, from: one.from, to: one.to, leader_only: false };
        let leadership =
            |one: &Transfer| Planned { group: one.group, from: one.from, to: one.to, leader_only: true };
        self.plan.moves.iter().map(replica).chain(self.transfers.iter().map(leadership))
    }
}

pub fn run(draft: &mut Draft) -> Outcome {
    let cluster = draft.cluster();
    let mut order: Vec<(&String, &Rebalance)> = cluster.rebalances.iter().collect();
    order.sort_by_key(|(name, object)| (object.status.phase != Phase::Running, object.created, *name));
    let mut outcome = Outcome::Idle;
    for (name, object) in order {
        let may_move = !draft.is_busy() && outcome == Outcome::Idle;
        let (status, begun) = match object.status.phase.is_final() {
            true => (object.status.clone(), Outcome::Idle),
            false => advance(draft, object, may_move),
        };
        outcome = outcome.or(begun);
        draft.rebalances.insert(name.clone(), status);
    }
    outcome
}

/// The new status of an object. Only if `may_move`, something is moved for it.
fn advance(draft: &mut Draft, object: &Rebalance, may_move: bool) -> (RebalanceStatus, Outcome) {
    let status = object.status.clone();
    let rests = |phase, message| (RebalanceStatus { phase, message, ..status.clone() }, Outcome::Idle);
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
    let status = match status.phase {
        Phase::Running => resume(draft, object, &aim, may_move),
        _ => propose(object, &aim, may_move),
    };
    let outcome = match status.phase {
        Phase::Running if may_move => begin(draft, object, &aim),
        Phase::Running => Outcome::blocked(Balance, CARRY_OUT, "more urgent operations"),
        _ => Outcome::Idle,
    };
    (status, outcome)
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

fn aim(draft: &Draft, object: &Rebalance) -> Aim {
    let mut picture = draft.facts.settled(&draft.memory);
    picture.by_bytes = true;
    let nodes: BTreeSet<NodeId> = object.nodes.iter().copied().collect();
    let some = (!nodes.is_empty()).then(|| nodes.clone());
    let plan = match object.mode {
        Scope::Full => full(&mut picture),
        Scope::AddNodes => plan_replicas(&picture, &Between { from: None, to: some }, MOST),
        Scope::RemoveNodes => away(&picture, &nodes),
        Scope::ZoneRepair => plan_zones(&picture, MOST),
        Scope::LeadersOnly => Plan::default(),
    };
    let with_leaders = matches!(object.mode, Scope::Full | Scope::LeadersOnly);
    let transfers = if with_leaders { balance_leaders::plan(draft, MOST) } else { Vec::new() };
    Aim { plan, transfers }
}

/// Repairs zones first, and then balances replicas.
fn full(picture: &mut crate::placement::Picture) -> Plan {
    let mut plan = plan_zones(picture, MOST);
    for one in &plan.moves {
        if let Some(group) = picture.groups.get_mut(&one.group) {
            group.voters.remove(&one.from);
            group.voters.insert(one.to);
            group.movable = false;
        }
    }
    let rest = plan_replicas(picture, &Between::default(), MOST);
    plan.moves.extend(rest.moves);
    plan.after = rest.after;
    plan
}

fn away(picture: &crate::placement::Picture, nodes: &BTreeSet<NodeId>) -> Plan {
    let mut board = Board::new(picture);
    let mut plan = Plan { before: board.cost(), ..Plan::default() };
    for (&group, placed) in &picture.groups {
        for &from in placed.voters.intersection(nodes).filter(|_| placed.movable) {
            if let Some(to) = board.best_target(group, Some(from), |to| nodes.contains(&to)) {
                board.apply(group, Some(from), Some(to));
                plan.moves.push(Move { group, from, to, bytes: placed.bytes });
            }
        }
    }
    plan.after = board.cost();
    plan
}

fn proposal(aim: &Aim) -> Proposal {
    Proposal {
        hash: proposal_hash(
            aim.plan.moves.iter().map(|one| (one.group, one.from, one.to)),
            aim.transfers.iter().map(|one| (one.group, one.to)),
        ),
        moves: aim.plan.moves.len() as u32,
        transfers: aim.transfers.len() as u32,
        bytes: aim.plan.bytes(),
        imbalance_before: aim.plan.before,
        imbalance_after: aim.plan.after,
        first: aim.in_order().take(SHOWN).collect(),
    }
}

/// A proposal begins when its current hash is approved. If its moves have changed since the approval, so has its hash.
fn propose(object: &Rebalance, aim: &Aim, may_move: bool) -> RebalanceStatus {
    let proposal = proposal(aim);
    // The same moves are the same proposal, however much their groups have grown since.
    let known = object.status.proposal.clone().filter(|known| known.hash == proposal.hash);
    let proposal = known.unwrap_or(proposal);
    let total = proposal.moves + proposal.transfers;
    let approved = object.automatic || object.approved.as_ref() == Some(&proposal.hash);
    let (phase, message) = match &object.approved {
        _ if total == 0 => (Phase::Completed, "nothing has to move".into()),
        _ if approved && may_move => (Phase::Running, String::new()),
        _ if approved => (Phase::ProposalReady, MORE_URGENT.into()),
        Some(_) => {
            let message =
                "the approved proposal is not the current one; review the current one and approve it";
            (Phase::ProposalReady, message.into())
        }
        None => (Phase::ProposalReady, format!("waits for the approval of {}", proposal.hash)),
    };
    RebalanceStatus { phase, message, total, proposal: Some(proposal), ..RebalanceStatus::default() }
}

fn resume(draft: &Draft, object: &Rebalance, aim: &Aim, may_move: bool) -> RebalanceStatus {
    let status = object.status.clone();
    let left = (aim.plan.moves.len() + aim.transfers.len()) as u32;
    if left == 0 && draft.memory.moves.is_empty() {
        let (phase, done) = (Phase::Completed, status.total);
        return RebalanceStatus { phase, done, message: String::new(), ..status };
    }
    let done = status.done.max(status.total.saturating_sub(left));
    let message = if may_move { "" } else { MORE_URGENT }.into();
    RebalanceStatus { done, message, ..status }
}

fn begin(draft: &mut Draft, object: &Rebalance, aim: &Aim) -> Outcome {
    let moves = object.moves.unwrap_or(draft.cluster().policy.rebalance.moves);
    let begun = if object.mode == Scope::ZoneRepair {
        repair_zones::repair(draft, moves)
    } else if aim.plan.moves.is_empty() && draft.memory.moves.is_empty() {
        balance_leaders::carry_out(draft, &aim.transfers)
    } else {
        balance_replicas::carry_out(draft, &aim.plan, moves)
    };
    begun.or(Outcome::working(Balance, CARRY_OUT))
}

#[cfg(test)]
mod tests {
    use crate::policy::RebalanceMode;
    use crate::rebalance::{Phase, Rebalance};
    use crate::simulation::{Event, Operator, World, assert_wanted, live_through, policy, settle};

    #[test]
    fn a_rebalance_runs_only_with_the_hash_of_its_current_proposal() {
        let mut world = World::new(policy(3, 6, 3), 0, 7);
        world.policy.rebalance.mode = RebalanceMode::Manual;
        let mut operator = Operator::new();
        live_through(&mut world, &mut operator, &[Event::Wait(30)]);
        world.policy.nodes = 4;
        settle(&mut world, &mut operator);
        assert_eq!(world.disk(4).unwrap().replicas.len(), 0);
        world.rebalances.insert("spread".into(), Rebalance::default());
        settle(&mut world, &mut operator);
        let status = world.rebalances["spread"].status.clone();
        let proposal = status.proposal.unwrap();
        assert_eq!(status.phase, Phase::ProposalReady);
        assert_eq!(proposal.first.len() as u32, proposal.moves + proposal.transfers);
        let moves = proposal.first.iter().filter(|one| !one.leader_only);
        let is_right = |group: u32, from: u64| world.groups[&group].config.voters.contains(&from);
        assert!(moves.clone().all(|one| one.to == 4 && is_right(one.group, one.from)), "{proposal:?}");
        assert!(moves.count() >= 4, "{proposal:?}");

        let approve = |world: &mut World, hash: &str| {
            world.rebalances.get_mut("spread").unwrap().approved = Some(hash.to_owned());
        };
        approve(&mut world, "another");
        settle(&mut world, &mut operator);
        let status = &world.rebalances["spread"].status;
        assert_eq!(status.phase, Phase::ProposalReady);
        assert!(status.message.contains("not the current one"), "{status:?}");
        assert_eq!(world.disk(4).unwrap().replicas.len(), 0);
        approve(&mut world, &proposal.hash);
        settle(&mut world, &mut operator);
        assert_eq!(world.rebalances["spread"].status.phase, Phase::Completed);
        assert!(world.disk(4).unwrap().replicas.len() >= 4);
        assert_wanted(&world, &mut operator);
    }
}
