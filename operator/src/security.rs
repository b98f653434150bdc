//! Pure decisions about TLS, certificates and tokens. They are based on the files that nodes have loaded, not on the
//! content of Secrets. `cluster::security` carries them out.

pub mod issuers;
pub mod leaf;
pub mod offer;
pub mod stage;
pub mod token;
pub mod trust;

pub const DAY: dtkv_operator_decide::observed::Seconds = 86_400;
