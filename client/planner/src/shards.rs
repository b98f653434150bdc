//! Spreads the shards of each keyspace, because a keyspace gains nothing from shards that share their nodes.

use crate::GroupId;
use crate::board::Board;
use crate::fit::{Margin, Shortfall};
use crate::input::{Picture, Placed};
use crate::leaders::plan_leaders;
use dtkv_contract::v1::{FirstMembers, Keyspace};
use std::cmp::Reverse;

/// The shards of one keyspace.
pub(crate) struct Family {
    /// Indexes of the shards.
    pub cards: Vec<usize>,
    /// The number of the shards' voters on each node.
    pub counts: Vec<u32>,
}

impl Picture {
    /// Adds the shards of a new keyspace, on their first members if it has any.
    pub fn expect(&mut self, entry: &Keyspace, replicas: usize) {
        for (shard, id) in entry.group_ids().enumerate() {
            let nodes =
                entry.first_members.get(shard).into_iter().flat_map(|first| first.nodes.iter().copied());
            let leader = nodes.clone().next();
            let keyspace = Some(entry.number);
            self.groups.entry(id).or_insert(Placed {
                voters: nodes.collect(),
                replicas,
                leader,
                keyspace,
                ..Placed::default()
            });
        }
    }
}

/// The first members of each shard of a new keyspace, the leader first.
///
/// # Errors
/// If too few nodes can take replicas.
pub fn place_shards(
    picture: &Picture,
    entry: &Keyspace,
    replicas: usize,
) -> Result<Vec<FirstMembers>, Shortfall> {
    let mut picture = picture.clone();
    picture.expect(&Keyspace { first_members: Vec::new(), ..entry.clone() }, replicas);
    let mut placed = place(&picture, &Vec::from_iter(entry.group_ids()), Margin::Keep)?;
    // Leaders that are chosen one after the other can leave a node with two more than another.
    let mut shards = Picture { sites: picture.sites, ..Picture::default() };
    shards.expect(&Keyspace { first_members: placed.clone(), ..entry.clone() }, replicas);
    shards.groups.values_mut().for_each(|shard| shard.movable = true);
    for transfer in plan_leaders(&shards, usize::MAX) {
        let shard = (transfer.group - entry.group_id(0)) as usize;
        placed[shard].nodes.sort_by_key(|node| *node != transfer.to);
    }
    Ok(placed)
}

/// Gives each group in `ids` its desired number of voters; a new group has none yet. The first node of each result
/// should lead.
///
/// # Errors
/// If too few nodes can take replicas.
pub fn place(picture: &Picture, ids: &[GroupId], margin: Margin) -> Result<Vec<FirstMembers>, Shortfall> {
    let mut board = Board::new(picture);
    let mut leaders =
        Vec::from_iter(picture.groups.values().filter_map(|it| Some((it.leader?, it.keyspace))));
    let mut placed = Vec::new();
    for (&id, group) in ids.iter().map(|id| (id, &picture.groups[id])) {
        let mut nodes = Vec::from_iter(group.voters.iter().copied());
        while nodes.len() < group.replicas {
            let target = match margin {
                Margin::Keep => board.best_target(id, None, |_| false),
                Margin::Use => board.repair_target(id, None, |_| false),
            };
            let target = target.ok_or_else(|| board.shortfall(id, None, margin))?;
            board.apply(id, None, Some(target));
            nodes.push(target);
        }
        nodes.sort_by_cached_key(|node| {
            let preference = picture.sites.get(node).map(|site| (site.leads, site.priority));
            let led = || leaders.iter().filter(|(leader, _)| leader == node);
            let led_in_keyspace = led().filter(|(_, keyspace)| *keyspace == group.keyspace).count();
            (Reverse(preference), led_in_keyspace, led().count())
        });
        leaders.extend(nodes.first().map(|leader| (*leader, group.keyspace)));
        placed.push(FirstMembers { nodes });
    }
    Ok(placed)
}

impl Board {
    /// The number of voters that a group's keyspace has on a node.
    pub(crate) fn kin(&self, card: usize, slot: usize) -> u32 {
        self.cards[card].family.map_or(0, |family| self.families[family].counts[slot])
    }

    /// Whether a move would make the keyspace of a group less even.
    pub(crate) fn crowds(&self, card: usize, from: usize, to: usize) -> bool {
        self.cards[card].family.is_some() && self.kin(card, to) >= self.kin(card, from)
    }

    fn fair_share(&self, family: &Family) -> f64 {
        f64::from(family.counts.iter().sum::<u32>())
            / self.slots.iter().filter(|node| node.keeps).count().max(1) as f64
    }

    /// The imbalance of all keyspaces: the sum of the voters by which nodes are above or below their fair share of
    /// each.
    pub(crate) fn crowding(&self) -> f64 {
        let distance = |family: &Family| {
            let share = self.fair_share(family);
            let counts = family
                .counts
                .iter()
                .zip(&self.slots)
                .filter(|(_, node)| node.keeps)
                .map(|(count, _)| f64::from(*count));
            counts.map(|count| (count - count.clamp(share.floor(), share.ceil())).abs()).sum::<f64>()
        };
        self.families.iter().map(distance).sum()
    }

    /// A move that spreads a keyspace which is uneven beyond the tolerance, as indexes of (group, source, target).
    pub(crate) fn spread(
        &self,
        family: usize,
        givers: &[usize],
        takers: &[usize],
    ) -> Option<(usize, usize, usize)> {
        let family = &self.families[family];
        let share = self.fair_share(family);
        let count = |slot: usize| f64::from(family.counts[slot]);
        let spare = (self.tolerance * share).max(0.999);
        let helps = |from, to| {
            count(from) >= count(to) + 2.0 && (count(from) > share + spare || count(to) < share - spare)
        };
        let sorted = |slots: &[usize]| {
            let mut slots = slots.to_vec();
            slots.sort_by(|a, b| {
                count(*a).total_cmp(&count(*b)).then_with(|| self.pressure(*a).total_cmp(&self.pressure(*b)))
            });
            slots
        };
        let emptiest = takers.iter().copied().min_by_key(|to| family.counts[*to])?;
        givers.iter().find(|from| helps(**from, emptiest))?;
        let takers = sorted(takers);
        sorted(givers).into_iter().rev().find_map(|from| {
            takers.iter().copied().take_while(|to| helps(from, *to)).find_map(|to| {
                let may_move =
                    |card: &usize| self.cards[*card].voters.contains(&from) && self.may_move(*card, from, to);
                let card = family
                    .cards
                    .iter()
                    .copied()
                    .filter(may_move)
                    .min_by_key(|card| self.cards[*card].leader == Some(from))?;
                Some((card, from, to))
            })
        })
    }
}
