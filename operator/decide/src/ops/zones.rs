//! Operations that place nodes and replicas in zones.

pub mod choose_zones;
pub mod record_zones;
pub mod relocate_nodes;
pub mod repair_zones;
