//! Programs as users wrote them against released versions of the client. Every later version compiles and runs them.
//!
//! **This crate changes only by additions.** When something here no longer compiles or passes, programs of users break
//! as well: change the client, not this crate. A release adds one use of everything public that is new in it.
//!
//! Programs may build every struct with all of its fields, and match every enum without a wildcard, with these
//! exceptions. New fields and values do not break what is here:
//! - `v1::Code`, `v1::failure::Reason`, `v1::txn_op::Op` and `packed::Kind` get new values with new operations,
//! - most messages in `v1` get new fields; `contract` says which.
//!
//! The functions below need a cluster and run in the end-to-end tests; everything else runs as a test of this crate.

pub mod administration;
pub mod connecting;
pub mod keys;
pub mod keyspaces;
pub mod locks;
pub mod rates;
pub mod temporary;
pub mod transactions;
pub mod watches;

#[cfg(test)]
mod contract;
#[cfg(test)]
mod errors;
#[cfg(test)]
mod packed;
#[cfg(test)]
mod rules;
#[cfg(test)]
mod traits;
#[cfg(test)]
mod values;
