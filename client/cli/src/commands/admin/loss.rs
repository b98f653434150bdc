//! `cluster accept-loss`. A replica whose disk was rolled back may have lost acknowledged writes, so it must not vote
//! until it has caught up. If that leaves a group without a majority, the group stops. This command accepts the loss,
//! and lets just enough of these replicas vote again.

use super::report::Confirmation;
use super::{admin_for_changes, cluster_id};
use crate::context::Context;
use crate::output::{count, nodes};
use dtkv_cli::error::CommandError;
use dtkv_cli::exit::Exit;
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
) -> Result<Exit, CommandError> {
    let admin = admin_for_changes(context);
    let cluster_id = cluster_id(&admin).await?;
    if let Some(confirm) = confirm.as_ref().filter(|confirm| **confirm != cluster_id) {
        return Err(CommandError::usage(format!(
            "--confirm names {confirm}, but this is cluster {cluster_id}; nothing was changed"
        )));
    }
    let known = admin.nodes().await?;
    let silent = known.iter().filter(|node| !node.tombstone && node.identity.is_err());
    let silent: Vec<u64> = silent.map(|node| node.address.node_id).collect();
    let mut calls = BTreeMap::new();
    let mut plan = BTreeMap::new();
    let mut emptied = Vec::new();
    let mut groups = admin.groups().await?.groups;
    groups.retain(|group| only.is_empty() || only.contains(&group.group_id));
    for all in groups {
        // The votes and logs of one generation say nothing about another.
        if all.replicas.iter().any(|replica| replica.gone_back) {
            let advice = "Or leave it out with --only. Nothing was changed.";
            all.check_one_generation().map_err(|why| CommandError::refused(why).with_advice(advice))?;
        }
        let group = all.current();
        if group.has_lost_all_data() {
            emptied.push(nothing_is_left(&group));
        } else {
            let chosen = choose(&group, without, &silent).map_err(|why| {
                CommandError::refused(format!("g{}: {why}; nothing was changed", group.group_id))
            })?;
            // Notify the other voters too: those that an earlier accept-loss let vote may still wait for a log that
            // this one abandons.
            let counts = |replica: &&GroupStatus| !replica.gone_back && runs(replica);
            let informed = group.replicas.iter().filter(counts).map(|replica| replica.node_id);
            if !chosen.is_empty() || group.leader.is_none() && has_given_up_all_others(&group, without) {
                let nodes: Vec<u64> = informed.chain(chosen.iter().copied()).collect();
                calls.insert(group.group_id, (newest_log(&group, &chosen), nodes));
            }
            if !chosen.is_empty() {
                plan.insert(group.group_id, chosen);
            }
        }
    }
    if calls.is_empty() && !emptied.is_empty() {
        return Err(CommandError::refused(emptied.join("\n")).with_advice("Nothing was changed."));
    }
    emptied.iter().for_each(|advice| eprintln!("dtkv: note: {advice}"));
    if confirm.is_some() {
        // This is always a human decision, even if an operator manages the cluster.
        let epochs = known.into_iter().filter_map(|node| node.identity.ok());
        let admin = admin.with_epoch(epochs.map(|identity| identity.operator_epoch).max().unwrap_or(0));
        let steps = calls
            .iter()
            .flat_map(|(group, (newest, nodes))| nodes.iter().map(move |node| (group, newest, node)));
        for (done, (group, newest, node)) in steps.enumerate() {
            let accepted = admin.node(*node).accept_loss(*group, &cluster_id, *newest).await;
            let at = format!("g{group} on n{node}; repeat the command");
            accepted.map_err(|error| match done {
                0 => CommandError::from(error).at(at),
                _ => CommandError::after(&error, format!("the loss is partly accepted, but not for {at}")),
            })?;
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
    context.print(&Confirmation::new(
        lines.join("\n"),
        json!({ "accepted": confirm.is_some(), "groups": groups }),
    ))?;
    Ok(Exit::Done)
}

/// The advice for a group that has lost all its data.
pub(super) fn nothing_is_left(group: &GroupInfo) -> String {
    format!(
        "{} has no data left to continue with. Bring back any node that is away. If no other replica is left, destroy \
         the group, and restore a backup or begin empty; see dtkv group destroy --help",
        group.name()
    )
}

/// Chooses the rolled-back replicas that must vote again for the group to have a majority. It chooses as few as
/// possible, so the next leader needs the vote of every intact replica, and therefore has the newest remaining log.
/// `silent` lists the nodes of the cluster that do not answer.
fn choose(group: &GroupInfo, without: &[u64], silent: &[u64]) -> Result<Vec<u64>, String> {
    let running = || group.replicas.iter().filter(|replica| runs(replica));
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
            if voting.insert(next) {
                chosen.push(next);
            }
        }
    }
    if chosen.is_empty() {
        return Ok(chosen);
    }
    let members = view.voters.iter().chain(&view.outgoing_voters).chain(&view.learners);
    let is_away = |id: &&u64| !group.missing.contains(id) && running().all(|replica| replica.node_id != **id);
    if let Some(id) = members.filter(is_away).find(|id| !without.contains(id)) {
        return Err(format!(
            "the replica on n{id} does not answer, and may have the lost writes; bring it back, or give it up with \
             --without {id}"
        ));
    }
    if running().all(|replica| replica.gone_back)
        && let Some(id) = silent.iter().find(|id| !without.contains(id))
    {
        return Err(format!(
            "all replicas that answer went back in time, so the group may have moved to n{id}, which does not \
             answer; bring it back, or give it up with --without {id}"
        ));
    }
    let newest = newest_log(group, &chosen);
    let is_ahead = |replica: &&GroupStatus| (replica.last_term, replica.last_index) > newest;
    match running().find(is_ahead).map(|replica| replica.node_id) {
        Some(id) => Err(format!(
            "the replica on n{id} cannot lead, but has writes that the voters have lost, and would differ from them; \
             save what you need with stale reads, then stop n{id} for good and give it up with --without {id}"
        )),
        None => Ok(chosen),
    }
}

/// Whether a replica takes part in Raft. An unloaded replica does: it has its log, and votes.
fn runs(replica: &GroupStatus) -> bool {
    replica.failure.is_empty() || replica.unloaded_bytes > 0
}

/// Whether `--without` names some nodes, and all other voters answer.
fn has_given_up_all_others(group: &GroupInfo, without: &[u64]) -> bool {
    let answers = |id: &u64| group.replicas.iter().any(|replica| replica.node_id == *id);
    !without.is_empty() && group.voters.iter().all(|id| answers(id) || without.contains(id))
}

/// The last term and index of the newest log among the replicas that will vote.
fn newest_log(group: &GroupInfo, chosen: &[u64]) -> (u64, u64) {
    let view = GroupView::from(group.clone());
    let votes = |replica: &&GroupStatus| {
        let id = &replica.node_id;
        let is_voter = view.voters.contains(id) || view.outgoing_voters.contains(id);
        is_voter && runs(replica) && (!replica.gone_back || chosen.contains(id))
    };
    let ends = group.replicas.iter().filter(votes).map(|replica| (replica.last_term, replica.last_index));
    ends.max().unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A group of three voters. Each tuple has a node id, whether the replica was rolled back, and the last term and
    /// index of its log.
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
    fn an_unloaded_replica_need_not_be_given_up() {
        let mut group = group(&[(1, true, (1, 5)), (2, true, (1, 6)), (3, false, (2, 9))]);
        group.replicas[2].failure = "no room".into();
        group.replicas[2].unloaded_bytes = 1;
        assert_eq!(choose(&group, &[], &[]), Ok(vec![2]));
    }

    #[test]
    fn only_the_newest_logs_that_a_majority_needs_are_chosen() {
        let chosen = |gone_back: [bool; 3]| {
            choose(
                &group(&[(1, gone_back[0], (1, 9)), (2, gone_back[1], (2, 5)), (3, gone_back[2], (2, 6))]),
                &[],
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
        assert!(choose(&two, &[], &[1]).unwrap_err().contains("--without 1"));
        assert_eq!(choose(&two, &[1], &[1]), Ok(vec![2]));
        assert!(choose(&group(&[(2, true, (1, 5))]), &[1, 3], &[]).unwrap_err().contains("most voters"));
    }

    #[test]
    fn a_learner_that_is_ahead_or_away_must_be_given_up_first() {
        let with_learner = |learner: &[(u64, bool, (u64, u64))]| {
            let voters = [(1, true, (1, 5)), (2, true, (1, 4)), (3, false, (1, 6))];
            GroupInfo { learners: vec![4], ..group(&[&voters[..], learner].concat()) }
        };
        let level = with_learner(&[(4, false, (1, 6))]);
        assert_eq!((choose(&level, &[], &[]), newest_log(&level, &[1])), (Ok(vec![1]), (1, 6)));
        assert!(choose(&with_learner(&[(4, false, (1, 7))]), &[4], &[]).unwrap_err().contains("stop n4"));
        assert!(choose(&with_learner(&[]), &[], &[4]).unwrap_err().contains("--without 4"));
        assert_eq!(choose(&with_learner(&[]), &[4], &[4]), Ok(vec![1]));
    }

    #[test]
    fn if_all_replicas_went_back_any_silent_node_may_have_the_group() {
        let all = |third| group(&[(1, true, (1, 5)), (2, true, (1, 4)), (3, third, (1, 3))]);
        assert!(choose(&all(true), &[], &[7]).unwrap_err().contains("--without 7"));
        assert_eq!(choose(&all(true), &[7], &[7]), Ok(vec![1, 2]));
        assert_eq!(choose(&all(false), &[], &[7]), Ok(vec![1]));
    }
}
