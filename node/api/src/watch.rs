//! Serves watches: `packed` to the Rust client, and `plain` to other languages and the HTTP API. Both read from an
//! outbox of `dtkv_node_machine::watch`.

pub(crate) mod budgets;
pub mod packed;
pub(crate) mod plain;
pub(crate) mod scheduler;
