//! The planner, and the layout of new numbered groups.

mod initial;
#[cfg(test)]
mod tests;

pub use dtkv_planner::*;
pub use initial::{InitialError, initial_layout, layout_record};
