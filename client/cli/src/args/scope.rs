//! Classifies commands by whether they work on the keys of the selected keyspace or group.

use super::{BackupCommand, BenchCommand, Command, Operation};

impl Command {
    /// Whether the command needs `-K`, `-g` or their settings. Unlisted commands do.
    pub fn needs_keyspace_or_group(&self) -> bool {
        match self {
            Command::Backup(args) => match &args.command {
                BackupCommand::LsKeys(_) | BackupCommand::Get(_) => true,
                BackupCommand::PutBack(args) => {
                    let has_source = args.from_group.is_some() || args.from_keyspace.is_some();
                    !has_source || args.to_group.is_none()
                }
                _ => false,
            },
            Command::Bench(args) => match args.command {
                Some(BenchCommand::Suite(_)) => false,
                Some(BenchCommand::Flood(_)) => true,
                None => args.groups.is_none() || args.operation == Operation::Watch,
            },
            // A mirror takes no group, and says so itself.
            Command::Mirror(_)
            | Command::Groups
            | Command::Nodes
            | Command::Status { .. }
            | Command::Digest(_)
            | Command::SetAside(_)
            | Command::Console(_)
            | Command::Limits
            | Command::Whoami
            | Command::Cert(_)
            | Command::Token(_)
            | Command::Keyspace(_)
            | Command::Group(_)
            | Command::Node(_)
            | Command::Cluster(_)
            | Command::Shell
            | Command::Completions { .. } => false,
            _ => true,
        }
    }
}
