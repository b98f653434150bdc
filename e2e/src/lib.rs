//! Test clusters of real processes, and faults for them. The [`checker`] verifies what clients observed.

pub mod cluster;
pub mod contract;
pub mod kubernetes;
pub mod languages;
pub mod programs;
pub mod relay;
pub mod released;
pub mod s3;
pub mod sample;
pub mod workload;

pub use dtkv_checker as checker;
pub use dtkv_checker::history;
pub use dtkv_image as image;
