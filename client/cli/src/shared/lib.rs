//! What the command lines `dtkv` and `kubectl dtkv` share. Other programs should not depend on it.

pub mod console;
pub mod error;
pub mod exit;
pub mod login;
pub mod report;
