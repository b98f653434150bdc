//! Choices for one group: which node gets a replica, and which voter loses its own.

use crate::ZoneRule;
use crate::board::Board;
use crate::fit::Margin;
use crate::{GroupId, NodeId};

impl Board {
    /// Whether a node may replace a voter, or be an additional one: it takes replicas, has no voter of this group, has
    /// the headroom, and its zone does not get too many.
    pub(crate) fn is_legal(&self, card: usize, from: Option<usize>, to: usize) -> bool {
        self.is_possible(card, to, Margin::Keep)
            && self.zone_after(card, from, to) <= self.cards[card].zone_cap
    }

    fn is_possible(&self, card: usize, to: usize, margin: Margin) -> bool {
        self.slots[to].open
            && !self.cards[card].voters.contains(&to)
            && !self.cards[card].excluded.contains(&to)
            && !self.cards[card].unloaded.contains(&to)
            && self.fits(card, to, margin)
    }

    /// Voters in the target's zone after the move.
    pub(crate) fn zone_after(&self, card: usize, from: Option<usize>, to: usize) -> usize {
        let zone = self.slots[to].zone;
        let leaves = from.is_some_and(|from| self.slots[from].zone == zone);
        self.in_zone(card, zone) + 1 - usize::from(leaves)
    }

    /// The best node for another voter of a group, which replaces `from` if that is given: the least loaded one that
    /// the placement rule allows, without those that are `refused`. If the rule is only preferred and allows none, a
    /// node in the zone with the fewest voters. For a shard, the load from its own keyspace counts first.
    pub fn best_target(
        &self,
        group: GroupId,
        from: Option<NodeId>,
        refused: impl Fn(NodeId) -> bool,
    ) -> Option<NodeId> {
        self.choose(self.card(group)?, from, Margin::Keep, refused)
    }

    /// Like [`Board::best_target`], for a group that lacks a replica. It uses the margin of a node if no other has the
    /// headroom, or none in as good a zone; but not because a better one is only `refused` for now.
    pub fn repair_target(
        &self,
        group: GroupId,
        from: Option<NodeId>,
        refused: impl Fn(NodeId) -> bool,
    ) -> Option<NodeId> {
        let card = self.card(group)?;
        let best = self.position(self.choose(card, from, Margin::Use, |_| false)?)?;
        let margin = if self.fits(card, best, Margin::Keep) { Margin::Keep } else { Margin::Use };
        self.choose(card, from, margin, refused)
    }

    fn choose(
        &self,
        card: usize,
        from: Option<NodeId>,
        margin: Margin,
        refused: impl Fn(NodeId) -> bool,
    ) -> Option<NodeId> {
        let from = from.and_then(|id| self.position(id));
        let zone_cap = self.cards[card].zone_cap;
        let is_candidate = |to: &usize| self.is_possible(card, *to, margin) && !refused(self.slots[*to].id);
        let rank = |to: usize| {
            let crowd = self.zone_after(card, from, to).max(zone_cap);
            let needs_copy = !self.cards[card].has_learner(to);
            let uses_margin = !self.fits(card, to, Margin::Keep);
            (crowd, needs_copy, uses_margin, self.is_tight_with(card, to), self.kin(card, to))
        };
        let best = (0..self.slots.len()).filter(is_candidate).min_by(|left, right| {
            let pressure = self.pressure(*left).total_cmp(&self.pressure(*right));
            rank(*left).cmp(&rank(*right)).then(pressure).then(left.cmp(right))
        })?;
        let legal = self.zone_after(card, from, best) <= zone_cap || self.rule == ZoneRule::Preferred;
        legal.then(|| self.slots[best].id)
    }

    /// Whether the placement rule allows this node in the place of a voter.
    pub fn may_replace(&self, group: GroupId, from: Option<NodeId>, to: NodeId) -> bool {
        let (Some(card), Some(to)) = (self.card(group), self.position(to)) else { return false };
        self.zone_after(card, from.and_then(|id| self.position(id)), to) <= self.cards[card].zone_cap
    }

    /// The voter that a group should lose: one in the fullest zone, if a zone has too many; then a follower rather
    /// than the leader; then the one on the most loaded node.
    pub fn least_wanted(&self, group: GroupId, may_go: impl Fn(NodeId) -> bool) -> Option<NodeId> {
        let card = self.card(group)?;
        let voters = self.cards[card].voters.iter().copied();
        let rank = |voter: usize| {
            let crowd = self.in_zone(card, self.slots[voter].zone).max(self.cards[card].zone_cap);
            (!self.slots[voter].keeps, crowd)
        };
        voters
            .filter(|voter| may_go(self.slots[*voter].id))
            .max_by(|left, right| {
                let pressure = self.pressure(*left).total_cmp(&self.pressure(*right));
                let follows = |voter: usize| self.cards[card].leader != Some(voter);
                rank(*left)
                    .cmp(&rank(*right))
                    .then(follows(*left).cmp(&follows(*right)))
                    .then(self.kin(card, *left).cmp(&self.kin(card, *right)))
                    .then(pressure)
                    .then(left.cmp(right))
            })
            .map(|voter| self.slots[voter].id)
    }

    /// Applies a move to the working copy, so that the next choice takes it into account.
    pub fn apply(&mut self, group: GroupId, from: Option<NodeId>, to: Option<NodeId>) {
        let Some(card) = self.card(group) else { return };
        let at = |id: Option<NodeId>| id.and_then(|id| self.position(id));
        let from = at(from);
        let to = at(to);
        self.shift(card, from, to);
    }

    /// The voter that should leave a zone which has too many of a group.
    pub(crate) fn crowding_voter(&self, card: usize) -> Option<usize> {
        if self.violations(card) == 0 {
            return None;
        }
        let crowded = |node: NodeId| {
            let Some(state) = self.position(node).map(|at| &self.slots[at]) else { return false };
            !state.is_place_unknown && self.in_zone(card, state.zone) > self.cards[card].zone_cap
        };
        self.position(self.least_wanted(self.cards[card].id, crowded)?)
    }

    /// A move that leaves fewer voters in zones that have too many.
    pub(crate) fn zone_fix(&self, card: usize) -> Option<(usize, usize)> {
        let from = self.crowding_voter(card)?;
        let id = self.cards[card].id;
        let to = self.best_target(id, Some(self.slots[from].id), |_| false)?;
        let to = self.position(to)?;
        self.is_legal(card, Some(from), to).then_some((from, to))
    }

    /// The first move that improves the zones of a group, as (from, to).
    pub fn zone_repair(&self, group: GroupId) -> Option<(NodeId, NodeId)> {
        let (from, to) = self.zone_fix(self.card(group)?)?;
        Some((self.slots[from].id, self.slots[to].id))
    }

    /// The number of replicas on a node.
    pub fn load(&self, node: NodeId) -> usize {
        self.position(node).map_or(0, |at| self.slots[at].count as usize)
    }

    /// Bytes of the replicas on a node.
    pub fn bytes(&self, node: NodeId) -> u64 {
        self.position(node).map_or(0, |at| self.slots[at].bytes as u64)
    }
}
