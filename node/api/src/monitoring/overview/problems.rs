//! What is wrong with the cluster, and what to do. One cause makes one finding, however many groups it affects.

use super::groups::{GroupStatus, ReplicaState};
use super::integrity::{self, Integrity};
use super::{Report, ReportOutcome, ReportsByNode};
use dtkv_client::text::size;
use dtkv_contract::v1;
use schemars::JsonSchema;
use serde::Serialize;

#[derive(Serialize, JsonSchema)]
pub struct Finding {
    severity: Severity,
    /// What is wrong.
    pub text: String,
    /// What to do, with commands in backticks.
    advice: String,
    nodes: Vec<u64>,
    groups: Vec<u32>,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
enum Severity {
    Error,
    Warning,
}

pub(super) fn error(text: impl Into<String>, advice: impl Into<String>) -> Finding {
    Finding {
        severity: Severity::Error,
        text: text.into(),
        advice: advice.into(),
        nodes: Vec::new(),
        groups: Vec::new(),
    }
}

pub(super) fn warning(text: impl Into<String>, advice: impl Into<String>) -> Finding {
    Finding { severity: Severity::Warning, ..error(text, advice) }
}

pub(super) fn find(answers: &ReportsByNode, groups: &[GroupStatus]) -> Vec<Finding> {
    let no_quorum = among(
        groups,
        |group| !group.has_quorum,
        |named| {
            error(
                format!("{named} cannot serve, because too few replicas are running."),
                "Bring back the nodes that are away. A group serves again as soon as a majority of its replicas runs.",
            )
        },
    );
    let gone_back = among(
        groups,
        |group| group.has_gone_back,
        |named| {
            error(
                format!(
                    "{named} cannot serve, because disks went back in time and too few other replicas are running."
                ),
                "Bring back the nodes that are away. If no majority is left, `dtkv cluster accept-loss` continues \
                 with the newest data that remains.",
            )
        },
    );
    let no_leader = among(
        groups,
        |group| {
            group.has_quorum
                && !group.has_gone_back
                && group.leader.is_none()
                && !integrity::has_only_damage(group)
        },
        |named| {
            error(
                format!("{named} cannot serve until a leader is elected."),
                "An election takes a few seconds. If this lasts, check the network between the nodes.",
            )
        },
    );
    let mut all: Vec<Finding> = no_quorum.into_iter().chain(gone_back).chain(no_leader).collect();
    all.extend(integrity::of_groups(groups));
    for (node, answer) in answers {
        all.extend(
            of_node(*node, answer, groups)
                .into_iter()
                .map(|finding| Finding { nodes: vec![*node], ..finding }),
        );
    }
    if all.is_empty() && groups.is_empty() {
        all.push(warning("The cluster has no groups yet.", "Create one with `dtkv group create`."));
    }
    all.sort_by_key(|finding| finding.severity);
    all
}

/// One finding for all affected groups, if there are any. `finding` gets their name or number.
pub(super) fn among(
    groups: &[GroupStatus],
    is_affected: impl Fn(&GroupStatus) -> bool,
    finding: impl FnOnce(String) -> Finding,
) -> Option<Finding> {
    let groups: Vec<u32> = groups.iter().filter(|group| is_affected(group)).map(|group| group.id).collect();
    let named = match groups[..] {
        [] => return None,
        [id] => format!("g{id}"),
        _ => format!("{} groups", groups.len()),
    };
    Some(Finding { groups, ..finding(named) })
}

fn has_replica(node: u64, state: ReplicaState) -> impl Fn(&GroupStatus) -> bool {
    move |group| {
        // Damage has a finding of its own.
        let mut others = group.replicas.iter().filter(|replica| replica.integrity != Integrity::Damaged);
        others.any(|replica| replica.node == node && replica.state == state)
    }
}

fn of_node(node: u64, answer: &ReportOutcome, groups: &[GroupStatus]) -> Vec<Finding> {
    match answer {
        ReportOutcome::Report(report) => {
            let of_states = integrity::of_node(node, &report.identity, groups);
            of_identity(node, &report.identity)
                .chain(of_replicas(node, report, groups))
                .chain(of_states)
                .collect()
        }
        ReportOutcome::Outdated => {
            vec![warning(
                format!("n{node} runs a release before 0.9.0, which does not report its state."),
                "Finish the upgrade.",
            )]
        }
        ReportOutcome::Silent => {
            let advice = "Check its process or pod, and the network. If its disk is lost, replace the node.";
            let with_groups = among(groups, has_replica(node, ReplicaState::Away), |named| {
                warning(format!("n{node} does not respond, which leaves {named} one replica short."), advice)
            });
            vec![with_groups.unwrap_or_else(|| warning(format!("n{node} does not respond."), advice))]
        }
    }
}

fn of_replicas(node: u64, report: &Report, groups: &[GroupStatus]) -> impl Iterator<Item = Finding> {
    let stopped = among(groups, has_replica(node, ReplicaState::Stopped), |named| {
        let cause = report.replicas.iter().find(|replica| !replica.failure.is_empty());
        let cause = cause.map_or_else(String::new, |replica| format!(": {}", replica.failure));
        error(
            format!("n{node} has no running replica of {named}{cause}."),
            "Read the node's log and restart it. If that does not help, replace the node.",
        )
    });
    let lagging = among(groups, has_replica(node, ReplicaState::Lagging), |named| {
        warning(
            format!("n{node} is behind in {named}."),
            "A node catches up by itself after a start or a move. If this lasts, check its disk and network.",
        )
    });
    stopped.into_iter().chain(lagging)
}

fn of_identity(node: u64, identity: &v1::IdentityResponse) -> impl Iterator<Item = Finding> {
    let empty = identity.cluster_id.is_empty().then(|| {
        warning(format!("n{node} has not joined a cluster yet."), "Create one with `dtkv cluster init`.")
    });
    let disk = identity.disk_low.then(|| {
        error(
            format!(
                "n{node} refuses writes that add data, because its disk has only {} free.",
                size(identity.disk_free_bytes)
            ),
            "Enlarge the disk, remove keys, or move groups to other nodes.",
        )
    });
    let memory = identity.memory_low.then(|| {
        error(
            format!(
                "n{node} refuses writes that add data, because its {} of memory are nearly full.",
                size(identity.memory_limit_bytes)
            ),
            "Raise its memory limit, remove keys, or move groups to other nodes.",
        )
    });
    let others = identity.problems.iter().map(move |problem| {
        let (text, advice) = problem.rsplit_once("; ").unwrap_or((problem, "read the node's log"));
        let (first, rest) = advice.split_at(advice.ceil_char_boundary(1));
        warning(format!("n{node} {text}."), format!("{}{rest}.", first.to_uppercase()))
    });
    [empty, disk, memory].into_iter().flatten().chain(others)
}
