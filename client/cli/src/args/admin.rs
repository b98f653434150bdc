//! Arguments of the commands for groups, nodes and the cluster.

use super::values::parse_external;
use super::{RepairArgs, ReviveArgs, parse_duration};
use clap::Subcommand;
use dtkv_client::admin::GiveUp;
use std::time::Duration;

#[derive(Debug, Subcommand)]
pub enum GroupCommand {
    /// Create a numbered group
    #[command(after_help = "\
Without --members, the group is placed on the least loaded nodes. You can repeat the command
safely. It fails if the group already exists with other members, or may exist on nodes that do not
answer.

Examples:
  dtkv group create 9
  dtkv group create 9 --replicas 1
  dtkv group create 9 --members 1,2,3
  dtkv group create 9 --members 1,2,3 --leader 2")]
    Create {
        /// Id of the new group
        id: u32,
        /// Ids of the nodes that vote
        #[arg(short, long, value_delimiter = ',', value_name = "NODE")]
        members: Vec<u64>,
        /// Number of voters; default: 3, or all nodes if there are fewer
        #[arg(short, long, conflicts_with = "members", value_parser = clap::value_parser!(u32).range(1..=9))]
        replicas: Option<u32>,
        /// Id of the node that should lead first
        #[arg(short, long, requires = "members", value_name = "NODE")]
        leader: Option<u64>,
    },
    /// Show the members of a group, with the progress and integrity of each
    #[command(after_help = "Examples:\n  dtkv group members 1")]
    Members {
        /// Id of the group
        id: u32,
    },
    /// Add a node as a learner, which receives the log but has no vote
    #[command(after_help = "\
Returns once the learner has caught up, unless --no-wait is given.

Examples:
  dtkv group add-learner 1 4")]
    AddLearner {
        /// Id of the group
        id: u32,
        /// Id of the node
        node: u64,
        /// Do not wait until the learner has caught up
        #[arg(long)]
        no_wait: bool,
    },
    /// Change voters and learners in one joint step
    #[command(after_help = "\
List all members that the group should have. Add new voters as learners first (dtkv group
add-learner). The replicas of members that you leave out are removed. The change fails if the
membership has changed meanwhile.

Examples:
  dtkv group change 1 --voters 1,2,4
  dtkv group change 1 --voters 1,2,3 --learners 4")]
    Change {
        /// Id of the group
        id: u32,
        /// Ids of all voters
        #[arg(long, value_delimiter = ',', required = true, value_name = "NODE")]
        voters: Vec<u64>,
        /// Ids of all learners
        #[arg(long, value_delimiter = ',', value_name = "NODE")]
        learners: Vec<u64>,
        /// Only if the current configuration has this index; dtkv group members shows it
        #[arg(long, value_name = "INDEX")]
        config_index: Option<u64>,
    },
    /// Give groups, shards and the catalog the voters that they lack
    #[command(after_help = "\
A group should have as many voters as were asked for. By default that is 3, or all nodes if there
are fewer, and at least as many as it had before a restore or a revival. The new voters go to nodes
with enough headroom, spread over zones. If one fits nowhere, the command says what is missing, and
the exit code is 1. You can repeat the command safely.

With --replicas, the groups get exactly that number, and it becomes their replica count. A keyspace
has one count, which changes only if you name all its shards; see dtkv keyspace set. The command
never removes a voter; dtkv group change and dtkv cluster rebalance do.

Examples:
  dtkv group grow
  dtkv group grow 7 8 --replicas 5
  dtkv group grow 9 --replicas 1")]
    Grow {
        /// Ids of the groups; default: all
        #[arg(value_name = "ID")]
        ids: Vec<u32>,
        /// Number of voters that these groups should have
        #[arg(short, long, requires = "ids", value_parser = clap::value_parser!(u8).range(1..=9))]
        replicas: Option<u8>,
    },
    /// Transfer leadership to another voter
    #[command(after_help = "\
The new leader must be up to date. It is then pinned: nothing moves it for balance or priorities.
The pin ends early when leadership moves for another reason, such as a restart of the node.

Examples:
  dtkv group transfer 1 --to 2
  dtkv group transfer 1 --to 2 --pin 8h
  dtkv group transfer 1 --to 2 --pin 0s
  dtkv group transfer 1")]
    Transfer {
        /// Id of the group
        id: u32,
        /// Id of the new leader; default: a follower that is up to date
        #[arg(long, value_name = "NODE")]
        to: Option<u64>,
        /// How long the new leader is pinned; 0s ends a pin; default: 1h
        #[arg(long, value_name = "TIME", value_parser = parse_duration)]
        pin: Option<Duration>,
    },
    /// Choose the replica whose state is right, and copy it to the others
    Repair(RepairArgs),
    /// Continue groups that have lost a majority of their replicas for good
    Revive(ReviveArgs),
    /// Destroy a group with all its data, on every node
    #[command(after_help = "\
This cannot be undone. Confirm it with the id of the cluster, which dtkv status shows. If a node does
not answer, the replicas on the others are destroyed, and the exit code is 4. A numbered group
without any replica is given up, so that dtkv status no longer misses it.

It destroys numbered groups, shards that have lost their majority for good, and shards that the
catalog does not list because another keyspace has taken the name of theirs; dtkv keyspace repair
names those. It also destroys a shard or the catalog if all nodes answer, and every replica is
damaged or has lost writes; while any data is left, that needs --give-up with its id. It refuses all
others: use dtkv keyspace destroy.

To replace a group that has lost its data, destroy it, and then restore it with dtkv backup restore
and --groups or --keyspaces. Without a backup, begin empty with dtkv group create, or for a shard
with dtkv keyspace repair --accept-loss. dtkv keyspace repair rebuilds the catalog. The states that
nodes have set aside stay.

With --lost, it refuses while those nodes may have the last copy of another group, and names it.

If dtkv status reports rival generations of an id, no command removes a replica of it until you give
one up with --generation. That destroys only this generation, also of a shard or the catalog, and
also under an operator. One node first sets its state aside if it can; see dtkv set-aside.

Examples:
  dtkv group destroy 9 --confirm 6f1c0a52-...
  dtkv group destroy 9 --generation 8316250917403362254 --confirm 6f1c0a52-...
  dtkv group destroy 1000001003 --lost 2,3 --confirm 6f1c0a52-...")]
    Destroy {
        /// Id of the group
        id: u32,
        /// Id of the cluster
        #[arg(long, value_name = "CLUSTER_ID")]
        confirm: String,
        /// Destroy only this generation of the id, as dtkv group members names it, and keep the others
        #[arg(long, conflicts_with_all = ["lost", "give_up"], value_parser = clap::value_parser!(u64).range(1..))]
        generation: Option<u64>,
        /// First remove these nodes for good, because their data is gone; all others must answer
        #[arg(long, value_delimiter = ',', value_name = "NODE")]
        lost: Vec<u64>,
        /// Ids of groups whose remaining data may be lost; unknown: those that only the lost nodes have a record of
        #[arg(long, value_delimiter = ',', value_name = "GROUP")]
        give_up: Vec<GiveUp>,
        /// Also under an operator, for a numbered group or the catalog that is to be given up or replaced
        #[arg(long)]
        despite_operator: bool,
    },
}

#[derive(Debug, Subcommand)]
pub enum NodeCommand {
    /// Move all replicas away from nodes, and remove the nodes for good
    #[command(after_help = "\
The nodes may be running or lost. The command shows a plan and asks; if it is interrupted, run it
again. It moves what can move, and removes the nodes only if no group needs them any more. Otherwise
it says what is missing, and the exit code is 1. A node that was removed can only join again with a
new id and an empty disk.

No group ends with fewer voters unless you give --replicas, or have set a lower replica count. If
--replicas is all the nodes that remain, the counts stay, and groups grow again with new nodes. A
lower number is the new count.

Examples:
  dtkv node remove 3
  dtkv node remove 4 5 --yes
  dtkv node remove 2 3 --replicas 1")]
    Remove {
        /// Ids of the nodes
        #[arg(required = true, value_delimiter = ',', value_name = "ID")]
        ids: Vec<u64>,
        /// Ids of the groups that may be lost with it; unknown: those that no other node has a record of
        #[arg(long, value_delimiter = ',', value_name = "GROUP")]
        give_up: Vec<GiveUp>,
        #[command(flatten)]
        plan: super::PlanArgs,
    },
    /// Stop placing new replicas on a node
    #[command(after_help = "\
Replicas that are already there stay, and the command lists them, also shards and the catalog.
dtkv cluster rebalance moves them away. dtkv node remove does both, and removes the node for good.

Examples:
  dtkv node drain 3")]
    Drain {
        /// Id of the node
        id: u64,
    },
    /// Allow new replicas on a drained node again
    #[command(after_help = "Examples:\n  dtkv node undrain 3")]
    Undrain {
        /// Id of the node
        id: u64,
    },
    /// Transfer all leaderships away from a node for some time, for example before a restart
    #[command(after_help = "\
Examples:
  dtkv node evict-leaders 3 --for 10m
  dtkv node evict-leaders 3 --stop")]
    EvictLeaders {
        /// Id of the node
        id: u64,
        /// How long the node does not lead
        #[arg(long = "for", value_parser = parse_duration, default_value = "10m", value_name = "TIME")]
        time: Duration,
        /// Allow the node to lead again now
        #[arg(long, conflicts_with = "time")]
        stop: bool,
    },
    /// Remove a lost node from the cluster for good
    #[command(after_help = "\
All other nodes then refuse its messages, and its id can never be used again. Remove the node from
its groups first (dtkv group change). This cannot be undone.

The command refuses while the node may have the last copy of a group, a shard or the catalog, and
names them. If that data is gone for good, accept its loss with --give-up.

Examples:
  dtkv node tombstone 3
  dtkv node tombstone 3 --give-up 9,1000001000")]
    Tombstone {
        /// Id of the node
        id: u64,
        /// Ids of the groups that may be lost with it; unknown: those that no other node has a record of
        #[arg(long, value_delimiter = ',', value_name = "GROUP")]
        give_up: Vec<GiveUp>,
        /// Also under an operator, for a lost node that has no DtKvNode; the operator removes all others itself
        #[arg(long)]
        despite_operator: bool,
    },
}

#[derive(Debug, Subcommand)]
pub enum ClusterCommand {
    /// Create a cluster from running, empty nodes
    #[command(after_help = "\
List all nodes in --endpoints, and create a keyspace afterwards. If the command is interrupted,
repeat it to finish. Numbered groups get the ids 1 to N; their replicas and leaders are spread
evenly.

Examples:
  dtkv -e 10.0.0.1:9332,10.0.0.2:9332,10.0.0.3:9332 cluster init --groups 0
  dtkv -e 10.0.0.1:9332 keyspace create config
  dtkv -e 10.0.0.1:9332,10.0.0.2:9332,10.0.0.3:9332 cluster init --groups 8 --replicas 3")]
    Init {
        /// Number of numbered groups; 0 if you use only keyspaces
        #[arg(long, default_value_t = 8, value_parser = clap::value_parser!(u32).range(0..=100_000))]
        groups: u32,
        /// Number of voters of each numbered group; default: 3, or all nodes if there are fewer
        #[arg(long, value_parser = clap::value_parser!(u32).range(1..=9))]
        replicas: Option<u32>,
        /// Id of the new cluster; default: the one in the nodes' certificates, or else a random one
        #[arg(long, value_name = "ID")]
        cluster_id: Option<String>,
    },
    /// Add running, empty nodes to the cluster
    #[command(after_help = "\
The new nodes have no replicas until you run dtkv cluster rebalance. If a node of the cluster does
not answer, repeat the command when it is back.

Examples:
  dtkv cluster add-nodes 10.0.0.4:9332 10.0.0.5:9332")]
    AddNodes {
        /// Client addresses of the new nodes
        #[arg(required = true, value_name = "HOST:PORT")]
        addresses: Vec<String>,
    },
    /// Let groups continue that have no majority, because disks went back in time
    #[command(after_help = "\
A node that was started on an older copy of its disk does not vote until it has caught up from the
others. If they are no majority, the group stops. This command revives each such group from its
newest log, and its other nodes rejoin it. Acknowledged writes that no remaining replica has are lost
for good. Indexes and fencing tokens jump ahead, and watches end with COMPACTED. Groups that have a
majority are left alone. The replicas that it replaces may have other writes, so their nodes save
them as files; see dtkv set-aside.

Bring back all nodes first. If one cannot come back, name it with --without, which removes it for
good. If it may have the last copy of other data, the command names that data and stops, unless you
accept its loss with --give-up. Without --confirm, the command only shows what it would do. Confirm
it with the id of the cluster, which dtkv status shows. If it is interrupted, run it again.

Examples:
  dtkv cluster accept-loss
  dtkv cluster accept-loss --confirm 6f1c0a52-...
  dtkv cluster accept-loss --without 1 --only 7,8 --confirm 6f1c0a52-...")]
    AcceptLoss {
        /// Id of the cluster
        #[arg(long, value_name = "CLUSTER_ID")]
        confirm: Option<String>,
        /// First remove these nodes for good, because they will not come back; all others must answer
        #[arg(long, value_delimiter = ',', value_name = "NODE")]
        without: Vec<u64>,
        /// Ids of the groups; default: all
        #[arg(long, value_delimiter = ',', value_name = "GROUP")]
        only: Vec<u32>,
        /// Ids of other groups whose data may be lost with those nodes; unknown: those that only they have a record of
        #[arg(long, value_delimiter = ',', value_name = "GROUP", requires = "without")]
        give_up: Vec<GiveUp>,
    },
    /// Show or set the addresses for clients outside the nodes' network
    #[command(after_help = "\
These clients cannot reach the addresses that the nodes advertise. Set listen.external on each
node: this opens a second port for clients, to which the external address must lead. List all
nodes: the new addresses replace all earlier ones, on every node. Without addresses, the command
shows the current ones. On Kubernetes, the operator does all of this if spec.external is set.

Examples:
  dtkv cluster external-addresses
  dtkv cluster external-addresses 1=a.example.com:9334 2=b.example.com:9334 3=c.example.com:9334
  dtkv cluster external-addresses --clear")]
    ExternalAddresses {
        /// A node and its external address
        #[arg(value_name = "ID=HOST:PORT", value_parser = parse_external)]
        addresses: Vec<(u64, String)>,
        /// Remove all external addresses
        #[arg(long, conflicts_with = "addresses")]
        clear: bool,
    },
    /// Spread the replicas over the nodes, and give every group its voters
    #[command(after_help = "\
The plan empties draining nodes, gives each group, shard and the catalog its number of voters, and
spreads replicas by number, memory, disk and node.zone. The command shows it and asks; if it is
interrupted, run it again. Replicas of a node that is down stay there until dtkv node remove.
--replicas sets the replica count of every group and keyspace from now on.

Missing and unloaded replicas come first. A group that cannot move blocks no other: the command says
what it lacks, and the exit code is 1. Nothing moves while no majority of the nodes answers.

With --follow it keeps doing that without asking, and also splits the shards of keyspaces that have
--max-shards. Run one such command for a cluster, as a service. Under an operator, use DtKvRebalance.

Examples:
  dtkv cluster rebalance
  dtkv cluster rebalance --replicas 5 --yes
  dtkv cluster rebalance --follow")]
    Rebalance(super::RebalanceArgs),
}
