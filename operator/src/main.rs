//! The program `dtkv-operator`.

use anyhow::{Context, Result};
use dtkv_host::stderr;
use dtkv_operator::process::cli::{Cli, Command, Options, die_at};
use std::io::IsTerminal;
use std::process::ExitCode;
use tracing_subscriber::EnvFilter;
use tracing_subscriber::util::SubscriberInitExt;

#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

fn main() -> ExitCode {
    let _flush = stderr::capture_panics();
    let Command::Run(args) = Cli::read().command;
    let options = match args.check(&die_at()) {
        Ok(options) => options,
        Err(errors) => {
            stderr::line(errors);
            return ExitCode::from(2);
        }
    };
    match run(options) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            tracing::error!("{error:#}");
            stderr::line(format_args!("dtkv-operator: {error:#}"));
            ExitCode::FAILURE
        }
    }
}

fn run(options: Options) -> Result<()> {
    let filter: EnvFilter = options.log_level.parse().context("--log-level")?;
    let builder = tracing_subscriber::fmt().with_env_filter(filter).with_writer(|| stderr::Writer);
    let builder = builder.with_ansi(std::io::stderr().is_terminal());
    if options.is_log_json { builder.json().finish().try_init() } else { builder.finish().try_init() }?;
    stderr::report_gaps_with(|lines| {
        tracing::error!(lines, "dropped log lines that standard error did not accept")
    });
    dtkv_operator::process::run::run(options)
}
