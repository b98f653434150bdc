//! Facts and steps that several operations need.

pub mod capacity;
pub mod catalog;
pub mod failures;
pub mod found;
pub mod groups;
pub mod growth;
pub mod headroom;
pub mod members;
pub mod moves;
pub mod new_nodes;
pub mod nodes;
pub mod pods;
pub mod repairs;
pub mod storage;
pub mod volumes;
pub mod zones;
