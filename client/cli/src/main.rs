//! The `dtkv` command line.

mod args;
mod commands;
mod context;
mod input;
mod output;
mod run;
mod settings;
mod token_command;

use std::process::ExitCode;

// In the benchmark, one thread often frees what another one allocated. The system's allocator is slow at
// that.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

fn main() -> ExitCode {
    run::main().into()
}
