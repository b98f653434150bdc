//! The keys of the catalog, which administrators write and nodes read.

/// The layout hashes of the catalog and of shards begin with this. The id alone does not mark them, because a cluster
/// without a catalog may use any id for a numbered group.
pub const LAYOUT_PREFIX: &str = "keyspaces/";

/// The directory with an encoded `Keyspace` for each name.
pub const ENTRIES: &str = "names";

/// The highest number that a keyspace has had, in decimal.
pub const LAST_NUMBER: &str = "last-number";

/// The key of an entry. A name is one segment.
pub fn entry_key(name: &str) -> String {
    format!("{ENTRIES}.{}", name.replace('.', "/"))
}
