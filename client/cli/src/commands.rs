//! The implementations of the commands. `args` has their grammar, and `run` dispatches to them.

pub mod admin;
pub mod backup;
pub mod batch;
pub mod bench;
pub mod console;
pub mod copy;
pub mod credentials;
pub mod export;
pub mod follow;
pub mod history;
pub mod import;
pub mod keys;
pub mod lock;
pub mod mirror;
pub mod overview;
pub mod owners;
pub mod process;
pub mod rate_limits;
pub mod render;
pub mod run;
pub mod shell;
pub mod step;
mod tree;
pub mod txn;
pub mod watch;
