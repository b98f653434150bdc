//! What the command lines `dtkv` and `kubectl dtkv` share. It is no interface for other programs.

pub mod console;
pub mod exit;
pub mod report;
