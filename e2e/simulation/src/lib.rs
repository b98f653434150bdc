//! Deterministic simulation testing, as in FoundationDB and TigerBeetle. Runs nodes and clients of DtKV on one thread
//! and in simulated time, under faults that a seed chooses.
//!
//! | module | job |
//! |---|---|
//! | `time`, `trace` | the clock; the timeline, its hash, and violations |
//! | `machine` | processes, their threads, the network and disks |
//! | `plan` | what a seed chooses: the cluster, its load and its faults |
//! | `clients` | programs that use the cluster, and check its answers |
//! | `cluster` | starts, kills and runs all processes |
//! | `checks` | rules for the messages and states of nodes |
//! | `nemesis` | causes and repairs faults |
//! | `run` | one seed, from the start to the last check |
//!
//! The clock and the random numbers of the standard library must be replaced too. The binary does that, in
//! `driver::worker`.

mod checks;
mod clients;
mod cluster;
mod larger_disk;
pub mod machine;
mod nemesis;
pub mod plan;
pub mod run;
pub mod time;
pub mod trace;
