//! Plans where replicas and leaders should be. Pure and deterministic: the same input gives the same plan, and ids
//! break ties.
//!
//! A plan minimises this cost over the nodes that keep replicas, with `c` replicas and `u` bytes per byte of capacity
//! on a node, and `C` and `U` as their means:
//!
//! `4·Σ((c−C)²/C²) + 2·Σ((u−U)²/U²) + 10·uneven shards + 100·zone violations + 1000·missing voters`
//!
//! Each keyspace is spread first, and no later move or transfer makes one less even. So plans never undo each other.
//!
//! Load is not part of the cost, because the store does not report it.

mod board;
mod initial;
mod leaders;
mod plan;
mod shards;
mod single;
#[cfg(test)]
mod tests;

pub use board::{Board, Picture, Placed, Site};
pub use initial::{InitialError, initial_layout, layout_record};
pub use leaders::{Transfer, plan_leaders};
pub use plan::{Between, Move, Plan, plan_replicas, plan_zones};
pub use shards::place_shards;
