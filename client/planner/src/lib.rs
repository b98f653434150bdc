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
//! A node whose memory or disk is *tight* gives replicas away before all that, and no other move makes one tighter.
//!
//! The operator, `dtkv` and `kubectl dtkv` all plan with this crate. It is not an interface for other programs.

mod failed;
mod fit;
pub mod growth;
pub mod halves;
mod input;
mod leaders;
mod members;
pub mod membership;
mod plan;
mod planner;
mod replicas;
mod shards;
mod single;
#[cfg(test)]
mod tests;
pub mod utilization;
mod zones;

pub use failed::FailedLearners;
pub use fit::{Margin, Shortfall};
pub use input::{GroupInput, NodeInput, PlacementInput, ZoneRule};
pub use leaders::{Transfer, plan_leaders};
pub use members::{Cause, Change, Members, MembersPlan, Need, plan_members};
pub use plan::{Move, MoveScope, Plan, plan_replicas, plan_zones};
pub use planner::Planner;
pub use replicas::{REPLICAS_DEFAULT, ReplicaCount};
pub use shards::{place, place_shards};
pub use zones::{avoidable_majority, zone_limit};

type NodeId = u64;
type GroupId = u32;
