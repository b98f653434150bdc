//! Operations that spread replicas and leaders evenly.

pub mod balance_leaders;
pub mod balance_replicas;
pub mod carry_out_rebalances;
