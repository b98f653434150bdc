//! Converts between Kubernetes objects and the plain data types of `dtkv_operator_decide`.

use dtkv_crds::{Approval, DtKvRebalance, Enforcement, RebalanceKind, RebalancePhase, condition};
use dtkv_operator_decide::decide::progress::RESUMED_GRACE;
use dtkv_operator_decide::decision::{MovePhase, MoveStatus, NodeState, Operation};
use dtkv_operator_decide::memory::{MoveReason, Progress};
use dtkv_operator_decide::observed::{LayoutNode, LayoutRecord, Seconds};
use dtkv_operator_decide::policy::ZoneRule;
use dtkv_operator_decide::rebalance::{Phase, Planned, Proposal, Rebalance, RebalanceStatus, Scope};
use jiff::Timestamp;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;

/// Reads the layout from a status.
pub fn layout(layout: &dtkv_crds::Layout) -> LayoutRecord {
    let node = |node: &dtkv_crds::LayoutNode| LayoutNode {
        node: node.node,
        zone: node.zone.clone(),
        replicas: node.replicas,
        leaders: node.leaders,
    };
    LayoutRecord {
        first: layout.first,
        last: layout.last,
        replicas: layout.replicas,
        rule: zone_rule(layout.enforcement),
        nodes: layout.nodes.iter().map(node).collect(),
        hash: layout.hash.clone(),
    }
}

pub fn zone_rule(enforcement: Enforcement) -> ZoneRule {
    match enforcement {
        Enforcement::Preferred => ZoneRule::Preferred,
        Enforcement::Required => ZoneRule::Required,
    }
}

/// Writes a layout for a status.
pub fn layout_object(layout: &LayoutRecord) -> dtkv_crds::Layout {
    let node = |node: &LayoutNode| dtkv_crds::LayoutNode {
        node: node.node,
        zone: node.zone.clone(),
        replicas: node.replicas,
        leaders: node.leaders,
    };
    dtkv_crds::Layout {
        first: layout.first,
        last: layout.last,
        replicas: layout.replicas,
        enforcement: match layout.rule {
            ZoneRule::Preferred => Enforcement::Preferred,
            ZoneRule::Required => Enforcement::Required,
        },
        nodes: layout.nodes.iter().map(node).collect(),
        hash: layout.hash.clone(),
    }
}

/// Converts Unix seconds to a Kubernetes time.
pub fn time(seconds: Seconds) -> Option<Time> {
    Timestamp::from_second(i64::try_from(seconds).ok()?).ok().map(Time)
}

/// Reads a rebalance with its status.
pub fn rebalance(object: &DtKvRebalance) -> Rebalance {
    let spec = &object.spec;
    let created = object.metadata.creation_timestamp.as_ref().map_or(0, |time| time.0.as_second());
    Rebalance {
        created: Seconds::try_from(created).unwrap_or_default(),
        mode: match spec.mode {
            RebalanceKind::Full => Scope::Full,
            RebalanceKind::AddNodes => Scope::AddNodes,
            RebalanceKind::RemoveNodes => Scope::RemoveNodes,
            RebalanceKind::LeadersOnly => Scope::LeadersOnly,
            RebalanceKind::ZoneRepair => Scope::ZoneRepair,
        },
        nodes: spec.nodes.clone(),
        automatic: spec.approval == Approval::Automatic,
        approved: spec.approved_proposal.clone(),
        stop: spec.stopped,
        moves: spec.max_concurrent_moves,
        status: object.status.as_ref().map(rebalance_status).unwrap_or_default(),
    }
}

fn rebalance_status(status: &dtkv_crds::DtKvRebalanceStatus) -> RebalanceStatus {
    let planned = |one: &dtkv_crds::PlannedMove| Planned {
        group: one.group,
        from: one.from,
        to: one.to,
        leader_only: one.leader_only,
    };
    let proposal = |proposal: &dtkv_crds::Proposal| Proposal {
        hash: proposal.hash.clone(),
        moves: proposal.moves,
        transfers: proposal.transfers,
        bytes: proposal.bytes,
        imbalance_before: proposal.imbalance_before.parse().unwrap_or_default(),
        imbalance_after: proposal.imbalance_after.parse().unwrap_or_default(),
        first: proposal.first.iter().map(planned).collect(),
    };
    RebalanceStatus {
        phase: match status.phase {
            None | Some(RebalancePhase::Pending) => Phase::Pending,
            Some(RebalancePhase::ProposalReady) => Phase::ProposalReady,
            Some(RebalancePhase::Running) => Phase::Running,
            Some(RebalancePhase::Stopped) => Phase::Stopped,
            Some(RebalancePhase::Completed) => Phase::Completed,
            Some(RebalancePhase::Failed) => Phase::Failed,
        },
        proposal: status.proposal.as_ref().map(proposal),
        done: status.done.unwrap_or_default(),
        total: status.total.unwrap_or_default(),
        message: condition::get(&status.conditions, condition::PROGRESSING)
            .map(|progressing| progressing.message.clone())
            .unwrap_or_default(),
    }
}

/// Writes the status of a rebalance.
pub fn rebalance_object(
    object: &DtKvRebalance,
    status: &RebalanceStatus,
    now: Timestamp,
) -> dtkv_crds::DtKvRebalanceStatus {
    let generation = object.metadata.generation;
    let mut conditions = object.status.as_ref().map(|live| live.conditions.clone()).unwrap_or_default();
    let is_running = (status.phase == Phase::Running).into();
    let reason = format!("{:?}", status.phase);
    let message = status.message.clone();
    condition::set(&mut conditions, condition::PROGRESSING, is_running, &reason, message, generation, now);
    let outlook = match status.phase {
        Phase::Completed | Phase::Stopped => condition::Outlook::Ready,
        Phase::Failed => condition::Outlook::Stalled,
        Phase::Pending | Phase::ProposalReady | Phase::Running => condition::Outlook::Waiting,
    };
    condition::set_outlook(&mut conditions, outlook, &reason, &status.message, generation, now);
    let figure = |value: f64| format!("{value:.3}");
    let planned = |one: &Planned| dtkv_crds::PlannedMove {
        group: one.group,
        to: one.to,
        from: one.from,
        leader_only: one.leader_only,
    };
    let proposal = |proposal: &Proposal| dtkv_crds::Proposal {
        hash: proposal.hash.clone(),
        moves: proposal.moves,
        transfers: proposal.transfers,
        bytes: proposal.bytes,
        imbalance_before: figure(proposal.imbalance_before),
        imbalance_after: figure(proposal.imbalance_after),
        first: proposal.first.iter().map(planned).collect(),
    };
    dtkv_crds::DtKvRebalanceStatus {
        observed_generation: generation,
        phase: Some(match status.phase {
            Phase::Pending => RebalancePhase::Pending,
            Phase::ProposalReady => RebalancePhase::ProposalReady,
            Phase::Running => RebalancePhase::Running,
            Phase::Stopped => RebalancePhase::Stopped,
            Phase::Completed => RebalancePhase::Completed,
            Phase::Failed => RebalancePhase::Failed,
        }),
        proposal: status.proposal.as_ref().map(proposal),
        done: Some(status.done),
        total: Some(status.total),
        conditions,
    }
}

/// Writes a running move.
pub fn move_object(status: &MoveStatus) -> dtkv_crds::Move {
    dtkv_crds::Move {
        group: status.group,
        add: status.add,
        remove: status.remove,
        phase: match status.phase {
            MovePhase::AddLearner => "AddLearner",
            MovePhase::CatchUp => "CatchUp",
            MovePhase::Change => "Change",
            MovePhase::Destroy => "Destroy",
        }
        .to_owned(),
        reason: match status.reason {
            MoveReason::Repair => "Repair",
            MoveReason::Unloaded => "Unloaded",
            MoveReason::Drain => "Drain",
            MoveReason::Zones => "Zones",
            MoveReason::Balance => "Balance",
            MoveReason::Resize => "Resize",
            MoveReason::Found => "Found",
        }
        .to_owned(),
        since: time(status.since),
    }
}

/// Writes the current operation.
pub fn operation_object(operation: &Operation) -> dtkv_crds::Operation {
    let some = |text: &str| Some(dtkv_crds::shortened(text)).filter(|text| !text.is_empty());
    dtkv_crds::Operation {
        kind: format!("{:?}", operation.kind),
        step: some(&operation.step),
        waiting_for: some(&operation.waiting_for),
        since: time(operation.since),
    }
}

/// Converts the progress of unfinished work for the status.
pub fn progress_object(progress: &Progress) -> Option<dtkv_crds::WorkProgress> {
    Some(dtkv_crds::WorkProgress {
        state: format!("{:016x}", progress.reached.last()?),
        since: time(progress.since)?,
    })
}

/// Reads the progress of work from the status of a cluster.
pub fn progress(cluster: &dtkv_crds::DtKvCluster, now: Seconds) -> Option<Progress> {
    let status = cluster.status.as_ref()?;
    let progress = status.progress.as_ref()?;
    let reached = vec![u64::from_str_radix(&progress.state, 16).ok()?];
    let since = Seconds::try_from(progress.since.0.as_second()).ok()?;
    // Grant a grace period: the work may have stalled only because no operator was running.
    let grace_until =
        if condition::is_true(&status.conditions, condition::STALLED) { 0 } else { now + RESUMED_GRACE };
    Some(Progress { reached, since, grace_until })
}

pub fn node_state(state: NodeState) -> dtkv_crds::NodeState {
    match state {
        NodeState::Joining => dtkv_crds::NodeState::Joining,
        NodeState::Serving => dtkv_crds::NodeState::Serving,
        NodeState::Draining => dtkv_crds::NodeState::Draining,
        NodeState::Drained => dtkv_crds::NodeState::Drained,
        NodeState::Down => dtkv_crds::NodeState::Down,
        NodeState::Lost => dtkv_crds::NodeState::Lost,
    }
}
