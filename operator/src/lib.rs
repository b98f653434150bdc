//! The Kubernetes operator of DtKV.
//!
//! Each reconcile observes a cluster (its objects and its store), lets [`dtkv_operator_decide`] choose the next steps,
//! carries them out and writes the status. See `ARCHITECTURE.md`.

pub mod api;
pub mod backoff;
pub mod backup;
pub mod cluster;
pub mod context;
pub mod controller;
pub mod failure;
pub mod machines;
pub mod metrics;
pub mod process;
pub mod security;
pub mod store;
