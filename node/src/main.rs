//! The `dtkv-node` program.

use clap::Parser;
use dtkv_node::cli::Cli;
use std::process::ExitCode;

#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

fn main() -> ExitCode {
    // With huge pages, an idle replica takes 1.9 MB instead of 160 KB.
    let _ = rustix::thread::disable_transparent_huge_pages(true);
    let _flush = dtkv_host::stderr::capture_panics();
    match Cli::parse().execute() {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            dtkv_host::stderr::line(format_args!("dtkv-node: {error:#}"));
            ExitCode::FAILURE
        }
    }
}
