//! Classifies commands as read-only or not. If printing the result fails, only a read-only command may report a
//! definite failure.

use super::{BackupCommand, Command, GroupCommand, KeyspaceCommand, SetAsideCommand};

impl Command {
    /// Whether the command certainly changes nothing. Unlisted commands count as writing.
    pub fn only_reads(&self) -> bool {
        match self {
            Command::History(args) => args.command.is_none(),
            Command::Mirror(args) => args.dry_run,
            Command::Backup(args) => matches!(
                args.command,
                BackupCommand::Ls { .. }
                    | BackupCommand::Show { .. }
                    | BackupCommand::Verify { .. }
                    | BackupCommand::LsKeys(_)
                    | BackupCommand::Get(_)
            ),
            Command::Get(_)
            | Command::Ls(_)
            | Command::Diff(_)
            | Command::Watch(_)
            | Command::Export(_)
            | Command::Owned(_)
            | Command::Render(_)
            | Command::Groups
            | Command::Nodes
            | Command::Status { .. }
            | Command::Digest(_)
            | Command::Console(_)
            | Command::Limits
            | Command::Whoami
            | Command::Completions { .. }
            | Command::Keyspace(KeyspaceCommand::Ls | KeyspaceCommand::Show { .. })
            | Command::Group(GroupCommand::Members { .. })
            | Command::SetAside(SetAsideCommand::Ls | SetAsideCommand::Show { .. }) => true,
            _ => false,
        }
    }
}
