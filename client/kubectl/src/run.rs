//! Parses the command line, runs the command and returns its exit code.

use crate::args::{BackupCommand, Cli, Command, Global, RebalanceCommand, RecoveryCommand};
use crate::error::{CommandError, Exit};
use crate::kubernetes::Kubernetes;
use crate::{
    backup, bundle, connect, console, drain, groups, moving, nodes, output, paused, rebalance, recovery,
    restart, rotate_ca, status, transfer, volumes,
};
use clap::{CommandFactory, Parser};
use std::io::Write;

pub fn main() -> Exit {
    let cli = Cli::parse();
    let only_reads = only_reads(&cli.command);
    run(cli).unwrap_or_else(|error| {
        let error = error.classify_io_error(only_reads);
        // Standard error may be on the same full disk, and the exit code must still be right.
        let _ = writeln!(std::io::stderr(), "kubectl dtkv: {error}");
        error.exit
    })
}

/// Whether a command is read-only. Commands that are not listed are assumed to write.
fn only_reads(command: &Command) -> bool {
    match command {
        Command::Volumes(args) => args.command.is_none(),
        Command::Status { .. }
        | Command::Nodes(_)
        | Command::Keyspaces { .. }
        | Command::Groups { .. }
        | Command::Rebalance(RebalanceCommand::Show { .. })
        | Command::Backup(BackupCommand::Ls | BackupCommand::Show { .. })
        | Command::Recovery(RecoveryCommand::Show { .. })
        | Command::Console { .. }
        | Command::Bundle(_)
        | Command::Completions { .. } => true,
        _ => false,
    }
}

fn run(cli: Cli) -> Result<Exit, CommandError> {
    if let Command::Completions { shell } = cli.command {
        let mut script = Vec::new();
        clap_complete::generate(
            shell,
            &mut Cli::command().bin_name("kubectl-dtkv"),
            "kubectl-dtkv",
            &mut script,
        );
        output::write(script)?;
        return Ok(Exit::Done);
    }
    let runtime = tokio::runtime::Builder::new_multi_thread().enable_all().build();
    let runtime = runtime.map_err(|error| CommandError::from(error).io_as_definite_failure())?;
    let exit = runtime.block_on(async {
        let kubernetes = Kubernetes::connect(&cli.global).await?;
        Box::pin(dispatch(&kubernetes, &cli.global, cli.command)).await
    });
    // Do not wait for forwarded connections that are still open.
    runtime.shutdown_background();
    exit
}

async fn dispatch(kubernetes: &Kubernetes, global: &Global, command: Command) -> Result<Exit, CommandError> {
    match command {
        Command::Status { scope, watch, every } => {
            status::run(kubernetes, global, &scope, watch.then_some(every)).await
        }
        Command::Nodes(scope) => nodes::run(kubernetes, global, &scope).await,
        Command::Keyspaces { cluster, keyspace } => {
            status::keyspaces::run(kubernetes, global, cluster.name.as_deref(), keyspace.as_deref()).await
        }
        Command::Groups { cluster, unhealthy, on, shards } => {
            groups::run(kubernetes, global, cluster.name.as_deref(), unhealthy, on, shards).await
        }
        Command::Drain(args) => drain::drain(kubernetes, global, args).await,
        Command::Undrain { node } => drain::undrain(kubernetes, global, &node).await,
        Command::Move(args) => moving::run(kubernetes, global, args).await,
        Command::Transfer { group, to, pin, cluster } => {
            transfer::run(kubernetes, global, &group, &to, pin, cluster.name.as_deref()).await
        }
        Command::Rebalance(command) => rebalance::run(kubernetes, global, command).await,
        Command::Backup(command) => backup::run(kubernetes, global, command).await,
        Command::Recovery(command) => recovery::run(kubernetes, global, command).await,
        Command::Restart(args) => restart::run(kubernetes, global, args).await,
        Command::RotateCa(cluster) => rotate_ca::run(kubernetes, global, cluster.name.as_deref()).await,
        Command::Volumes(args) => volumes::run(kubernetes, global, args).await,
        Command::Pause(cluster) => paused::run(kubernetes, global, cluster.name.as_deref(), true).await,
        Command::Resume(cluster) => paused::run(kubernetes, global, cluster.name.as_deref(), false).await,
        Command::Connect { cluster, login, command } => {
            connect::run(kubernetes, cluster.name.as_deref(), &login, command).await
        }
        Command::Console { cluster, login, args } => {
            console::run(kubernetes, global, cluster.name.as_deref(), &login, &args).await
        }
        Command::Bundle(args) => bundle::run(kubernetes, global, args).await,
        Command::Completions { .. } => Ok(Exit::Done),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::process::ExitCode;

    #[test]
    fn a_failed_output_is_a_definite_failure_only_if_the_command_changes_nothing() {
        for (word, code) in [("status", 3), ("volumes", 3), ("pause", 4), ("rotate-ca", 4)] {
            let command = Cli::parse_from(["kubectl-dtkv", word]).command;
            let error =
                CommandError::from(std::io::Error::other("full")).classify_io_error(only_reads(&command));
            assert_eq!(ExitCode::from(error.exit), ExitCode::from(code), "{word}");
        }
    }
}
