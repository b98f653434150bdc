//! Decisions about TLS, certificates and tokens. They are pure, and follow what nodes have loaded, not what Secrets
//! hold. `cluster::security` carries them out.

pub mod issuers;
pub mod leaf;
pub mod offer;
pub mod stage;
pub mod token;
pub mod trust;

/// One day.
pub const DAY: dtkv_operator_decide::observed::Seconds = 86_400;
