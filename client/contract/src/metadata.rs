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
