//! The decisions of the DtKV operator.
//!
//! [`decide::decide`] turns an [`observed::Cluster`] into a [`decision::Decision`]. It is pure: it uses no clock, no I/O
//! and no Kubernetes types, so the operator and the simulation run the same code. See the operator's `ARCHITECTURE.md`.
//!
//! This crate is a part of `dtkv-operator`. Its interface may change in any release.

pub mod decide;
pub mod decision;
pub mod draft;
pub mod epoch;
pub mod facts;
pub mod footprint;
pub mod invariant;
pub mod keyspace;
pub mod memory;
pub mod observed;
pub mod ops;
pub mod placement;
pub mod policy;
pub mod quantity;
pub mod rebalance;
pub mod recovery;
pub mod step;

mod conditions;
mod planted;
#[cfg(test)]
mod simulation;
