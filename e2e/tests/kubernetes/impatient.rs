//! Shortens the operator's grace periods, for tests that would otherwise idle through several minutes of them.

/// The option of the operator. It is long enough that the operator still observes each situation several times.
pub const OPTION: &str = "--grace-limit=10";
/// The same, as arguments of `helm install`.
pub const VALUES: &[&str] = &["--set", "extraArgs={--grace-limit=10}"];
