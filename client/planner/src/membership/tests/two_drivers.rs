//! Two drivers with different goals change one model group. Each reads a status and sends its step later, and the group
//! accepts a change only with the index of its present configuration.

use super::{leader, step};
use crate::NodeId;
use crate::membership::{Goal, Next};
use dtkv_contract::v1::GroupStatus;

const SEEDS: u64 = 5_000;
const NODES: u64 = 8;
const ACTIONS_MAX: u32 = 1_000;

/// SplitMix64.
struct Random(u64);

impl Random {
    fn below(&mut self, limit: u64) -> u64 {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mixed = (self.0 ^ (self.0 >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        let mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        (mixed ^ (mixed >> 31)) % limit
    }
}

#[derive(Debug)]
struct Group {
    leader: NodeId,
    voters: Vec<NodeId>,
    outgoing: Vec<NodeId>,
    learners: Vec<NodeId>,
    index: u64,
}

impl Group {
    fn status(&self) -> GroupStatus {
        let mut status = leader(self.leader, &self.voters, &self.learners);
        status.peers.iter_mut().for_each(|peer| peer.match_index = status.commit_index);
        GroupStatus { config_index: self.index, outgoing_voters: self.outgoing.clone(), ..status }
    }

    /// A change of voters may be interrupted in its joint configuration.
    fn apply(&mut self, next: Next, index: u64, is_interrupted: bool) {
        match next {
            Next::TransferLeader { to } if self.voters.contains(&to) => self.leader = to,
            _ if index != self.index => {}
            Next::AddLearner { node } => {
                self.learners.push(node);
                self.index += 1;
            }
            // The other driver has moved the leadership since, so the leader hands over first.
            Next::ChangeMembership { voters, .. } if !voters.contains(&self.leader) => {
                let stays = voters.iter().find(|node| self.voters.contains(node));
                self.leader = *stays.expect("a voter stays");
            }
            Next::ChangeMembership { voters, learners } => {
                let is_member = |node: &NodeId| self.voters.contains(node) || self.learners.contains(node);
                assert!(voters.iter().all(is_member), "a voter without the data in {voters:?}: {self:?}");
                let is_joint = is_interrupted && voters != self.voters;
                let before = std::mem::replace(&mut self.voters, voters);
                self.outgoing = if is_joint { before } else { Vec::new() };
                self.learners = learners;
                self.index += 1;
            }
            _ => {}
        }
    }
}

struct Driver {
    /// `None` once the driver has finished.
    goal: Option<Goal>,
    /// The step that it is about to send, and the index that it has read.
    pending: Option<(Next, u64)>,
}

impl Driver {
    /// With a goal that the planner could have for the voters 1 to `voters`.
    fn new(voters: u64, count: u64, random: &mut Random) -> Driver {
        let old = 1 + random.below(voters);
        let new = voters + 1 + random.below(NODES - voters);
        let goal = match random.below(2) {
            0 if voters < count => Goal { add: Some(new), remove: None, voters: count as usize },
            _ if voters > count => Goal { add: None, remove: Some(old), voters: count as usize },
            _ => Goal { add: Some(new), remove: Some(old), voters: voters as usize },
        };
        Driver { goal: Some(goal), pending: None }
    }

    fn act(&mut self, group: &mut Group, random: &mut Random) {
        if let Some((next, index)) = self.pending.take() {
            return group.apply(next, index, random.below(3) == 0);
        }
        let Some(goal) = self.goal else { return };
        match step(goal, &group.status()) {
            Next::Done => self.goal = None,
            Next::Abort(_) => self.goal = goal.add.map(Goal::remove_learner),
            next => self.pending = Some((next, group.index)),
        }
    }
}

#[test]
fn two_drivers_never_take_a_group_past_its_count() {
    for seed in 0..SEEDS {
        let mut random = Random(seed);
        let voters = 1 + random.below(5);
        let count = 1 + random.below(5);
        let mut group = Group {
            leader: 1 + random.below(voters),
            voters: (1..=voters).collect(),
            outgoing: Vec::new(),
            learners: Vec::new(),
            index: 1,
        };
        let mut drivers = [Driver::new(voters, count, &mut random), Driver::new(voters, count, &mut random)];
        let allowed = voters.min(count) as usize..=voters.max(count) as usize;
        for _ in 0..ACTIONS_MAX {
            let driver = random.below(2) as usize;
            drivers[driver].act(&mut group, &mut random);
            // A sole voter stays beside its replacement until it has handed over the leadership.
            let is_handing_over = voters == 1 && group.voters.len() == 2;
            assert!(allowed.contains(&group.voters.len()) || is_handing_over, "seed {seed}: {group:?}");
            if drivers.iter().all(|driver| driver.goal.is_none()) {
                break;
            }
        }
        assert!(drivers.iter().all(|driver| driver.goal.is_none()), "seed {seed} does not end: {group:?}");
        assert!(allowed.contains(&group.voters.len()), "seed {seed}: {group:?}");
        assert!(group.outgoing.is_empty() && group.learners.is_empty(), "seed {seed}: {group:?}");
    }
}
