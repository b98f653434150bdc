//! Model-based testing of the operator. It runs against a model of Kubernetes and of the store, under random faults and
//! changes of the specification. The model knows the true state, and checks the operator's steps against that, not
//! against the operator's observations.

mod conditions;
mod deleted_claims;
mod disasters;
mod evictions;
mod execute;
mod faults;
mod growth;
mod integrity;
mod keyspaces;
mod lived;
mod losses;
mod machines;
mod mistakes;
mod operator;
mod places;
mod repairs;
mod scarcity;
mod storage;
mod store;
mod tests;
mod watch;
mod world;

pub use faults::Event;
pub use lived::lived;
pub use operator::*;
pub use places::Disks;
pub use world::{World, policy};
