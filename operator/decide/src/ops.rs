//! The operations: one file each, named by its verb, in a folder for its subject. `run` looks at the facts, adds steps
//! to the draft and returns an [`OperationState`]; the list in [`crate::decide`] says when it runs. What several operations
//! need is in `shared`.

pub(crate) mod shared;
mod state;

pub(crate) mod balance;
pub(crate) mod cluster;
pub(crate) mod groups;
pub(crate) mod keyspaces;
pub(crate) mod nodes;
pub(crate) mod scaling;
pub(crate) mod zones;

pub use shared::growth::shards_to_confirm;
pub use state::{Activity, OperationState};
