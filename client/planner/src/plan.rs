//! Balances replicas by greedy search. Each step takes the most loaded node that can give a replica and the least
//! loaded node that can take one, and makes the move between them that lowers the cost most.

use crate::board::Board;
use crate::input::Picture;
use crate::{GroupId, NodeId};
use std::cmp::Reverse;
use std::collections::BTreeSet;

/// A replica moves from one node to another.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Move {
    pub group: GroupId,
    /// The node that loses its replica.
    pub from: NodeId,
    /// The node that gets one.
    pub to: NodeId,
    /// Bytes that are copied.
    pub bytes: u64,
}

/// Moves in the order in which they should be made.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Plan {
    pub moves: Vec<Move>,
    /// Cost now.
    pub before: f64,
    /// Cost after the last move.
    pub after: f64,
}

impl Plan {
    /// Bytes that all moves copy.
    pub fn bytes(&self) -> u64 {
        self.moves.iter().map(|one| one.bytes).sum()
    }
}

/// The nodes between which replicas may move.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Between {
    /// Nodes that may lose replicas; `None` for all.
    pub from: Option<BTreeSet<NodeId>>,
    /// Nodes that may get replicas; `None` for all.
    pub to: Option<BTreeSet<NodeId>>,
}

/// Balances replicas and bytes with at most `limit` moves. Plans are stable: after the first move, a new plan consists
/// of the remaining moves, so replanning after each move changes nothing.
pub fn plan_replicas(picture: &Picture, between: &Between, limit: usize) -> Plan {
    let mut board = Board::new(picture);
    let before = board.cost();
    let mut search = Search::new(&board, between);
    let mut moves = Vec::new();
    let limit = limit.min(2 * board.cards.len());
    while moves.len() < limit {
        match search.next(&board) {
            Some(found) => {
                moves.push(found.to_move(&board));
                board.shift(found.card, Some(found.from), Some(found.to));
                search.moved();
            }
            None if search.again() => {}
            None => break,
        }
    }
    Plan { moves, before, after: board.cost() }
}

/// Moves replicas out of zones that have too many of a group. At most `limit` moves.
pub fn plan_zones(picture: &Picture, limit: usize) -> Plan {
    let mut board = Board::new(picture);
    let before = board.cost();
    let mut moves = Vec::new();
    for card in 0..board.cards.len() {
        while moves.len() < limit && board.cards[card].movable {
            let Some((from, to)) = board.zone_fix(card) else { break };
            moves.push(Candidate { card, from, to }.to_move(&board));
            board.shift(card, Some(from), Some(to));
        }
    }
    Plan { moves, before, after: board.cost() }
}

struct Candidate {
    card: usize,
    from: usize,
    to: usize,
}

impl Candidate {
    fn to_move(&self, board: &Board) -> Move {
        let group = &board.cards[self.card];
        Move {
            group: group.id,
            from: board.slots[self.from].id,
            to: board.slots[self.to].id,
            bytes: group.bytes as u64,
        }
    }
}

/// The state of the search. A node that had nothing to give is skipped until all others have been tried.
struct Search {
    givers: Vec<usize>,
    takers: Vec<usize>,
    exhausted: Vec<bool>,
    moved: bool,
    /// The first keyspace that may be uneven.
    family: usize,
}

impl Search {
    fn new(board: &Board, between: &Between) -> Search {
        let allowed =
            |set: &Option<BTreeSet<NodeId>>, id: NodeId| set.as_ref().is_none_or(|set| set.contains(&id));
        let all = 0..board.slots.len();
        Search {
            givers: all
                .clone()
                .filter(|at| board.slots[*at].keeps && allowed(&between.from, board.slots[*at].id))
                .collect(),
            takers: all
                .filter(|at| board.slots[*at].open && allowed(&between.to, board.slots[*at].id))
                .collect(),
            exhausted: vec![false; board.slots.len()],
            moved: false,
            family: 0,
        }
    }

    fn moved(&mut self) {
        self.moved = true;
    }

    /// Starts another round, with all nodes available again. Returns whether the last round has moved anything.
    fn again(&mut self) -> bool {
        self.exhausted.fill(false);
        self.family = 0;
        std::mem::take(&mut self.moved)
    }

    fn next(&mut self, board: &Board) -> Option<Candidate> {
        if let Some((card, from, to)) = board.relief(&self.givers, &self.takers) {
            return Some(Candidate { card, from, to });
        }
        while self.family < board.families.len() {
            if let Some((card, from, to)) = board.spread(self.family, &self.givers, &self.takers) {
                return Some(Candidate { card, from, to });
            }
            self.family += 1;
        }
        let by_pressure = |list: &mut Vec<usize>| {
            let mut keyed: Vec<(f64, usize)> = list.iter().map(|at| (board.pressure(*at), *at)).collect();
            keyed.sort_by(|left, right| left.0.total_cmp(&right.0).then(left.1.cmp(&right.1)));
            *list = keyed.into_iter().map(|(_, at)| at).collect();
        };
        by_pressure(&mut self.givers);
        by_pressure(&mut self.takers);
        let emptiest = self.takers.first().copied()?;
        for at in (0..self.givers.len()).rev() {
            let giver = self.givers[at];
            let even = !(board.is_over(giver) || board.is_under(emptiest));
            if self.exhausted[giver] || even {
                continue;
            }
            match self.best_from(board, giver) {
                Some(found) => return Some(found),
                None => self.exhausted[giver] = true,
            }
        }
        None
    }

    /// The best move away from one node: to the emptiest node that can take a group, and of these groups the one that
    /// lowers the cost most. Followers come before leaders, and then low ids before high ones.
    fn best_from(&self, board: &Board, giver: usize) -> Option<Candidate> {
        let mut zones: Option<Vec<bool>> = None;
        for &taker in &self.takers {
            if board.pressure(taker) >= board.pressure(giver) {
                return None;
            }
            let even = !(board.is_over(giver) || board.is_under(taker));
            let closed = zones.as_ref().is_some_and(|zones| !zones[board.slots[taker].zone]);
            if taker == giver || even || closed || !board.has_more(giver, taker) {
                continue;
            }
            if let Some(card) = best_group(board, giver, taker) {
                return Some(Candidate { card, from: giver, to: taker });
            }
            // Checks each zone once, not for each of its nodes, whether any group of the giver may enter it.
            zones.get_or_insert_with(|| board.zones_open_from(giver));
        }
        None
    }
}

/// The group whose move from `giver` to `taker` lowers the cost most. `may_move` is expensive, so it runs only for
/// groups that beat the best so far.
fn best_group(board: &Board, giver: usize, taker: usize) -> Option<usize> {
    // While the plan ignores bytes, all groups lower the cost equally.
    let same = board.is_blind_to_bytes().then(|| board.drop_of(0.0, giver, taker));
    if same.is_some_and(|gain| !is_worth(gain)) {
        return None;
    }
    let mut best: Option<(f64, bool, Reverse<usize>)> = None;
    for &card in &board.slots[giver].groups {
        let gain = same.unwrap_or_else(|| board.drop_of(board.cards[card].bytes, giver, taker));
        let rank = (gain, board.cards[card].leader != Some(giver), Reverse(card));
        if is_worth(gain) && best.is_none_or(|best| rank > best) && board.may_move(card, giver, taker) {
            best = Some(rank);
        }
    }
    best.map(|(_, _, Reverse(card))| card)
}

/// Whether a move lowers the cost by more than a rounding error.
fn is_worth(gain: f64) -> bool {
    gain > 1e-9
}

impl Board {
    /// The zones that some group of a node may move to.
    fn zones_open_from(&self, giver: usize) -> Vec<bool> {
        let own = self.slots[giver].zone;
        let is_open = |zone: usize| {
            let allows = |card: &usize| {
                self.in_zone(*card, zone) + 1 - usize::from(zone == own) <= self.cards[*card].zone_cap
            };
            self.slots[giver].groups.iter().any(allows)
        };
        (0..=self.zones).map(is_open).collect()
    }

    /// Whether the source, after losing a replica, still has at least as many as the target had before.
    fn has_more(&self, giver: usize, taker: usize) -> bool {
        self.slots[giver].count - 1.0 >= self.slots[taker].count
    }

    /// Whether a group may move for balance without worse zones, a less even keyspace or a tighter node.
    pub(crate) fn may_move(&self, card: usize, from: usize, to: usize) -> bool {
        self.cards[card].movable
            && !self.crowds(card, from, to)
            && !self.tightens(card, from, to)
            && self.is_legal(card, Some(from), to)
    }
}
