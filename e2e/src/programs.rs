//! The programs in `src/bin`, which only call the `main` of their module here.
//!
//! An async function is compiled by the crate that awaits it. If the programs awaited the harness themselves, each would
//! compile it again.

pub mod kubernetes;
pub mod sample;
pub mod test_cluster;
