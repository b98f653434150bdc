//! The Kubernetes operator of DtKV.
//!
//! Each reconcile observes the cluster (objects and store) as an [`observed::Cluster`], lets [`decide::decide`] choose
//! the next steps, carries them out and writes the status. The code that decides is pure: it uses no clock, no I/O, and
//! no types of Kubernetes or the store. See `ARCHITECTURE.md`.

pub mod access;
pub mod api;
pub mod backoff;
pub mod cli;
pub mod cluster;
pub mod context;
pub mod controller;
pub mod decide;
pub mod decision;
pub mod draft;
pub mod epoch;
pub mod events;
pub mod facts;
pub mod failpoint;
pub mod failure;
pub mod http;
pub mod invariant;
pub mod lease;
pub mod machines;
pub mod memory;
pub mod metrics;
pub mod observed;
pub mod ops;
pub mod placement;
pub mod policy;
pub mod quantity;
pub mod rebalance;
pub mod run;
pub mod security;
pub mod step;
pub mod store;
pub mod users;

mod conditions;
mod planted;
#[cfg(test)]
mod simulation;
