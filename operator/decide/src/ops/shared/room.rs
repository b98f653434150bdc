//! Decides whether the cluster needs another node: because a repair or a split fits nowhere, or because a node's memory
//! or disk is getting full, and only another node would help.

use super::growth::{candidates, judge, situation};
use super::pods::outdated;
use super::{repairs, zones};
use crate::draft::Draft;
use crate::observed::{GroupId, NodeId};
use dtkv_contract::capacity;
use dtkv_planner::growth::{Situation, Verdict};
use dtkv_planner::room::{balanced, needs_relief, with_another};
use dtkv_planner::{Members, Need, Picture, Shortfall, plan_members};
use std::collections::BTreeMap;

/// The need for another node.
pub struct Lack {
    /// The reason, as a sentence that does not change with the writes.
    pub why: String,
    /// The zone in which another node is known to help.
    pub zone: Option<String>,
}

/// Whether the cluster needs another node if the new nodes in `without` are left out. Any other new node counts as
/// capacity, even if its pod has no machine.
pub fn lack(draft: &Draft, without: &[NodeId]) -> Option<Lack> {
    if let Some(group) = repair_that_needs_node(draft, without) {
        let why = format!("group {group} lacks a replica that fits on none of the nodes");
        return Some(Lack { why, zone: None });
    }
    let mut situation = situation(draft);
    situation.picture.groups.values_mut().for_each(|group| group.movable = true);
    prepare(&mut situation.picture, without);
    if let Some(tight) = needs_relief(&situation.picture) {
        let why = "the memory or the disk of a node is getting full, and no other node has room".to_owned();
        let zone = draft.facts.zone_of(tight).filter(|zone| draft.cluster().zones.contains(zone));
        return Some(Lack { why, zone });
    }
    let name = split_without_room(draft, &situation)?;
    Some(Lack { why: format!("keyspace {name} has no room for another shard"), zone: None })
}

/// Removes the nodes in `without`, and ignores temporary restrictions. A node that takes no replicas at this moment
/// soon will, and a learner that has failed on one node would also fail on a new one like it.
fn prepare(picture: &mut Picture, without: &[NodeId]) {
    picture.sites.retain(|id, _| !without.contains(id));
    picture.sites.values_mut().for_each(|site| site.open = site.keeps);
    picture.groups.values_mut().for_each(|group| group.excluded.clear());
}

/// A group whose repair fits nowhere, and would fit with another node.
fn repair_that_needs_node(draft: &Draft, without: &[NodeId]) -> Option<GroupId> {
    let replicas_min = draft.cluster().policy.replicas as usize;
    let possible = repairs::due(draft).into_iter().filter(|repair| repair.obstacle(draft).is_none());
    let members: BTreeMap<GroupId, Members> =
        possible.map(|repair| (repair.group, Members { replicas_min, ..Members::default() })).collect();
    if members.is_empty() || draft.facts.staying().count() < draft.facts.wanted_nodes() {
        return None;
    }
    let mut picture = draft.facts.for_repairs(&draft.memory);
    prepare(&mut picture, without);
    let before = unplaced(&picture, &members);
    let after = unplaced(&with_new_node(draft, picture)?, &members);
    before.iter().copied().find(|group| after.len() < before.len() && !after.contains(group))
}

/// The groups whose repair lacks headroom. Missing nodes and zones do not count: they are specified, so `scale_out`
/// adds them anyway.
fn unplaced(picture: &Picture, members: &BTreeMap<GroupId, Members>) -> Vec<GroupId> {
    let lacks_headroom = |(need, shortfall): &(Need, Shortfall)| match need {
        Need::Reload(_) => true,
        Need::Leave(_) | Need::MoreVoters => {
            matches!(shortfall, Shortfall::Memory { .. } | Shortfall::Disk { .. })
        }
        Need::FewerVoters | Need::OtherZone(_) | Need::Headroom(_) => false,
    };
    let unmet = plan_members(picture, members, false).unmet;
    unmet.into_iter().filter(|(_, unmet)| lacks_headroom(unmet)).map(|(group, _)| group).collect()
}

/// The cluster with the node that `scale_out` would create. That node is like the newest one, unless the specification
/// has changed. Overestimating its size would add one useless node after another.
fn with_new_node(draft: &Draft, picture: Picture) -> Option<Picture> {
    let policy = &draft.cluster().policy;
    let (&newest, _) = picture.sites.iter().rfind(|(_, site)| site.keeps)?;
    let mut picture = with_another(picture, newest);
    let site = picture.sites.values_mut().next_back()?;
    if let Some(limit) = policy.memory_limit
        && outdated(draft).contains(&newest)
    {
        site.headroom = capacity::of_empty_node(limit, policy.volume_bytes);
    }
    let staying: Vec<NodeId> = draft.facts.staying().collect();
    if let Some(zone) = zones::emptiest(&zones::loads(draft, &staying), None, false) {
        site.zone = zone;
    }
    Some(picture)
}

/// A keyspace whose next shard would fit with more nodes. Each of its replicas may need one.
fn split_without_room<'a>(draft: &Draft<'a>, situation: &Situation) -> Option<&'a str> {
    // While nodes leave, a split waits for their moves and not for headroom.
    if draft.facts.nodes.values().any(|node| node.departing) {
        return None;
    }
    // New nodes go to each zone in turn, as the last ones have.
    let newest = situation.picture.sites.iter().rev().filter(|(_, site)| site.keeps).map(|(id, _)| *id);
    let with_more = |count| {
        let picture = newest.clone().take(count).fold(situation.picture.clone(), with_another);
        Situation { picture: balanced(picture), ..situation.clone() }
    };
    let (entry, _) = candidates(draft.cluster()).find(|(entry, wanted)| {
        let lacks_room =
            |situation: &Situation| matches!(judge(situation, entry, wanted), Verdict::NoRoom(_));
        lacks_room(situation)
            && lacks_room(&with_more(0))
            && !lacks_room(&with_more(draft.cluster().policy.replicas as usize))
    })?;
    Some(&entry.name)
}
