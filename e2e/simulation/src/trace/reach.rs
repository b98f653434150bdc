//! Coverage assertions: the rare paths that seeds must take. A check proves nothing about a path that no run takes.

pub(crate) const SNAPSHOT_BEGUN: &str = "snapshot begun";
pub(crate) const SNAPSHOT_INSTALLED: &str = "snapshot installed";
pub(crate) const FORMAT_CHANGED: &str = "data format changed";
pub(crate) const PEER_LOST: &str = "node lost by another";
pub(crate) const VOTE_GRANTED: &str = "vote granted";
pub(crate) const LEADER_ELECTED: &str = "leader elected";
pub(crate) const LEADERSHIP_OFFERED: &str = "leadership offered";
pub(crate) const MEMBERS_CHANGING: &str = "joint configuration sent";
pub(crate) const JOINT_CRASH: &str = "crash in a joint configuration";
pub(crate) const LOG_LOST: &str = "crash that lost unsynced log";
pub(crate) const STATE_LOST: &str = "crash that lost unflushed state";
pub(crate) const OVERTOOK: &str = "write overtook others";
pub(crate) const DISK_FAILED: &str = "node aborted by its disk";
pub(crate) const RECORD_REMOVED: &str = "stored record removed";
pub(crate) const PARKED: &str = "replica parked";
pub(crate) const ENTRY_REPLACED: &str = "uncommitted entry replaced";
pub(crate) const REPLICA_DESTROYED: &str = "replica destroyed";
pub(crate) const GROUP_RECREATED: &str = "group created again";
pub(crate) const OUTCOME_UNKNOWN: &str = "write with an unknown outcome";
pub(crate) const WRITE_REPEATED: &str = "write answered twice";
pub(crate) const SESSION_EXPIRED: &str = "write refused after an eviction";
pub(crate) const WATCH_RESYNCED: &str = "watch lost its history";
pub(crate) const TTL_EXPIRED: &str = "TTL expired";
pub(crate) const TTL_IN_OUTAGE: &str = "TTL outlasted an outage";
pub(crate) const FENCED: &str = "write fenced";
pub(crate) const BACKUP_BEGUN: &str = "backup begun";
pub(crate) const SEED_BEGUN: &str = "records of a new generation begun";
pub(crate) const SEED_CHECKED: &str = "records of a new generation checked";
pub(crate) const RESTORED: &str = "restored group checked";
pub(crate) const RESTORE_RESUMED: &str = "restore continued by a second run";
pub(crate) const REVIVED: &str = "revived group checked";
pub(crate) const REVIVAL_LOST_WRITES: &str = "revival that lost writes";
pub(crate) const BARE_MAJORITY: &str = "write by a bare majority";
pub(crate) const KEYSPACE_CREATED: &str = "keyspace created";
pub(crate) const KEYSPACE_RESUMED: &str = "keyspace finished by a second run";
pub(crate) const KEYSPACE_DESTROYED: &str = "keyspace destroyed";
pub(crate) const KEYSPACE_GIVEN_UP: &str = "unfinished keyspace destroyed";
pub(crate) const KEYSPACE_RECREATED: &str = "keyspace created again";
pub(crate) const SHARD_WRITTEN: &str = "register of a shard written";
pub(crate) const WIDE_LISTED: &str = "listing across shards checked";
pub(crate) const WIDE_WATCHED: &str = "event of a watch across shards";
pub(crate) const WIDE_RESYNCED: &str = "watch across shards lost its history";

/// Paths that the log of a node shows, each with a part of its line.
pub(super) const LOGGED: [(&str, &str); 18] = [
    (BACKUP_BEGUN, "streaming a backup"),
    (SEED_BEGUN, "writing the records of a new generation"),
    (SEED_CHECKED, "switching to a new generation"),
    (SNAPSHOT_BEGUN, "receiving a snapshot"),
    (SNAPSHOT_INSTALLED, "installed a snapshot"),
    ("snapshot interrupted", "did not receive the snapshot"),
    (FORMAT_CHANGED, "writing a newer data format"),
    (PEER_LOST, "the node is lost"),
    ("leader resigned without a quorum", "resigns: no quorum answers"),
    ("leader resigned for its disk", "resigns: its disk hangs"),
    ("leader resigned without commits", "resigns: its entries are not committed"),
    ("leader resigned for TTLs", "resigns: it has lost its quorum"),
    ("forwarding stalled", "the lane for forwarded calls has stalled"),
    ("older copy recognized", "went back in time"),
    ("older copy caught up", "has caught up and votes again"),
    ("damaged replica repaired", "the state of the replica has been replaced"),
    ("replica unloaded", "the replica is not loaded"),
    ("disk nearly full", "the disk is nearly full: refusing"),
];

const OBSERVED: [&str; 35] = [
    RESTORED,
    RESTORE_RESUMED,
    REVIVED,
    REVIVAL_LOST_WRITES,
    VOTE_GRANTED,
    LEADER_ELECTED,
    LEADERSHIP_OFFERED,
    MEMBERS_CHANGING,
    JOINT_CRASH,
    LOG_LOST,
    STATE_LOST,
    OVERTOOK,
    DISK_FAILED,
    RECORD_REMOVED,
    PARKED,
    ENTRY_REPLACED,
    REPLICA_DESTROYED,
    GROUP_RECREATED,
    OUTCOME_UNKNOWN,
    WRITE_REPEATED,
    SESSION_EXPIRED,
    WATCH_RESYNCED,
    TTL_EXPIRED,
    TTL_IN_OUTAGE,
    FENCED,
    BARE_MAJORITY,
    KEYSPACE_CREATED,
    KEYSPACE_RESUMED,
    KEYSPACE_DESTROYED,
    KEYSPACE_GIVEN_UP,
    KEYSPACE_RECREATED,
    SHARD_WRITTEN,
    WIDE_LISTED,
    WIDE_WATCHED,
    WIDE_RESYNCED,
];

/// The paths that seeds take without any addition.
pub fn all() -> impl Iterator<Item = &'static str> {
    LOGGED.iter().map(|(path, _)| *path).chain(OBSERVED)
}
