//! The program `dtkv-operator`.

use anyhow::{Context, Result};
use dtkv_operator::process::cli::{Cli, Command, Options, die_at};
use std::io::IsTerminal;
use std::process::ExitCode;
use tracing_subscriber::EnvFilter;
use tracing_subscriber::util::SubscriberInitExt;

#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

fn main() -> ExitCode {
    let Command::Run(args) = Cli::read().command;
    let options = match args.check(&die_at()) {
        Ok(options) => options,
        Err(errors) => {
            eprintln!("{errors}");
            return ExitCode::from(2);
        }
    };
    match run(options) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            tracing::error!("{error:#}");
            eprintln!("dtkv-operator: {error:#}");
            ExitCode::FAILURE
        }
    }
}

fn run(options: Options) -> Result<()> {
    let filter: EnvFilter = options.log_level.parse().context("--log-level")?;
    let builder = tracing_subscriber::fmt().with_env_filter(filter).with_writer(std::io::stderr);
    let builder = builder.with_ansi(std::io::stderr().is_terminal());
    if options.is_log_json { builder.json().finish().try_init() } else { builder.finish().try_init() }?;
    dtkv_operator::process::run::run(options)
}
