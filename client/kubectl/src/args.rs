//! The grammar of the command line. The help texts are the manual, so every command has examples.

mod backup;
mod cluster;
mod login;
mod nodes;
mod rebalance;
mod values;
mod volumes;

pub use backup::{BackupArgs, BackupCommand, RecoveryCommand};
pub use cluster::{ClusterArg, ClusterOption, GroupArg, NodeArg, Scope};
pub use dtkv_cli::report::Layout;
pub use dtkv_client::text::parse_duration;
pub use login::Login;
pub use nodes::{DrainArgs, MoveArgs, RestartArgs};
pub use rebalance::{Mode, RebalanceCommand};
pub use values::NodeName;
pub use volumes::{DeleteArgs, VolumesArgs, VolumesCommand};

use clap::{Args, Parser, Subcommand};
use dtkv_cli::console::ConsoleArgs;
use std::path::PathBuf;
use std::time::Duration;

const ABOUT: &str = "Shows and administers DtKV clusters on Kubernetes.";

const AFTER: &str = "\
CLUSTER is the name of a DtKvCluster. You can omit it if the namespace has only one. The store is
reached through the API server, which forwards ports to the pods. Inside the Kubernetes cluster,
--direct connects to the pods without it.

Exit codes:
  0  done; for status: no warnings
  1  refused, or status has warnings
  2  the command line is not valid; nothing was done
  3  definite failure: it did not happen, so it is safe to retry
  4  unknown outcome: it may have happened or still happen, so check before you retry

Examples:
  kubectl dtkv keyspaces
  kubectl dtkv connect orders --service-account default -- dtkv -K shop.carts ls
  kubectl dtkv status
  kubectl dtkv status orders -n shop --watch
  kubectl dtkv groups --unhealthy
  kubectl dtkv drain orders-3
  kubectl dtkv restart orders --wait
  kubectl dtkv backup create --wait
  kubectl dtkv volumes
  kubectl dtkv console orders
  kubectl dtkv bundle";

/// The `kubectl dtkv` command line.
#[derive(Debug, Parser)]
#[command(name = "kubectl-dtkv", bin_name = "kubectl dtkv", version, about = ABOUT, after_help = AFTER)]
#[command(subcommand_required = true, arg_required_else_help = true, max_term_width = 110)]
pub struct Cli {
    #[command(flatten)]
    pub global: Global,
    #[command(subcommand)]
    pub command: Command,
}

/// Options of every command, named as in kubectl.
#[derive(Args, Clone, Debug, Default)]
#[command(next_help_heading = "Global options")]
pub struct Global {
    /// Namespace; default: that of the context
    #[arg(short, long, global = true, value_name = "NAME")]
    pub namespace: Option<String>,
    /// Context of the kubeconfig file; default: the current one
    #[arg(long, global = true, value_name = "NAME")]
    pub context: Option<String>,
    /// Kubeconfig file; default: KUBECONFIG, ~/.kube/config or, in a pod, the service account
    #[arg(long, global = true, value_name = "FILE")]
    pub kubeconfig: Option<PathBuf>,
    /// Output format: table (for people) or json (for programs)
    #[arg(short, long, global = true, value_enum, default_value_t)]
    #[arg(hide_possible_values = true, hide_default_value = true, value_name = "HOW")]
    pub output: Layout,
    /// Connect to the pods without the API server; works only inside the Kubernetes cluster
    #[arg(long, global = true)]
    pub direct: bool,
    /// Deadline of each request to the store or the API server: 500ms, 5s, 1m; default: 5s, or 30s for changes in the store
    #[arg(long, global = true, value_parser = parse_duration, value_name = "TIME")]
    pub timeout: Option<Duration>,
}

impl Global {
    /// The deadline of a request.
    pub fn timeout(&self) -> Duration {
        self.timeout.unwrap_or(Duration::from_secs(5))
    }

    /// The deadline of a change in the store, which may have to wait for an election.
    pub fn change_timeout(&self) -> Duration {
        self.timeout.unwrap_or(Duration::from_secs(30))
    }
}

#[derive(Debug, Subcommand)]
pub enum Command {
    /// Show the state of a cluster: warnings, current operation, nodes, keyspaces, groups and moves
    #[command(after_help = "\
Conditions and the current operation come from the operator, nodes and groups from the store. A
warning shows if they disagree, or if one of them does not answer. The exit code is 1 if there is
any warning.

Examples:
  kubectl dtkv status
  kubectl dtkv status orders --watch
  kubectl dtkv status -A
  kubectl dtkv status orders -o json | jq .operation")]
    Status {
        #[command(flatten)]
        scope: Scope,
        /// Refresh until interrupted
        #[arg(short, long)]
        watch: bool,
        /// Interval of --watch
        #[arg(long, value_parser = parse_duration, default_value = "2s", value_name = "TIME")]
        every: Duration,
    },
    /// Show the nodes: Kubernetes object, pod and process of each
    #[command(after_help = "\
Examples:
  kubectl dtkv nodes
  kubectl dtkv nodes -A
  kubectl dtkv nodes orders -o json")]
    Nodes(Scope),
    /// Show the keyspaces with their usage and their objects, or one with its shards
    #[command(after_help = "\
The list comes from the store, so it includes keyspaces whose DtKvKeyspace was deleted: their data
is kept, and counts for the allowance of their namespace. Objects that are not ready follow, each
with the reason.

Examples:
  kubectl dtkv keyspaces
  kubectl dtkv keyspaces orders -K shop.carts
  kubectl dtkv keyspaces -o json | jq '.keyspaces[].used_bytes'")]
    Keyspaces {
        #[command(flatten)]
        cluster: ClusterArg,
        /// Show this keyspace with its shards
        #[arg(short = 'K', long, value_name = "NAME")]
        keyspace: Option<String>,
    },
    /// Show the groups: leader, members, zones and lag
    #[command(after_help = "\
Examples:
  kubectl dtkv groups
  kubectl dtkv groups orders --unhealthy
  kubectl dtkv groups orders --on orders-3 --shards")]
    Groups {
        #[command(flatten)]
        cluster: ClusterArg,
        /// Only groups with warnings
        #[arg(short, long)]
        unhealthy: bool,
        /// Only groups that have a replica on this node
        #[arg(long, value_name = "NODE")]
        on: Option<NodeName>,
        /// Also the shards of keyspaces, and the catalog
        #[arg(long)]
        shards: bool,
    },
    /// Have the operator move all groups and shards away from a node; the node itself stays
    #[command(after_help = "\
Sets the annotation dtkv.dev/drain on the DtKvNode. The operator moves the groups one at a time,
and only while each has enough healthy replicas. kubectl dtkv undrain stops this at any time. To
remove a node for good, lower spec.nodes instead: kubectl scale dtkv orders --replicas 4.

Examples:
  kubectl dtkv drain orders-3
  kubectl dtkv drain 3 --cluster orders --wait")]
    Drain(DrainArgs),
    /// Allow groups on a drained node again
    #[command(after_help = "\
Removes the annotation that kubectl dtkv drain has set. Groups return to the node only when the
operator rebalances the cluster.

Examples:
  kubectl dtkv undrain orders-3")]
    Undrain {
        #[command(flatten)]
        node: NodeArg,
    },
    /// Move one replica of a group or shard by hand, while the cluster is paused
    #[command(after_help = "\
Adds a learner on TO, waits until it has caught up, replaces FROM by TO in one joint change, and
removes the replica on FROM. A step fails if the group was changed by another command meanwhile.
If the move is interrupted, the cluster stays paused; repeat the command to continue.

The operator must not change the cluster at the same time: pause it first, or use --pause to pause
it during the move. With rebalance.mode Automatic, the operator may move the replica back
afterwards.

Examples:
  kubectl dtkv move 7 orders-1 orders-4 --pause
  kubectl dtkv move -K shop.carts 0 orders-1 orders-4 --pause
  kubectl dtkv pause orders
  kubectl dtkv move 7 1 4 && kubectl dtkv move 9 1 4
  kubectl dtkv resume orders")]
    Move(MoveArgs),
    /// Transfer the leadership of a group or shard to another voter
    #[command(after_help = "\
Moves no data. The new leader is pinned: the operator does not move it for balance or priorities.
The pin ends early when leadership moves for another reason, such as a restart of the node.

Examples:
  kubectl dtkv transfer 7 orders-2
  kubectl dtkv transfer -K shop.carts 0 orders-2
  kubectl dtkv transfer 7 orders-2 --pin 8h")]
    Transfer {
        #[command(flatten)]
        group: GroupArg,
        /// Name or id of the new leader
        #[arg(value_name = "TO")]
        to: NodeName,
        /// How long the new leader is pinned; 0s ends a pin
        #[arg(long, value_name = "TIME", default_value = "1h", value_parser = parse_duration)]
        pin: Duration,
        #[command(flatten)]
        cluster: ClusterOption,
    },
    /// Propose, show, approve and stop plans for moving replicas and leaders
    #[command(subcommand)]
    Rebalance(RebalanceCommand),
    /// Create, list and show backups
    #[command(subcommand)]
    Backup(BackupCommand),
    /// Revive groups that have lost their quorum for good; this can lose data
    #[command(subcommand)]
    Recovery(RecoveryCommand),
    /// Restart all nodes of a cluster, one at a time
    #[command(after_help = "\
Sets the annotation kubectl.kubernetes.io/restartedAt in spec.podTemplate, as kubectl rollout
restart does for a Deployment. The operator then replaces each pod, as for a new version: it moves
the leaderships away first, and waits until the node serves again before it continues with the
next one.

Examples:
  kubectl dtkv restart orders
  kubectl dtkv restart --wait")]
    Restart(RestartArgs),
    /// Replace the CA that the operator has created for a cluster
    #[command(after_help = "\
Sets the annotation dtkv.dev/rotate-ca. The operator adds a new CA to ca.crt, renews all
certificates with it a day later, and removes the old CA after another day (--ca-overlap of the
operator). No node restarts.

Examples:
  kubectl dtkv rotate-ca orders")]
    RotateCa(ClusterArg),
    /// List the volumes of nodes, and delete those that no node uses
    #[command(after_help = "\
Retired volumes belonged to nodes that were removed or replaced. They are kept unless
spec.storage.whenScaled is Delete, and no node uses them again. ClusterDeleted volumes belonged to
a deleted cluster. A new cluster of the same name takes them over, with their data.

Examples:
  kubectl dtkv volumes
  kubectl dtkv volumes -A
  kubectl dtkv volumes delete data-orders-4")]
    Volumes(VolumesArgs),
    /// Stop the operator from changing a cluster
    #[command(after_help = "\
Sets spec.paused. Kubernetes still restarts pods that fail, and the operator still updates the
status, certificates and access rules.

Examples:
  kubectl dtkv pause orders")]
    Pause(ClusterArg),
    /// Let the operator change a paused cluster again
    #[command(after_help = "Examples:\n  kubectl dtkv resume orders")]
    Resume(ClusterArg),
    /// Connect to a cluster from this machine, and run dtkv or another program
    #[command(after_help = "\
Forwards a local port to each node. With COMMAND, it sets DTKV_ENDPOINTS and DTKV_ADDRESS_MAP,
runs the command and returns its exit code. Without, it prints these variables and forwards until
interrupted. To reach nodes that were added later, connect again.

If the cluster requires TLS, DTKV_CREDENTIALS is set to a temporary directory with its CA, unless
you have set it. Under enforced rules, it also has a token that may operate the cluster, which is
renewed while the command runs. Keys need --service-account, --secret or DTKV_TOKEN_COMMAND.

Examples:
  kubectl dtkv connect orders --secret alice -- dtkv -K shop.carts ls
  kubectl dtkv connect orders -- dtkv status
  kubectl dtkv connect orders --service-account shop/default -- dtkv -K shop.carts export
  kubectl dtkv connect orders -- bash")]
    Connect {
        #[command(flatten)]
        cluster: ClusterArg,
        #[command(flatten)]
        login: Login,
        /// Command to run, with its arguments
        #[arg(last = true, value_name = "COMMAND")]
        command: Vec<String>,
    },
    /// Open the console of a cluster in a browser
    #[command(after_help = "\
Prints the URL, opens it with BROWSER or the default browser, and runs until interrupted. The
browser talks to a relay on 127.0.0.1, which reaches the nodes through forwarded ports and moves to
another node when one fails. The nodes must run version 0.9.0 or later.

Under enforced rules, keys need --service-account, --secret, DTKV_CREDENTIALS or a token that you
type into the console. Without those, it may only operate the cluster. The URL carries your rights,
so keep it private.

Examples:
  kubectl dtkv console orders
  kubectl dtkv console orders --secret alice
  kubectl dtkv console orders --no-open --port 8080")]
    Console {
        #[command(flatten)]
        cluster: ClusterArg,
        #[command(flatten)]
        login: Login,
        #[command(flatten)]
        args: ConsoleArgs,
    },
    /// Collect everything that support needs to know about a cluster in a file
    #[command(after_help = "\
The file contains Kubernetes objects and events, the state of nodes, keyspaces and groups, logs and
metrics, but never Secrets or keys and values of the store. Values that look like passwords or
tokens are removed from objects and settings, but not from logs. Anything that could not be
collected is listed at the end and in bundle.json.

Examples:
  kubectl dtkv bundle
  kubectl dtkv bundle orders.tar.gz --cluster orders --log-lines 20000")]
    Bundle(BundleArgs),
    /// Print a completion script for a shell
    #[command(after_help = "\
The script completes kubectl-dtkv. For kubectl dtkv, kubectl needs a program with the name
kubectl_complete-dtkv.

Examples:
  kubectl dtkv completions bash > /etc/bash_completion.d/kubectl-dtkv")]
    Completions {
        /// Name of the shell
        shell: clap_complete::Shell,
    },
}

#[derive(Args, Debug)]
pub struct BundleArgs {
    /// File to write; default: dtkv-CLUSTER-TIME.tar.gz
    #[arg(value_name = "FILE.tar.gz")]
    pub file: Option<PathBuf>,
    #[command(flatten)]
    pub cluster: ClusterOption,
    /// Number of lines from the end of each log
    #[arg(long, default_value_t = 5000, value_name = "N")]
    pub log_lines: u32,
    /// Namespace of the operator; default: search all
    #[arg(long, value_name = "NAME")]
    pub operator_namespace: Option<String>,
}

#[cfg(test)]
mod tests;
