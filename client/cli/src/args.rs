//! The grammar of the command line. The help texts are the manual, so every command has examples.

mod admin;
mod backup;
mod bench;
mod credentials;
mod effects;
mod flood;
mod history;
mod integrity;
mod keys;
mod keyspace;
mod mirror;
mod moment;
mod owners;
mod programs;
mod rebalance;
mod restore;
mod scope;
mod suite;
mod transfer;
mod values;
mod variables;

pub use admin::{ClusterCommand, GroupCommand, NodeCommand};
pub use backup::{BackupArgs, BackupCommand, CreateArgs, KeepArgs, ReviveArgs, StorageArgs};
pub use bench::{Api, BenchArgs, BenchCommand, GroupChoice, Operation};
pub use credentials::{CertCommand, Leaf, TokenArgs};
pub use flood::{Flood, FloodArgs};
pub use history::{Change, CopyArgs, DiffArgs, HistoryArgs, HistoryCommand, RollbackArgs, StepArgs};
pub use integrity::{RepairArgs, SetAsideCommand};
pub use keys::{CasArgs, GetArgs, LsArgs, MkdirArgs, PutArgs, RmArgs};
pub use keyspace::{KeyspaceCommand, RateLimitArgs};
pub use mirror::MirrorArgs;
pub use moment::When;
pub use owners::{Guarded, KeepAliveArgs, LockArgs, OwnedArgs, Partition, TtlArgs, TxnArgs};
pub use programs::{Debounce, FileOwner, OnChange, PerFile, RenderArgs, RunArgs};
pub use rebalance::{PlanArgs, RebalanceArgs};
pub use restore::{BackupGetArgs, FinishRestoreArgs, LsKeysArgs, PutBackArgs, RestoreArgs};
pub use suite::{Load, SuiteArgs};
pub use transfer::{ExportArgs, ImportArgs};
pub use values::{
    Freshness, Owner, Rooted, deserialize_duration, parse_duration, parse_keyspace, write_duration,
};
pub use variables::{parse, read, with_plain_usage};

pub use dtkv_cli::report::Layout;

use crate::token_command::TokenCommand;
use clap::{Args, Parser, Subcommand, ValueEnum};
use dtkv_cli::console::ConsoleArgs;
use dtkv_client::input::Encoding;
use std::path::PathBuf;
use std::time::Duration;

const ABOUT: &str = "Reads and writes keys of a DtKV cluster, and administers its keyspaces and nodes.";

const EXIT_CODES: &str = "\
Exit codes:
  0  done
  1  refused by the store: key not found, compare-and-set mismatch, a missing right ...
  2  the command line or the request is not valid; nothing was sent
  3  definite failure: it did not happen, so it is safe to retry
  4  unknown outcome: it may have happened or still arrive, so write again only under a condition

With --owner or DTKV_OWNER, a write whose outcome is unknown is retried until --timeout and
happens once. Without an owner it is not retried, because the store would have to remember every
command for an hour.

Configuration: flags override DTKV_* variables, which override the file ~/.config/dtkv/config.toml
(or the one that --config or DTKV_CONFIG names). An empty variable counts as unset. Keyspace and
group are one setting, so -g also overrides DTKV_KEYSPACE.
  endpoints = [\"10.0.0.1:9332\", \"10.0.0.2:9332\"]
  credentials = \"/etc/dtkv/credentials\"
  token_command = \"my-login --print-token\"    # not used if a flag or variable names credentials
  keyspace = \"config\"    # or: group = 1
  timeout = \"5s\"
  consistency = \"linearizable\"
  output = \"table\"

Examples:
  dtkv keyspace create config
  dtkv -K config mkdir user
  dtkv -K config put user.alice '{\"age\": 30}'
  dtkv -K config get user.alice
  dtkv -K config ls user -o json
  dtkv -K config shell
  dtkv status

Most examples of the commands leave out -K; set DTKV_KEYSPACE instead.";

/// The `dtkv` command line.
#[derive(Debug, Parser)]
#[command(name = "dtkv", version, about = ABOUT, after_help = EXIT_CODES, max_term_width = 110)]
#[command(subcommand_required = true, arg_required_else_help = true, infer_subcommands = false)]
pub struct Cli {
    #[command(flatten)]
    pub global: Global,
    #[command(subcommand)]
    pub command: Command,
}

/// Options of every command. The configuration file supplies values for those that are not given.
#[derive(Args, Clone, Debug, Default)]
#[command(next_help_heading = "Global options")]
pub struct Global {
    /// Client addresses (host:port) of one or more nodes; one is enough to find the others
    #[arg(short, long, global = true, env = "DTKV_ENDPOINTS", hide_env_values = true, value_delimiter = ',')]
    #[arg(value_name = "HOST:PORT")]
    pub endpoints: Vec<String>,
    /// Map advertised node addresses to reachable ones: ADVERTISED=REACHABLE,... (each host:port)
    #[arg(long, global = true, env = "DTKV_ADDRESS_MAP", hide_env_values = true, value_delimiter = ',')]
    #[arg(value_parser = values::parse_mapped, value_name = "ADVERTISED=REACHABLE")]
    pub address_map: Vec<(String, String)>,
    /// Directory with any of ca.crt, tls.crt, tls.key and token; default: /var/run/secrets/dtkv if it exists
    #[arg(long, global = true, env = "DTKV_CREDENTIALS", hide_env_values = true, value_name = "DIR")]
    pub credentials: Option<PathBuf>,
    /// Command that prints your token, or an ExecCredential as for kubectl; it runs without a shell
    #[arg(long, global = true, env = "DTKV_TOKEN_COMMAND", hide_env_values = true, value_name = "COMMAND")]
    pub token_command: Option<TokenCommand>,
    /// Keyspace of the keys; commands on keys need it, or a group
    #[arg(short = 'K', long, global = true, env = "DTKV_KEYSPACE", hide_env_values = true)]
    #[arg(value_parser = parse_keyspace, value_name = "NAME")]
    pub keyspace: Option<String>,
    /// Numbered group of the keys, instead of a keyspace
    #[arg(short, long, global = true, env = "DTKV_GROUP", hide_env_values = true, value_name = "ID")]
    pub group: Option<u32>,
    /// Deadline of each request: 500ms, 5s, 1m; default: 5s, or 1m for changes to the cluster
    #[arg(long, global = true, env = "DTKV_TIMEOUT", hide_env_values = true, value_parser = parse_duration)]
    #[arg(value_name = "TIME")]
    pub timeout: Option<Duration>,
    /// How fresh reads must be: linearizable, lease or stale
    #[arg(long, global = true, env = "DTKV_CONSISTENCY", hide_env_values = true, value_enum)]
    #[arg(hide_possible_values = true, value_name = "HOW")]
    pub consistency: Option<Freshness>,
    /// Output format: table (for people) or json (for programs)
    #[arg(short, long, global = true, env = "DTKV_OUTPUT", hide_env_values = true, value_enum)]
    #[arg(hide_possible_values = true, value_name = "HOW")]
    pub output: Option<Layout>,
    /// Owner of temporary nodes: a name, or an id of 32 hex digits; random unless given
    #[arg(long, global = true, env = "DTKV_OWNER", hide_env_values = true, value_name = "NAME")]
    pub owner: Option<Owner>,
    /// Why you change keys; the history and the audit show it
    #[arg(long, global = true, env = "DTKV_REASON", hide_env_values = true, value_name = "TEXT")]
    pub reason: Option<String>,
    /// Configuration file
    #[arg(long, global = true, env = "DTKV_CONFIG", hide_env_values = true, value_name = "FILE")]
    pub config: Option<PathBuf>,
}

#[derive(Debug, Subcommand)]
pub enum Command {
    /// Write a value
    #[command(after_help = "\
The parent directory must exist (dtkv mkdir), unless -p creates it. The value - reads standard
input, and @FILE reads a file; with --literal, they are stored as given.

With --ttl the value is temporary: it belongs to --owner (or to a random id, which the output
shows) and expires unless dtkv ttl or dtkv keep-alive renews it in time.

Examples:
  dtkv put user.alice hello
  dtkv put -p app.db.url postgres://db/app
  dtkv put config.site @site.json
  echo -n secret | dtkv put token -
  dtkv put app.db.url postgres://db-2/app --reason 'move to the new primary'
  dtkv put node.a up --ttl 30s --owner web-1
  dtkv put user.alice hello --if-index 4711")]
    Put(PutArgs),
    /// Read values
    #[command(after_help = "\
Prints only the value, for use in scripts; --meta and -o json add indexes and times. Pipes and
files get the exact bytes; text without a final line end gets one, unless --raw is given. A
terminal shows control characters like \\x1b as text, and values that are not UTF-8 as hex. Several
keys are shown as a table; those of one partition or group are read at one point in time.

Examples:
  dtkv get user.alice
  dtkv get user.alice --meta
  dtkv get user.alice --at 2h
  dtkv get blob --raw > blob.bin
  dtkv get user.alice user.bob -o json
  dtkv get user.alice --consistency stale")]
    Get(GetArgs),
    /// List a directory, sorted
    #[command(after_help = "\
Without DIR it lists the root. With --limit, the output ends with a token; pass it to --continue
to list the next nodes.

Examples:
  dtkv ls
  dtkv ls user -l
  dtkv ls user -r --keys-only
  dtkv ls user --at 'yesterday 16:59'
  dtkv ls user --limit 100 --continue 757365722e62")]
    Ls(LsArgs),
    /// Remove values and directories
    #[command(after_help = "\
A directory must be empty, unless -r removes everything below it. A missing key is exit code 1, or
0 with -f. Above the partitions of a keyspace, -r removes partition by partition, not in one step.
It skips the partitions that the store refuses, so it can fail after it has removed others.

If the keyspace keeps a history that cannot hold one of the directories, -r removes nothing unless
you add --unrecoverable. Where the keyspace allows such removes, it warns, and asks at a terminal.

Examples:
  dtkv rm user.alice
  dtkv rm -r user
  dtkv rm -f app.old app.older
  dtkv rm app.job --guard app.lock:4711")]
    Rm(RmArgs),
    /// Create a directory
    #[command(after_help = "\
If the directory exists, nothing changes and the exit code is 0.

Examples:
  dtkv mkdir user
  dtkv mkdir -p app.db.pool
  dtkv mkdir session.7 --ttl 5m")]
    Mkdir(MkdirArgs),
    /// Compare and set: change a value only if it is what you expect
    #[command(after_help = "\
State what you expect (--expect, --absent or --index) and what to do then (--set, --delete). A
mismatch changes nothing and is exit code 1. --index compares the update index, so rewriting the
same bytes also counts as a change; dtkv get KEY --meta shows it.

Examples:
  dtkv cas leader --absent --set node-1
  dtkv cas leader --expect node-1 --set node-2
  dtkv cas leader --index 4711 --delete")]
    Cas(CasArgs),
    /// Copy a value or a directory, in one step
    #[command(after_help = history::CP_HELP)]
    Cp(CopyArgs),
    /// Move or rename a value or a directory, in one step
    #[command(after_help = history::MV_HELP)]
    Mv(CopyArgs),
    /// Show who has changed a key, when and why
    History(HistoryArgs),
    /// Show how keys differ between two moments
    Diff(DiffArgs),
    /// Return keys to an earlier moment, in one step
    Rollback(RollbackArgs),
    /// Watch a key and print what changes, until interrupted
    #[command(after_help = "\
Prints the current state of KEY, and the new state after each change. A directory changes whenever
anything below it does. If changes follow each other quickly, states in between may be skipped,
but never the last one. --events prints every change at or below KEY instead, in order. The watch
resumes by itself when nodes or connections are lost. -o json prints one object per line.

Above the partitions of a keyspace only --events works, and the order holds within each partition.
There, each object of -o json has a cursor; pass it to --cursor to continue after that line.

Examples:
  dtkv watch app.leader
  dtkv watch app --events
  dtkv watch . --events --from 4711 --kinds put,remove -o json
  dtkv -K carts watch cart --events --with-state -o json
  dtkv watch job.done -n 2          # the current state and the next one")]
    Watch(WatchArgs),
    /// Write or remove many values in few log entries
    #[command(after_help = "\
Each line of FILE (or of standard input) is an item:
  put KEY VALUE
  rm KEY
  # a comment
Words are quoted as in a shell: 'as it is', \"a \\\" in it\", $'two\\nlines'; quotes may span lines.
Nothing is expanded. Consecutive puts, or removes, share a log entry: they are applied in order and
in one step, without rollback. Each item has its own result; the exit code is 1 if any was refused.
In a keyspace, each shard takes its items in a step of its own.

Examples:
  dtkv batch items.txt
  printf 'put a 1\\nput b 2\\nrm c\\n' | dtkv batch
  dtkv batch items.txt --items 100 --stop-on-refusal")]
    Batch(BatchArgs),
    /// Import keys from a file, or from an export of Consul or etcd
    Import(ImportArgs),
    /// Export a directory as JSON, YAML or another format
    Export(ExportArgs),
    /// Keep a keyspace or a directory in another cluster equal to this one
    Mirror(MirrorArgs),
    /// Set a new TTL for a temporary node
    #[command(after_help = "\
Only the owner can do this; name it with --owner or DTKV_OWNER.

Examples:
  dtkv ttl node.a 30s --owner web-1")]
    Ttl(TtlArgs),
    /// Renew everything that an owner has: its temporary nodes and the locks that it holds
    #[command(after_help = "\
Each gets its full time again. With --every, the command repeats this until interrupted, also
while the store fails. As soon as a renewal finds that the owner has nothing, it exits with 1.

Examples:
  dtkv keep-alive --owner web-1
  dtkv keep-alive --every 10s --owner web-1")]
    KeepAlive(KeepAliveArgs),
    /// List what an owner has
    #[command(after_help = "\
With a token or certificate, --owner is mapped to an id of this identity. ID is never mapped: give
it as dtkv get --meta shows it.

Examples:
  dtkv owned 000102030405060708090a0b0c0d0e0f
  DTKV_OWNER=web-1 dtkv owned -l")]
    Owned(OwnedArgs),
    /// Remove everything that an owner has, and release its locks
    #[command(after_help = "\
Temporary directories are removed with everything below them.

With a token or certificate, --owner is mapped to an id of this identity. ID is never mapped, so
anyone who may operate the cluster can clean up after others with it.

Examples:
  dtkv drop-owner --owner web-1
  dtkv drop-owner 5e1f0c7a92b48d36a4c07be19f3d2a68")]
    DropOwner {
        /// Id of the owner, as dtkv get --meta shows it, or the name of one of yours; default: --owner
        id: Option<Owner>,
        #[command(flatten)]
        partition: Partition,
    },
    /// Run a command while holding a lock
    #[command(after_help = "\
Acquires the lock, runs the command, and renews the lock until the command and every process that
it started have ended, background processes included. To start a service that outlives the
command, use systemd-run or similar. If the lock is lost or about to expire, all these processes
get SIGTERM, and SIGKILL after the grace period; the same happens if dtkv lock itself is killed.
Other signals are forwarded to the command. The lock's parent directory must exist.

Each run competes for the lock, even with others of the same --owner. The owner is passed to the
command as DTKV_OWNER, so that what it creates belongs to the same owner.

Environment of the command:
  DTKV_LOCK           the lock's key
  DTKV_FENCING_TOKEN  the number of this grant, higher than all before
  DTKV_GUARD          both, for --guard: the store refuses writes once the lock is lost
  DTKV_KEYSPACE       the keyspace of the lock, if it is in one
  DTKV_GROUP          otherwise its group
  DTKV_CREDENTIALS    the directory of credentials, if one was named
  DTKV_TOKEN_COMMAND  the command that prints the token, if one was named
  DTKV_REASON         the text of --reason, if there is one

Exit codes: that of the command, 128 + N if signal N ended it, and
  123  the lock was lost and the command was stopped
  124  the lock was not granted in time; the command was not run
  126  the command could not be run
  127  the command was not found
1 to 4 as for other commands, if the store could not be asked for the lock.

Examples:
  dtkv lock app.backup -- ./backup.sh
  dtkv lock app.job --wait 1m --hold 10s -- sh -c 'dtkv put app.state mine --guard \"$DTKV_GUARD\"'")]
    Lock(LockArgs),
    /// Run a command with keys as environment variables, and restart it when they change
    Run(RunArgs),
    /// Write a file from a template and keys, and keep it up to date
    Render(RenderArgs),
    /// Run a transaction: conditions, then operations, all or nothing
    #[command(after_help = "\
Reads FILE or standard input, with a condition or an operation on each line and words quoted as in
dtkv batch:
  when value KEY == VALUE        (also !=, <, >); compares bytes, so 10 < 9
  when index KEY == N            index of the last change; created KEY: index of the creation
  when token LOCK == N           fencing token of the lock's holder, 0 = free
  when exists KEY                when absent KEY
  then OPERATION                 when all conditions hold
  else OPERATION                 when one does not
Operations:
  put KEY VALUE [-p] [--ttl TIME] [--if-index N]      mkdir KEY [-p] [--ttl TIME]
  rm KEY [-r [--unrecoverable]] [--if-index N]        ttl KEY TIME        get KEY
  cas KEY EXPECTED|--absent NEW|--delete
JSON works too: {\"when\": [\"absent a\"], \"then\": [\"put a 1\"], \"else\": [\"get a\"]}, or words in
arrays: [\"put\", \"a\", \"1\"]. The exit code is 1 if the conditions did not hold, or if an operation
was refused and nothing happened. In a keyspace, all keys must be in one partition.

Examples:
  dtkv txn transfer.txn
  printf 'when absent leader\\nthen put leader me\\nelse get leader\\n' | dtkv txn")]
    Txn(TxnArgs),
    /// Show the groups: leaders, members and how far replicas are behind
    #[command(after_help = "Examples:\n  dtkv groups\n  dtkv groups -o json")]
    Groups,
    /// Show the nodes: addresses, state, replicas and leaders
    #[command(after_help = "Examples:\n  dtkv nodes\n  dtkv nodes -o json")]
    Nodes,
    /// Create, show and destroy keyspaces: stores by name
    #[command(subcommand)]
    Keyspace(KeyspaceCommand),
    /// Create, change and destroy groups
    #[command(subcommand)]
    Group(GroupCommand),
    /// Drain nodes and move leaderships away from them
    #[command(subcommand)]
    Node(NodeCommand),
    /// Create a cluster from running nodes, and add nodes to it
    #[command(subcommand)]
    Cluster(ClusterCommand),
    /// Take, check and restore backups
    Backup(Box<BackupArgs>),
    /// Show the state of the cluster, with warnings
    #[command(after_help = "\
The exit code is 1 if there is any warning, for use in health checks. Groups with the same state are
summed up after the first 20, and so are warnings that groups share; -o json has all of them.

Examples:
  dtkv status
  dtkv status --all-groups
  dtkv status -o json")]
    Status {
        /// List every group and keyspace
        #[arg(long)]
        all_groups: bool,
    },
    /// Open the console in a browser
    #[command(after_help = "\
Prints the URL, opens it with BROWSER or the default browser, and runs until interrupted. The
browser talks to a relay on 127.0.0.1, which reaches the nodes with your endpoints and credentials,
and moves to another node when one fails. The nodes must run version 0.9.0 or later.

If you have a certificate or token, the URL contains a random secret. Only requests with that
secret get your rights, so keep the URL private.

Examples:
  dtkv console
  dtkv console --credentials shop
  dtkv console --no-open --port 8080")]
    Console(ConsoleArgs),
    /// Check that all replicas of a group have the same data
    #[command(after_help = "\
Compares digests of the trees. Replicas at the same applied index must have the same digest; exit
code 1 means that they differ. While clients write, it retries for a few seconds until the
replicas are at the same index. Exit code 3 means that some replicas could not be compared,
because they were at another index or did not answer.

Replicas also compare their states by themselves, and dtkv status shows what they find.

Examples:
  dtkv digest
  dtkv digest 1 2 3")]
    Digest(DigestArgs),
    /// List, read and remove the states that replicas had before a repair
    #[command(subcommand)]
    SetAside(SetAsideCommand),
    /// Show the limits for requests; if nodes differ, the lowest
    #[command(after_help = "Examples:\n  dtkv limits")]
    Limits,
    /// Show who the cluster takes you for, and what you may do
    #[command(after_help = "Examples:\n  dtkv whoami\n  dtkv --credentials shop whoami -o json")]
    Whoami,
    /// Make a CA and certificates, for a cluster without Kubernetes
    #[command(subcommand)]
    Cert(CertCommand),
    /// Make a static token, and print its line for the access file
    Token(TokenArgs),
    /// Measure puts, gets and watches
    Bench(BenchArgs),
    /// Type commands at a prompt
    #[command(after_help = "\
The same commands work without dtkv in front, with words quoted as in dtkv batch. `use carts`
selects a keyspace and `use 7` a group (`use -K 7` is the keyspace of that name). `help` lists the
commands, `exit` or Ctrl-D ends the shell. Typed lines are kept in ~/.local/state/dtkv/history.

Examples:
  dtkv -K config shell
  dtkv shell")]
    Shell,
    /// Print a completion script for a shell
    #[command(after_help = "\
Examples:
  dtkv completions bash > /etc/bash_completion.d/dtkv
  dtkv completions zsh > ~/.zfunc/_dtkv")]
    Completions {
        /// Name of the shell
        shell: clap_complete::Shell,
    },
}

#[derive(Args, Debug)]
pub struct WatchArgs {
    /// Dotted key, which need not exist; . is the root
    pub key: Rooted,
    /// Print every change at or below the key instead of its latest state
    #[arg(short = 'E', long)]
    pub events: bool,
    /// With --events: the first index to print. Otherwise: print only states newer than this index
    #[arg(long, value_name = "INDEX")]
    pub from: Option<u64>,
    /// Across partitions: continue after the line of -o json with this cursor
    #[arg(long, requires = "events", conflicts_with = "from", value_parser = values::parse_cursor)]
    pub cursor: Option<bytes::Bytes>,
    /// Print the current state first, and then every later event
    #[arg(long, requires = "events", conflicts_with_all = ["from", "cursor"])]
    pub with_state: bool,
    /// Omit the values
    #[arg(short, long)]
    pub keys_only: bool,
    /// Print only these kinds of events
    #[arg(long, value_enum, value_delimiter = ',', requires = "events", value_name = "KIND")]
    pub kinds: Vec<WatchKind>,
    /// Exit after this many lines
    #[arg(short = 'n', long, value_parser = clap::value_parser!(u64).range(1..), value_name = "N")]
    pub count: Option<u64>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum WatchKind {
    Put,
    Remove,
    Expire,
    Mkdir,
}

#[derive(Args, Debug)]
pub struct BatchArgs {
    /// File with an item on each line; - = standard input
    #[arg(default_value = "-")]
    pub file: String,
    /// Encoding of a file without a byte-order mark, like latin1 or shift_jis
    #[arg(long, default_value = "utf-8", value_name = "NAME")]
    pub encoding: Encoding,
    /// Maximum number of items in one log entry
    #[arg(short = 'n', long, default_value_t = 1024, value_parser = clap::value_parser!(u32).range(1..=1024))]
    #[arg(value_name = "N")]
    pub items: u32,
    /// Create missing parent directories
    #[arg(short = 'p', long)]
    pub create_parents: bool,
    /// Accept empty values
    #[arg(long)]
    pub allow_empty: bool,
    /// Stop after the first log entry with a refused item
    #[arg(long)]
    pub stop_on_refusal: bool,
    /// Print only refused items and the totals
    #[arg(short, long)]
    pub quiet: bool,
    #[command(flatten)]
    pub guarded: Guarded,
}

#[derive(Args, Debug)]
pub struct DigestArgs {
    /// Groups to compare; all if none is given
    #[arg(value_name = "GROUP")]
    pub groups: Vec<u32>,
}

#[cfg(test)]
mod tests;
