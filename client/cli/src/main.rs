//! The `dtkv` command line.

mod admin;
mod args;
mod batch;
mod bench;
mod context;
mod credentials;
mod fault;
mod kv;
mod kv_report;
mod lock;
mod open_console;
mod output;
mod overview;
mod owners;
mod run;
mod settings;
mod shell;
mod source;
mod txn;
mod txn_input;
mod watch;
mod words;

use std::process::ExitCode;

// In the benchmark, one thread often frees what another one allocated. The system's allocator is slow at
// that.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

fn main() -> ExitCode {
    run::main().into()
}
