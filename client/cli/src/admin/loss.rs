//! `cluster accept-loss`: lets groups continue whose majority has gone back in time.

use super::report::Outcome;
use super::{cluster_id, patient};
use crate::context::Context;
use crate::fault::{Exit, Fault};
use crate::output::{count, nodes};
use dtkv_client::admin::{GroupInfo, GroupView};
use dtkv_client::v1::GroupStatus;
use serde_json::json;
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

pub async fn accept(
    context: &Context,
    confirm: Option<String>,
    without: &[u64],
    only: &[u32],
) -> Result<Exit, Fault> {
    let admin = patient(context);
    let cluster_id = cluster_id(&admin).await?;
    if let Some(confirm) = confirm.as_ref().filter(|confirm| **confirm != cluster_id) {
        return Err(Fault::usage(format!(
            "--confirm names {confirm}, but this is cluster {cluster_id}; nothing was changed"
        )));
    }
    let mut plan = BTreeMap::new();
    for group in admin.groups().await?.groups {
        if only.is_empty() || only.contains(&group.group_id) {
            let chosen = choose(&group, without)
                .map_err(|why| Fault::refused(format!("g{}: {why}; nothing was changed", group.group_id)))?;
            plan.extend((!chosen.is_empty()).then_some((group.group_id, chosen)));
        }
    }
    if confirm.is_some() {
        // Only a person decides this, also where an operator manages the cluster.
        let epochs = admin.nodes().await?.into_iter().filter_map(|node| node.identity.ok());
        let admin = admin.with_epoch(epochs.map(|identity| identity.operator_epoch).max().unwrap_or(0));
        for (group, chosen) in &plan {
            for node in chosen {
                let accepted = admin.node(*node).accept_loss(*group, &cluster_id).await;
                accepted
                    .map_err(|e| Fault::from(e).at(format!("g{group} on n{node}; repeat the command")))?;
            }
        }
    }
    let mut lines: Vec<String> = plan
        .iter()
        .map(|(group, chosen)| format!("g{group}: accept the loss on {}", nodes(chosen)))
        .collect();
    lines.push(match (plan.len(), &confirm) {
        (0, _) => "no group waits for replicas that went back in time; nothing was changed".to_owned(),
        (groups, Some(_)) => format!("{} can elect a leader again", count(groups, "group")),
        (_, None) => format!("nothing was changed; to do this, add --confirm {cluster_id}"),
    });
    let groups: Vec<_> = plan.iter().map(|(id, nodes)| json!({ "group_id": id, "nodes": nodes })).collect();
    context
        .print(&Outcome::new(lines.join("\n"), json!({ "accepted": confirm.is_some(), "groups": groups })))?;
    Ok(Exit::Done)
}

/// The replicas that must vote again so that the group has a majority. They are as few as possible, so the next leader
/// needs the vote of every replica that is whole, and has the newest log that is left.
fn choose(group: &GroupInfo, without: &[u64]) -> Result<Vec<u64>, String> {
    let running = || group.replicas.iter().filter(|replica| replica.failure.is_empty());
    let mut gone_back: Vec<&GroupStatus> = running().filter(|replica| replica.gone_back).collect();
    if gone_back.is_empty() {
        return Ok(Vec::new());
    }
    gone_back.sort_by_key(|replica| Reverse((replica.last_term, replica.last_index)));
    let view = GroupView::from(group.clone());
    let mut voting: BTreeSet<u64> = running().filter(|r| !r.gone_back).map(|r| r.node_id).collect();
    let mut chosen = Vec::new();
    for voters in [&view.voters, &view.outgoing_voters].into_iter().filter(|voters| !voters.is_empty()) {
        let mut candidates = gone_back.iter().map(|replica| replica.node_id).filter(|id| voters.contains(id));
        while 2 * voters.iter().filter(|id| voting.contains(id)).count() <= voters.len() {
            let next = candidates
                .next()
                .ok_or("most voters do not answer, or have no replica; leave it out with --only")?;
            chosen.extend(voting.insert(next).then_some(next));
        }
    }
    let is_awaited = |id: &u64| {
        !without.contains(id)
            && !group.missing.contains(id)
            && running().all(|replica| replica.node_id != *id)
    };
    match view.voters.iter().chain(&view.outgoing_voters).copied().find(is_awaited) {
        Some(id) if !chosen.is_empty() => Err(format!(
            "the replica on n{id} does not answer, and may have the lost writes; bring it back, or give it up with \
             --without {id}"
        )),
        _ => Ok(chosen),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A group of three voters. Each replica is a node, whether it has gone back, and the end of its log.
    fn group(replicas: &[(u64, bool, (u64, u64))]) -> GroupInfo {
        let voters = vec![1, 2, 3];
        let replicas = replicas.iter().map(|&(node_id, gone_back, (last_term, last_index))| GroupStatus {
            node_id,
            gone_back,
            last_term,
            last_index,
            voters: voters.clone(),
            ..GroupStatus::default()
        });
        let replicas = replicas.collect();
        GroupInfo { group_id: 1, leader: None, term: 3, voters, learners: vec![], replicas, missing: vec![] }
    }

    #[test]
    fn only_the_newest_logs_that_a_majority_needs_are_chosen() {
        let chosen = |gone_back: [bool; 3]| {
            choose(
                &group(&[(1, gone_back[0], (1, 9)), (2, gone_back[1], (2, 5)), (3, gone_back[2], (2, 6))]),
                &[],
            )
        };
        assert_eq!(chosen([true, false, false]), Ok(vec![]));
        assert_eq!(chosen([true, true, false]), Ok(vec![2]));
        assert_eq!(chosen([true, true, true]), Ok(vec![3, 2]));
    }

    #[test]
    fn a_voter_that_is_away_must_be_given_up_first() {
        let two = group(&[(2, true, (1, 5)), (3, false, (1, 5))]);
        assert!(choose(&two, &[]).unwrap_err().contains("--without 1"));
        assert_eq!(choose(&two, &[1]), Ok(vec![2]));
        assert!(choose(&group(&[(2, true, (1, 5))]), &[1, 3]).unwrap_err().contains("most voters"));
    }
}
