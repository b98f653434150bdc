//! Memory and disk utilization of nodes. Finds the moves that relieve a *tight* node, one above the utilization
//! threshold, and decides whether only another node would help.

use crate::NodeId;
use crate::board::Board;
use crate::input::{Picture, Site};
use crate::plan::{Between, plan_replicas};
use dtkv_contract::capacity;

/// A node is tight above this utilization of its memory or its disk. The rest absorbs writes until a move or a new node
/// relieves it.
const TIGHT: f64 = 0.7;
/// Above this utilization, balancing gives a node not even an empty group, which would have to leave again when the
/// node is full.
const NEARLY_FULL: f64 = 0.9;
/// A replica that takes less than this fraction of a node is negligible.
pub(crate) const NOTICEABLE: f64 = 0.01;
/// The limit for the moves that `balanced` simulates. Enough to fill a new node.
const MOVES_AHEAD: usize = 256;
/// Shards are sized for this fraction of an empty node's headroom. The rest is for their growth until they have split.
const FOR_DATA: f64 = 0.6;

/// How much data a node with this memory limit holds without being tight; 0 without a limit.
pub fn memory_for_data(limit: u64) -> u64 {
    let headroom = capacity::of_empty_node(limit, 0).memory_bytes.unwrap_or(0);
    (headroom as f64 * FOR_DATA) as u64
}

/// A node that stays tight after all moves, if another node would relieve it.
pub fn needs_relief(picture: &Picture) -> Option<NodeId> {
    tightest(picture)?;
    let best = balanced(picture.clone());
    let (node, _) = tightest(&best)?;
    let before = excess(&best);
    let after = excess(&balanced(with_another(best, node)));
    // Moving a few tiny groups is not worth a node.
    (after == 0.0 || after <= before - NOTICEABLE).then_some(node)
}

/// The same cluster with one more node: an empty copy of the node `like`.
pub fn with_another(mut picture: Picture, like: NodeId) -> Picture {
    let mut site = Site {
        keeps: true,
        open: true,
        is_full: false,
        leads: true,
        ..picture.sites.get(&like).cloned().unwrap_or_default()
    };
    for (memory, disk) in picture.groups.values().map(|group| group.usage_on(like)) {
        site.add_headroom(memory as i64, disk as i64);
    }
    picture.sites.insert(picture.sites.keys().max().map_or(1, |last| last + 1), site);
    picture
}

/// The cluster after the moves for balance.
pub fn balanced(mut picture: Picture) -> Picture {
    for one in plan_replicas(&picture, &Between::default(), MOVES_AHEAD).moves {
        picture.apply(one.group, Some(one.from), Some(one.to));
    }
    picture
}

fn tight_nodes(picture: &Picture) -> Vec<(NodeId, f64)> {
    let board = Board::new(picture);
    let keeping = (0..board.slots.len()).filter(|slot| board.slots[*slot].keeps);
    keeping
        .map(|slot| (board.slots[slot].id, board.fill(slot, 0.0, 0.0)))
        .filter(|(_, fill)| *fill > TIGHT)
        .collect()
}

fn tightest(picture: &Picture) -> Option<(NodeId, f64)> {
    tight_nodes(picture).into_iter().max_by(|a, b| a.1.total_cmp(&b.1))
}

fn excess(picture: &Picture) -> f64 {
    tight_nodes(picture).iter().map(|(_, fill)| fill - TIGHT).sum()
}

impl Board {
    /// The utilization of a node with this many more bytes in memory and on disk: the higher of the two, where 1 is
    /// full.
    fn fill(&self, slot: usize, memory: f64, bytes: f64) -> f64 {
        let node = &self.slots[slot];
        let of_disk = (node.bytes + bytes) / (node.bytes + node.disk_headroom).max(1.0);
        let of_memory = (node.memory + memory) / (node.memory + node.memory_headroom).max(1.0);
        of_disk.max(of_memory)
    }

    fn fill_with(&self, card: usize, slot: usize) -> f64 {
        self.fill(slot, self.cards[card].memory, self.cards[card].bytes)
    }

    fn fill_without(&self, card: usize, slot: usize) -> f64 {
        self.fill(slot, -self.cards[card].memory, -self.cards[card].bytes)
    }

    /// Whether a node would be tight with this replica, and the replica makes a difference.
    pub(crate) fn is_tight_with(&self, card: usize, slot: usize) -> bool {
        self.fill_with(card, slot) > TIGHT.max(self.fill(slot, 0.0, 0.0) + NOTICEABLE / 2.0)
    }

    /// Whether a move would leave its target tight, without relieving a source that is even fuller. The next move that
    /// relieves the target would undo such a move.
    pub(crate) fn tightens(&self, card: usize, from: usize, to: usize) -> bool {
        if self.by_bytes && self.fill(to, 0.0, 0.0) > NEARLY_FULL {
            return true;
        }
        if !self.by_bytes || !self.is_tight_with(card, to) {
            return false;
        }
        let source = self.fill_without(card, from);
        let relieves_source = source <= self.fill(from, 0.0, 0.0) - NOTICEABLE;
        !relieves_source || self.fill_with(card, to) > source
    }

    /// The move that best relieves the fullest tight node, as indexes of (group, source, target).
    pub(crate) fn relief(&self, givers: &[usize], takers: &[usize]) -> Option<(usize, usize, usize)> {
        let fill = |slot: usize| self.fill(slot, 0.0, 0.0);
        let mut tight =
            Vec::from_iter(givers.iter().copied().filter(|from| self.by_bytes && fill(*from) > TIGHT));
        tight.sort_by(|a, b| fill(*b).total_cmp(&fill(*a)).then(a.cmp(b)));
        tight.into_iter().find_map(|from| {
            let helps = |card: &usize| {
                self.cards[*card].movable && self.fill_without(*card, from) <= fill(from) - NOTICEABLE
            };
            let cards = self.slots[from].groups.iter().copied().filter(helps);
            let moves = cards.flat_map(|card| takers.iter().map(move |to| (card, *to)));
            let allowed = moves.filter(|(card, to)| {
                !self.tightens(*card, from, *to) && self.is_legal(*card, Some(from), *to)
            });
            let fuller =
                |(card, to): (usize, usize)| self.fill_with(card, to).max(self.fill_without(card, from));
            let (card, to) = allowed.min_by(|a, b| fuller(*a).total_cmp(&fuller(*b)).then(a.cmp(b)))?;
            Some((card, from, to))
        })
    }
}
