//! Arguments of `group repair` and `set-aside`.

use super::parse_duration;
use clap::{Args, Subcommand};
use std::time::Duration;

#[derive(Args, Debug)]
#[command(after_help = "\
You need this only if the replicas differ and no majority agrees, or if all of them are damaged.
Until then, such a group serves only stale reads, or nothing. Otherwise a damaged replica repairs
itself. dtkv group members shows the state of each.

Every other member sets its state aside in a file (see dtkv set-aside) and copies that of --from.
Keys that only the others have disappear from the group. The command returns once all replicas are
sound. If that takes longer than --wait, the exit code is 4 and the repair continues.

Examples:
  dtkv group repair 1 --from 2
  dtkv group repair 1 --from 2 --yes")]
pub struct RepairArgs {
    /// Id of the group
    pub id: u32,
    /// Id of the node whose state to keep
    #[arg(long, value_name = "NODE")]
    pub from: u64,
    /// How long to wait until all replicas are sound
    #[arg(long, value_parser = parse_duration, default_value = "10m", value_name = "TIME")]
    pub wait: Duration,
    /// Do not ask for confirmation
    #[arg(short, long)]
    pub yes: bool,
}

#[derive(Debug, Subcommand)]
pub enum SetAsideCommand {
    /// List the states that nodes have set aside, and why
    #[command(after_help = "\
Before a replica's state is replaced, its node writes it to a file. Damage spreads by snapshot, so
the majority may have been the damaged side, and the file may have keys that the group has lost.
It stays until you remove it. The exit code is 3 if a node does not answer.

Examples:
  dtkv set-aside ls
  dtkv set-aside ls -o json")]
    Ls,
    /// Print a state that was set aside, as JSON Lines
    #[command(after_help = "\
The first line has the group, the index and the reason; each further line is a record. You need
the right to read all keys of the group.

Examples:
  dtkv set-aside show 2 set-aside-g1-4711-1.jsonl > state.jsonl")]
    Show {
        /// Id of the node
        node: u64,
        /// Name of the state, as dtkv set-aside ls shows it
        name: String,
    },
    /// Delete a state that was set aside
    #[command(after_help = "\
This cannot be undone. Check the state first, or save it with dtkv set-aside show.

Examples:
  dtkv set-aside rm 2 set-aside-g1-4711-1.jsonl
  dtkv set-aside rm 2 set-aside-g1-4711-1.jsonl --yes")]
    Rm {
        /// Id of the node
        node: u64,
        /// Name of the state, as dtkv set-aside ls shows it
        name: String,
        /// Do not ask for confirmation
        #[arg(short, long)]
        yes: bool,
    },
}
