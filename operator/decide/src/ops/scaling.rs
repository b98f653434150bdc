//! Operations that add, drain and remove nodes.

pub mod change_storage_class;
pub mod check_headroom;
pub mod correct_claims;
pub mod delete_retired_nodes;
pub mod drain_nodes;
pub mod drain_on_request;
pub mod keep_needed_nodes;
pub mod remove_nodes;
pub mod remove_stranded_nodes;
pub mod resume_removals;
pub mod scale_in;
pub mod scale_out;
