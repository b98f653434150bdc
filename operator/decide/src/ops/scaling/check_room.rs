//! Finds out whether the cluster needs another node: memory or disk is getting full, no move helps, and with more nodes a
//! move or a split would.

use crate::draft::Draft;
use crate::ops::OperationState;
use crate::ops::shared::growth::{candidates, judge, situation};
use dtkv_planner::growth::{Situation, Verdict};
use dtkv_planner::room::{balanced, needs_relief, with_another};

pub fn run(draft: &mut Draft) -> OperationState {
    let mut situation = situation(draft);
    // What cannot move or take replicas at this moment soon can.
    situation.picture.groups.values_mut().for_each(|group| group.movable = true);
    situation.picture.sites.values_mut().for_each(|site| site.open = site.keeps);
    draft.lacks_node = match needs_relief(&situation.picture) {
        // The fullest node changes with the writes, and the status should not.
        Some(_) => {
            Some("the memory or the disk of a node is getting full, and no other node has room".to_owned())
        }
        None => split_without_room(draft, &situation)
            .map(|name| format!("keyspace {name} has no room for another shard")),
    };
    OperationState::Idle
}

/// A keyspace whose next shard would fit with more nodes. Each of its replicas may need one.
fn split_without_room<'a>(draft: &Draft<'a>, situation: &Situation) -> Option<&'a str> {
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
            && !lacks_room(&with_more(situation.picture.replicas))
    })?;
    Some(&entry.name)
}
