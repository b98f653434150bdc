//! The keys of the catalog, which administrators write and nodes read.

/// The layout hashes of the catalog and of shards begin with this. The id alone does not mark them, because a cluster
/// without a catalog may use any id for a numbered group.
pub const LAYOUT_PREFIX: &str = "keyspaces/";

/// The directory with an encoded `Keyspace` for each name.
pub const ENTRIES: &str = "names";

/// The directory with an encoded `RateLimits` for each name that has any. They are not in the entry, because programs up to
/// 0.25.0 compare the whole entry with what they understand of it.
pub const RATE_LIMITS: &str = "rate-limits";

/// The directory with an encoded `KeyspaceReplicas` for each name whose replica count was requested. It is beside the entry
/// for the same reason as [`RATE_LIMITS`].
pub const REPLICA_COUNTS: &str = "replicas";

/// The highest number that a keyspace has had, in decimal.
pub const LAST_NUMBER: &str = "last-number";

/// The key of an entry. A name is one segment.
pub fn entry_key(name: &str) -> String {
    format!("{ENTRIES}.{}", name.replace('.', "/"))
}

/// The key of the rate limits of a keyspace.
pub fn rate_limits_key(name: &str) -> String {
    format!("{RATE_LIMITS}.{}", name.replace('.', "/"))
}

/// The key of the replica count of a keyspace.
pub fn replica_count_key(name: &str) -> String {
    format!("{REPLICA_COUNTS}.{}", name.replace('.', "/"))
}
