//! Chooses the links that a fault strikes, and what it does to them.

use crate::machine::network::{Effect, ProcessSet};
use crate::plan::{log_uniform, pick};
use crate::trace::{ADMIN, CLIENTS, ProcessId};
use rand::RngExt;
use rand::rngs::SmallRng;
use rand::seq::SliceRandom;

/// Pairs of sides between which links fail, in a shape around one node.
pub(super) fn shape(node: ProcessId, nodes: ProcessSet, rng: &mut SmallRng) -> Vec<(ProcessSet, ProcessSet)> {
    let own = ProcessSet::of(node);
    let others = nodes.without(ProcessSet::of(node));
    let mut order: Vec<ProcessId> = others.iter().collect();
    order.shuffle(rng);
    let set = |some: &[ProcessId]| some.iter().copied().collect::<ProcessSet>();
    let (left, right) = order.split_at(rng.random_range(1..order.len()));
    let clients: ProcessSet = CLIENTS.into_iter().chain([ADMIN]).filter(|_| rng.random()).collect();
    match rng.random_range(0..12) {
        0..3 => vec![(own, others)],
        3 => vec![(own, others.with(clients))],
        4 => vec![(own, set(left))],
        5 => vec![(own, set(&order[..1]))],
        6 => vec![(own.with(set(&left[1..])), set(right).with(set(&left[..1])).with(clients))],
        // A bridge: only this node reaches both sides.
        7 => vec![(set(left), set(right))],
        // A star: the other nodes reach only this one.
        8 => vec![(others, others)],
        // A chain: each reaches only its neighbours.
        9 => {
            order.insert(rng.random_range(0..order.len()), node);
            (2..order.len()).map(|at| (ProcessSet::of(order[at - 2]), set(&order[at..]))).collect()
        }
        10 => vec![(nodes, nodes)],
        _ => vec![(own.with(set(&left[1..])), clients.with(ProcessSet::of(ADMIN)))],
    }
}

pub(super) fn effect(rng: &mut SmallRng) -> Effect {
    let delay = log_uniform(rng, 30, 3_000);
    let rate = log_uniform(rng, 16 << 10, 1 << 20);
    pick(
        rng,
        &[
            Effect::Lost,
            Effect::Lost,
            Effect::LargeLost,
            Effect::DelayedMs(delay),
            Effect::BytesPerSecond(rate),
        ],
    )
}
