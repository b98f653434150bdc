//! `kubectl dtkv`: shows and administers DtKV clusters on Kubernetes, through their objects and the store.

mod args;
mod backup;
mod bundle;
mod connect;
mod console;
mod drain;
mod error;
mod groups;
mod kubernetes;
mod moving;
mod nodes;
mod output;
mod paused;
mod rebalance;
mod recovery;
mod restart;
mod rotate_ca;
mod run;
mod status;
mod store;
mod transfer;
mod view;
mod volumes;

use std::process::ExitCode;

fn main() -> ExitCode {
    run::main().into()
}
