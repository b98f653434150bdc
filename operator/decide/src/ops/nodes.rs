//! Operations that keep nodes running and up to date.

pub mod adopt_nodes;
pub mod evacuate_nodes;
pub mod forget_failed_nodes;
pub mod maintain_nodes;
pub mod replace_lost_nodes;
pub mod report_deleted_claims;
pub mod restart_broken_pods;
pub mod roll_out;
pub mod withdraw_new_nodes;
