//! The limits at which a node refuses with `OVERLOADED`.
//!
//! The names appear in errors and as labels of a metric, so they must not change. `node/docs/overload.md` lists them in
//! this order, which begins with the path of a put.

macro_rules! limits {
    ($($(#[$doc:meta])* $limit:ident = $name:literal,)*) => {
        /// A limit at which a node refuses with `OVERLOADED`.
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub enum Limit {
            $($(#[$doc])* $limit,)*
        }

        impl Limit {
            /// Every limit.
            pub const ALL: &[Limit] = &[$(Limit::$limit),*];

            /// The name in errors and metrics.
            pub fn name(self) -> &'static str {
                match self {
                    $(Limit::$limit => $name,)*
                }
            }
        }
    };
}

limits! {
    /// The client connections of one identity or address.
    IdentityConnections = "identity_connections",
    /// All client connections of the node.
    Connections = "connections",
    /// The cluster is being restored, and does not serve the clients of the original one yet.
    Restore = "restore",
    /// The bytes of requests that are still arriving.
    ArrivingBytes = "arriving_bytes",
    /// The bytes of responses that clients have not read.
    UnreadBytes = "unread_bytes",
    /// The memory of calls that wait for a rate limit.
    RateQueue = "rate_queue",
    /// The operations or bytes a second of a keyspace.
    Rate = "rate",
    /// The bytes that are queued for one peer.
    PeerQueue = "peer_queue",
    /// The size of the deduplication cache, which limits new clients, idempotency keys and large answers.
    NewSessions = "new_sessions",
    /// The keys that a step in flight has reserved, because a full keyspace has accepted it for its net effect.
    ReservedKeys = "reserved_keys",
    /// The bytes of admitted requests and their answers.
    InflightBytes = "inflight_bytes",
    /// The memory that a single request needs.
    RequestMemory = "request_memory",
    /// The state of a group does not fit into the memory of a node.
    GroupMemory = "group_memory",
    /// A node has less free memory than its reserve.
    MemoryFull = "memory_full",
    /// The writes in flight could exhaust the memory of a node.
    MemoryHeadroom = "memory_headroom",
    /// The state of a group does not fit on the disk of a node.
    GroupDisk = "group_disk",
    /// A node has less free disk space than its reserve.
    DiskFull = "disk_full",
    /// The writes in flight could exhaust the disk of a node.
    DiskHeadroom = "disk_headroom",
    /// The bytes that wait for the disk.
    DiskQueue = "disk_queue",
    /// The fencing token is from before a restore or a revival, and its holder has not renewed the lock since.
    InheritedLock = "inherited_lock",
    /// A follower has no disk space for the entries of its leader.
    FollowerDisk = "follower_disk",
    /// A follower has no memory for the entries of its leader.
    FollowerMemory = "follower_memory",
    /// All watches of the node.
    Watches = "watches",
    /// The memory of idle watches of keyspaces.
    WatchMemory = "watch_memory",
    /// The watches of one stream.
    StreamWatches = "stream_watches",
    /// Imports, exports and similar work over HTTP, of which one runs at a time.
    Transfers = "transfers",
    /// The groups that the node streams to backups.
    Backups = "backups",
    /// The snapshots that the node sends.
    SnapshotsOutgoing = "snapshots_outgoing",
    /// The snapshots that the node receives.
    SnapshotsIncoming = "snapshots_incoming",
    /// A replica receives one snapshot at a time.
    SnapshotInProgress = "snapshot_in_progress",
}
