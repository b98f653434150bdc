//! Choices for one group: which node gets a replica, and which voter loses its own.

use crate::ZoneRule;
use crate::fit::Margin;
use crate::planner::Planner;
use crate::{GroupId, NodeId};

impl Planner {
    /// Whether a node may replace a voter, or be an additional one: it takes replicas, has no voter of this group, has
    /// the headroom, and its zone does not get too many.
    pub(crate) fn is_legal(&self, group_index: usize, from: Option<usize>, to: usize) -> bool {
        self.is_possible(group_index, to, Margin::Keep)
            && self.zone_after(group_index, from, to) <= self.groups[group_index].zone_cap
    }

    fn is_possible(&self, group_index: usize, to: usize, margin: Margin) -> bool {
        self.nodes[to].open
            && !self.groups[group_index].voters.contains(&to)
            && !self.groups[group_index].excluded.contains(&to)
            && !self.groups[group_index].unloaded.contains(&to)
            && self.fits(group_index, to, margin)
    }

    /// Voters in the target's zone after the move.
    pub(crate) fn zone_after(&self, group_index: usize, from: Option<usize>, to: usize) -> usize {
        let zone = self.nodes[to].zone;
        let leaves = from.is_some_and(|from| self.nodes[from].zone == zone);
        self.in_zone(group_index, zone) + 1 - usize::from(leaves)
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
        self.choose(self.group_index(group)?, from, Margin::Keep, refused)
    }

    /// Like [`Planner::best_target`], for a group that lacks a replica. It uses the margin of a node if no other has the
    /// headroom, or none in as good a zone; but not because a better one is only `refused` for now.
    pub fn repair_target(
        &self,
        group: GroupId,
        from: Option<NodeId>,
        refused: impl Fn(NodeId) -> bool,
    ) -> Option<NodeId> {
        let group_index = self.group_index(group)?;
        let best = self.position(self.choose(group_index, from, Margin::Use, |_| false)?)?;
        let margin = if self.fits(group_index, best, Margin::Keep) { Margin::Keep } else { Margin::Use };
        self.choose(group_index, from, margin, refused)
    }

    fn choose(
        &self,
        group_index: usize,
        from: Option<NodeId>,
        margin: Margin,
        refused: impl Fn(NodeId) -> bool,
    ) -> Option<NodeId> {
        let from = from.and_then(|id| self.position(id));
        let zone_cap = self.groups[group_index].zone_cap;
        let is_candidate =
            |to: &usize| self.is_possible(group_index, *to, margin) && !refused(self.nodes[*to].id);
        let rank = |to: usize| {
            let crowd = self.zone_after(group_index, from, to).max(zone_cap);
            let needs_copy = !self.groups[group_index].has_learner(to);
            let uses_margin = !self.fits(group_index, to, Margin::Keep);
            (
                crowd,
                needs_copy,
                uses_margin,
                self.is_tight_with(group_index, to),
                self.keyspace_voters(group_index, to),
            )
        };
        let best = (0..self.nodes.len()).filter(is_candidate).min_by(|left, right| {
            let pressure = self.pressure(*left).total_cmp(&self.pressure(*right));
            rank(*left).cmp(&rank(*right)).then(pressure).then(left.cmp(right))
        })?;
        let legal = self.zone_after(group_index, from, best) <= zone_cap || self.rule == ZoneRule::Preferred;
        legal.then(|| self.nodes[best].id)
    }

    /// Whether the placement rule allows this node in the place of a voter.
    pub fn may_replace(&self, group: GroupId, from: Option<NodeId>, to: NodeId) -> bool {
        let (Some(group_index), Some(to)) = (self.group_index(group), self.position(to)) else {
            return false;
        };
        self.zone_after(group_index, from.and_then(|id| self.position(id)), to)
            <= self.groups[group_index].zone_cap
    }

    /// The voter that a group should lose: one in the fullest zone, if a zone has too many; then a follower rather
    /// than the leader; then the one on the most loaded node.
    pub fn least_wanted(&self, group: GroupId, may_go: impl Fn(NodeId) -> bool) -> Option<NodeId> {
        let group_index = self.group_index(group)?;
        let voters = self.groups[group_index].voters.iter().copied();
        let rank = |voter: usize| {
            let crowd =
                self.in_zone(group_index, self.nodes[voter].zone).max(self.groups[group_index].zone_cap);
            (!self.nodes[voter].keeps_replicas, crowd)
        };
        voters
            .filter(|voter| may_go(self.nodes[*voter].id))
            .max_by(|left, right| {
                let pressure = self.pressure(*left).total_cmp(&self.pressure(*right));
                let follows = |voter: usize| self.groups[group_index].leader != Some(voter);
                rank(*left)
                    .cmp(&rank(*right))
                    .then(follows(*left).cmp(&follows(*right)))
                    .then(
                        self.keyspace_voters(group_index, *left)
                            .cmp(&self.keyspace_voters(group_index, *right)),
                    )
                    .then(pressure)
                    .then(left.cmp(right))
            })
            .map(|voter| self.nodes[voter].id)
    }

    /// Applies a move to the working copy, so that the next choice takes it into account.
    pub fn apply(&mut self, group: GroupId, from: Option<NodeId>, to: Option<NodeId>) {
        let Some(group_index) = self.group_index(group) else { return };
        let at = |id: Option<NodeId>| id.and_then(|id| self.position(id));
        let from = at(from);
        let to = at(to);
        self.shift(group_index, from, to);
    }

    /// The voter that should leave a zone which has too many of a group.
    pub(crate) fn crowding_voter(&self, group_index: usize) -> Option<usize> {
        if self.violations(group_index) == 0 {
            return None;
        }
        let crowded = |node: NodeId| {
            let Some(state) = self.position(node).map(|at| &self.nodes[at]) else { return false };
            !state.is_zone_unknown
                && self.in_zone(group_index, state.zone) > self.groups[group_index].zone_cap
        };
        self.position(self.least_wanted(self.groups[group_index].id, crowded)?)
    }

    /// A move that leaves fewer voters in zones that have too many.
    pub(crate) fn zone_fix(&self, group_index: usize) -> Option<(usize, usize)> {
        let from = self.crowding_voter(group_index)?;
        let id = self.groups[group_index].id;
        let to = self.best_target(id, Some(self.nodes[from].id), |_| false)?;
        let to = self.position(to)?;
        self.is_legal(group_index, Some(from), to).then_some((from, to))
    }

    /// The first move that improves the zones of a group, as (from, to).
    pub fn zone_repair(&self, group: GroupId) -> Option<(NodeId, NodeId)> {
        let (from, to) = self.zone_fix(self.group_index(group)?)?;
        Some((self.nodes[from].id, self.nodes[to].id))
    }

    /// The number of replicas on a node.
    pub fn load(&self, node: NodeId) -> usize {
        self.position(node).map_or(0, |at| self.nodes[at].count as usize)
    }

    /// Bytes of the replicas on a node.
    pub fn bytes(&self, node: NodeId) -> u64 {
        self.position(node).map_or(0, |at| self.nodes[at].bytes as u64)
    }
}
