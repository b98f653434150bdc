//! Arguments of `mirror`.

use super::values::{Rooted, parse_duration, parse_keyspace, parse_mapped, parse_named_key};
use crate::token_command::TokenCommand;
use clap::{ArgGroup, Args};
use std::net::SocketAddr;
use std::path::PathBuf;
use std::time::Duration;

/// A lock with a shorter hold time would be lost in every leader election.
const HOLD_MIN: Duration = Duration::from_secs(1);

#[derive(Args, Debug)]
#[command(group = ArgGroup::new("finite").args(["once", "dry_run"]).multiple(true))]
#[command(after_help = "\
The global options name the source, and those with --to the target. Both keyspaces must exist, with
the same partition depth. The mirror copies what differs, and then follows every change until it is
stopped. Temporary nodes and locks are left out, with everything below them. Changes that others
make in the target are undone.

The lock and the cursor are in the target, below %mirror. So a restarted mirror continues where it
was, and a second one stands by.

The mirror exits with 1 if the target has other keys, or if the source was destroyed, created again
or restored. --dry-run then shows the differences, and one run with --once --overwrite removes them.

Examples:
  dtkv -K config mirror --to b.example.com:9332 --to-credentials site-b
  dtkv -K config mirror app --to b.example.com:9332 --metrics 0.0.0.0:9333
  dtkv -K config mirror --to b.example.com:9332 --dry-run
  dtkv -K config mirror --to b.example.com:9332 --once --overwrite")]
pub struct MirrorArgs {
    /// Directory to mirror, which has the same key in the target; . is the root
    #[arg(default_value = ".", value_parser = parse_named_key)]
    pub key: Rooted,
    /// Client addresses of one or more nodes of the target
    #[arg(long, required = true, value_delimiter = ',', value_name = "HOST:PORT")]
    pub to: Vec<String>,
    /// Keyspace in the target; default: the name of the source's
    #[arg(long, value_parser = parse_keyspace, value_name = "NAME")]
    pub to_keyspace: Option<String>,
    /// Directory with the credentials for the target, which never gets those of the source
    #[arg(long, value_name = "DIR")]
    pub to_credentials: Option<PathBuf>,
    /// Like --token-command, for the target; --to-credentials has its ca.crt
    #[arg(long, requires = "to_credentials", value_name = "COMMAND")]
    pub to_token_command: Option<TokenCommand>,
    /// Like --address-map, for the nodes of the target
    #[arg(long, value_delimiter = ',', value_parser = parse_mapped, value_name = "ADVERTISED=REACHABLE")]
    pub to_address_map: Vec<(String, String)>,
    /// Exit as soon as the target has every write from before the start
    #[arg(long)]
    pub once: bool,
    /// Show every difference between the two sides; change nothing
    #[arg(long)]
    pub dry_run: bool,
    /// With --once: make the target equal even if it has other keys, or the source is another one
    #[arg(long, requires = "finite")]
    pub overwrite: bool,
    /// How long a mirror that has failed keeps the lock; at least 1s
    #[arg(long, default_value = "10s", value_parser = parse_hold, value_name = "TIME")]
    pub hold: Duration,
    /// Serve metrics for Prometheus at this address
    #[arg(long, value_name = "IP:PORT")]
    pub metrics: Option<SocketAddr>,
}

fn parse_hold(text: &str) -> Result<Duration, String> {
    let hold = Some(parse_duration(text)?).filter(|hold| *hold >= HOLD_MIN);
    hold.ok_or_else(|| "the hold must be at least 1s".to_owned())
}
