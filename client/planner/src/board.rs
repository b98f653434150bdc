//! The planner's working copy of a cluster, with dense indexes and running sums.

use crate::shards::Family;
use crate::{GroupId, NodeId};
use std::collections::{BTreeMap, BTreeSet};

/// If the average node has less than this, a plan ignores bytes.
const BYTES_MATTER: f64 = (256 << 20) as f64;
/// How full a disk may be after it has taken a replica.
pub(crate) const FULL: f64 = 0.8;

/// How voters of a group are spread over zones.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Default)]
pub enum ZoneRule {
    /// No zone has a majority of a group, where that is possible.
    #[default]
    Preferred,
    /// Every voter of a group is in a zone of its own.
    Required,
}

/// A node, as the planner sees it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Site {
    /// Its zone; nodes without one share the empty zone.
    pub zone: String,
    /// Its zone is unknown, so the groups on it do not count as misplaced.
    pub is_place_unknown: bool,
    /// Bytes of its disk; 0 while unknown.
    pub capacity: u64,
    /// Bytes of its disk in use; 0 while unknown.
    pub used: u64,
    /// Bytes of data that still fit into its memory; `None` without a limit, or while unknown.
    pub memory_room: Option<u64>,
    /// It is to have replicas, even if it is down.
    pub keeps: bool,
    /// It can take replicas now.
    pub open: bool,
    /// It can lead groups now.
    pub leads: bool,
    /// Groups prefer to be led by nodes with a higher one.
    pub priority: u32,
}

/// A group to be placed.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Placed {
    /// Its voters, after the current change if there is one.
    pub voters: BTreeSet<NodeId>,
    /// Its leader.
    pub leader: Option<NodeId>,
    /// Bytes of a replica.
    pub bytes: u64,
    /// The part of that which is in memory.
    pub memory: u64,
    /// The number of its keyspace, if it is a shard.
    pub keyspace: Option<u32>,
    /// Its replicas may move now.
    pub movable: bool,
}

/// The input of a plan.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Picture {
    /// All nodes.
    pub sites: BTreeMap<NodeId, Site>,
    /// All groups.
    pub groups: BTreeMap<GroupId, Placed>,
    /// Voters that a group should have.
    pub replicas: usize,
    /// The placement rule for zones.
    pub rule: ZoneRule,
    /// Tolerated imbalance, in percent of the mean.
    pub tolerance_percent: u32,
    /// Whether bytes are balanced, or only numbers of replicas.
    pub by_bytes: bool,
}

impl Picture {
    /// Counts a voter as moved, with its bytes.
    pub fn apply(&mut self, group: GroupId, from: Option<NodeId>, to: Option<NodeId>) {
        let Some(placed) = self.groups.get_mut(&group) else { return };
        placed.voters.retain(|voter| Some(*voter) != from);
        placed.voters.extend(to);
        for (node, sign) in [(from, -1), (to, 1)] {
            if let Some(site) = node.and_then(|node| self.sites.get_mut(&node)) {
                site.used = site.used.saturating_add_signed(sign * placed.bytes as i64);
                site.memory_room =
                    site.memory_room.map(|room| room.saturating_add_signed(-sign * placed.memory as i64));
            }
        }
    }
}

pub(crate) struct Slot {
    pub id: NodeId,
    pub zone: usize,
    pub is_place_unknown: bool,
    pub keeps: bool,
    pub open: bool,
    pub capacity: f64,
    pub used: f64,
    pub memory_room: f64,
    /// Of its replicas.
    pub memory: f64,
    pub count: f64,
    pub bytes: f64,
    /// Indexes of the groups that have a voter here.
    pub groups: Vec<usize>,
}

pub(crate) struct Card {
    pub id: GroupId,
    /// Indexes of nodes.
    pub voters: Vec<usize>,
    pub leader: Option<usize>,
    /// Index of its keyspace.
    pub family: Option<usize>,
    pub bytes: f64,
    pub memory: f64,
    pub movable: bool,
}

/// The working copy.
pub struct Board {
    pub(crate) slots: Vec<Slot>,
    pub(crate) cards: Vec<Card>,
    pub(crate) families: Vec<Family>,
    pub(crate) zones: usize,
    /// Maximum number of voters of one group in one zone.
    pub zone_cap: usize,
    pub(crate) rule: ZoneRule,
    replicas: usize,
    positions: BTreeMap<NodeId, usize>,
    cards_by_id: BTreeMap<GroupId, usize>,
    pub(crate) mean_count: f64,
    mean_use: f64,
    pub(crate) tolerance: f64,
    pub(crate) by_bytes: bool,
}

impl Board {
    /// Makes the working copy.
    pub fn new(picture: &Picture) -> Board {
        let mut board = Board {
            slots: Vec::new(),
            cards: Vec::with_capacity(picture.groups.len()),
            families: Vec::new(),
            zones: 0,
            zone_cap: usize::MAX,
            rule: picture.rule,
            replicas: picture.replicas,
            positions: BTreeMap::new(),
            cards_by_id: BTreeMap::new(),
            mean_count: 0.0,
            mean_use: 0.0,
            by_bytes: picture.by_bytes,
            tolerance: f64::from(picture.tolerance_percent) / 100.0,
        };
        board.add_sites(picture);
        board.zone_cap = board.cap_for(picture.replicas);
        let mut families: BTreeMap<u32, usize> = BTreeMap::new();
        for (&id, placed) in &picture.groups {
            let new = || {
                board.families.push(Family { cards: Vec::new(), counts: vec![0; board.slots.len()] });
                board.families.len() - 1
            };
            let family = placed.keyspace.map(|number| *families.entry(number).or_insert_with(new));
            board.add_card(id, placed, family);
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
                used: site.used as f64,
                memory_room: site.memory_room.map_or(f64::INFINITY, |room| room as f64),
                memory: 0.0,
                count: 0.0,
                bytes: 0.0,
                groups: Vec::new(),
            });
        }
    }

    fn add_card(&mut self, id: GroupId, placed: &Placed, family: Option<usize>) {
        let at = self.cards.len();
        let voters: Vec<usize> = placed.voters.iter().map(|id| self.positions[id]).collect();
        for &voter in &voters {
            self.slots[voter].count += 1.0;
            self.slots[voter].bytes += placed.bytes as f64;
            self.slots[voter].memory += placed.memory as f64;
            self.slots[voter].groups.push(at);
        }
        if let Some(family) = family.map(|family| &mut self.families[family]) {
            family.cards.push(at);
            voters.iter().for_each(|voter| family.counts[*voter] += 1);
        }
        self.cards_by_id.insert(id, at);
        self.cards.push(Card {
            id,
            voters,
            family,
            leader: placed.leader.and_then(|id| self.positions.get(&id).copied()),
            bytes: placed.bytes as f64,
            memory: placed.memory as f64,
            movable: placed.movable,
        });
    }

    fn sum_up(&mut self) {
        let keeping = self.slots.iter().filter(|slot| slot.keeps).count().max(1) as f64;
        self.mean_count = self.slots.iter().map(|slot| slot.count).sum::<f64>() / keeping;
        let bytes = self.slots.iter().map(|slot| slot.bytes).sum::<f64>();
        let uses: f64 = self.slots.iter().map(|slot| slot.share(slot.bytes)).sum();
        self.mean_use = if self.by_bytes && bytes / keeping >= BYTES_MATTER { uses / keeping } else { 0.0 };
    }

    /// The maximum number of a group's voters that one zone should have. For `Preferred` at least the largest minority, because
    /// fewer gain nothing.
    fn cap_for(&self, replicas: usize) -> usize {
        if self.rule == ZoneRule::Required {
            return 1;
        }
        let mut sizes = vec![0usize; self.zones + 1];
        for slot in self.slots.iter().filter(|slot| slot.keeps && !slot.is_place_unknown) {
            sizes[slot.zone] += 1;
        }
        let room = |cap: usize| sizes.iter().map(|size| cap.min(*size)).sum::<usize>();
        let least = (replicas.saturating_sub(1) / 2).max(1);
        (least..=replicas).find(|cap| room(*cap) >= replicas).unwrap_or(replicas.max(1))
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
                && before.filter(|other| self.slots[**other].zone == zone).count() >= self.zone_cap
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

    /// How much more than the average a node carries. Above 0 it should give replicas, below 0 it should take some.
    pub(crate) fn pressure(&self, slot: usize) -> f64 {
        let slot = &self.slots[slot];
        let count = if self.mean_count > 0.0 { 4.0 * (slot.count / self.mean_count - 1.0) } else { 0.0 };
        let bytes =
            if self.mean_use > 0.0 { 2.0 * (slot.share(slot.bytes) / self.mean_use - 1.0) } else { 0.0 };
        count + bytes
    }

    fn term(&self, slot: usize, count: f64, bytes: f64) -> f64 {
        let square = |value: f64, mean: f64| if mean > 0.0 { ((value - mean) / mean).powi(2) } else { 0.0 };
        4.0 * square(count, self.mean_count) + 2.0 * square(self.slots[slot].share(bytes), self.mean_use)
    }

    /// The decrease of the cost when a replica of this size moves.
    pub(crate) fn drop_of(&self, bytes: f64, from: usize, to: usize) -> f64 {
        let (source, target) = (&self.slots[from], &self.slots[to]);
        self.term(from, source.count, source.bytes)
            - self.term(from, source.count - 1.0, source.bytes - bytes)
            + self.term(to, target.count, target.bytes)
            - self.term(to, target.count + 1.0, target.bytes + bytes)
    }

    /// Whether this plan ignores bytes.
    pub(crate) fn is_blind_to_bytes(&self) -> bool {
        self.mean_use == 0.0
    }

    /// The whole cost.
    pub fn cost(&self) -> f64 {
        let spread: f64 = (0..self.slots.len())
            .filter(|slot| self.slots[*slot].keeps)
            .map(|slot| self.term(slot, self.slots[slot].count, self.slots[slot].bytes))
            .sum();
        let zones: usize = (0..self.cards.len()).map(|card| self.violations(card)).sum();
        let missing = |card: &Card| {
            let kept = card.voters.iter().filter(|voter| self.slots[**voter].keeps).count();
            self.replicas.saturating_sub(kept)
        };
        let missing: usize = self.cards.iter().map(missing).sum();
        spread + 10.0 * self.crowding() + 100.0 * zones as f64 + 1_000.0 * missing as f64
    }

    /// Whether a node has too many replicas or bytes, beyond the tolerance.
    pub(crate) fn is_over(&self, slot: usize) -> bool {
        let slot = &self.slots[slot];
        let spare = (self.tolerance * self.mean_count).max(0.999);
        slot.count > self.mean_count + spare
            || (self.mean_use > 0.0
                && slot.share(slot.bytes) > self.mean_use * (1.0 + self.tolerance.max(0.01)))
    }

    /// Whether a node has too few replicas or bytes, beyond the tolerance.
    pub(crate) fn is_under(&self, slot: usize) -> bool {
        let slot = &self.slots[slot];
        let spare = (self.tolerance * self.mean_count).max(0.999);
        slot.count < self.mean_count - spare
            || (self.mean_use > 0.0
                && slot.share(slot.bytes) < self.mean_use * (1.0 - self.tolerance.max(0.01)))
    }

    /// Whether a disk has room for a replica.
    pub(crate) fn has_room(&self, slot: usize, bytes: f64) -> bool {
        let slot = &self.slots[slot];
        slot.capacity == 0.0 || slot.used + bytes <= slot.capacity * FULL
    }

    /// Whether a node can load a replica, and still accept writes.
    pub(crate) fn has_memory(&self, slot: usize, card: usize) -> bool {
        self.cards[card].memory <= self.slots[slot].memory_room
    }

    /// Removes a voter, adds one, or both.
    pub(crate) fn shift(&mut self, card: usize, from: Option<usize>, to: Option<usize>) {
        let (bytes, memory) = (self.cards[card].bytes, self.cards[card].memory);
        if let Some(family) = self.cards[card].family.map(|family| &mut self.families[family]) {
            from.into_iter().for_each(|from| family.counts[from] = family.counts[from].saturating_sub(1));
            to.into_iter().for_each(|to| family.counts[to] += 1);
        }
        if let Some(from) = from {
            self.cards[card].voters.retain(|voter| *voter != from);
            let slot = &mut self.slots[from];
            slot.groups.retain(|other| *other != card);
            slot.count -= 1.0;
            slot.bytes -= bytes;
            slot.used = (slot.used - bytes).max(0.0);
            slot.memory_room += memory;
            slot.memory -= memory;
            if self.cards[card].leader == Some(from) {
                self.cards[card].leader = None;
            }
        }
        if let Some(to) = to {
            self.cards[card].voters.push(to);
            self.cards[card].voters.sort_unstable();
            let slot = &mut self.slots[to];
            slot.groups.push(card);
            slot.count += 1.0;
            slot.bytes += bytes;
            slot.used += bytes;
            slot.memory_room -= memory;
            slot.memory += memory;
        }
    }

    pub(crate) fn position(&self, node: NodeId) -> Option<usize> {
        self.positions.get(&node).copied()
    }

    pub(crate) fn card(&self, group: GroupId) -> Option<usize> {
        self.cards_by_id.get(&group).copied()
    }
}

impl Slot {
    /// Bytes relative to the capacity, or absolute while that is unknown.
    fn share(&self, bytes: f64) -> f64 {
        if self.capacity > 0.0 { bytes / self.capacity } else { bytes }
    }
}
