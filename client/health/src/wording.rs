//! How each kind of fault is worded.

use super::FindingKind::*;
use super::Severity;
use super::finding::Fault;

/// The advice for a node whose replicas cannot be used again. A macro, so that it can end a static text.
macro_rules! replace_node {
    ($lead:literal) => {
        concat!(
            $lead,
            " add a new node with `dtkv cluster add-nodes` and run `dtkv node remove ID`; an operator does that itself"
        )
    };
}

/// The texts for one fault, all without a final period.
pub(super) struct Words {
    pub severity: Severity,
    /// The sentence of the finding.
    pub text: String,
    /// What to do. Begins in lower case.
    pub advice: &'static str,
    /// The short form for its node, without the name, or for the cluster.
    pub of_subject: Option<String>,
    /// The short form for its group.
    pub of_group: Option<String>,
}

fn warning(text: String, advice: &'static str) -> Words {
    Words { severity: Severity::Warning, text, advice, of_subject: None, of_group: None }
}

fn error(text: String, advice: &'static str) -> Words {
    Words { severity: Severity::Error, ..warning(text, advice) }
}

impl Words {
    fn subject(self, short: impl Into<String>) -> Words {
        Words { of_subject: Some(short.into()), ..self }
    }

    fn group(self, short: impl Into<String>) -> Words {
        Words { of_group: Some(short.into()), ..self }
    }
}

/// Builds the texts for a fault. `groups` names the affected groups, like `g7` or `12 groups`; it is empty if there are
/// none.
pub(super) fn words(fault: &Fault, groups: &str) -> Words {
    let node = format!("n{}", fault.nodes.first().unwrap_or(&0));
    let detail = &fault.detail;
    let cause = if detail.is_empty() { String::new() } else { format!(": {detail}") };
    // If the cause is known, use its advice instead of the general advice that lists all possible causes.
    let specific = |general: &'static str| match fault.cause {
        Some(kind) => words(&Fault::new(kind, [0], ""), "").advice,
        None => general,
    };
    let of_node = |predicate: String, advice: &'static str| {
        warning(format!("{node} {predicate}"), advice)
            .subject(format!("{predicate}; {}", advice.replace('`', "")))
    };
    let full = |what: &str, advice| {
        let words = of_node(format!("has {what} and refuses writes that grow{cause}"), advice);
        let text = match groups {
            "" => words.text,
            _ => format!("{groups} cannot grow, because {node} has {what}{cause}"),
        };
        Words { severity: Severity::Error, text, ..words }.group(format!("cannot grow: {node} has {what}"))
    };
    let keyspace = fault.keyspace.as_deref().unwrap_or_default();
    let make_room = "remove keys, or raise the quota with `dtkv keyspace set NAME --quota SIZE`, or in its DtKvKeyspace on Kubernetes";
    let cache = match &fault.keyspace {
        Some(name) => format!("The deduplication cache of keyspace {name}"),
        None => format!("The deduplication cache of {groups}"),
    };
    let use_fewer_clients = "keep clients for longer, and number HTTP writes instead of giving each an Idempotency-Key. \
        Each counts for an hour, so removing keys does not help. For a keyspace, you can also set a quota above this \
        limit with `dtkv keyspace set NAME --quota SIZE`, or in its DtKvKeyspace on Kubernetes";
    match fault.kind {
        NoQuorum => error(
            format!("{groups} cannot serve, because too few replicas are running"),
            "bring back the nodes that are away. A group serves again as soon as a majority of its replicas runs. If \
             their disks are gone for good, see `dtkv group revive --help`, or DtKvUnsafeRecovery on Kubernetes",
        )
        .group(format!("no quorum: {detail} voters answer")),
        QuorumWentBack => error(
            format!("{groups} cannot serve, because disks went back in time and too few other replicas are running"),
            "bring back the nodes that are away. If no majority is left, `dtkv cluster accept-loss` continues with the \
             newest data that remains. To restore a backup instead, see `dtkv group destroy --help`",
        )
        .group(format!(
            "no quorum: {detail} voters answer and have not gone back in time; bring back the others, or see dtkv \
             cluster accept-loss --help"
        )),
        DataLost => error(
            format!("{groups} cannot serve, because all replicas have lost their data"),
            "run `dtkv group destroy`, and then restore a backup with `dtkv backup restore URL` and `--groups` or \
             `--keyspaces`. Without a backup, begin empty: with `dtkv group create ID`, for a shard with `dtkv keyspace \
             repair --accept-loss NAME`, and for the catalog with `dtkv keyspace repair`. `dtkv set-aside ls` lists what \
             a damaged table has left readable",
        )
        .group("all data is lost; see dtkv group destroy --help"),
        NoSoundReplica => error(
            format!("{groups} cannot serve, because every running replica is damaged"),
            "if a repair waits for disk space, free some and do not restart the node. Bring back any node that is away. \
             If no sound replica is left, choose the state to keep with `dtkv group repair ID --from NODE`. If that fails, \
             or to restore a backup instead, see `dtkv group destroy --help`",
        )
        .group("no sound replica answers; if none is left, choose a state with dtkv group repair"),
        NoLeader if detail.is_empty() => error(
            format!("{groups} cannot serve until a leader is elected"),
            "an election takes a few seconds. If this lasts, read the logs of the voters",
        )
        .group("no leader"),
        NoLeader => error(
            format!("{groups} cannot elect a leader, because {detail}"),
            specific("repair that, and the election follows by itself"),
        )
        .group(format!("no leader{cause}")),
        NoProgress => error(
            format!("{groups} cannot commit, because {detail}"),
            specific("check the disks of the voters and the network between them, also with large packets"),
        )
        .group(format!("cannot commit{cause}")),
        Disputed => error(
            format!("The replicas of {groups} differ, and no majority agrees, so only stale reads are served"),
            "nothing was replaced. Bring back any voter that is away, because it may complete a majority. Otherwise compare \
             the replicas with `dtkv group members ID`, and choose the state to keep with `dtkv group repair ID --from NODE`",
        )
        .group("replicas differ, and no majority agrees; choose a state with dtkv group repair"),
        RivalGenerations => error(
            format!("There are rival generations of {groups}, and each may be the last copy of its data: {detail}"),
            "stop writing to these ids: a client reaches either generation. `dtkv group members ID` names the generations \
             of each. No replica of such an id is removed until you give one up with `dtkv group destroy ID --generation \
             GENERATION --confirm CLUSTER_ID`, which sets its state aside if a node can",
        )
        .group(format!("rival generations: {detail}; see dtkv group destroy --help")),
        MembershipChanging => warning(
            format!("The voters of {groups} are changing"),
            "this takes a moment. If it lasts, bring back the old and the new voters, and run `dtkv cluster rebalance`; an \
             operator completes the change itself",
        )
        .group("membership change in progress"),
        TooFewVoters => warning(
            format!("There are too few copies of {groups}: {detail}"),
            "run `dtkv cluster rebalance`, which also says if nodes lack headroom. If you want so few, request that number \
             with `dtkv keyspace set NAME --replicas N`, or for a numbered group or the catalog with `dtkv group grow ID \
             --replicas N`",
        )
        .group(format!("only {detail}; run dtkv cluster rebalance")),
        TooManyVoters if fault.is_requested => warning(
            format!("There are more copies of {groups} than were requested: {detail}"),
            "run `dtkv cluster rebalance`, which removes the extra voters",
        )
        .group(format!("{detail}; run dtkv cluster rebalance")),
        TooManyVoters => warning(
            format!("There are more copies of {groups} than the default: {detail}"),
            "no number was requested, so nothing removes them. For a keyspace, keep or remove them with `dtkv keyspace \
             set NAME --replicas N` and then `dtkv cluster rebalance`. For a numbered group or the catalog, keep them with \
             `dtkv group grow ID --replicas N`, or remove them with `dtkv group change ID --voters NODES`",
        )
        .group(format!("{detail}; dtkv status shows how to keep or remove them")),
        ZoneMajority => warning(
            format!("The loss of {detail} would leave {groups} without a quorum"),
            "run `dtkv cluster rebalance`, which spreads the voters over the zones",
        )
        .group(format!("too many voters in {detail}; run dtkv cluster rebalance")),
        GroupMissing => error(
            format!("No node reports a replica of {groups}"),
            "bring back the nodes that are away. If their disks are gone for good, restore each group with \
             `dtkv backup restore URL --groups ID`, or give it up with `dtkv group destroy ID --confirm CLUSTER_ID`. Name \
             those nodes with `--lost`",
        )
        .subject("some numbered groups are missing; dtkv status names them"),

        NodeDown => warning(
            match groups {
                "" => format!("{node} does not respond{cause}"),
                _ => format!("{node} does not respond, which affects {groups}{cause}"),
            },
            match fault.cause {
                // A pod that is gone has no DNS record either.
                Some(DnsProblem) => "check that its process or pod runs, its DNS record, and the name servers",
                _ => replace_node!("check its process or pod, and the network. If its disk is lost,"),
            },
        )
        .subject(format!("does not answer{cause}"))
        .group(format!("{node} does not answer")),
        CannotConnect => of_node(
            link_predicate(fault) + &if detail.is_empty() { String::new() } else { format!(" ({detail})") },
            specific("check the peer addresses, DNS, firewalls and certificates"),
        ),
        CallsUnanswered => of_node(link_predicate(fault), "check the network between them, also with large packets"),
        DiskStalled => of_node(
            format!("has a stalled disk: one write or sync has taken {detail} so far"),
            "check the disk and the kernel's log",
        ),
        SyncsSlow => of_node(
            format!("has a slow disk: a sync takes {detail}"),
            "writes and elections wait for syncs. Use faster disks, or move other load off them",
        ),
        StorageError => Words {
            severity: Severity::Error,
            ..of_node(
                format!("cannot flush or compact its data{cause}"),
                "free disk space if it is short. Otherwise take a backup and check the disk before you restart the node, \
                 which may not be able to read its data again",
            )
        },
        DnsProblem => of_node(
            format!("has trouble resolving the names of {}{cause}", list(&fault.nodes[1..])),
            "check the name servers in /etc/resolv.conf, and the DNS records of the nodes' addresses",
        ),
        ClockOffset => of_node(
            format!("has a wall clock that is {detail}"),
            "check the time synchronization (NTP) of these machines. Histories and certificates depend on it",
        ),
        DuplicateNode => of_node(
            format!("runs twice{cause}"),
            "stop the refused process; this finding ends 30 s later. If that is the original, the copy has become the node, \
             and may have the newest writes. A copy of a cluster must not be able to reach the original",
        ),
        ConnectionsNearLimit => of_node(
            format!("has {detail} client connections open"),
            "let clients share connections, or raise limits.connections_max and the limit of open files",
        ),
        DiskFull => full(
            "a nearly full disk",
            "enlarge the disk, remove keys and shrink any history that keeps them, or add a node and run `dtkv cluster \
             rebalance`",
        ),
        MemoryFull => full("nearly full memory", "raise the limit, remove keys, or add a node and run `dtkv cluster rebalance`"),
        Overloaded => of_node(
            format!("refuses requests{cause}"),
            "send less at a time, or add nodes and run `dtkv cluster rebalance`",
        ),
        Stopping => of_node("is stopping".to_owned(), "other nodes take over its groups until it is started again"),
        UnusableFile => of_node(detail.clone(), "correct the cause; the node needs no restart"),
        CertificateExpires => of_node(
            format!("has a certificate {detail}"),
            "renew it with `dtkv cert node` and the same CA. If that expires too, take the steps of `dtkv cert ca --help`: \
             other nodes and clients must trust a new CA first. On Kubernetes, see `kubectl dtkv status`",
        ),
        RulesDiffer => of_node(
            format!("has other access rules{cause}"),
            "give every node the same access file; one without serves no keys while others enforce rules. A difference \
             is normal only while a change reaches the nodes",
        ),
        StatesSetAside => of_node(
            format!("keeps {detail} set aside, which may have keys that no replica has"),
            "list them with `dtkv set-aside ls`, read them with `dtkv set-aside show`, and remove them with `dtkv \
             set-aside rm`",
        ),
        OutdatedRelease => {
            of_node("runs a release before 0.9.0, which does not report its state".to_owned(), "finish the upgrade")
        }
        Other => warning(format!("{node} {detail}"), "read the node's log").subject(detail),

        ReplicaMissing => error(
            format!("{node} is a member of {groups}, but has no replica"),
            replace_node!(
                "for a learner, run `dtkv cluster rebalance` to remove it, or `dtkv group add-learner ID NODE` to create \
                 its replica. For a voter, repeat a create that was interrupted. If most voters have no replica, stop \
                 their nodes and see `dtkv group revive --help`. If the disk was lost,"
            ),
        )
        .group(format!("{node} is a member but has no replica")),
        ReplicaStopped => error(
            format!("{node} has no running replica of {groups}{cause}"),
            replace_node!(
                "read the node's log and restart it. If that does not help and no replica of the group runs, see `dtkv \
                 group destroy --help` to restore a backup. Otherwise"
            ),
        )
        .group(format!("{node} stopped{cause}")),
        ReplicaUnloaded => error(
            format!("{node} has no memory to load {groups}, and only votes there"),
            "raise its memory limit, or add a larger node and run `dtkv cluster rebalance`, which moves such replicas \
             first. The node also loads a replica by itself once it fits",
        )
        .group(format!("{node} has no memory to load its {detail}")),
        ReplicaDamaged => error(
            format!("{node} is damaged in {groups}{cause}"),
            "a damaged replica serves nothing, and copies the state of a sound one by itself. If this lasts, free disk \
             space or remove older states with `dtkv set-aside rm`",
        )
        .group(format!("{node} is damaged{cause}")),
        ReplicaWentBack => {
            let groups = if groups.is_empty() { &format!("{detail} of its groups") } else { groups };
            of_node(
                format!("has a disk that went back in time, and does not vote in {groups}"),
                "it catches up by itself wherever the other voters are a majority",
            )
            .group(format!("{node} went back in time, and does not vote until it has caught up"))
        }
        ReplicaStarved => warning(
            format!("{node} gets no entries of {groups} from {detail}"),
            specific(
                "check its disk, and the connections that the leader opens to it",
            ),
        )
        .group(format!("{node} gets no entries from {detail}")),
        ReplicaNotReady => warning(
            format!("{node} is not ready in {groups}"),
            specific(
                "a node becomes ready by itself after a start. If this lasts, check its disk and network",
            ),
        )
        .group(format!("{node} is not ready and {detail}")),
        ReplicaBehind => warning(
            format!("{node} is behind in {groups}"),
            specific(
                "a node catches up by itself after a start or a move. If this lasts, check its disk and network",
            ),
        )
        .group(format!("{node} {detail}")),
        ReplicaLeftOver => warning(
            format!("{node} has a replica of {groups}, but is not a member"),
            "this is normal for a moment during a move. If it lasts, run `dtkv cluster rebalance`, which removes the \
             replica; an operator does that itself",
        )
        .group(format!("{node} has a replica but is not a member")),
        GenerationLeftOver => warning(
            format!("{node} has a replica of a replaced or unused generation of {groups}"),
            "this is normal for a moment during a revival. If it lasts, remove the replica with `dtkv group destroy ID \
             --generation GENERATION --confirm CLUSTER_ID`; `dtkv group members ID` names the generation",
        )
        .group(format!("{node} has a replica of generation {detail}, which is replaced or unused")),

        ShardMissing => error(
            format!("No node reports a replica of {detail} shards of keyspace {keyspace}"),
            "bring back the nodes that are away. If their disks are gone for good, restore the missing shards with \
             `dtkv backup restore URL --keyspaces NAME`, or give up their keys with `dtkv keyspace repair \
             --accept-loss NAME`. Name those nodes with `--lost`",
        )
        .subject(format!("{detail} shards are missing")),
        ShardBeforeSplit => error(
            format!("{groups} cannot serve, because the state is from before a split that has ended"),
            "such a shard still has older keys of the shards that were split from it, and serves once those do. Bring \
             back their nodes, or restore them with `dtkv backup restore URL --keyspaces NAME`, but only from a backup \
             taken after the split. Otherwise recover their keys from it with `dtkv keyspace repair --accept-loss NAME`",
        )
        .group("is from before a split, and serves no requests"),
        CatalogLost => error(
            "No node reports a replica of the catalog, so keyspaces serve, but cannot be changed or backed up".to_owned(),
            "bring back the nodes that are away. If their disks are gone for good, rebuild it with `dtkv keyspace repair`, \
             and name those nodes with `--lost`",
        )
        .subject("the catalog of keyspaces is missing; see dtkv keyspace repair --help"),
        ShardsUnlisted => warning(
            format!("The catalog has no keyspace for {groups}"),
            "this is normal for a moment after a change. If it lasts, run `dtkv keyspace repair`",
        )
        .subject("some shards belong to no keyspace; see dtkv keyspace repair --help"),
        ShardsOutdated => warning(
            format!("An older copy of a disk has brought back {groups}, but the keyspace was destroyed"),
            "the node drops them once it reaches a node that saw the destroy. If this lasts, remove each with \
             `dtkv group destroy ID --confirm CLUSTER_ID`",
        )
        .subject("an older copy of a disk has shards of a destroyed keyspace"),
        QuotaFull => error(format!("Keyspace {keyspace} refuses writes that grow, because it uses {detail}"), make_room).subject("full"),
        QuotaNearlyFull => warning(format!("Keyspace {keyspace} is nearly full: it uses {detail}"), make_room).subject("nearly full"),
        DeduplicationFull => error(
            format!("{cache} refuses new clients and idempotency keys, because those of the last hour take {detail}"),
            use_fewer_clients,
        )
        .subject("deduplication cache full"),
        DeduplicationNearlyFull => warning(
            format!("{cache} is nearly full: the clients and idempotency keys of the last hour take {detail}"),
            use_fewer_clients,
        )
        .subject("deduplication cache nearly full"),
        HistoryCutShort => warning(
            format!("The history of keyspace {keyspace} reaches back less than half of {detail}"),
            "raise the size with `dtkv keyspace set NAME --history-size SIZE`. It is at most 1 GiB and a quarter of the \
             quota, so you may have to raise that too. To accept a shorter history, lower `--history`. On Kubernetes, \
             change spec.history of its DtKvKeyspace. If you move keys that change often to another keyspace instead, \
             this warning stays until the history has grown back",
        )
        .subject("history cut short"),
        RateLimitsNotEnforced => {
            of_node(format!("does not enforce the rate limits of {detail}"), "upgrade it to 0.26.0 or later")
        }
        KeyspaceUnfinished => warning(
            format!("Keyspace {keyspace} is being {detail}"),
            "if this lasts, repeat the command that began it, or on Kubernetes see the status of its DtKvKeyspace",
        )
        .subject(format!("being {detail}")),

        RestoreUnfinished => warning(
            format!("The restore from {detail}"),
            "if it is not running, repeat `dtkv backup restore`, or restore the remaining parts. `dtkv backup \
             finish-restore` names what is missing, and can end it without that",
        )
        .subject(format!("the restore from {detail}; see dtkv backup finish-restore --help")),
        MixedClusters => error(format!("The nodes belong to different clusters{cause}"), "check their addresses")
            .subject(format!("the nodes belong to different clusters{cause}")),
        NoCluster => warning(
            "No node belongs to a cluster yet".to_owned(),
            "create one with `dtkv cluster init --groups 0`, and name all its nodes in `--endpoints`. To restore one, run \
             `dtkv backup restore URL` instead. If the cluster exists, ask another of its nodes",
        )
        .subject("no node belongs to a cluster yet; see dtkv cluster init --help"),
        GroupsUnknown => warning(
            "Groups may be missing, because some nodes did not answer".to_owned(),
            "bring back those nodes. If their disks are gone for good, `dtkv node remove` names what is lost with them",
        )
        .subject("groups may be missing, because some nodes did not answer"),
        NoGroups => warning("The cluster has no groups yet".to_owned(), "run `dtkv keyspace create NAME`")
            .subject("there are no groups yet; see dtkv keyspace create --help"),
    }
}

/// `n1 cannot open connections to n2 and n3`.
pub(super) fn broken_links(fault: &Fault) -> String {
    format!("{} {}", list(&fault.nodes[..1]), link_predicate(fault))
}

fn link_predicate(fault: &Fault) -> String {
    let verb =
        if fault.kind == CannotConnect { "cannot open connections to" } else { "gets no answers from" };
    format!("{verb} {}", list(&fault.nodes[1..]))
}

pub(super) fn stalled_disks(nodes: &[u64]) -> Option<String> {
    match nodes {
        [] => None,
        [node] => Some(format!("n{node} has a stalled disk")),
        _ => Some(format!("{} have stalled disks", list(nodes))),
    }
}

pub(super) fn slow_disks(nodes: &[u64]) -> Option<String> {
    (!nodes.is_empty()).then(|| format!("the syncs of {} are slow", list(nodes)))
}

/// `n1, n2 and n3`.
fn list(nodes: &[u64]) -> String {
    let names: Vec<String> = nodes.iter().map(|id| format!("n{id}")).collect();
    match &names[..] {
        [first @ .., last] if !first.is_empty() => format!("{} and {last}", first.join(", ")),
        _ => names.concat(),
    }
}
