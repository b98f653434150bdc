//! Bearer tokens: those of ServiceAccounts, and static ones. Both name their identity, so a client knows its own
//! without asking.

use crate::names::is_label;
use crate::{Problem, fingerprint, hex};
use base64::Engine;
use base64::prelude::BASE64_URL_SAFE_NO_PAD;
use serde::Deserialize;

/// Maximum length of a token.
pub const BYTES_MAX: usize = 8 << 10;
pub(crate) const STATIC: &str = "dtkv_";

/// A new static token, `dtkv_NAME_` and 256 random bits.
///
/// # Errors
/// If the name is not a DNS name in lower case.
pub fn generate(name: &str) -> Result<String, Problem> {
    check_name(name)?;
    Ok(format!("{STATIC}{name}_{}", hex(&rand::random::<[u8; 32]>())))
}

/// Checks the name of a static token or client certificate.
///
/// # Errors
/// If it is not a DNS name in lower case.
pub fn check_name(name: &str) -> Result<(), Problem> {
    if name.len() <= 128 && name.split('.').all(is_label) {
        return Ok(());
    }
    Err(Problem(format!(
        "{name:?} is not a valid name; use at most 128 lowercase letters, digits, hyphens and dots, as in a DNS name"
    )))
}

/// What the access file holds in place of a static token.
pub fn hash(token: &str) -> String {
    format!("sha256:{}", fingerprint(token.as_bytes()))
}

/// The name in a static token; `None` for other tokens.
pub fn static_name(token: &str) -> Option<&str> {
    Some(token.strip_prefix(STATIC)?.split_once('_')?.0)
}

/// The identity for the subject of a ServiceAccount's token.
pub fn service_account(subject: &str) -> Option<String> {
    let (namespace, name) = subject.strip_prefix("system:serviceaccount:")?.split_once(':')?;
    Some(format!("sa:{namespace}/{name}"))
}

/// The identity that a token claims. Nothing is verified.
pub fn claimed_identity(token: &str) -> Option<String> {
    #[derive(Deserialize)]
    struct Claims {
        sub: String,
    }
    if let Some(name) = static_name(token) {
        return Some(format!("token:{name}"));
    }
    let claims = BASE64_URL_SAFE_NO_PAD.decode(token.split('.').nth(1)?).ok()?;
    service_account(&serde_json::from_slice::<Claims>(&claims).ok()?.sub)
}
