//! The process around the controllers: its command line, its life cycle, leader election and its HTTP port.

pub mod cli;
mod domain;
pub mod http;
pub mod lease;
mod loops;
pub mod run;
