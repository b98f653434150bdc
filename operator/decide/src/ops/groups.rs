//! Operations that create groups and change their members.

pub mod advance_moves;
pub mod await_leaders;
pub mod create_groups;
pub mod destroy_generations;
pub mod find_groups;
pub mod lay_out_groups;
pub mod remove_empty_voters;
pub mod repair_groups;
pub mod resize_groups;
pub mod restore_groups;
pub mod revive_groups;
