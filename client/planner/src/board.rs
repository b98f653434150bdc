//! The planner's working copy of a cluster, and the cost function that its greedy search minimizes.
//!
//! A search evaluates many moves, so nodes and groups get dense indexes, and each node keeps running sums of its
//! replicas. The cost is a weighted sum of missing replicas, zone violations, the imbalance of each keyspace, and the
//! squared deviation of each node from the mean, in that order of weight.

use crate::input::{Picture, Placed, Site, ZoneRule};
use crate::shards::Family;
use crate::zones::zone_limit;
use crate::{GroupId, NodeId};
use std::collections::{BTreeMap, BTreeSet};

/// If the average node has less than this, a plan ignores bytes.
const BYTES_MATTER: f64 = (256 << 20) as f64;

/// A node in the working copy. See [`Site`] for the flags.
pub(crate) struct Slot {
    pub id: NodeId,
    pub zone: usize,
    pub is_place_unknown: bool,
    pub keeps: bool,
    pub open: bool,
    pub capacity: f64,
    /// Infinite without a limit.
    pub memory_headroom: f64,
    pub disk_headroom: f64,
    /// The memory of the node's voters. `count` and `bytes` are their number and their size on disk.
    pub memory: f64,
    pub count: f64,
    pub bytes: f64,
    /// Indexes of the groups that have a voter here.
    pub groups: Vec<usize>,
}

/// A group in the working copy. Nodes are given by their indexes.
pub(crate) struct Card {
    pub id: GroupId,
    /// Indexes of nodes.
    pub voters: Vec<usize>,
    /// Nodes with a learner, and the bytes that it has loaded.
    pub learners: Vec<(usize, f64)>,
    pub unloaded: Vec<usize>,
    pub excluded: Vec<usize>,
    pub replicas: usize,
    /// The maximum number of its voters in one zone.
    pub zone_cap: usize,
    pub leader: Option<usize>,
    /// Index of the group's keyspace.
    pub family: Option<usize>,
    pub bytes: f64,
    pub memory: f64,
    pub movable: bool,
}

/// The working copy of a cluster, to which the planner applies its moves.
pub struct Board {
    pub(crate) slots: Vec<Slot>,
    pub(crate) cards: Vec<Card>,
    pub(crate) families: Vec<Family>,
    pub(crate) zones: usize,
    pub(crate) rule: ZoneRule,
    positions: BTreeMap<NodeId, usize>,
    cards_by_id: BTreeMap<GroupId, usize>,
    pub(crate) mean_count: f64,
    mean_use: f64,
    pub(crate) tolerance: f64,
    pub(crate) by_bytes: bool,
}

impl Board {
    pub fn new(picture: &Picture) -> Board {
        let mut board = Board {
            slots: Vec::new(),
            cards: Vec::with_capacity(picture.groups.len()),
            families: Vec::new(),
            zones: 0,
            rule: picture.rule,
            positions: BTreeMap::new(),
            cards_by_id: BTreeMap::new(),
            mean_count: 0.0,
            mean_use: 0.0,
            by_bytes: picture.by_bytes,
            tolerance: f64::from(picture.tolerance_percent) / 100.0,
        };
        board.add_sites(picture);
        let mut zone_caps: BTreeMap<usize, usize> = BTreeMap::new();
        let mut families: BTreeMap<u32, usize> = BTreeMap::new();
        for (&id, placed) in &picture.groups {
            let new = || {
                board.families.push(Family { cards: Vec::new(), counts: vec![0; board.slots.len()] });
                board.families.len() - 1
            };
            let family = placed.keyspace.map(|number| *families.entry(number).or_insert_with(new));
            let limit = || zone_limit(&picture.sites, picture.rule, placed.replicas);
            let zone_cap = *zone_caps.entry(placed.replicas).or_insert_with(limit);
            board.add_card(id, placed, family, zone_cap);
        }
        board.sum_up();
        board
    }

    fn add_sites(&mut self, picture: &Picture) {
        let nowhere = Site::default();
        let named = picture.groups.values().flat_map(|group| &group.voters);
        let strangers = named.filter(|id| !picture.sites.contains_key(id)).map(|id| (id, &nowhere));
        let sites: BTreeMap<_, _> = picture.sites.iter().chain(strangers).collect();
        let names: BTreeSet<&str> = picture.sites.values().map(|site| site.zone.as_str()).collect();
        let zones: BTreeMap<&str, usize> =
            names.into_iter().enumerate().map(|(at, name)| (name, at)).collect();
        self.zones = zones.len();
        for (&id, site) in sites {
            self.positions.insert(id, self.slots.len());
            self.slots.push(Slot {
                id,
                // A node that does not exist any more counts as in another zone, and takes nothing.
                zone: zones.get(site.zone.as_str()).copied().unwrap_or(zones.len()),
                is_place_unknown: site.is_place_unknown,
                keeps: site.keeps,
                open: site.open && site.keeps,
                capacity: site.capacity as f64,
                memory_headroom: site.headroom.memory_bytes.map_or(f64::INFINITY, |bytes| bytes as f64),
                disk_headroom: site.headroom.disk_bytes.map_or(f64::INFINITY, |bytes| bytes as f64),
                memory: 0.0,
                count: 0.0,
                bytes: 0.0,
                groups: Vec::new(),
            });
        }
    }

    fn add_card(&mut self, id: GroupId, placed: &Placed, family: Option<usize>, zone_cap: usize) {
        let at = self.cards.len();
        let voters: Vec<usize> = placed.voters.iter().map(|id| self.positions[id]).collect();
        for &voter in &voters {
            self.slots[voter].count += 1.0;
            self.slots[voter].bytes += placed.bytes as f64;
            self.slots[voter].memory += placed.usage_on(self.slots[voter].id).0 as f64;
            self.slots[voter].groups.push(at);
        }
        if let Some(family) = family.map(|family| &mut self.families[family]) {
            family.cards.push(at);
            voters.iter().for_each(|voter| family.counts[*voter] += 1);
        }
        self.cards_by_id.insert(id, at);
        let positions = |nodes: &BTreeSet<NodeId>| nodes.iter().filter_map(|id| self.position(*id)).collect();
        let learner = |(id, loaded): (&NodeId, &u64)| Some((self.position(*id)?, *loaded as f64));
        self.cards.push(Card {
            id,
            voters,
            learners: placed.learners.iter().filter_map(learner).collect(),
            unloaded: positions(&placed.unloaded),
            excluded: positions(&placed.excluded),
            replicas: placed.replicas,
            zone_cap,
            family,
            leader: placed.leader.and_then(|id| self.positions.get(&id).copied()),
            bytes: placed.bytes as f64,
            memory: placed.memory as f64,
            movable: placed.movable,
        });
    }

    fn sum_up(&mut self) {
        let keeping = self.slots.iter().filter(|node| node.keeps).count().max(1) as f64;
        self.mean_count = self.slots.iter().map(|node| node.count).sum::<f64>() / keeping;
        let bytes = self.slots.iter().map(|node| node.bytes).sum::<f64>();
        let uses: f64 = self.slots.iter().map(|node| node.share(node.bytes)).sum();
        self.mean_use = if self.by_bytes && bytes / keeping >= BYTES_MATTER { uses / keeping } else { 0.0 };
    }

    /// Voters of a group in a zone.
    pub(crate) fn in_zone(&self, card: usize, zone: usize) -> usize {
        self.cards[card].voters.iter().filter(|voter| self.slots[**voter].zone == zone).count()
    }

    /// The number of voters that exceed the limit of their zone.
    pub(crate) fn violations(&self, card: usize) -> usize {
        let voters = &self.cards[card].voters;
        let over = |voter: &&usize| {
            let zone = self.slots[**voter].zone;
            let before = voters.iter().take_while(|other| other != voter);
            !self.slots[**voter].is_place_unknown
                && before.filter(|other| self.slots[**other].zone == zone).count()
                    >= self.cards[card].zone_cap
        };
        voters.iter().filter(over).count()
    }

    /// Whether the zones of a group follow the placement rule.
    pub fn well_placed(&self, group: GroupId) -> bool {
        self.cards_by_id.get(&group).is_none_or(|card| self.violations(*card) == 0)
    }

    /// Groups whose zones break the placement rule.
    pub fn misplaced(&self) -> impl Iterator<Item = GroupId> {
        (0..self.cards.len()).filter(|card| self.violations(*card) > 0).map(|card| self.cards[card].id)
    }

    /// How far a node's load is above the average. Above 0 the node should give replicas away, below 0 it should take
    /// some.
    pub(crate) fn pressure(&self, slot: usize) -> f64 {
        let node = &self.slots[slot];
        let count = if self.mean_count > 0.0 { 4.0 * (node.count / self.mean_count - 1.0) } else { 0.0 };
        let bytes =
            if self.mean_use > 0.0 { 2.0 * (node.share(node.bytes) / self.mean_use - 1.0) } else { 0.0 };
        count + bytes
    }

    /// The term of the cost function for a node with this many replicas and bytes.
    fn term(&self, slot: usize, count: f64, bytes: f64) -> f64 {
        let square = |value: f64, mean: f64| if mean > 0.0 { ((value - mean) / mean).powi(2) } else { 0.0 };
        4.0 * square(count, self.mean_count) + 2.0 * square(self.slots[slot].share(bytes), self.mean_use)
    }

    /// The decrease of the cost when a replica of this size moves.
    pub(crate) fn drop_of(&self, bytes: f64, from: usize, to: usize) -> f64 {
        let source = &self.slots[from];
        let target = &self.slots[to];
        self.term(from, source.count, source.bytes)
            - self.term(from, source.count - 1.0, source.bytes - bytes)
            + self.term(to, target.count, target.bytes)
            - self.term(to, target.count + 1.0, target.bytes + bytes)
    }

    pub(crate) fn is_blind_to_bytes(&self) -> bool {
        self.mean_use == 0.0
    }

    /// The cost function: 0 for a cluster that is fully replicated, follows the zone rule and is perfectly balanced.
    pub fn cost(&self) -> f64 {
        let spread: f64 = (0..self.slots.len())
            .filter(|slot| self.slots[*slot].keeps)
            .map(|slot| self.term(slot, self.slots[slot].count, self.slots[slot].bytes))
            .sum();
        let zones: usize = (0..self.cards.len()).map(|card| self.violations(card)).sum();
        let missing = |group: &Card| {
            let kept = group.voters.iter().filter(|voter| self.slots[**voter].keeps).count();
            group.replicas.saturating_sub(kept)
        };
        let missing: usize = self.cards.iter().map(missing).sum();
        spread + 10.0 * self.crowding() + 100.0 * zones as f64 + 1_000.0 * missing as f64
    }

    /// Whether a node has too many replicas or bytes, beyond the tolerance.
    pub(crate) fn is_over(&self, slot: usize) -> bool {
        let node = &self.slots[slot];
        let slack = (self.tolerance * self.mean_count).max(0.999);
        node.count > self.mean_count + slack
            || (self.mean_use > 0.0
                && node.share(node.bytes) > self.mean_use * (1.0 + self.tolerance.max(0.01)))
    }

    /// Whether a node has too few replicas or bytes, beyond the tolerance.
    pub(crate) fn is_under(&self, slot: usize) -> bool {
        let node = &self.slots[slot];
        let slack = (self.tolerance * self.mean_count).max(0.999);
        node.count < self.mean_count - slack
            || (self.mean_use > 0.0
                && node.share(node.bytes) < self.mean_use * (1.0 - self.tolerance.max(0.01)))
    }

    /// Removes a member, adds a voter, or both.
    pub(crate) fn shift(&mut self, card: usize, from: Option<usize>, to: Option<usize>) {
        for slot in from.into_iter().chain(to) {
            self.remove_member(card, slot);
        }
        if let Some(to) = to {
            self.add_voter(card, to);
        }
    }

    fn remove_member(&mut self, at: usize, from: usize) {
        let group = &mut self.cards[at];
        let node = &mut self.slots[from];
        let (memory, disk) = group.usage_on(from);
        node.memory_headroom += memory;
        node.disk_headroom += disk;
        group.learners.retain(|(learner, _)| *learner != from);
        group.unloaded.retain(|member| *member != from);
        if !group.voters.contains(&from) {
            return;
        }
        group.voters.retain(|voter| *voter != from);
        if group.leader == Some(from) {
            group.leader = None;
        }
        node.groups.retain(|other| *other != at);
        node.count -= 1.0;
        node.bytes -= disk;
        node.memory -= memory;
        if let Some(family) = group.family {
            self.families[family].counts[from] -= 1;
        }
    }

    fn add_voter(&mut self, at: usize, to: usize) {
        let group = &mut self.cards[at];
        let node = &mut self.slots[to];
        group.voters.push(to);
        group.voters.sort_unstable();
        node.groups.push(at);
        node.count += 1.0;
        node.bytes += group.bytes;
        node.memory += group.memory;
        node.disk_headroom = (node.disk_headroom - group.bytes).max(0.0);
        node.memory_headroom = (node.memory_headroom - group.memory).max(0.0);
        if let Some(family) = group.family {
            self.families[family].counts[to] += 1;
        }
    }

    pub(crate) fn position(&self, node: NodeId) -> Option<usize> {
        self.positions.get(&node).copied()
    }

    pub(crate) fn card(&self, group: GroupId) -> Option<usize> {
        self.cards_by_id.get(&group).copied()
    }
}

impl Card {
    /// As [`Placed::usage_on`].
    pub fn usage_on(&self, slot: usize) -> (f64, f64) {
        let (memory, disk) = match self.learners.iter().find(|(learner, _)| *learner == slot) {
            _ if self.voters.contains(&slot) => (self.memory, self.bytes),
            Some((_, loaded)) => (self.memory.min(*loaded), self.bytes.min(*loaded)),
            None => (0.0, 0.0),
        };
        if self.unloaded.contains(&slot) { (0.0, disk) } else { (memory, disk) }
    }

    pub fn has_learner(&self, slot: usize) -> bool {
        self.learners.iter().any(|(learner, _)| *learner == slot)
    }
}

impl Slot {
    /// Bytes relative to the capacity, or absolute while that is unknown.
    fn share(&self, bytes: f64) -> f64 {
        if self.capacity > 0.0 { bytes / self.capacity } else { bytes }
    }
}
