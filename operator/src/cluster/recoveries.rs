//! Reads the `DtKvUnsafeRecovery` objects of a cluster for the decisions, and writes their status.

use crate::api::Namespaced;
use crate::failure::{Failure, is_not_found};
use dtkv_client::v1::GroupStatus;
use dtkv_crds::condition::{self, Outlook};
use dtkv_crds::{DtKvUnsafeRecovery, DtKvUnsafeRecoveryStatus, GroupRevival, RecoveryPhase, shortened};
use dtkv_operator_decide::observed::LogEnd;
use dtkv_operator_decide::recovery::{Phase, Proposal, Recovery, RecoveryStatus, Revival, Source};
use jiff::Timestamp;

/// Lists the recoveries of a cluster. With older CRDs or an older RBAC role, there are none.
pub async fn list(api: &Namespaced, cluster: &str) -> Result<Vec<DtKvUnsafeRecovery>, Failure> {
    match api.list_lean(|it: &DtKvUnsafeRecovery| it.spec.cluster_ref.name == cluster).await {
        Err(Failure::Api { error, .. }) if is_not_found(&error) => Ok(Vec::new()),
        Err(failure) if failure.is_denial() => Ok(Vec::new()),
        all => all,
    }
}

/// Converts a recovery for the decision logic, with a fresh proposal from the replicas that the nodes have just
/// reported.
pub fn observe(object: &DtKvUnsafeRecovery, cluster_id: &str, replicas: &[GroupStatus]) -> Recovery {
    let status = object.status.clone().unwrap_or_default();
    let revival = |it: GroupRevival| {
        let generation = it.generation.parse().unwrap_or_default();
        let end = LogEnd { generation, term: it.last_term, index: it.last_index };
        Revival {
            source: Source { group: it.group, node: it.node, end },
            given_up: it.given_up,
            is_done: it.revived,
        }
    };
    let stored = status.proposal.unwrap_or_default();
    let status = RecoveryStatus {
        phase: match status.phase {
            None | Some(RecoveryPhase::Pending) => Phase::Pending,
            Some(RecoveryPhase::ProposalReady) => Phase::ProposalReady,
            Some(RecoveryPhase::Running) => Phase::Running,
            Some(RecoveryPhase::Completed) => Phase::Completed,
        },
        proposal: Proposal { hash: stored.hash, revivals: stored.groups.into_iter().map(revival).collect() },
        message: status.message.unwrap_or_default(),
    };
    let time = |ms| super::convert::time(ms / 1_000).map(|time| time.0.to_string()).unwrap_or_default();
    let lost = object.spec.lost_nodes.clone();
    let approved = object.spec.approved_proposal.clone();
    Recovery { current: Proposal::new(cluster_id, &lost, replicas, time), lost, approved, status }
}

/// Writes the status if it has changed. The write is conditional on the object's version, because the user may have
/// withdrawn the approval.
pub async fn write(
    api: &Namespaced,
    object: &DtKvUnsafeRecovery,
    decided: &RecoveryStatus,
) -> Result<(), Failure> {
    let mut status = DtKvUnsafeRecoveryStatus::default();
    status.observed_generation = object.metadata.generation;
    status.message = Some(shortened(&decided.message));
    status.phase = Some(match decided.phase {
        Phase::Pending => RecoveryPhase::Pending,
        Phase::ProposalReady => RecoveryPhase::ProposalReady,
        Phase::Running => RecoveryPhase::Running,
        Phase::Completed => RecoveryPhase::Completed,
    });
    status.conditions = object.status.as_ref().map(|live| live.conditions.clone()).unwrap_or_default();
    let outlook = if decided.phase == Phase::Completed { Outlook::Ready } else { Outlook::Waiting };
    let reason = format!("{:?}", decided.phase);
    let generation = object.metadata.generation;
    condition::set_outlook(
        &mut status.conditions,
        outlook,
        &reason,
        &decided.message,
        generation,
        Timestamp::now(),
    );
    if decided.phase != Phase::Pending {
        let proposal = status.proposal.get_or_insert_default();
        proposal.hash.clone_from(&decided.proposal.hash);
        proposal.groups = decided.proposal.revivals.iter().map(group).collect();
    }
    if object.status.as_ref() != Some(&status) {
        super::status::write_declared(api, object, &status).await?;
    }
    Ok(())
}

fn group(Revival { source, given_up, is_done }: &Revival) -> GroupRevival {
    let mut group = GroupRevival::default();
    // The generation is a string, because it needs 64 unsigned bits and Kubernetes integers are signed.
    group.group = source.group;
    group.node = source.node;
    group.generation = source.end.generation.to_string();
    group.last_term = source.end.term;
    group.last_index = source.end.index;
    group.given_up = given_up.clone();
    group.revived = *is_done;
    group
}
