//! Parses the command line, runs the command and returns its exit code.

use crate::args::{BenchArgs, BenchCommand, Cli, Command};
use crate::commands::credentials::{cert, token, whoami};
use crate::commands::{
    self, admin, backup, batch, bench, console, copy, export, history, import, keys, lock, overview, owners,
    rate_limits, render, shell, txn, watch,
};
use crate::context::Context;
use crate::settings::{File, Settings, home};
use crate::{args, output};
use clap::CommandFactory;
use dtkv_cli::error::CommandError;
use dtkv_cli::exit::Exit;
use std::future::Future;
use std::pin::Pin;
use std::time::Duration;
use tokio::runtime::Runtime;

/// How long tasks may clean up after the command. Threads that hang, as in a DNS lookup, are then left behind.
const SHUTDOWN_TIMEOUT: Duration = Duration::from_millis(250);

pub fn main() -> Exit {
    let cli = args::parse();
    let _flush = is_service(&cli.command).then(output::log_without_blocking);
    let only_reads = cli.command.only_reads();
    report(run(cli), only_reads)
}

/// Prints a failure on standard error and returns its exit code.
pub fn report(result: Result<Exit, CommandError>, only_reads: bool) -> Exit {
    result.unwrap_or_else(|error| {
        let error = error.classify_io_error(only_reads);
        output::log(&error.message);
        error.exit
    })
}

fn run(cli: Cli) -> Result<Exit, CommandError> {
    if let Command::Completions { shell } = cli.command {
        return completions(shell);
    }
    #[cfg(target_os = "linux")]
    if let Some(killed) = error_if_keeper_killed(&cli.command)
        && !commands::process::front::is_keeper()?
    {
        return commands::process::front::run(killed);
    }
    let file = File::load(cli.global.config.as_deref(), home().as_deref())?;
    let settings = Settings::resolve(&cli.global, file);
    settings.check_for(&cli.command)?;
    let mut runtime = tokio::runtime::Builder::new_multi_thread();
    if matches!(cli.command, Command::Backup(_)) {
        // Use few threads, because the allocator caches freed backup parts per thread.
        runtime.worker_threads(1).max_blocking_threads(3);
    }
    let runtime =
        runtime.enable_all().build().map_err(|error| CommandError::from(error).io_as_definite_failure())?;
    let result = execute(&runtime, settings, cli.command);
    runtime.shutdown_timeout(SHUTDOWN_TIMEOUT);
    result
}

fn execute(runtime: &Runtime, settings: Settings, command: Command) -> Result<Exit, CommandError> {
    match command {
        Command::Shell => shell::run(runtime, settings),
        Command::Cert(command) => cert::run(command, settings.layout),
        Command::Token(args) => token::run(args, settings.layout),
        Command::Console(args) => runtime.block_on(console::run(&settings, &args)),
        Command::Backup(args) => runtime.block_on(backup::run(&settings, *args)),
        // These commands connect by themselves, because they can wait through an outage.
        Command::Run(args) => runtime.block_on(commands::run::run(settings, &args)),
        Command::Render(args) => runtime.block_on(render::run(settings, &args)),
        Command::Mirror(args) => runtime.block_on(commands::mirror::run(settings, &args)),
        // The suite starts its own nodes.
        Command::Bench(BenchArgs { command: Some(BenchCommand::Suite(args)), .. }) => {
            runtime.block_on(bench::suite::run(&settings, &args))
        }
        command => runtime.block_on(async {
            let context = Context::connect(settings, sends_single_write(&command)).await?;
            dispatch(&context, command).await
        }),
    }
}

/// Some commands run in a child process, the *keeper*, so that what they start never outlives `dtkv`; see
/// `commands::process::front`. Returns the error to report if the keeper is killed, or `None` if the command needs none.
#[cfg(target_os = "linux")]
fn error_if_keeper_killed(command: &Command) -> Option<CommandError> {
    match command {
        Command::Lock(_) => Some(lock::killed()),
        Command::Run(_) => Some(commands::process::killed()),
        // PID 1 has to reap the orphans of its container.
        Command::Render(_) if std::process::id() == 1 => Some(commands::process::killed()),
        _ => None,
    }
}

/// Whether another program depends on the command, so that the command must not block on its log.
fn is_service(command: &Command) -> bool {
    match command {
        Command::Run(_) | Command::Render(_) | Command::Lock(_) => true,
        Command::Mirror(args) => !args.once && !args.dry_run,
        Command::KeepAlive(args) => args.every.is_some(),
        _ => false,
    }
}

/// Whether the command sends exactly one write, which is not worth a deduplication session; see [`Context::connect`].
fn sends_single_write(command: &Command) -> bool {
    matches!(
        command,
        Command::Put(_)
            | Command::Rm(_)
            | Command::Mkdir(_)
            | Command::Cas(_)
            | Command::Ttl(_)
            | Command::DropOwner { .. }
            | Command::Txn(_)
    )
}

fn completions(shell: clap_complete::Shell) -> Result<Exit, CommandError> {
    let mut script = Vec::new();
    clap_complete::generate(shell, &mut Cli::command(), "dtkv", &mut script);
    output::write(script)?;
    Ok(Exit::Done)
}

type CommandFuture<'a> = Pin<Box<dyn Future<Output = Result<Exit, CommandError>> + 'a>>;

/// Runs a command that needs a connection.
pub fn dispatch(context: &Context, command: Command) -> CommandFuture<'_> {
    if !reads_pages(&command) {
        return start(context, command);
    }
    Box::pin(async move {
        let context = rate_limits::with_paging_timeout(context).await;
        start(&context, command).await
    })
}

/// Whether the command reads page after page. An import does too, but adjusts its timeout itself.
fn reads_pages(command: &Command) -> bool {
    matches!(
        command,
        Command::Ls(_)
            | Command::Export(_)
            | Command::Cp(_)
            | Command::Mv(_)
            | Command::History(_)
            | Command::Diff(_)
            | Command::Rollback(_)
    )
}

/// Starts a command. The future is boxed, because a single future for all commands would be large.
fn start(context: &Context, command: Command) -> CommandFuture<'_> {
    match command {
        Command::Put(args) => Box::pin(keys::put(context, args)),
        Command::Get(args) => Box::pin(keys::get(context, args)),
        Command::Ls(args) => Box::pin(keys::ls(context, args)),
        Command::Rm(args) => Box::pin(keys::rm(context, args)),
        Command::Mkdir(args) => Box::pin(keys::mkdir(context, args)),
        Command::Cas(args) => Box::pin(keys::cas(context, args)),
        Command::Cp(args) => Box::pin(copy::cp(context, args)),
        Command::Mv(args) => Box::pin(copy::mv(context, args)),
        Command::History(args) => Box::pin(history::run(context, args)),
        Command::Diff(args) => Box::pin(history::diff::run(context, args)),
        Command::Rollback(args) => Box::pin(history::rollback::run(context, args)),
        Command::Watch(args) => Box::pin(watch::run(context, args)),
        Command::Batch(args) => Box::pin(batch::run(context, args)),
        Command::Import(args) => Box::pin(import::run(context, args)),
        Command::Export(args) => Box::pin(export::run(context, args)),
        Command::Ttl(args) => Box::pin(owners::ttl(context, args)),
        Command::KeepAlive(args) => Box::pin(owners::keep_alive(context, args)),
        Command::Owned(args) => Box::pin(owners::owned(context, args)),
        Command::DropOwner { id, partition } => Box::pin(owners::drop_owner(context, id, partition)),
        Command::Lock(args) => Box::pin(lock::run(context, args)),
        Command::Txn(args) => Box::pin(txn::run(context, args)),
        Command::Groups => Box::pin(overview::groups(context)),
        Command::Nodes => Box::pin(overview::nodes(context)),
        Command::Status { all_groups } => Box::pin(overview::status(context, all_groups)),
        Command::Digest(args) => Box::pin(admin::digest(context, args)),
        Command::SetAside(command) => Box::pin(admin::set_aside(context, command)),
        Command::Console(args) => {
            Box::pin(async move { console::run_with(context.client.clone(), &context.settings, &args).await })
        }
        Command::Limits => Box::pin(admin::limits(context)),
        Command::Whoami => Box::pin(whoami::run(context)),
        Command::Cert(command) => Box::pin(async { cert::run(command, context.settings.layout) }),
        Command::Token(args) => Box::pin(async { token::run(args, context.settings.layout) }),
        Command::Keyspace(command) => Box::pin(admin::keyspace(context, command)),
        Command::Group(command) => Box::pin(admin::group(context, command)),
        Command::Node(command) => Box::pin(admin::node(context, command)),
        Command::Cluster(command) => Box::pin(admin::cluster(context, command)),
        Command::Bench(args) => Box::pin(bench::run(context, args)),
        Command::Shell
        | Command::Backup(_)
        | Command::Run(_)
        | Command::Render(_)
        | Command::Mirror(_)
        | Command::Completions { .. } => {
            Box::pin(async { Err(CommandError::usage("this command does not work in a shell")) })
        }
    }
}
