//! Hands leaderships over until they are spread evenly.

use crate::decision::OperationKind::Leaders;
use crate::draft::Draft;
use crate::observed::Seconds;
use crate::ops::Outcome;
use crate::placement::{Transfer, plan_leaders};
use crate::step::Step;

/// Maximum number of transfers that begin in one reconcile.
pub const AT_ONCE: usize = 4;
/// How long a group keeps its new leader.
const REST: Seconds = 60;

pub fn run(draft: &mut Draft) -> Outcome {
    let now = draft.cluster().now;
    draft.memory.transfers.retain(|_, at| now < *at + REST);
    if !draft.cluster().policy.rebalance.leaders || !draft.is_calm() {
        return Outcome::Idle;
    }
    let plan = plan(draft, AT_ONCE);
    carry_out(draft, &plan)
}

/// Plans transfers, except for groups that have a new leader or whose members change.
pub fn plan(draft: &Draft, limit: usize) -> Vec<Transfer> {
    let mut picture = draft.facts.settled(&draft.memory);
    for group in draft.memory.transfers.keys() {
        if let Some(group) = picture.groups.get_mut(group) {
            group.movable = false;
        }
    }
    plan_leaders(&picture, limit)
}

/// Begins the first transfers of a plan.
pub fn carry_out(draft: &mut Draft, plan: &[Transfer]) -> Outcome {
    for one in plan.iter().take(AT_ONCE) {
        let step = Step::TransferLeader { group: one.group, leader: one.from, to: one.to };
        if draft.take(step) {
            draft.memory.transfers.insert(one.group, draft.cluster().now);
        }
    }
    match plan.len() {
        0 => Outcome::Idle,
        transfers => Outcome::working(Leaders, format!("transfer the leadership of {transfers} groups")),
    }
}
