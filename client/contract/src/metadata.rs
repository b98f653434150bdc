//! Request metadata with which a client chooses how nodes answer it. `kv.proto` has the defaults.

/// Whether a node forwards a call that it cannot answer: [`FORWARD_ON`] or [`FORWARD_OFF`].
pub const FORWARD: &str = "dtkv-forward";
/// The node forwards the call.
pub const FORWARD_ON: &str = "on";
/// The client finds the right node itself.
pub const FORWARD_OFF: &str = "off";

/// The format of error details: [`ERRORS_STATUS`] or [`ERRORS_FAILURE`].
pub const ERRORS: &str = "dtkv-errors";
/// A `google.rpc.Status` that contains the `Failure`.
pub const ERRORS_STATUS: &str = "status";
/// The `Failure` alone, as before 0.8.0.
pub const ERRORS_FAILURE: &str = "failure";

/// A name for the label of the caller's temporary nodes and lock entries; percent-encoded.
pub const OWNER_NAME: &str = "dtkv-owner-name";
/// The host for that label; percent-encoded.
pub const HOST: &str = "dtkv-host";
/// Why the caller writes, for the history and the audit; percent-encoded.
pub const REASON: &str = "dtkv-reason";

/// The name of the keyspace that a call is for, instead of a group id.
pub const KEYSPACE: &str = "dtkv-keyspace";
/// A percent-encoded key. A call for an owner goes only to the shard that has it.
pub const PARTITION: &str = "dtkv-partition";

/// What `WatchKeyspace` does while a shard cannot serve it.
pub const MISSING_SHARDS: &str = "dtkv-missing-shards";
/// The watch continues with the other shards.
pub const MISSING_SHARDS_ALLOW: &str = "allow";
/// The watch fails. This is the default.
pub const MISSING_SHARDS_FAIL: &str = "fail";
/// The stamp of the shard that a call names by its group id, in decimal.
pub const SHARD_STAMP: &str = "dtkv-shard-stamp";
/// With [`SHARDS_ON`], `ListGroups` includes shards and the catalog.
pub const SHARDS: &str = "dtkv-shards";
/// See [`SHARDS`].
pub const SHARDS_ON: &str = "on";

/// With [`DISCOVERY_ON`], `ListGroups` and `ListNodes` wait for no disk. Their answers then serve only for routing,
/// because a crash may bring back a replica or a node that they show as removed.
pub const DISCOVERY: &str = "dtkv-discovery";
/// See [`DISCOVERY`].
pub const DISCOVERY_ON: &str = "on";
